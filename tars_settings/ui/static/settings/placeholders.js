/** What a field shows in place of a value that is missing, secret or unknown to the page. */

import { toLabel } from "../common/text.js";
import { here, rowOf } from "../state/model.js";

/**
 * Return whether nothing gives a setting a value, apart from a default that workers do not publish.
 * @param {SettingAnswer} setting
 */
export const isUnset = ({ text, assignment, source }) => text === null && !assignment && !source;

/**
 * Return why a setting's field has no text although workers hold a value: `empty`, `computed` or `set locally`.
 * For an entry that its dict lacks, return `not set`.
 * @param {SettingAnswer} setting
 */
export function unpublishedValue(setting) {
  const edited = here().edits[setting.info.key];
  const isLeftToWorkers = edited ? edited.isReset && edited.text === null : isUnset(setting);
  if (!isLeftToWorkers) return null;
  if (rowOf(setting).has_no_fallback) return "not set";
  return rowOf(setting).factory ?? (setting.required && setting.set_locally > 0 ? "set locally" : null);
}

/** @param {SettingAnswer} setting */
export function placeholder(setting, text) {
  const { info, assignment, set_locally: local, workers } = setting;
  if (text == null) return unpublishedValue(setting) ?? toLabel(info, text);
  if (!info.secret || here().edits[info.key]) return null;
  // An entry counts as a secret only if it has a masked value, which may come from a worker's environment.
  const { parent, source } = rowOf(setting);
  return assignment || parent || source || (local > 0 && local >= workers) ? "••••••••" : "default";
}

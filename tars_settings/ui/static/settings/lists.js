/** The editor for a list: one line is one item, whatever it contains. A list that lines cannot express is JSON. */

import { button, focusAfter, h } from "../common/dom.js";
import { fromLines, toJsonList, toLines } from "../common/json.js";
import { isOpen } from "../common/lists.js";
import { currentText, here, model } from "../state/model.js";
import { MAX_LINES, PLAIN } from "./controls.js";

/**
 * Render the field of a list. The type, the value and the link choose between lines and JSON. Typed text never does.
 * @param {SettingAnswer} setting
 * @param {Row} row
 * @returns {{beside?: object, below?: object, link?: object, isGroup?: boolean}}
 */
export function listEditor(setting, { list_syntax: syntax }, text, edit, props) {
  const { key } = setting.info;
  const mode = `text ${key}`;
  const edited = here().edits[key];
  const isTypedAsJson = edited?.lines === null;
  const lines = syntax === "lines" ? edited?.lines ?? toLines(text) : null;
  const hasLines = lines !== null && !isOpen(mode) && !isTypedAsJson;
  const current = currentText(setting);

  const onLines = ({ target: { value } }) => edit(current != null && value === toLines(current) ? current : fromLines(value), value);
  const onJson = ({ target: { value } }) => edit(current != null && value === toJsonList(current) ? current : value, null);
  const switchMode = () => focusAfter(props.id, () => {
    if (hasLines) here().openLists.add(mode);
    else here().openLists.delete(mode);
    if (isTypedAsJson && !hasLines) edit(fromLines(lines), lines);
    else model.update();
  });
  const label = hasLines ? "As JSON" : "As lines";
  const json = isTypedAsJson ? text : toJsonList(text);
  const value = hasLines ? lines : json;
  const rows = Math.min(MAX_LINES, value.split("\n").length);
  return {
    beside: h("textarea", { ...props, ...PLAIN, rows, dir: "auto", oninput: hasLines ? onLines : onJson, value }),
    link: lines !== null && !props.readonly && !props.disabled && button(label, switchMode, `${label}, ${key}`),
  };
}

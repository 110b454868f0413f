/** The settings list of the current scope. */

import { control } from "./controls.js";
import { button, focusAfter, h, paragraphs, quote, time } from "./dom.js";
import {
  currentText, discard, edit, here, isConflict, keepEdit, model, reset, reveal, revealed,
} from "./model.js";
import { differentSetting, filterFields, otherMatches, selectSettings, toSections } from "./filters.js";
import { linkTo, noteOnWorkers } from "./links.js";
import { author, listNames, overlap, shortName, toLabel } from "./text.js";

/**
 * Render the filter controls and the matching settings.
 * @param {PageState} state
 */
export function settingList(state) {
  const hasProblem = (setting) => notesOn(setting, state, true).length > 0;
  const settings = selectSettings(state, hasProblem);
  return [
    filterFields(state),
    toSections(state.settings, settings).map(([title, group]) => h("section", { key: `section ${title}` },
      title && h("h2", { id: `section-${title}`, tabindex: -1 }, title),
      h("ul", { class: "card" }, group.map((setting) => settingRow(setting, state))))),
    !settings.length && h("p", { key: "none", class: "empty" },
      state.settings.length ? "No matching settings." : "This service has not reported any settings."),
    otherMatches(state),
  ];
}

/**
 * @param {SettingAnswer} setting
 * @param {PageState} state
 */
function settingRow(setting, state) {
  const { info, assignment, services } = setting;
  const edited = here().edits[info.key];
  const id = `setting-${info.key}`;
  const isInvalid = edited?.error ? "true" : null;
  const text = edited ? edited.text : currentText(setting);
  const placeholder = text == null ? toLabel(info, text) : info.secret && !edited && (assignment || isLocalEverywhere(setting) ? "••••••••" : "default");
  const props = {
    id, translate: "no", placeholder, disabled: info.local, "aria-label": info.key, "aria-describedby": `${id}-notes`, "aria-invalid": isInvalid,
  };
  const onEdit = (newText) => {
    edit(setting, newText);
    document.activeElement.scrollIntoView({ block: "nearest" }); // On a phone, the pending edits can cover the field.
  };
  const isSetHere = assignment?.scope === state.scope;
  // Omit the "No value" button if a reset or `Discard` already results in null.
  const canClear = info.nullable && text != null && setting.inherited !== null
    && !["choice", "boolean"].includes(info.type);
  const names = info.key.split(".");
  const different = differentSetting(setting);
  const stay = (action) => () => focusAfter(id, () => action(setting));
  return h("li", { key: info.key, class: edited ? "edited" : isSetHere && "set" },
    h("div", {},
      h("label", { for: id, translate: "no" }, names.slice(0, -1).map((name) => h("span", {}, `${name}.`)), names.at(-1)),
      h("a", { class: "anchor", tabindex: -1, href: `#${state.scope}/${info.key}`, "aria-label": `Link to ${info.key}`, title: "Link to this setting" }, "#"),
      h("div", { id: `${id}-notes`, class: "notes" },
        paragraphs([info.description], "description"),
        info.help && h("details", { key: "help" }, h("summary", {}, "More"), paragraphs([info.help])),
        paragraphs([
          info.examples && `For example: ${listNames(info.examples)}`,
          info.pattern && ["Pattern: ", quote(info.pattern)],
          state.scope === "_all" && services.length > 0
            && ["In ", services.map((service, i) => [i > 0 && ", ", linkTo(service, info.key, service)])],
          info.restart && "Takes effect after a restart",
          info.local && "Can be set only in the worker's environment",
          setting.required && !assignment && !setting.source && "Required: has no default",
          origin(setting, state.scope),
          different && [`${shortName(different.scope, state.scope)}: `, quote(toLabel(info, different.text)), ". ", origin(different, different.scope)],
        ]),
        paragraphs([edited?.error, ...notesOn(setting, state, true)], "error"),
        paragraphs([
          info.secret && /^\s|\s$/.test(edited?.text ?? "") && "This value has leading or trailing whitespace",
          localValues(setting),
          ...notesOn(setting, state, false),
        ], "warning"),
        isConflict(setting) && h("p", { key: "conflict", class: "error", role: "alert" },
          conflict(setting), " ", button("Use theirs", stay(discard)), " ", button("Keep mine", stay(keepEdit))))),
    h("div", { class: "control" },
      info.secret ? secret(setting, text, onEdit, props) : control(info, text, onEdit, props),
      h("span", { class: "links" },
        canClear && button("No value", stay(() => edit(setting, null)), `Set ${info.key} to no value`),
        edited && button("Discard", stay(discard), `Discard the change to ${info.key}`),
        !edited && isSetHere && resetButton(setting, stay(reset)))));
}

/** @param {SettingAnswer} setting */
function secret(setting, text, onEdit, props) {
  const isShown = revealed(setting) !== undefined;
  const action = isShown ? "Hide" : "Show";
  return h("span", { class: "secret" },
    control(setting.info, text, onEdit, { ...props, class: !isShown && "hidden" }),
    setting.assignment && model.state.can_reveal
      && button(action, () => reveal(setting), `${action} ${setting.info.key}`));
}

/**
 * Render the reset button. Its accessible name starts with its visible text, for voice control.
 * @param {SettingAnswer} setting
 */
function resetButton({ info, inherited }, onclick) {
  const label = toLabel(info, inherited);
  return info.secret || info.differs || !/^.{1,20}$/.test(label)
    ? button("Reset", onclick, `Reset ${info.key}`)
    : button(["Reset to ", quote(label)], onclick, `Reset to ${label}, ${info.key}`);
}

/** Render the source of a setting's value. */
const origin = ({ source, assignment }, scope) => (source ? `From its ${source}` : assignment && describePush(assignment, scope));

const isLocalEverywhere = ({ set_locally: count, workers }) => count > 0 && count >= workers;

/**
 * Say how many workers use a value of their own instead of the default. `notesOn` covers pushed values.
 * @param {SettingAnswer} setting
 */
function localValues(setting) {
  const { assignment, source, required, workers, set_locally: count, local_sources: sources } = setting;
  if (assignment || source || !count) return null;
  const isAll = isLocalEverywhere(setting);
  const share = isAll ? `${count} ${count === 1 ? "worker" : "workers"}` : `${count} of ${workers} workers`;
  const kinds = sources.length > 0 ? ` (${sources.join(", ")})` : "";
  return `Set on ${share}${kinds}${isAll && !required ? ". No worker uses the default" : ""}`;
}

/** @param {Assignment} assignment */
function describePush({ scope, by, writer, at, for_s: forS, reason }, currentScope) {
  const place = { [currentScope]: "Set", _all: "Set for all services" }[scope] ?? `Set for ${scope}`;
  const end = forS > 0 && ["Expires ", time(at + forS), ". "];
  return [end, `${place} by `, quote(author({ by, writer })), " ", time(at), reason && [": ", quote(reason)]];
}

/**
 * Render the message that another operator has changed a setting that the user is editing.
 * @param {SettingAnswer} setting
 */
function conflict({ info, text, assignment }) {
  return [assignment ? quote(author(assignment)) : "Another operator", " changed this", !info.secret && [" to ", quote(toLabel(info, text))], " while you were editing."];
}

/** Shorter messages, by kind, for notes that appear next to their setting. */
const SHORT_NOTES = { "own value": "overridden", hidden: "overridden" };

/**
 * Render the workers' notes on a setting: either the problems or the remarks.
 * @param {SettingAnswer} setting
 * @param {PageState} state
 */
function notesOn({ info, source, local_sources: sources }, { scope, setting_notes: notes }, isProblem) {
  const isKnown = ({ kind }) => kind === "hidden" && source; // Already shown as the value's source.
  return notes.filter((note) => note.is_problem === isProblem && overlap(note.key, info.key) && !isKnown(note)).map((note) => [
    noteOnWorkers({ ...note, text: SHORT_NOTES[note.kind] ?? note.text }, scope),
    note.kind === "hidden" && sources.length === 1 && ` (${sources[0]})`,
  ]);
}

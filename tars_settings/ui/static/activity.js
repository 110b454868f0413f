/** The side panel: pending edits, the result of a push, and the change history. */

import { diff } from "./diff.js";
import { button, focusAfter, h, isPhone, paragraphs, quietButton, quote } from "./dom.js";
import { linkTo, noteOnWorkers } from "./links.js";
import {
  currentText, discard, here, isConflict, isPushed, isPushStored, model, planUndo, pushEdits, undo,
} from "./model.js";
import { editedPlaces } from "./places.js";
import { author, count, overlap, toCommand, toLabel } from "./text.js";

const DURATIONS = { "No expiry": 0, "Expires in 10 minutes": 600, "Expires in 1 hour": 3600, "Expires in 1 day": 86_400 };
/** The number of words from which a diff elides the unchanged start and end of a string. */
const LONG_TEXT = 12;
const UNANSWERED = "The server may not have received this change. If it does not appear in the history shortly, try again.";
const FOUND = "The server's response was lost, but the history shows that the change was pushed.";

/**
 * Render the pending edits and the form that pushes them.
 * @param {PageState} state
 */
export function pushForm(state) {
  const { edits, intent, push: last } = here();
  const edited = state.settings.filter(({ info }) => edits[info.key] && !isPushed(info.key));
  if (!edited.length || (last?.isRunning && !isPushStored(last))) return null;
  const problems = edited.filter((setting) => problemOf(setting, edits[setting.info.key]));
  const push = (force) => focusAfter("result", () => pushEdits(intent.reason, Number(intent.duration), force));
  const onsubmit = (event) => {
    event.preventDefault();
    push(false);
  };
  // Worker reports are unsigned, so any fleet member can forge an error. The user must be able to override it.
  const canForce = problems.length
    ? problems.every((setting) => !isConflict(setting) && edits[setting.info.key].can_force)
    : last?.can_force;
  const keep = (name) => ({
    value: intent[name],
    oninput: ({ target }) => {
      intent[name] = target.value;
      model.update();
    },
  });
  const reason = { id: "reason", placeholder: "Reason", "aria-label": "Reason", "aria-keyshortcuts": "Control+S" };
  return h("form", { key: "form", class: "panel", "aria-label": "Your changes", onsubmit },
    h("details", { key: "changes", open: !isPhone.matches },
      h("summary", {}, h("h2", {}, count(edited.length, "change"))),
      h("ul", {}, edited.map((setting) => {
        const { meaning, isReset } = edits[setting.info.key];
        return difference(setting.info, currentText(setting), isReset ? RESET : meaning);
      }))),
    h("input", { ...reason, ...keep("reason"), maxlength: 1000, autocomplete: "off" }),
    h("select", { ...keep("duration"), "aria-label": "Expiry" },
      Object.entries(DURATIONS).map(([label, seconds]) => h("option", { value: seconds }, label))),
    problems.map((setting) => h("p", { key: setting.info.key, class: "error" },
      linkTo(state.scope, setting.info.key), problemOf(setting, edits[setting.info.key]))),
    state.temporary.filter(({ key }) => edited.some(({ info }) => overlap(key, info.key))).map((override) =>
      h("p", { key: `trial ${override.scope}/${override.key}`, class: "warning" },
        quote(author(override)), ` has a ${override.is_canary ? "canary" : "temporary override"} of `,
        linkTo(override.scope, override.key), ` in ${override.scope}. Your push may cancel it.`)),
    h("div", { class: "actions" },
      h("button", { class: "primary", disabled: problems.length > 0 }, "Push"),
      canForce && quietButton("Force push", () => push(true)),
      quietButton("Discard", () => focusAfter("main", () => {
        const discarded = { ...edits };
        edited.forEach(discard);
        here().discarded = discarded;
        model.update();
      }))),
    h("details", { key: "command", class: "soft" },
      h("summary", {}, "CLI command"), h("code", {}, toCommand(state.scope, edited, edits, intent))));
}

/** Close the result of the last push and the rollback confirmation. */
export function closePanels() {
  const own = here();
  own.plan = null;
  if (!own.push?.isRunning) own.push = null;
  model.update();
}

/** Render the offer to restore discarded edits. */
export function discardedEdits(edits) {
  const restore = () => {
    Object.assign(here().edits, edits);
    here().discarded = null;
    model.update();
  };
  return h("p", { key: "discarded", class: "panel" },
    `${count(Object.keys(edits).length, "change")} discarded.`, button("Restore", () => focusAfter("reason", restore)));
}

/** Return why an edit cannot be pushed. */
function problemOf(setting, { error }) {
  return isConflict(setting) ? " was changed by another operator" : error && `: ${error}`;
}

const RESET = Symbol("the inherited value");

/** Return the numbers of equal items at the start and at the end of two arrays. */
function commonEnds(old, now) {
  let start = 0, end = 0;
  while (start < Math.min(old.length, now.length) && old[start] === now[start]) start += 1;
  while (end < Math.min(old.length, now.length) - start && old.at(-1 - end) === now.at(-1 - end)) end += 1;
  return [start, end];
}

/** Elide the common leading and trailing words of two long strings. */
function shortenEqualWords(from, to) {
  const [old, now] = [from, to].map((text) => text.split(" "));
  if (Math.min(old.length, now.length) < LONG_TEXT) return [from, to];
  const [start, end] = commonEnds(old, now);
  const [before, after] = [start > 1 && "…", end > 1 && "…"];
  return [old, now].map((words) =>
    [before, ...words.slice(Math.max(0, start - 1), words.length - Math.max(0, end - 1)), after].filter(Boolean).join(" "));
}

/** Return a setting's description, or only its key if it belongs to another service. */
const infoOf = (key) => model.state.settings.find(({ info }) => info.key === key)?.info ?? { key, type: "" };

/** Render the diff of one value. `from` may be unknown. Long strings show only the lines or words that differ. */
function difference(info, from, to) {
  if (typeof from === "string" && typeof to === "string" && !info.secret) [from, to] = shortenEqualWords(from, to);
  const label = (text) => {
    if (text === RESET) return "reset";
    return info.secret && text !== null ? "••••••••" : h("bdi", { class: "value" }, toLabel(info, text));
  };
  const [old, now] = [from, to].map((text) => (typeof text === "string" ? text.split("\n") : []));
  // Only the common leading and trailing lines are elided, so that no change or reordering can be lost.
  const [start, end] = commonEnds(old, now);
  const [removed, added] = [old, now].map((lines) => lines.slice(start, lines.length - end));
  const areLines = !info.secret && old.length && now.length && old.length + now.length > 2 && removed.length + added.length;
  return h("li", { key: info.key },
    h("strong", { translate: "no" }, info.key),
    areLines
      ? [...removed.map((line) => h("del", {}, `− ${line}`)), ...added.map((line) => h("ins", {}, `+ ${line}`))]
      : h("p", {}, from !== undefined && [h("del", {}, label(from)), " → "], h("ins", {}, label(to))));
}

/** Render one changed part of a list or dict: see `Difference` in fleet/preview/differences.py. */
function changedPart({ label, kind, path, old, new: now, moved_to: movedTo, is_secret: isSecret }) {
  const value = (tag, text) => h(tag, {}, h("bdi", { class: "value" }, text));
  const details = {
    added: () => ["+ ", value("ins", now)],
    removed: () => ["− ", value("del", old)],
    changed: () => [value("del", old), " → ", value("ins", now), isSecret && " (secret changed)"],
    moved: () => `moved from index ${path.at(-1)} to ${movedTo}`,
  };
  return h("li", { key: `${kind} ${label}` }, h("strong", { translate: "no" }, label), h("p", {}, details[kind]()));
}

/** Render a push's changes. A TTL of 1 s cancels a temporary override: see `CANCEL_TTL_S` in protocol/temporary.py. */
function changes({ values = {}, former = {}, unset = [], differences = {}, for_s: forS = 0 }) {
  return h("ul", {},
    Object.entries(values).flatMap(([key, text]) => (forS === 1
      ? h("li", { key }, h("strong", {}, key), ": override cancelled")
      : Object.hasOwn(differences, key) ? differences[key].map(changedPart) : difference(infoOf(key), former[key], text))),
    unset.map((key) => difference(infoOf(key), former[key], RESET)));
}

/**
 * Return a short summary of a push's result.
 * @param {import("./model.js").Push} push
 */
export function resultTitle({ scope, epoch, error, isUnanswered, is_stored: isStored, summary }) {
  const title = () => {
    if (isUnanswered && !isStored) return "No response";
    if (error) return epoch ? `Revision ${epoch} has a problem` : "Nothing was changed"; // It may still be in effect.
    return isStored ? summary ?? `Revision ${epoch} pushed` : "Pushing…";
  };
  return scope === model.state.scope ? title() : `In ${scope}: ${title()}`;
}

/** Render links to the other scopes that have pending edits. */
export function otherEdits(scope) {
  const others = editedPlaces().filter(([name]) => name !== scope);
  if (!others.length) return null;
  return h("section", { key: "others", class: "panel", "aria-label": "Other changes" },
    h("h2", {}, "Pending changes"),
    h("ul", {}, others.map(([other, edits]) => h("li", { key: other },
      h("a", { href: `#${other}` }, other), `: ${count(Object.keys(edits).length, "change")}`))));
}

/**
 * Render the result of this tab's last push: the changes, and the workers that did not apply them.
 * @param {import("./model.js").Push} push
 */
export function pushResult(push) {
  const { scope, epoch, error, isUnanswered, is_stored: isStored, isRunning, applied = [], waiting = [], answers: notes = [], warnings = [] } = push;
  const entry = model.state.history.find((other) => other.scope === scope && other.epoch === epoch);
  const texts = (isProblem) => notes.filter((note) => note.is_problem === isProblem)
    .map((note) => noteOnWorkers(note, scope));
  return h("section", { key: "result", id: "result", class: "panel", tabindex: -1, "aria-label": "Last push" },
    h("h2", {}, resultTitle(push)),
    isRunning && waiting.length > 0
      && h("progress", { max: applied.length + waiting.length, value: applied.length, "aria-label": "Acknowledgements" }),
    !error && entry && diff(entry.diff),
    paragraphs([isUnanswered && (isStored ? FOUND : UNANSWERED), error, ...texts(true)], "error"),
    !isRunning && paragraphs([...texts(false), ...warnings]),
    !isRunning && h("div", { class: "actions" },
      entry?.is_in_force && button("Roll back", () => planUndo(entry)),
      quietButton("Close", () => focusAfter("main", closePanels))));
}

/** Render the preview and confirmation of a rollback. */
export function undoForm({ scope, epoch, values, plan }) {
  const confirm = () => focusAfter("result", () => {
    closePanels();
    undo(scope, epoch, plan.seen_epoch);
  });
  return h("section", { key: "undo", class: "panel", "aria-label": "Rollback" },
    h("h2", {}, `Roll back revision ${epoch} of ${scope}?`),
    changes({ ...plan, former: values }),
    h("div", { class: "actions" },
      h("button", { id: "undo", type: "button", class: "primary", onclick: confirm }, "Roll back"),
      quietButton("Cancel", () => focusAfter("main", closePanels))));
}

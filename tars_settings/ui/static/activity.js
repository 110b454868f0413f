/** The side panel: pending edits, the result of a push, and the change history. */

import { button, focusAfter, h, isPhone, paragraphs, quietButton, quote, time } from "./dom.js";
import { linkTo, noteOnWorkers } from "./links.js";
import { shorten } from "./lists.js";
import {
  currentText, discard, here, isConflict, isPushed, isPushStored, model, planUndo, pushEdits, search, undo,
} from "./model.js";
import { editedPlaces } from "./places.js";
import { author, count, lasting, toLabel } from "./text.js";

const SHORT_HISTORY = 6;
/** The number of words from which a diff elides the unchanged start and end of a string. */
const LONG_TEXT = 12;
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
 * Render the temporary overrides of groups and workers, including canaries.
 * @param {PageState} state
 */
export function temporaryOverrides({ scope: shown, temporary }) {
  return temporary.map((value) => {
    const { scope, key, text, epoch, at, for_s: forS, for_all_at: forAllAt } = value;
    const end = forAllAt ? ["If the canary stays healthy, it is promoted ", time(forAllAt)] : ["Expires ", time(at + forS)];
    return h("p", { key: `trial ${scope}/${key}` },
      scope === shown
        ? [quote(author(value)), " temporarily reset ", linkTo(scope, key), ". The previous value is restored ", time(at + forS)]
        : [quote(author(value)), forAllAt ? " started a canary of " : " temporarily set ", linkTo(scope, key), " = ",
          quote(toLabel(infoOf(key), text)), ` in ${scope}. `, end],
      ". ",
      button("Stop", () => focusAfter("result", () => undo(scope, epoch)), `Stop ${key} of ${scope}`));
  });
}

/**
 * Render the change history. A push can be rolled back while at least one of its values is in effect.
 * @param {PageState} state
 */
export function historyList({ scope, history, older_pushes: older }) {
  const { shown, more } = shorten("revisions", history.map((push) => pastPush(push, scope)), SHORT_HISTORY);
  return h("section", { key: "history", class: "history" },
    h("h2", {}, "History"),
    h("input", {
      type: "search", placeholder: "Search all changes", "aria-label": "Search all changes", value: here().selection.words,
      oninput: ({ target }) => search("words", target.value),
    }),
    h("ol", { class: "card" }, shown),
    more,
    older > 0 && h("p", { class: "empty" }, `Search to find ${count(older, "older revision")}.`),
    !history.length && h("p", { class: "empty" }, here().selection.words ? "No matching revisions." : "No revisions yet."));
}

/** Render one history entry. */
export function pastPush(push, currentScope) {
  const { scope, epoch, by, writer, at, reason, for_s: forS, is_in_force: isInForce } = push;
  return h("li", { key: `${scope} ${epoch} ${writer} ${at}`, class: !isInForce && "past" },
    h("div", { class: "line" },
      h("span", { class: "soft" },
        `Revision ${epoch} `, scope !== currentScope && ["of ", h("a", { href: `#${scope}` }, scope), " "],
        "by ", quote(author({ by, writer })), ", ", time(at)),
      isInForce && button("Roll back", () => planUndo(push), `Roll back revision ${epoch}`)),
    changes(push),
    paragraphs([reason, forS > 1 && `TTL: ${lasting(forS)}`], "soft"));
}

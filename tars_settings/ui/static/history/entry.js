/** A history entry: one push, rollback or rollout. */

import { diff } from "../common/diff.js";
import { button, h, quote } from "../common/dom.js";
import { logAddress } from "../common/links.js";
import { cut } from "../common/lists.js";
import { clockTime, count, lasting, shortName } from "../common/text.js";
import { model, planUndo } from "../state/model.js";
import { rolloutEnding, rolloutOfStage, rolloutState, stopButton, testedWork } from "./rollouts.js";

const BRIEF_LINES = 3;
const BRIEF_VALUE_LENGTH = 40;
const BRIEF_REASON_LENGTH = 100;

/**
 * Render a history entry as a list item. A page that shows entries must also show `rollbackDock`.
 * @param {HistoryEntry} entry
 * @param {{hasDay?: boolean, isBrief?: boolean, badge?: any}} options `hasDay` says that a heading gives the date.
 *   `isBrief` shortens the diff and the reason. `badge` follows the target.
 */
export function historyEntry(entry, { hasDay = false, isBrief = false, badge = null } = {}) {
  const { scope, epoch, at, author, reason, label, ttl, is_in_force: isInForce, rollout } = entry;
  return h("li", { key: rollout ? `${scope} ${rollout.id}` : `${scope} ${epoch} ${author} ${at}`, class: "entry" },
    h("div", { class: "entry-target" },
      h("a", { class: "chip", href: `#${scope}`, translate: "no" }, scope === "_all" ? "All services" : scope), badge,
      label && h("span", { class: "chip warning" }, label),
      ttl && h("span", { class: "chip warning" }, ttl),
      rollout && rolloutState(rollout)),
    h("time", { class: "soft", title: new Date(1000 * at).toLocaleString() }, clockTime(at, hasDay)),
    isBrief ? briefDiff(entry) : diff(entry.diff),
    h("div", { class: "entry-origin soft" },
      h("p", {}, quote(author), reason && [": ", h("span", { class: "entry-reason" }, quote(isBrief ? cut(reason, BRIEF_REASON_LENGTH) : reason))]),
      rollout && h("p", {}, describeRollout(rollout, scope))),
    h("div", { class: "entry-revision line" },
      epoch > 0 && h("span", { class: "soft" }, `revision ${epoch}`),
      isInForce && model.state.can_write && rollbackButton(entry)));
}

/**
 * Render the button that undoes a push. Undoing a canary stage ends its rollout, so that button says so.
 * @param {HistoryEntry} entry
 */
function rollbackButton(entry) {
  const rollout = rolloutOfStage(entry);
  return rollout ? stopButton(rollout) : button("Roll back", () => planUndo(entry), `Roll back revision ${entry.epoch} of ${entry.scope}`);
}

/**
 * Render the first lines of a diff. If that omits anything, a link leads to the History page.
 * @param {HistoryEntry} entry
 */
function briefDiff({ scope, diff: lines }) {
  const shorten = (/** @type {Piece[]} */ pieces) => pieces.map((piece) => ({ ...piece, text: cut(piece.text, BRIEF_VALUE_LENGTH) }));
  const shown = lines.slice(0, lines.length > BRIEF_LINES ? BRIEF_LINES - 1 : BRIEF_LINES).map((line) =>
    ({ ...line, pieces: shorten(line.pieces), passages: line.passages.slice(0, lines.length === 1 ? 1 : 0).map(shorten) }));
  if (JSON.stringify(shown) === JSON.stringify(lines)) return diff(lines);
  const omitted = lines.length - shown.length;
  return h("div", { class: "diff" }, diff(shown),
    h("a", { class: "entry-more", href: logAddress({ scope: scope === "_all" ? "" : scope }) }, omitted ? `and ${count(omitted, "more change")}` : "Show in full"));
}

/** @param {RolloutSummary} rollout */
function describeRollout(rollout, service) {
  const { stages, bake_s: bakeS, outcome, tested } = rollout;
  const groups = stages.slice(0, -1).map(({ scope }, index) =>
    [index > 0 && ", then ", shortName(scope, service), tested[scope] && [" (", testedWork(tested[scope]), ")"]]);
  return ["Canary: ", groups, bakeS > 0 && `, for ${lasting(bakeS)}${groups.length > 1 ? " each" : ""}`,
    outcome && [". Outcome: ", rolloutEnding(rollout)]];
}

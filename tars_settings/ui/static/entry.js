/** A history entry: one push, rollback or rollout. */

import { diff } from "./diff.js";
import { button, h, quote } from "./dom.js";
import { model, planUndo } from "./model.js";
import { rolloutState } from "./rollouts.js";
import { clockTime, lasting, shortName } from "./text.js";

/**
 * Render a history entry as a list item. A page that shows entries must also show `rollbackDock`.
 * @param {HistoryEntry} entry
 * @param {{hasDay?: boolean, badge?: any}} options `hasDay` says that a heading gives the date. `badge` follows the target.
 */
export function historyEntry(entry, { hasDay = false, badge = null } = {}) {
  const { scope, epoch, at, author, reason, label, ttl, is_in_force: isInForce, rollout } = entry;
  return h("li", { key: rollout ? `${scope} ${rollout.id}` : `${scope} ${epoch} ${author} ${at}`, class: "entry" },
    h("div", { class: "entry-target" },
      h("a", { class: "chip", href: `#${scope}`, translate: "no" }, scope === "_all" ? "All services" : scope), badge,
      label && h("span", { class: "chip warning" }, label),
      ttl && h("span", { class: "chip warning" }, ttl),
      rollout && rolloutState(rollout)),
    h("time", { class: "soft", title: new Date(1000 * at).toLocaleString() }, clockTime(at, hasDay)),
    diff(entry.diff),
    h("div", { class: "entry-origin soft" },
      h("p", {}, quote(author), reason && [": ", h("span", { class: "entry-reason" }, quote(reason))]),
      rollout && h("p", {}, describeRollout(rollout, scope))),
    h("div", { class: "entry-revision line" },
      epoch > 0 && h("span", { class: "soft" }, `revision ${epoch}`),
      isInForce && model.state.can_write && button("Roll back", () => planUndo(entry), `Roll back revision ${epoch} of ${scope}`)));
}

/** @param {RolloutSummary} rollout */
function describeRollout({ stages, bake_s: bakeS, outcome }, service) {
  const groups = stages.slice(0, -1).map(({ scope }) => shortName(scope, service));
  return [`Canary: ${groups.join(", then ")}`, bakeS > 0 && `, for ${lasting(bakeS)}${groups.length > 1 ? " each" : ""}`,
    outcome && [". Outcome: ", quote(outcome)]];
}

/** The workers' problems, each with its remedy and the recent changes to the affected workers. */

import { h, quote } from "../common/dom.js";
import { linkTo, linkWorkers, OVERVIEW } from "../common/links.js";
import { shorten } from "../common/lists.js";
import { count, digits, shortName } from "../common/text.js";
import { historyEntry } from "../history/entry.js";

const SHORT_PROBLEMS = 3;

/**
 * Render the workers' problems, initially only the most widespread.
 * @param {PageState} state
 */
export function problemList({ scope, worker_problems: { listed, omitted } }) {
  if (!listed.length) return null;
  const { shown, more } = shorten("problems", listed, SHORT_PROBLEMS);
  return h("div", { key: "problems", class: "alarm" },
    h("ul", {}, shown.map((problem) => problemRow(problem, scope))),
    more && h("p", { class: "links" }, more),
    omitted > 0 && shown.length === listed.length && h("p", { class: "soft" }, `and ${count(omitted, "more problem")}`));
}

/** @param {Problem} problem */
function problemRow(problem, shown) {
  const { service, text, remedy, key, scope, count: total, workers, group, changes } = problem;
  const names = linkWorkers(workers, service, { total });
  return h("li", { key: `${service} ${text}` },
    h("p", {},
      h("strong", { class: "error" }, scope ? linkWord(text, scope, key) : quote(text)), " — ",
      service !== shown.split("@")[0] && [h("strong", { translate: "no" }, service), ", "],
      group ? groupShare(group, total) : total > 1 ? [count(total, "worker"), " (", names, ")"] : names),
    remedy && h("p", { class: "soft" }, remedy.split("`").map((part, i) => (i % 2 ? h("span", { class: "mono" }, part) : part)), "."),
    changes.length > 0 && changeList(problem, shown === OVERVIEW));
}

/**
 * Render the changes of a problem. Above a service's settings, they start collapsed.
 * @param {Problem} problem
 */
function changeList({ scope: rejectedScope, count: total, changes }, isOpen) {
  const rejected = changes.length === 1 ? "Rejected change" : "Rejected changes";
  const recent = `Recent changes to ${total === 1 ? "this worker" : "these workers"}`;
  return h("details", { key: "changes", open: isOpen },
    h("summary", { class: "soft" }, rejectedScope ? rejected : recent),
    h("ol", {}, changes.map((entry) => historyEntry(entry, { isBrief: true }))));
}

/** @param {GroupShare} group */
function groupShare({ scope, affected, workers }, total) {
  return [
    affected === workers ? `all ${count(workers, "worker")}` : `${digits(affected)} of ${count(workers, "worker")}`,
    " in group ", h("strong", {}, linkTo(scope, "", shortName(scope, scope))),
    total > affected && `, and ${count(total - affected, "other")}`,
  ];
}

/** Render a message, turning the setting's key in it into a link. */
function linkWord(text, scope, key) {
  const [before, ...after] = key ? text.split(key) : [];
  return after.length ? [before, linkTo(scope, key), quote(after.join(key))] : linkTo(scope, key, text);
}

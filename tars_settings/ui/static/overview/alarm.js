/** The workers' problems, each with its remedy and the recent changes to the affected workers. */

import { h, quote } from "../common/dom.js";
import { linkTo, linkWorkers, logAddress, OVERVIEW } from "../common/links.js";
import { shorten } from "../common/lists.js";
import { clockTime, count, digits, scopeOf, shortName } from "../common/text.js";
import { historyEntry } from "../history/entry.js";

const SHORT_PROBLEMS = 3;

/**
 * Render the workers' problems, initially only the most widespread.
 * @param {PageState} state
 */
export function problemList({ scope, can_write: canWrite, worker_problems: { listed, omitted } }) {
  if (!listed.length) return null;
  const { shown, more } = shorten("problems", listed, SHORT_PROBLEMS);
  return h("div", { key: "problems", class: "alarm" },
    h("ul", {}, shown.map((problem) => problemRow(problem, scope))),
    !canWrite && h("p", { class: "soft" }, "You have read-only access. To push or roll back, ask a user with write access."),
    more && h("p", { class: "links" }, more),
    omitted > 0 && shown.length === listed.length && h("p", { class: "soft" }, `and ${count(omitted, "more problem")}`));
}

/** @param {Problem} problem */
function problemRow(problem, shown) {
  const { service, text, remedy, changes, exited_at: exitedAt } = problem;
  return h("li", { key: `${service} ${text}` },
    h("p", {}, h("strong", {}, subject(problem, shown), predicate(problem)),
      exitedAt > 0 && h("span", { class: "soft" }, " · ", clockTime(exitedAt))),
    remedy && h("p", { class: "soft" }, remedy.split("`").map((part, i) => (i % 2 ? h("span", { class: "mono" }, part) : part)), "."),
    changes.length > 0 && changeList(problem, shown === OVERVIEW));
}

/**
 * Render the changes of a problem. Above a service's settings, they start collapsed.
 * @param {Problem} problem
 */
function changeList(problem, isOpen) {
  const { scope: rejectedScope, count: total, changes } = problem;
  const rejected = changes.length === 1 ? "Rejected change" : "Rejected changes";
  const recent = `Recent changes to ${total === 1 ? "this worker" : "these workers"}`;
  return h("details", { key: "changes", open: isOpen },
    h("summary", { class: "soft" }, rejectedScope ? rejected : recent),
    h("ol", {}, changes.map((entry) => historyEntry(entry, { isBrief: true }))),
    !rejectedScope && h("p", { class: "older soft" },
      "The cause may be older: ", h("a", { href: logAddress({ scope: commonScope(problem) }) }, "see the history"), "."));
}

/**
 * Return the narrowest scope that has all the workers of a problem.
 * @param {Problem} problem
 */
function commonScope({ service, count: total, workers, group }) {
  if (total === 1) return scopeOf(workers[0]);
  return group?.affected === total ? group.scope : service;
}

/**
 * Render who has a problem. The service is named unless it is the one that is `shown`.
 * @param {Problem} problem
 */
function subject({ service, count: total, workers, group }, shown) {
  if (total === 1) return linkWorkers(workers, shown);
  if (group) return groupShare(group, total, shown);
  const ofService = service !== shown.split("@")[0] && [" of ", quote(service)];
  return [count(total, "worker"), ofService, " (", linkWorkers(workers, service, { total }), ")"];
}

/** @param {GroupShare} group */
function groupShare({ scope, affected, workers }, total, shown) {
  return [
    affected === workers ? `All ${count(workers, "worker")}` : `${digits(affected)} of ${count(workers, "worker")}`,
    " in ", linkTo(scope, "", shortName(scope, shown)),
    total > affected && ` and ${count(total - affected, "other")}`,
  ];
}

/**
 * Render what follows the subject. A rejection continues the sentence, but other messages can be any text.
 * @param {Problem} problem
 */
function predicate({ text, key, scope, count: total }) {
  if (!scope) return [": ", h("span", { class: "error" }, quote(text))];
  const rejection = total === 1 ? text : text.replace(/^rejects /, "reject ");
  return [" ", h("span", { class: "error" }, linkWord(rejection, scope, key))];
}

/** Render a message, turning the setting's key in it into a link. */
function linkWord(text, scope, key) {
  const [before, ...after] = key ? text.split(key) : [];
  return after.length ? [before, linkTo(scope, key), quote(after.join(key))] : linkTo(scope, key, text);
}

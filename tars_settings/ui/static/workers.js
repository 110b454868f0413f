/** The health of the fleet and of its workers: counts, and problems with their remedies. */

import { h, paragraphs, quote, time } from "./dom.js";
import { linkTo, linkWorkers } from "./links.js";
import { shorten } from "./lists.js";
import { model } from "./model.js";
import { author, count, digits, fromNow, shortName } from "./text.js";

const SHORT_PROBLEMS = 3;

/**
 * Return whether the workers' reports are current. If not, nothing that depends on them may be shown.
 * @param {PageState} state
 */
export const isHealthKnown = (state) => !state.disconnected_at && !model.isStale;

/**
 * Render the problems that concern the whole fleet, and so every page.
 * @param {PageState} state
 */
export function fleetProblems({ problems, disconnected_at: cutOffAt }) {
  if (!problems.length && !cutOffAt) return null;
  return h("section", { key: "fleet problems", class: "alarm", "aria-label": "Fleet problems" },
    problems.length > 0 && h("div", { key: "own", role: "alert" }, paragraphs(problems, "problem")),
    cutOffAt > 0 && h("p", {},
      "Lost the connection to the broker ", time(cutOffAt), ". Workers keep their current settings, but their status is unknown."));
}

/**
 * Render the numbers of healthy, unhealthy and stopped workers, which add up to the total.
 * @param {PageState} state
 */
export function healthCounts({ workers: { total }, worker_problems: { affected, stopped } }) {
  const healthy = total - affected - stopped;
  return h("p", { class: "counts" },
    !total && h("span", { class: "chip" }, "No workers"),
    healthy > 0 && h("span", { class: "chip ok" }, `${digits(healthy)} healthy`), " ",
    affected > 0 && h("span", { class: "chip error" }, `${digits(affected)} with problems`), " ",
    stopped > 0 && h("span", { class: "chip" }, `${digits(stopped)} stopped`));
}

/**
 * Render a compact summary of the workers in the current scope.
 * @param {PageState} state
 */
export function workerSummary(state) {
  if (!isHealthKnown(state)) return null;
  const { scope, workers: { total, workers } } = state;
  return h("section", { key: "health", class: "summary", "aria-label": "Health" },
    h("div", { class: "members" }, healthCounts(state),
      total > 0 && h("p", { class: "soft" },
        linkWorkers(workers.map(({ name }) => name), scope, { total }), total === 1 && describeWorker(workers[0]))),
    problemList(state));
}

/** @param {WorkerAnswer} worker */
function describeWorker({ state, at, release, groups }) {
  const since = state === "offline" && at > 0 ? ` (${fromNow(at)})` : "";
  const parts = [state + since, groups.length > 0 && `in ${groups.join(", ")}`, release && `version ${release}`];
  return parts.filter(Boolean).map((part) => [" · ", quote(part)]);
}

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
function problemRow({ service, text, remedy, key, scope, count: total, workers, group, change }, shown) {
  const names = linkWorkers(workers, service, { total });
  return h("li", { key: `${service} ${text}` },
    h("p", {},
      h("strong", { class: "error" }, scope ? linkWord(text, scope, key) : quote(text)), " — ",
      service !== shown.split("@")[0] && [h("strong", { translate: "no" }, service), ", "],
      group ? groupShare(group, total) : total > 1 ? [count(total, "worker"), " (", names, ")"] : names),
    change && relatedChange(change),
    remedy && h("p", { class: "soft" }, remedy.split("`").map((part, i) => (i % 2 ? h("span", { class: "mono" }, part) : part)), "."));
}

/** @param {GroupShare} group */
function groupShare({ scope, affected, workers }, total) {
  return [
    affected === workers ? `all ${count(workers, "worker")}` : `${digits(affected)} of ${count(workers, "worker")}`,
    " in group ", h("strong", {}, linkTo(scope, "", shortName(scope, scope))),
    total > affected && `, and ${count(total - affected, "other")}`,
  ];
}

/**
 * Describe how a change and a problem coincide. That is all that is known: the change need not be the cause.
 * @param {RelatedChange} change
 */
export function correlation({ workers, affected }) {
  if (workers === 1) return "Its worker has";
  return affected === workers ? `All ${digits(workers)} of its workers have` : `${digits(affected)} of its ${digits(workers)} workers have`;
}

/** @param {RelatedChange} change */
function relatedChange(change) {
  const { scope, changes, at } = change;
  return h("p", {},
    "Recent change: ", h("bdi", { class: "mono", translate: "no" }, changes.slice(0, SHORT_PROBLEMS).join(", ")),
    changes.length > SHORT_PROBLEMS && ` and ${digits(changes.length - SHORT_PROBLEMS)} more`,
    " in ", linkTo(scope, "", scope), ", by ", quote(author(change)), " ", time(at), `. ${correlation(change)} this problem.`);
}

/** Render a message, turning the setting's key in it into a link. */
function linkWord(text, scope, key) {
  const [before, ...after] = key ? text.split(key) : [];
  return after.length ? [before, linkTo(scope, key), quote(after.join(key))] : linkTo(scope, key, text);
}

/** The health of the fleet, and the counts of its workers. */

import { h, paragraphs, quote, time } from "../common/dom.js";
import { linkWorkers } from "../common/links.js";
import { digits, fromNow } from "../common/text.js";
import { model } from "../state/model.js";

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
 * Render a compact summary of the workers in the current scope, followed by the list of their `problems`.
 * @param {PageState} state
 */
export function workerSummary(state, problems) {
  if (!isHealthKnown(state)) return null;
  const { scope, workers: { total, workers } } = state;
  return h("section", { key: "health", class: "summary", "aria-label": "Health" },
    h("div", { class: "members" }, healthCounts(state),
      total === 1 && workers.map((worker) => h("p", { class: "soft" }, linkWorkers([worker.name], scope), describeWorker(worker)))),
    problems);
}

/** @param {WorkerAnswer} worker */
function describeWorker({ state, at, release, groups }) {
  const since = state === "offline" && at > 0 ? ` (${fromNow(at)})` : "";
  const parts = [state + since, groups.length > 0 && `in ${groups.join(", ")}`, release && `version ${release}`];
  return parts.filter(Boolean).map((part) => [" · ", quote(part)]);
}

/** The fleet's health summary, and the worker list of the current scope. */

import { h, isPhone, paragraphs, time } from "./dom.js";
import { linkTo, linkWorkers } from "./links.js";
import { isOpen, shorten, toggle } from "./lists.js";
import { here, search } from "./model.js";
import { MAX_NAMES, count, digits, fromNow, listNames, shortName } from "./text.js";

const SHORT_LIST = 5;
const SHORT_PROBLEMS = 4;

/**
 * Render the worker list, unhealthy workers first. Workers with the same state share a row.
 * @param {PageState} state
 */
export function workerList({ scope, workers: { total, workers }, disconnected_at: isCutOff }) {
  if (isCutOff) return null;
  const words = here().selection.search;
  const equal = [...Map.groupBy(workers, rowKey).values()];
  const rows = isOpen("workers") ? workers.map((worker) => [worker]) : equal.slice(0, SHORT_LIST);
  return h("section", { key: "workers", class: "workers" },
    h("h2", {}, "Workers"),
    (total > SHORT_LIST || words) && h("input", {
      key: "search", type: "search", placeholder: `Search ${count(total, "worker")}`, "aria-label": "Search workers",
      oninput: ({ target }) => search("search", target.value), value: words,
    }),
    h("ul", { class: "card" }, rows.map((some) => workerRow(some, scope))),
    (equal.length > SHORT_LIST || equal.some((same) => same.length > MAX_NAMES)) && toggle("workers", workers.length),
    total > workers.length && h("p", { class: "empty" }, `and ${count(total - workers.length, "more worker")}`),
    !total && h("p", { class: "empty" }, words ? "No matching workers." : "No workers have joined this service."));
}

/** Return the key by which workers are grouped into rows. */
const rowKey = (worker) => [stateLabel(worker), ...worker.problems].join("\n");

const stateLabel = ({ state, release }) => (state === "offline" ? state : `${state}, ${release}`);

/** @param {WorkerAnswer[]} workers */
function workerRow(workers, scope) {
  const [{ name, state, at, groups, problems }] = workers;
  const isSingle = workers.length === 1;
  const since = isSingle && state === "offline" && at > 0 && `, ${fromNow(at)}`;
  return h("li", { key: name },
    h("div", { class: "line" },
      h("span", { class: `worker ${problems.length && state !== "offline" ? "refused" : state}` },
        linkWorkers(workers.map((worker) => worker.name), scope)),
      h("span", { class: "soft" }, stateLabel(workers[0]), since)),
    isSingle && groups.length > 0 && h("p", { class: "soft" }, groups.join(", ")),
    paragraphs(problems, "error"));
}

/**
 * Render the problems of the fleet and of all workers.
 * @param {PageState} state
 */
export function health({ services, problems: own, worker_problems: problems, lost_workers: lost, disconnected_at: cutOffAt }) {
  const ownProblems = own.length > 0 && h("div", { key: "own", role: "alert" }, paragraphs(own, "problem"));
  if (cutOffAt) {
    return h("section", { key: "health", class: "health bad", "aria-label": "Health" }, ownProblems, h("p", {},
      "Lost the connection to the broker ", time(cutOffAt), ". Workers keep their current settings, but their status is unknown."));
  }
  const [online, offline, affected] = ["online", "offline", "problems"].map((name) =>
    services.reduce((sum, service) => sum + service[name], 0));
  const rows = problems.map(problemRow);
  if (lost.length) rows.push(h("li", { key: "lost", class: "soft" }, `Connection lost: ${listNames(lost)}`));
  const { shown, more } = shorten("problems", rows, SHORT_PROBLEMS);
  const isBad = affected + own.length > 0;
  const summary = [
    !isBad && `No problems, ${count(online, "worker")} online`,
    own.length > 0 && count(own.length, "fleet problem"),
    affected > 0 && `${count(affected, "worker")} with problems`,
    offline > 0 && `${digits(offline)} offline`,
  ].filter(Boolean).join(", ");
  return h("section", { key: "health", class: isBad ? "health bad" : "health", "aria-label": "Health" },
    isBad
      ? h("details", { open: !isPhone.matches || rows.length + own.length === 1 },
        h("summary", {}, summary), ownProblems, h("ul", {}, shown), more)
      : h("p", {}, summary));
}

/** @param {NoteGroup} note */
function problemRow({ service, text, key, scope, count: total, workers }) {
  const names = listNames(workers.map((name) => shortName(name, service)), total);
  return h("li", { key: `${service} ${text}` },
    h("strong", {}, service), total > 1 ? `, ${count(total, "worker")} (${names}): ` : `, ${names}: `,
    scope ? linkWord(text, scope, key) : text);
}

/** Render a message, turning the setting's key in it into a link. */
function linkWord(text, scope, key) {
  const [before, ...after] = key ? text.split(key) : [];
  return after.length ? [before, linkTo(scope, key), after.join(key)] : linkTo(scope, key, text);
}

/** The History page: changes grouped by day. Its filters are in the URL, `#_changes/words/date/scope`, for sharing. */

import { button, h } from "../common/dom.js";
import { LOG, logAddress, place } from "../common/links.js";
import { count, shortName } from "../common/text.js";
import { pushResult, undoForm } from "../review/result.js";
import { here, search } from "../state/model.js";
import { at } from "../state/places.js";
import { historyEntry } from "./entry.js";

const PAGE_SIZE = 50;
const day = new Intl.DateTimeFormat("en", { dateStyle: "full" });

/** The index of the entry that gets the focus once it has been loaded, or 0. */
let awaited = 0;

function filters() {
  const [, words = "", date = "", scope = ""] = place();
  return { words, date, scope };
}

/** Render a link to the history of a scope. */
export const historyLink = (scope) =>
  h("a", { key: "history", class: "history-link", href: logAddress({ scope: scope === "_all" ? "" : scope }) },
    "History", h("span", { class: "spoken" }, " of these workers"));

/** Apply the filters in the URL fragment. */
export function followLog() {
  const { words, date } = filters();
  const { selection } = at(LOG);
  awaited = 0;
  Object.assign(selection, { words, before: endOf(date), pushes: Math.max(selection.pushes, PAGE_SIZE) });
}

/** Return the Unix time at which a date such as 2026-01-31 ends in the local time zone, or 0 without a valid date. */
function endOf(date) {
  const [year, month, dayOfMonth] = date.split("-").map(Number);
  const end = new Date(year, month - 1, dayOfMonth + 1).getTime() / 1000;
  return Number.isNaN(end) ? 0 : Math.max(1, end);
}

function change(name, text) {
  awaited = 0;
  history.replaceState(history.state, "", logAddress({ ...filters(), [name]: text }));
  if (name === "words") search("words", text);
  else search("before", endOf(text));
}

function showMore(shown) {
  awaited = shown;
  search("pushes", shown + PAGE_SIZE);
}

/** Move the focus from "Show more", which may disappear, to the first of the entries that it has loaded. */
function focusLoaded() {
  document.querySelectorAll(".log .entry")[awaited]?.querySelector("a").focus({ preventScroll: true });
  awaited = 0;
}

/** Render the confirmation and the result of a rollback. They float above the page, so it keeps its scroll position. */
export function rollbackDock() {
  const { plan, push } = here();
  return h("div", { key: "rollback", class: "rollback-dock" }, plan ? undoForm(plan) : push && pushResult(push));
}

/** @param {PageState} state */
function scopeMenus({ services, scope: loaded, targets: { groups, instances } }) {
  const { scope } = filters();
  const [service] = scope.split("@");
  const oninput = ({ target }) => (location.hash = logAddress({ ...filters(), scope: target.value }));
  const options = (names) => names.map((name) => h("option", { key: name, value: name }, shortName(name, scope)));
  const names = new Set([...services.map(({ name }) => name), service].filter((name) => name && name !== "_all"));
  return [
    h("select", { key: "service", "aria-label": "Service", oninput, value: names.has(service) ? service : "" },
      h("option", { value: "" }, "All services"), options([...names])),
    names.has(service) && loaded.split("@")[0] === service && h("select", { key: "workers", "aria-label": "Group or worker", oninput, value: scope },
      h("option", { value: service }, "All workers"),
      groups.length > 0 && h("optgroup", { key: "groups", label: "Groups" }, options(groups)),
      h("optgroup", { key: "workers", label: "Workers" }, options(instances))),
  ];
}

/**
 * Render the changes that affect the workers of the selected scope.
 * @param {PageState} state
 */
export function changeLog(state) {
  const { history: entries, older_pushes: older } = state;
  const { words, date, scope } = filters();
  if (awaited && entries.length > awaited) queueMicrotask(focusLoaded);
  const days = Map.groupBy(entries, ({ at }) => day.format(1000 * at));
  const end = entries.length ? "No older changes." : words || date ? "No matching changes." : "No changes yet.";
  return h("section", { key: "log", class: "log" },
    h("h1", {}, "History"),
    h("div", { class: "tools" },
      scopeMenus(state),
      h("input", {
        key: "words", type: "search", placeholder: "Setting, value, operator or reason", "aria-label": "Search changes",
        value: words, oninput: ({ target }) => change("words", target.value),
      }),
      h("label", { key: "date" }, "Until ", h("input", {
        type: "date", value: date, oninput: ({ target }) => change("date", target.value),
      }))),
    // After a change of scope, the state holds the previous scope's entries until the server responds. Hide those.
    state.scope === (scope || "_all") && [
      [...days].map(([title, some]) => h("section", { key: title },
        h("h2", {}, title), h("ol", { class: "card" }, some.map((entry) => historyEntry(entry, { hasDay: true }))))),
      older > 0
        ? button(`Show more (${count(older, "older change")})`, () => showMore(entries.length))
        : h("p", { class: "empty" }, end),
    ]);
}

/** The home page: problems, rollouts, the workers of each service, recent changes, and a search across the fleet. */

import { h, quote } from "../common/dom.js";
import { linkTo, LOG, OVERVIEW, place, searchAddress } from "../common/links.js";
import { count, digits } from "../common/text.js";
import { historyEntry } from "../history/entry.js";
import { rolloutCards } from "../history/rollouts.js";
import { here, search } from "../state/model.js";
import { at } from "../state/places.js";
import { problemList } from "./alarm.js";
import { serviceTables } from "./tables.js";
import { healthCounts, isHealthKnown } from "./workers.js";

/**
 * Render the overview.
 * @param {PageState} state
 */
export function overview(state) {
  const isKnown = isHealthKnown(state);
  return h("div", { key: "overview", class: "overview" },
    h("header", { key: "header" }, h("h1", {}, "Overview"), isKnown && healthCounts(state), searchField(state)),
    state.overview.search ? searchResults(state) : [
      isKnown && state.worker_problems.listed.length > 0 && h("section", { key: "health", "aria-label": "Health" }, problemList(state)),
      rolloutCards(state),
      h("div", { key: "columns", class: "columns" },
        isKnown ? serviceTables(state.overview.tables) : h("p", { class: "card empty" }, "The status of the workers is unknown."),
        recentChanges(state)),
    ]);
}

/** Apply the search terms in the URL fragment, `#_overview/words`. */
export function followSearch() {
  at(OVERVIEW).selection.search = place()[1] ?? "";
}

function changeSearch(words) {
  // Only the first key press adds an entry to the browser's history, so that Back leaves the search in one step.
  if (place()[1]) history.replaceState(history.state, "", searchAddress(words));
  else history.pushState(null, "", searchAddress(words));
  search("search", words);
}

/** @param {PageState} state */
function searchField({ overview: { search: answered, results } }) {
  const words = here().selection.search;
  const onsubmit = (event) => {
    event.preventDefault();
    if (answered === words && results.length) /** @type {HTMLElement} */ (document.querySelector(".results a")).click();
  };
  return h("form", { key: "search", class: "tools", role: "search", onsubmit },
    h("input", {
      type: "search", placeholder: "Find a setting, value or worker", "aria-label": "Search the fleet", "aria-keyshortcuts": "/",
      value: words, oninput: ({ target }) => changeSearch(target.value),
    }));
}

/** @param {PageState} state */
function searchResults(state) {
  const isKnown = isHealthKnown(state);
  const { results } = state.overview;
  return h("div", { key: "results", class: "results" },
    h("p", { class: results.length ? "spoken" : "empty", "aria-live": "polite" },
      results.length ? count(results.reduce((sum, { total }) => sum + total, 0), "result") : "No matching settings, values or workers."),
    results.map(({ kind, total, matches }) => h("section", { key: kind, class: "card", "aria-label": kind },
      h("header", {}, h("h2", {}, kind),
        h("span", { class: "soft" }, total > matches.length ? `${matches.length} of ${digits(total)}. Add search terms to see others.` : digits(total))),
      h("ul", {}, matches.map(({ scope, key, name, value, details, is_problem: isProblem }) => h("li", { key: `${scope}/${name}` },
        h("span", { class: "mono" }, linkTo(scope, key, key ? `${scope}/${name}` : name)),
        value && h("bdi", { class: "chip mono", translate: "no" }, value),
        (key || isKnown) && h("span", { class: isProblem ? "error" : "soft" }, quote(details))))))));
}

/** @param {PageState} state */
function recentChanges(state) {
  return h("section", { key: "recent", class: "card recent", "aria-label": "Recent changes" },
    h("header", {}, h("h2", {}, "Recent changes"), h("a", { href: `#${LOG}` }, "Show all")),
    h("ol", {}, state.history.map((entry) => historyEntry(entry, { isBrief: true }))),
    !state.history.length && h("p", { class: "empty" }, "No changes yet."));
}

/** The "Change history" view: the fleet's pushes, grouped by day. The search is in the URL, so it can be shared. */

import { pastPush } from "./activity.js";
import { button, h } from "./dom.js";
import { LOG, place } from "./links.js";
import { search } from "./model.js";
import { at, SHOWN_PUSHES } from "./places.js";
import { count } from "./text.js";

const day = new Intl.DateTimeFormat("en", { dateStyle: "full" });

/** Apply the search in the URL fragment. */
export function followLog() {
  const [, words = "", date = ""] = place();
  Object.assign(at(LOG).selection, { words, before: endOf(date) });
}

/** Return the Unix time at which a date such as 2026-01-31 ends in the local time zone, or 0 without a date. */
function endOf(date) {
  const [year, month, dayOfMonth] = date.split("-").map(Number);
  return date ? new Date(year, month - 1, dayOfMonth + 1).getTime() / 1000 : 0;
}

function change(name, text) {
  const [, words = "", date = ""] = place();
  const address = name === "words" ? [text, date] : [words, text];
  history.replaceState(history.state, "", `#${[LOG, ...address].map(encodeURIComponent).join("/")}`);
  search(name, name === "words" ? text : endOf(text));
}

/**
 * Render the change history of all services.
 * @param {PageState} state
 */
export function changeLog({ history: pushes, services, older_pushes: older }) {
  const [, words = "", date = ""] = place();
  const names = new Set([...services.map(({ name }) => name), ...pushes.map(({ by, writer }) => by || writer)]);
  const days = Map.groupBy(pushes, ({ at }) => day.format(1000 * at));
  return h("section", { key: "log", class: "log" },
    h("h1", {}, "Change history"),
    h("div", { class: "tools" },
      h("input", {
        type: "search", placeholder: "Service, operator, setting, value or reason", "aria-label": "Search changes", list: "names",
        value: words, oninput: ({ target }) => change("words", target.value),
      }),
      h("datalist", { id: "names" }, [...names].map((name) => h("option", { key: name, value: name }))),
      h("label", {}, "Until ", h("input", {
        type: "date", value: date, oninput: ({ target }) => change("before", target.value),
      }))),
    [...days].map(([title, some]) => h("section", { key: title },
      h("h2", {}, title), h("ol", { class: "card" }, some.map((push) => pastPush(push, "_all"))))),
    older > 0
      ? button(`Show more (${count(older, "older revision")})`, () => search("pushes", pushes.length + SHOWN_PUSHES))
      : h("p", { class: "empty" }, pushes.length ? "No older revisions." : "No matching revisions."));
}

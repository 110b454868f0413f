/** The scope bar, which stays in view and selects the workers that the edits are for. */

import { h } from "../common/dom.js";
import { count, digits, scopeOf, shortName } from "../common/text.js";
import { historyLink } from "../history/log.js";
import { model, PAUSE_MS, pause, persist } from "../state/model.js";

const MAX_MATCHES = 8;

/**
 * The search for a worker that the menu omits. `found` is null until the server has responded to this `text`.
 * @type {{service: string, text: string, found: WorkersAnswer}}
 */
let lookup = { service: "", text: "", found: null };

/**
 * Return the workers of the current scope as a phrase: `200 workers`, `porto (25 workers)` or `kitchen`.
 * @param {PageState} state
 */
export function describeTarget({ scope, targets: { sizes } }) {
  const workers = sizes[scope] > 0 && count(sizes[scope], "worker");
  if (scope !== "_all" && !scope.includes("@")) return workers || scope;
  const name = scope === "_all" ? "all services" : shortName(scope, scope);
  return workers ? `${name} (${workers})` : name;
}

/** @param {PageState} state */
export function scopeBar({ scope, targets: { groups, instances, changed, sizes, unlisted } }) {
  const [service] = scope.split("@");
  const choose = ({ target }) => (location.hash = target.value);
  const option = (other) => h("option", { key: other, value: other },
    other in sizes ? `Group ${shortName(other, scope)} (${digits(sizes[other])})` : `Only ${shortName(other, scope)}`);
  const options = (label, isWanted) => {
    const others = [...groups, ...instances].filter((other) => changed.includes(other) === isWanted);
    return others.length > 0 && h("optgroup", { key: label, label }, others.map(option));
  };
  return h("div", { key: "title", class: `scope${scope.includes("@") ? " narrowed" : ""}` },
    h("h1", {}, scope === "_all" ? "All services" : service),
    scope !== "_all" && [
      h("select", { "aria-label": "Workers to change", oninput: choose, value: scope },
        h("option", { value: service }, `All workers (${digits(sizes[service])})`),
        options("With overrides", true), options("Without overrides", false),
        unlisted > 0 && h("option", { key: "more", disabled: true }, `Search for ${count(unlisted, "other worker")}`)),
      unlisted > 0 && workerSearch(service),
    ],
    historyLink(scope));
}

/** Render the search field and its matches. Enter selects the exact match, or else the first one. */
function workerSearch(service) {
  const { text, found } = lookup.service === service ? lookup : { text: "", found: null };
  const scopes = [...new Set(found?.workers.map(({ name }) => scopeOf(name)))];
  const close = () => find(service, "");
  const onkeydown = ({ key }) => {
    if (key !== "Enter" || !scopes.length) return;
    location.hash = scopes.find((scope) => scope === `${service}@${text.trim()}`) ?? scopes[0];
    close();
  };
  const oninput = ({ target }) => find(service, target.value);
  const label = "Find a worker";
  return h("div", { key: "lookup", class: "lookup" },
    h("input", { type: "search", placeholder: label, "aria-label": label, value: text, oninput, onkeydown }),
    found && h("ul", { class: "card", "aria-label": "Matching workers" },
      scopes.map((scope) => h("li", { key: scope },
        h("a", { href: `#${scope}`, translate: "no", onclick: () => setTimeout(close) }, shortName(scope, service)))),
      found.total > found.workers.length && h("li", { class: "soft" }, `${digits(found.total - found.workers.length)} more`),
      !found.total && h("li", { class: "soft" }, "No matching workers")));
}

async function find(service, text) {
  const own = (lookup = { service, text, found: null });
  model.update();
  if (!text.trim()) return;
  await pause(PAUSE_MS);
  const query = new URLSearchParams({ scope: service, search: text, limit: String(MAX_MATCHES) });
  const found = await persist(`api/workers?${query}`, undefined, () => lookup === own);
  own.found = found?.workers ? found : null;
  model.update();
}

/** Routing by URL fragment: none shows the overview, `#gateway` a service, and `#gateway/poll_s` one of its settings. */

import { h } from "./dom.js";
import { digits, MAX_NAMES, scopeOf, shortName } from "./text.js";

/** The route of the "Change history" view. It is not a valid service name. */
export const LOG = "_changes";

/** The route of the overview, which is also the default. It is not a valid service name. */
export const OVERVIEW = "_overview";

/** Return the scope and key in the URL fragment. */
export function place() {
  try {
    const [name, ...rest] = location.hash.slice(1).split("/").map(decodeURIComponent);
    return [name || OVERVIEW, ...rest];
  } catch {
    // `decodeURIComponent` throws for a malformed URL. Show the overview instead.
    return [OVERVIEW];
  }
}

/** Return the scope whose state the current route needs. */
export const scopeOfPlace = () => (place()[0] === LOG ? place()[3] || "_all" : place()[0]);

/** Return the address of a search across the fleet. Without search terms, it is that of the overview. */
export const searchAddress = (words) => `#${OVERVIEW}${words && `/${encodeURIComponent(words)}`}`;

/** Return the address of the History page with some filters. */
export const logAddress = ({ words = "", date = "", scope = "" }) =>
  `#${[LOG, words, date, scope].map(encodeURIComponent).join("/").replace(/\/+$/, "")}`;

/** Render a link to a setting, or to a scope if there is no key. */
export const linkTo = (scope, key, text = key) =>
  h("a", { href: `#${scope}${key ? `/${key}` : ""}`, translate: "no" }, text);

/** Render links to workers, or to one setting on each. A long list is truncated. */
export function linkWorkers(names, scope, { key = "", total = names.length } = {}) {
  const some = total > MAX_NAMES ? names.slice(0, MAX_NAMES - 1) : names;
  const links = some.map((name) => linkTo(scopeOf(name), key, shortName(name, scope)));
  return [links.map((link, i) => [i > 0 && ", ", link]), total > some.length && `, and ${digits(total - some.length)} more`];
}

/** Focus the setting in the URL fragment. Does nothing until that setting is rendered. */
export function focusNamedSetting(scope) {
  const [target, key] = place();
  if (!key || target !== scope) return;
  const control = document.getElementById(`setting-${key}`) ?? document.getElementById(`section-${key}`)
    ?? document.querySelector(`[id^="setting-${CSS.escape(key)}."]:not(.notes)`);
  if (!control) return;
  // Remove the key from the URL, so that a second click on the same link changes the URL and works too.
  history.replaceState(null, "", `#${scope}`);
  control.focus();
  control.scrollIntoView({ block: control.localName === "h2" ? "start" : "center" });
}

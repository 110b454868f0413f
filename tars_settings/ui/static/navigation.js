/** The navigation: a sidebar, or on a phone a bar with a menu of the services. */

import { focusAfter, h } from "./common/dom.js";
import { LOG, OVERVIEW } from "./common/links.js";
import { count, digits } from "./common/text.js";
import { isHealthKnown } from "./overview/workers.js";
import { sectionLinks } from "./settings/filters.js";
import { model } from "./state/model.js";
import { editedPlaces } from "./state/places.js";

let isMenuOpen = false;

function setMenu(isOpen) {
  isMenuOpen = isOpen;
  model.update();
}

/** Close the menu of the services, and return whether it was open. */
export function closeMenu() {
  if (!isMenuOpen) return false;
  focusAfter("menu", () => setMenu(false));
  return true;
}

/**
 * Render the navigation. `shown` is the current route or scope.
 * @param {PageState | null} state
 * @param {string} shown
 */
export function navigation(state, shown) {
  const close = ({ target }) => isMenuOpen && target.closest("a") && setMenu(false);
  return h("nav", { key: "services", class: "services", "aria-label": "Main", onclick: (event) => void close(event) },
    h("p", { class: "brand" }, "tars-settings", state && h("span", {}, [hostOf(state), `as\u00a0${state.by}`].filter(Boolean).join(", ")),
      state && !state.can_write && h("strong", { class: "chip warning" }, "Read-only")),
    state && [
      scopeLink(OVERVIEW, shown, ["Overview"]),
      scopeLink(LOG, shown, ["History"]),
      h("p", { class: "heading" }, "Services"),
      h("button", {
        type: "button", id: "menu", class: "menu", "aria-expanded": String(isMenuOpen), onclick: () => setMenu(!isMenuOpen),
      }, "Services"),
      h("div", { class: isMenuOpen ? "service-links open" : "service-links" },
        state.services.map((service) => [
          serviceLink(service, shown, state), service.name === shown.split("@")[0] && sectionLinks(state),
        ]),
        state.services.length > 1 && scopeLink("_all", shown, ["All services"])),
    ]);
}

/**
 * Return the broker's host name, or an empty string for an in-memory fleet.
 * @param {PageState} state
 */
export function hostOf({ broker }) {
  const { protocol, host, pathname } = new URL(broker);
  return protocol === "memory:" ? "" : host || pathname;
}

/**
 * @param {ServiceAnswer} service
 * @param {string} scope
 * @param {PageState} state
 */
function serviceLink({ name, online, problems }, scope, state) {
  if (!isHealthKnown(state)) return scopeLink(name, scope, [name]);
  const warning = problems > 0 && `, ${count(problems, "worker")} with problems`;
  const number = h("span", { class: warning && "error", "aria-hidden": "true" },
    warning ? [h("span", { class: "mark problem" }), " ", digits(problems)] : digits(online));
  return scopeLink(name, scope, [name, number], `${count(online, "worker")} online${warning || ""}`);
}

/** Render a navigation link, marked if the service has pending edits. */
function scopeLink(name, scope, content, details) {
  const isEdited = editedPlaces().some(([other]) => other.split("@")[0] === name);
  const isCurrent = name === scope.split("@")[0];
  return h("a", {
    key: name, href: `#${name}`, class: isEdited && "edited", "aria-current": isCurrent && "page",
  }, content, h("span", { class: "spoken" }, details, isEdited && ", with pending changes"));
}

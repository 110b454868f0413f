/** Collapsible lists, which initially show only their first entries. */

import { button } from "./dom.js";
import { here, model } from "./model.js";

/** Return whether the user has expanded a list. */
export const isOpen = (name) => here().openLists.has(name);

/** Render the button that expands or collapses a list. */
export function toggle(name, total) {
  const onclick = () => {
    const { openLists } = here();
    if (!openLists.delete(name)) openLists.add(name);
    model.update();
  };
  return button(isOpen(name) ? "Show fewer" : `Show all ${total} ${name}`, onclick);
}

/** Return the visible entries of a list, and a toggle button if it exceeds the limit. */
export const shorten = (name, entries, limit) => ({
  shown: isOpen(name) ? entries : entries.slice(0, limit),
  more: entries.length > limit && toggle(name, entries.length),
});

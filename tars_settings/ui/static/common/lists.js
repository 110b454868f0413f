/** Collapsible lists, which initially show only their first entries, and shortened texts. */

import { here, model } from "../state/model.js";
import { button } from "./dom.js";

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

/** Shorten a text to `length` characters, the last of which is then an ellipsis. */
export function cut(text, length) {
  const characters = [...text];
  return characters.length > length ? `${characters.slice(0, length - 1).join("")}…` : text;
}

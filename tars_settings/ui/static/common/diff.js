/** The diff of a push, as the server has worded it in fleet/display/lines.py. Nothing is truncated. */

import { h } from "./dom.js";

const SIGNS = { "+": ["added", "+"], "-": ["removed", "−"], "~": ["changed", "~"], "=": ["unchanged", "="] };
const TAGS = { old: "del", inherited: "del", removed: "del", new: "ins", added: "ins" };

/**
 * Render a list of differences, or nothing if it is empty.
 * @param {DiffLine[]} lines
 */
export const diff = (lines) => lines.length > 0 && h("ul", { class: "diff mono", translate: "no" }, lines.map(diffLine));

/** @param {DiffLine} line */
function diffLine({ sign, label, pieces, passages }) {
  const [name, symbol] = SIGNS[sign];
  return h("li", {},
    h("span", { class: `diff-sign diff-${name}`, role: "img", "aria-label": name }, symbol),
    h("div", {},
      h("strong", {}, h("bdi", {}, label)), " ", h("span", { class: "diff-values" }, pieces.map(piece)),
      passages.map((words) => h("p", { class: "diff-passage" }, words.map(piece)))));
}

/** @param {Piece} piece */
const piece = ({ role, text }) => h(TAGS[role] ?? "span", { class: `diff-${role}` }, TAGS[role] ? h("bdi", {}, text) : text);

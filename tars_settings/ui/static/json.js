/** Splits JSON into its parts without decoding numbers, because JavaScript would round large integers. */

const TOKEN = /"(?:[^"\\]|\\.)*"|[^\s",:[\]{}]+|[[\]{}]/g;

function isValid(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Return the source text of each name and value in a flat list or dict, or null for any other input. */
function scalarsOf(text, bracket) {
  if (typeof text !== "string" || !isValid(text)) return null;
  const [first, ...tokens] = text.match(TOKEN);
  return first === bracket && !tokens.some((token) => token === "[" || token === "{") ? tokens.slice(0, -1) : null;
}

/** Return the items of a flat list as JSON, or null for any other input. */
export const splitList = (text) => scalarsOf(text, "[");

/** Return a Map from the names of a flat dict to its values as JSON, or null for any other input. */
export function splitDict(text) {
  const tokens = scalarsOf(text, "{");
  return tokens && new Map(tokens.flatMap((token, i) => (i % 2 ? [] : [[JSON.parse(token), tokens[i + 1]]])));
}

/** The inverse of `splitDict`. */
export const joinDict = (entries) =>
  `{${[...entries].map(([name, json]) => `\n  ${JSON.stringify(name)}: ${json}`).join(",")}${entries.size ? "\n" : ""}}`;

export const isString = (json) => json.startsWith('"');

/** Return a JSON scalar as it is typed: a string has no quotes. */
export const toInput = (json) => (isString(json) ? JSON.parse(json) : json);

/** Return input as a JSON number, boolean or null if it is one, and otherwise as a JSON string. */
export const fromInput = (text) => (/^[\w.+-]+$/.test(text) && isValid(text) ? text : JSON.stringify(text));

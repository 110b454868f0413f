/** Access to browser storage, with an in-memory fallback. */

const memory = {};

/** Return `localStorage` or `sessionStorage`. Browsers can block both, for example in a cross-site frame. */
export function storage(name) {
  try {
    return window[name];
  } catch {
    return memory;
  }
}

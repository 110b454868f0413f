/**
 * The access token of `tars-settings ui`. A host application authenticates with cookies instead.
 *
 * All tabs share the token that the server last accepted. The token in a link may be from an earlier run, so it stays
 * in its own tab until the server has accepted it.
 */

import { storage } from "./storage.js";

/** The storage keys. They are prefixed because the host application may store its own `token`. */
const TOKEN = "tars-settings token";
const UNTRIED = "tars-settings untried token";

// The URL printed in the terminal contains the token. Move the token to storage, out of the browser's history.
function takeToken() {
  if (!location.hash.startsWith("#token=")) return;
  storage("sessionStorage")[UNTRIED] = location.hash.slice("#token=".length);
  history.replaceState(null, "", location.pathname);
}
takeToken();
// Pasting a new URL with a token into an open tab changes only the fragment, and does not reload the page.
addEventListener("hashchange", takeToken);

/** Return the token for the next request, if there is one. */
export const getToken = () => storage("sessionStorage")[UNTRIED] ?? storage("localStorage")[TOKEN];

/** Keep or drop a token, given the status of its response. Return whether to repeat the request without that token. */
export function settleToken(token, status) {
  if (!token) return false;
  const isRefused = status === 401 || status === 403;
  if (token === storage("sessionStorage")[UNTRIED]) {
    delete storage("sessionStorage")[UNTRIED];
    if (!isRefused) storage("localStorage")[TOKEN] = token;
  } else if (status === 401 && token === storage("localStorage")[TOKEN]) {
    // Only a host application responds with 401. The token is from an earlier `tars-settings ui` at its address.
    delete storage("localStorage")[TOKEN];
  }
  return isRefused && token !== getToken();
}

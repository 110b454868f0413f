/** Saves pending edits in session storage, because phones unload background tabs. Closing the tab discards them. */

import { getDrafts, setDrafts } from "./places.js";
import { storage } from "./storage.js";

/** The storage key. It is prefixed because the host application shares the storage. */
const STORED = "tars-settings drafts";
/** Matches the password in `mqtt://ann:secret@host` or `host=db password=secret`. Mirrors `mask.py`. */
const PASSWORD = /\/\/[^/:\s]*:.*@|(password|passwd|pwd|secret|token|(access|account|api|private)_?key)=[^\s&;]/i;
/** Matches `user:password` in a connection string without a scheme. */
const BARE_LOGIN = /(^:|(^|["'=,(])(sips?:)?(?!git@|(mailto|sips?|xmpp):|\w:\\)\w[\w.+%@-]*:)./;
const HEADER_LINE = /authorization: *(basic|bearer|digest|token) +\S|cookie: *[\w.-]+=\S/i;

let last = "{}";

function hasBareLogin(word) {
  const at = word.lastIndexOf("@");
  const before = word.slice(0, Math.max(at, 0));
  return !before.includes("://") && !word.startsWith("@sha256:", at) && BARE_LOGIN.test(before);
}

export const hasPassword = (text) =>
  PASSWORD.test(text) || HEADER_LINE.test(text) || String(text).split(/\s+/).some(hasBareLogin);

/** Restore this tab's pending edits and push options for a fleet. */
export function loadDrafts(fleet) {
  last = storage("sessionStorage")[STORED] ?? last;
  setDrafts(JSON.parse(last)[fleet]);
}

/**
 * Return whether an edit is known to contain no secret. For typed input, that takes the server's verdict.
 *
 * The server judges the parsed value, but the raw text is stored. Parsing can hide a password, for example in a
 * dict key or a repeated entry, so the text is checked too.
 */
const canStore = (edit) => (edit.isReset || edit.can_store) && !edit.isSecret && !hasPassword(edit.text);

/** Save the push options for a fleet, and the pending edits that are known to contain no secret. */
export function saveDrafts(fleet) {
  const drafts = JSON.stringify({ ...JSON.parse(last), [fleet]: getDrafts(canStore) });
  if (drafts !== last) storage("sessionStorage")[STORED] = last = drafts;
}

/** Saves pending edits in session storage, because phones unload background tabs. Closing the tab discards them. */

import { getDrafts, setDrafts } from "./places.js";
import { storage } from "./storage.js";

/** The storage key. It is prefixed because the host application shares the storage. */
const STORED = "tars-settings drafts";

let last = "{}";

/** Restore this tab's pending edits and push options for a fleet. */
export function loadDrafts(fleet) {
  last = storage("sessionStorage")[STORED] ?? last;
  setDrafts(JSON.parse(last)[fleet]);
}

/** Return whether an edit is known to contain no secret. The server judges typed input, and has masked a reset's text. */
const canStore = (edit) => (edit.isReset || edit.can_store) && !edit.isSecret;

/** Save the push options for a fleet, and the pending edits that are known to contain no secret. */
export function saveDrafts(fleet) {
  const drafts = JSON.stringify({ ...JSON.parse(last), [fleet]: getDrafts(canStore) });
  if (drafts !== last) storage("sessionStorage")[STORED] = last = drafts;
}

/** Saves pending edits in session storage, because phones unload background tabs. Closing the tab discards them. */

import { getDrafts, setDrafts } from "./places.js";
import { storage } from "./storage.js";

/** The storage key. It is prefixed because the host application shares the storage. */
const STORED = "tars-settings drafts";

/** The drafts of one user, by fleet. */
let drafts = { user: "", fleets: {} };
/** The text in the storage. */
let last = "{}";

/** Restore this tab's pending edits and push options for a fleet. Those of another user are discarded. */
export function loadDrafts(fleet, user) {
  last = storage("sessionStorage")[STORED] ?? last;
  const stored = JSON.parse(last);
  drafts = stored.user === user ? stored : { user, fleets: {} };
  setDrafts(drafts.fleets[fleet]);
}

/** Return whether an edit is known to contain no secret. The server judges typed input, and has masked a reset's text. */
const canStore = (edit) => (edit.isReset || edit.can_store) && !edit.isSecret;

/** Save the push options for a fleet, and the pending edits that are known to contain no secret. */
export function saveDrafts(fleet) {
  drafts.fleets[fleet] = getDrafts(canStore);
  const text = JSON.stringify(drafts);
  if (text !== last) storage("sessionStorage")[STORED] = last = text;
}

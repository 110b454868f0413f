/**
 * What ends with a login.
 *
 * - While the server cannot confirm the login, no secret is revealed.
 * - When the user is logged out or becomes read-only, edits of secrets end too. Other edits wait for the user's return.
 * - When another user logs in, nothing remains.
 *
 * Only the state stream decides this. One denied request proves nothing, because a firewall may object to its content.
 */

import { loadDrafts } from "./drafts.js";
import { model } from "./model.js";
import { everywhere, resetPlaces } from "./places.js";
import { actAs, LoggedOut } from "./server.js";

/** Whether the user may make changes, as far as the state stream has shown. */
let hasAccess = false;

/**
 * End what does not belong to the login of a new state. Call it before that state replaces `model.state`.
 * @param {PageState} state
 */
export function followLogin(state) {
  const { state: former } = model;
  if (former?.by !== state.by || former.fleet !== state.fleet) {
    // Before the first state, the routes hold only the filters from the URL.
    if (former) resetPlaces();
    maskSecrets();
    loadDrafts(state.fleet, state.by);
    actAs(state.by);
  }
  // Modules and elements remember things too, such as the last preview. Only a reload is sure to end all of them.
  if (former && former.by !== state.by) location.reload();
  if (state.can_write) hasAccess = true;
  else endAccess();
}

/** End what must not outlive an error of the state stream. */
export function doubtLogin(error) {
  if (error instanceof LoggedOut || error.status === 403) endAccess();
  else maskSecrets();
}

function maskSecrets() {
  // Replace the object, so that a pending `reveal` stores its secret in the old one.
  model.secrets = {};
}

function endAccess() {
  maskSecrets();
  // Drop edits only once. Otherwise, each attempt to reconnect would erase what the user has typed since.
  if (!hasAccess) return;
  hasAccess = false;
  for (const own of everywhere()) {
    own.discarded = null;
    for (const [key, edit] of Object.entries(own.edits)) {
      if (edit.isSecret) delete own.edits[key];
    }
  }
}

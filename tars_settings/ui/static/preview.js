/** Fetches and renders the server's preview of a push: the diff, and which workers would get it. */

import { diff } from "./diff.js";
import { h, paragraphs } from "./dom.js";
import { linkWorkers } from "./links.js";
import { here, model, PAUSE_MS, pause, persist } from "./model.js";

/**
 * The latest request, and the latest response together with the request that it belongs to.
 * @type {{wanted: string, answered: string, subject: string, answer: Partial<PreviewAnswer>}}
 */
const latest = { wanted: "", answered: "", subject: "", answer: null };

/**
 * Return the latest preview and whether it is current, and request a new one if it is not.
 *
 * `isCurrent` covers the diff and the workers. The command also depends on the reason and the stages, so it has its own
 * flag, and typing a reason does not blank the diff.
 */
export function getPreview(body) {
  const { scope, texts, unset, for_s: forS, canary } = body;
  const { fingerprint } = model.state;
  const wanted = JSON.stringify([fingerprint, body]);
  const subject = JSON.stringify([fingerprint, scope, texts, unset, forS, Boolean(canary?.length)]);
  if (wanted !== latest.wanted) load(body, wanted, subject);
  return { answer: latest.answer, isCurrent: subject === latest.subject, isCommandCurrent: wanted === latest.answered };
}

async function load(body, wanted, subject) {
  latest.wanted = wanted;
  const { edits } = here();
  const isWanted = () => latest.wanted === wanted && Object.keys(edits).length > 0;
  await pause(PAUSE_MS);
  const answer = await persist("api/preview", body, isWanted);
  if (latest.wanted !== wanted) return;
  Object.assign(latest, answer ? { answered: wanted, subject, answer } : { wanted: "" });
  if (answer) model.update();
}

/**
 * Render the diff of a preview.
 * @param {Partial<PreviewAnswer>} preview
 */
export const previewDiff = ({ diff: lines = [], unchanged = [], error }) => [
  diff([...lines]),
  paragraphs(unchanged.map((key) => [h("span", { class: "mono", translate: "no" }, key), " is unchanged"]), "soft"),
  paragraphs([error], "error"),
];

/**
 * Render how many workers would get a push, and why the others would not.
 * @param {Partial<PreviewAnswer>} preview
 * @param {string} scope
 */
export const previewImpact = ({ summary, is_complete: isComplete, caveats }, scope) => summary
  && h("ul", { class: "impact", "aria-label": "Affected workers" },
    h("li", { class: isComplete ? "complete" : "partial" }, summary),
    caveats.map(({ text, keeps_value: keepsValue, count, workers }) => h("li", { class: keepsValue && "keeps" },
      linkWorkers(workers, scope, { total: count }), ": ", h("bdi", {}, text))));

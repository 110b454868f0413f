/** The review panel's choice of how to push: now, as a canary rollout, or with a TTL. */

import { button, focusAfter, h } from "../common/dom.js";
import { count, digits, lasting, shortName } from "../common/text.js";
import { here, model } from "../state/model.js";

const STRATEGIES = { now: "Now", canary: "Canary first", temporary: "For a while" };
const TTLS_S = [600, 3600, 86_400];
const BAKE_TIMES_S = [60, 300, 600, 1800, 3600];

/**
 * Return why a scope cannot have a canary rollout, or an empty string if it can.
 * @param {PageState} state
 */
function whyNoCanary({ scope, targets }) {
  if (scope === "_all" || scope.includes("@")) return "A canary rollout changes one whole service";
  return targets.groups.length ? "" : "A canary rollout needs workers in groups: see TARS_SETTINGS_GROUPS";
}

/**
 * Return the selected key of `STRATEGIES`. A chosen rollout never falls back to a push, even if its groups vanish.
 * @param {PageState} state
 */
export function strategyOf({ scope }) {
  const { intent } = here();
  if (intent.isCanary && scope !== "_all" && !scope.includes("@")) return "canary";
  return Number(intent.duration) > 0 ? "temporary" : "now";
}

function change(fields) {
  Object.assign(here().intent, fields);
  model.update();
}

/**
 * Render the choice, followed by the fields of the selected strategy.
 * @param {PageState} state
 */
export function strategyFields(state) {
  const { intent } = here();
  const { scope, targets: { groups } } = state;
  const selected = strategyOf(state);
  const obvious = groups.filter((group) => groups.length === 1 || group === `${scope}@canary`);
  const choose = (name) => change({
    isCanary: name === "canary",
    duration: name === "temporary" ? String(TTLS_S[0]) : "0",
    canary: intent.canary.length ? intent.canary : obvious,
  });
  const choice = ([name, label]) => {
    const obstacle = name === "canary" && whyNoCanary(state);
    const props = { type: "radio", name: "strategy", checked: name === selected, disabled: Boolean(obstacle) };
    return h("label", { title: obstacle || null }, h("input", { ...props, onchange: () => choose(name) }), label);
  };
  return h("div", { key: "strategy", class: "strategy" },
    h("div", { key: "choice", role: "radiogroup", "aria-label": "How to push" }, Object.entries(STRATEGIES).map(choice)),
    selected === "temporary" && durationMenu("duration", "Expiry", TTLS_S, (text) => `Expires in ${text}`),
    selected === "canary" && [stages(state), durationMenu("bake", "Bake time", BAKE_TIMES_S, (text) => `Bake each group for ${text}`)]);
}

function durationMenu(name, label, choices, describe) {
  const oninput = ({ target }) => change({ [name]: target.value });
  return h("select", { key: name, "aria-label": label, value: here().intent[name], oninput },
    choices.map((seconds) => h("option", { value: String(seconds) }, describe(lasting(seconds)))));
}

/**
 * Render the stages of a rollout in order, and the menu that appends one.
 * @param {PageState} state
 */
function stages({ scope, targets: { groups, sizes } }) {
  const { canary } = here().intent;
  const describe = (group) => `${shortName(group, scope)} (${count(sizes[group] ?? 0, "worker")})`;
  const remove = (group) => () => focusAfter("add-stage", () => change({ canary: canary.filter((it) => it !== group) }));
  const add = ({ target }) => target.value && change({ canary: [...canary, target.value] });
  const others = groups.filter((group) => !canary.includes(group));
  return [
    h("ol", { key: "stages", "aria-label": "Stages" },
      canary.map((group) => h("li", { key: group },
        h("span", { class: "line" }, describe(group), button("Remove", remove(group), `Remove ${shortName(group, scope)}`)))),
      canary.length > 0 && h("li", { key: scope, class: "soft" }, `All workers (${digits(sizes[scope])})`)),
    others.length > 0 && h("select", { key: "add", id: "add-stage", "aria-label": "Add a group", value: "", onchange: add },
      h("option", { key: "none", value: "" }, canary.length ? "Add another group…" : "Choose the first group…"),
      others.map((group) => h("option", { key: group, value: group }, describe(group)))),
  ];
}

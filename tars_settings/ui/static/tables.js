/** The overview's tables: a row per group or worker, a mark per worker, and a column per setting that differs. */

import { h, quote } from "./dom.js";
import { linkTo } from "./links.js";
import { isOpen, toggle } from "./lists.js";
import { search } from "./model.js";
import { count, digits, listNames, shortName } from "./text.js";

const SHORT_TABLE = 10;
/** @type {Record<Marks["health"], string>} */
const HEALTH = { healthy: "healthy", problem: "problem", lost: "connection lost", stopped: "stopped" };
/** @type {Partial<Record<Share["kind"], string>>} The reasons why the value that a worker holds is unknown. */
const OBSTACLES = {
  offline: "offline", pending: "syncing", rejected: "rejected", local: "set locally", restart: "needs restart",
  "old version": "old version", undefined: "not defined", unreported: "not reported",
};
/** @type {Partial<Record<Share["kind"], string>>} */
const TONES = { override: "warning", temporary: "active", rejected: "error", "old version": "error" };

/**
 * Render all services. Those that have only one row and no differing settings share a table.
 * @param {Table[]} tables
 */
export function serviceTables(tables) {
  const isBrief = (/** @type {Table} */ { rows, keys, workers }) => rows.length <= 1 && !keys.length && workers <= 1;
  const brief = tables.filter(isBrief);
  return h("div", { key: "tables", class: "tables" },
    tables.filter((table) => !isBrief(table)).map(serviceTable),
    brief.length > 0 && briefTable(brief, brief.length < tables.length ? "Other services" : "Services"),
    legend(tables));
}

/** @param {Table} table */
function serviceTable(table) {
  const { service, workers, keys, rows } = table;
  const name = `groups of ${service}`;
  const isByWorker = rows[0].kind === "worker";
  const notes = [
    table.workers_per_mark > 1 && `Each mark stands for up to ${table.workers_per_mark} workers.`,
    table.in_several_groups > 0 && `${count(table.in_several_groups, "worker")} in several groups: counted in each.`,
    table.other_rows > 0 && `Search to find ${count(table.other_rows, "more group")}.`,
    table.other_keys.length > 0 && `Also different: ${listNames(table.other_keys)}.`,
  ].filter(Boolean);
  return h("section", { key: service, class: "card", "aria-label": service },
    h("header", {}, h("h2", {}, linkTo(service, "", service)),
      h("span", { class: "soft" }, count(workers, "worker"), keys.length > 0 && ", and the settings that differ")),
    h("div", { class: "scroll" },
      h("table", { class: rows.length === 1 && "single" },
        h("thead", {}, h("tr", {},
          h("th", { scope: "col" }, isByWorker ? "Worker" : "Group"), h("th", { scope: "col" }, "Health"),
          keys.map((key) => h("th", { key, scope: "col", class: "mono" }, linkTo(service, key))))),
        h("tbody", {}, (isOpen(name) ? rows : rows.slice(0, SHORT_TABLE)).map((row) => tableRow(row, table))))),
    (notes.length > 0 || rows.length > SHORT_TABLE) && h("footer", { class: "line" },
      h("span", { class: "soft" }, notes.join(" ")), rows.length > SHORT_TABLE && toggle(name, rows.length)));
}

/**
 * @param {TableRow} row
 * @param {Table} table
 */
function tableRow(row, { keys, prefixes, rows }) {
  const label = row.name || (rows.length === 1 ? "All workers" : "No group");
  return h("tr", { key: `${row.kind} ${row.name}`, class: row.problems.length > 0 && "unhealthy" },
    h("th", { scope: "row" }, row.name ? linkTo(row.scope, "", label) : label),
    h("td", {}, health(row)),
    row.cells.map((cell, i) => h("td", { key: keys[i], "data-key": keys[i] }, values(cell, row, keys[i], prefixes[i]))));
}

/** @param {Table[]} tables */
function briefTable(tables, title) {
  return h("section", { key: "_brief", class: "card", "aria-label": title },
    h("header", {}, h("h2", {}, title)),
    h("ul", { class: "brief" }, tables.map(({ service, rows: [row] }) => h("li", { key: service, class: row?.problems.length > 0 && "unhealthy" },
      h("strong", {}, linkTo(service, "", service)),
      row ? health(row, [" on ", linkTo(row.scope, "", row.name)]) : h("p", { class: "soft" }, "no workers")))));
}

/**
 * Render the marks of a row, and the same facts as text. Screen readers get only the text.
 * @param {TableRow} row
 */
function health({ kind, name, scope, marks, problems, other_problems: others }, suffix = null) {
  const isWorker = kind === "worker";
  const mark = (health, worker) => worker && !isWorker
    ? h("a", { class: `mark ${health}`, href: `#${worker.split("~")[0]}`, tabindex: -1, title: `${shortName(worker, worker)}: ${HEALTH[health]}` })
    : h("span", { class: `mark ${health}` });
  // A search lists the workers behind a count.
  const find = (words) => () => search("search", `${scope.split("@")[0]}@ ${name} ${words}`.replace(/\s+/g, " "));
  const text = (label, words) => isWorker ? label : h("button", { type: "button", onclick: find(words) }, label);
  const fine = marks.filter(({ health }) => health === "healthy" || health === "stopped").reverse();
  return h("div", { class: "health" },
    h("div", { class: "marks", "aria-hidden": "true" }, marks.map(({ health, names }) => names.map((worker) => mark(health, worker)))),
    h("div", {},
      problems.map(([problem, total]) => h("div", { class: "error" }, text([!isWorker && `${digits(total)} × `, quote(problem)], problem))),
      others > 0 && h("div", { class: "error" }, `and ${count(others, "more problem")}`),
      fine.length > 0 && h("div", { class: "soft" },
        text(fine.map(({ health, workers }) => (isWorker ? health : `${digits(workers)} ${health}`)).join(", "), ""), suffix)));
}

/**
 * @param {Cell} cell
 * @param {TableRow} row
 */
function values({ shares, others }, { scope }, key, prefix) {
  return h("div", { class: "values" },
    shares.map(({ kind, text, workers }) => {
      const isValue = !(kind in OBSTACLES);
      const note = isValue && kind !== "shared" && kind;
      const classes = [isValue && "mono", kind === "shared" ? "plain" : `chip ${TONES[kind] ?? ""}`].filter(Boolean).join(" ");
      return h("span", {},
        h("a", { class: classes, href: `#${scope}/${key}`, title: isValue && text, translate: isValue && "no" },
          isValue ? quote(prefix ? `…${text.slice(prefix.length)}` : text) : OBSTACLES[kind], note && h("span", { class: "spoken" }, ` (${note})`)),
        shares.length > 1 && h("small", { class: "soft" }, ` ×${digits(workers)}`));
    }),
    others > 0 && h("small", { class: "soft" }, `+${count(others, "worker")}`));
}

/**
 * Explain the marks and chips that occur in the tables.
 * @param {Table[]} tables
 */
function legend(tables) {
  const rows = tables.flatMap(({ rows }) => rows);
  const healths = new Set(rows.flatMap(({ marks }) => marks.map(({ health }) => health)));
  const kinds = new Set(rows.flatMap(({ cells }) => cells.flatMap(({ shares }) => shares.map(({ kind }) => kind))));
  return h("p", { key: "legend", class: "legend soft", "aria-hidden": "true" },
    [...healths].sort().map((health) => h("span", {}, h("span", { class: `mark ${health}` }), HEALTH[health])),
    [...kinds].filter((kind) => kind === "override" || kind === "temporary").sort()
      .map((kind) => h("span", { class: `chip mono ${TONES[kind]}` }, kind)));
}

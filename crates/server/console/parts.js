// What pages are put together from.

import { h } from "./dom.js";
import { moment, percent } from "./format.js";

/**
 * `columns`: `[title, cell(row), class]`; the class is `number`, `wide` or none. On a narrow screen each row becomes a card.
 * `key(row)` lets a row keep its focus while others come and go.
 */
export function table(label, rows, columns, { empty = "Nothing here.", key } = {}) {
  if (!rows.length) return nothing(empty);
  const head = columns.map(([title, , kind]) => h("th", { scope: "col", class: kind }, title));
  const line = (row) => columns.map(([title, cell, kind]) => h("td", { class: kind, "data-label": title }, cell(row) ?? "–"));
  return h(
    "div.scroll",
    { tabindex: 0, role: "group", "aria-label": label },
    h("table.cards", h("thead", h("tr", head)), h("tbody", rows.map((row) => h("tr", { "data-key": key?.(row) }, line(row))))),
  );
}

export const nothing = (...text) => h("p.nothing", ...text);

const TONES = {
  good: ["live", "done", "active", "good", "complete"],
  busy: ["running", "joining", "queued", "waiting", "draining", "decommissioning"],
  warn: ["suspect", "compensating", "compensated", "retrying", "blocked", "idle in transaction", "unused", "paused"],
  bad: ["dead", "stuck", "failed", "idle in transaction (aborted)"],
};

export const tone = (state) => Object.keys(TONES).find((it) => TONES[it].includes(state)) ?? "plain";
export const badge = (text, kind = tone(text)) => h(`span.badge.${kind}`, text);
export const time = (date) => date && h("time", { title: date.toLocaleString("en-GB") }, moment(date));
export const quiet = (...text) => h("span.quiet", ...text);

/** A bar of one or more shares, beside the number that it stands for. */
export function bar(...shares) {
  const part = (share, at) => h(`i.series${at}`, { style: { width: `${(Math.min(share || 0, 1) * 100).toFixed(1)}%` } });
  return h("span.bar", { "aria-hidden": "true" }, shares.map(part));
}

export const measured = (text, ...shares) => h("span.measured", h("span", text), bar(...shares));
export const meter = (name, share) => h(share > 0.85 ? "div.meter.high" : "div.meter", quiet(name), bar(share), h("span", percent(share)));
export const legend = (names) => h("p.legend", names.map((name, at) => h("span", h(`i.series${at}`), name)));

/** An error or a notice. */
export function report({ severity = "ERROR", code, message, detail, hint }) {
  const kind = { ERROR: "bad", FATAL: "bad", WARNING: "warn" }[severity] ?? "plain";
  return h(`div.report.${kind}`, h("p", h("strong", message), code && kind === "bad" && [" ", h("code", code)]), detail && h("p", detail), hint && h("p", hint));
}

const KEYWORDS = `all alter analyze and any as asc backup begin between by call case commit create cross delete desc distinct do drop else end exists
  explain false filter for from full group having in index inner insert into is join lateral left like limit not null nulls offset on or order over
  partition restore returning right rollback select set show table then to true union update using values when where with`;
const TOKENS = new RegExp(
  `(?<comment>--.*|/\\*[^]*?\\*/)|(?<text>'[^']*'?)|"[^"]*"|(?<figure>\\$\\d+|\\b\\d+(?:\\.\\d+)?\\b)|\\b(?<keyword>${KEYWORDS.split(/\s+/).join("|")})\\b`,
  "gi",
);
/** Longer texts get no colours, in characters. */
const MAX_COLOURED = 20_000;

/** SQL in colours. It is for the eye only: nothing depends on what it takes for a word. */
export function coloured(sql) {
  const parts = [];
  let at = 0;
  for (const found of sql.length > MAX_COLOURED ? [] : sql.matchAll(TOKENS)) {
    const kind = Object.keys(found.groups).find((name) => found.groups[name]);
    parts.push(sql.slice(at, found.index), kind ? h(`span.${kind}`, found[0]) : found[0]);
    at = found.index + found[0].length;
  }
  return [...parts, sql.slice(at)];
}

export const statement = (sql) => sql && h("code.sql", coloured(sql));

/** Puts a text into the editor. It does not go through the address, so that no link of somebody else's can. */
export function edit(sql) {
  sessionStorage.setItem("draft", sql);
  location.hash = "#/editor";
}

/** Links of which one is chosen: `[text, href, isChosen]`. */
export const chips = (links) => h("div.chips", links.map(([text, href, chosen]) => h("a", { href, "aria-current": chosen && "true" }, text)));

// Statements of one's own, and their results as a table or a chart.

import { isNumber, run } from "../api.js";
import { chart } from "../charts.js";
import { h, icon, say } from "../dom.js";
import { counted, duration } from "../format.js";
import { badge, coloured, nothing, quiet, report } from "../parts.js";

const TABLES = "SELECT relid::regclass::text AS name FROM pg_stat_user_tables ORDER BY 1 LIMIT 200";

/** Rows that are drawn at a time. */
const PAGE_ROWS = 200;
/** Of a longer script, the last results. */
const MAX_RESULTS = 20;

function grid({ columns, rows }) {
  const kinds = columns.map(({ type }) => isNumber(type) && "number");
  const line = (row) => h("tr", row.map((text, at) => h("td", { class: kinds[at] }, text ?? quiet("NULL"))));
  const body = h("tbody");
  const more = h("button.small", "More rows");
  const foot = h("div.more", more);
  more.onclick = () => {
    body.append(...rows.slice(body.rows.length, body.rows.length + PAGE_ROWS).map(line));
    foot.hidden = body.rows.length === rows.length;
  };
  more.onclick();
  const head = columns.map(({ name, type }, at) => h("th", { scope: "col", class: kinds[at] }, name, quiet(type)));
  return h("div", h("div.scroll.result", { tabindex: 0, role: "group", "aria-label": "Rows" }, h("table", h("thead", h("tr", head)), body)), foot);
}

function result(it) {
  if (!it.columns.length) return h("section.card", h("header", h("h2", it.tag)));
  const body = h("div.body");
  const choose = (name) => {
    sessionStorage.setItem("shape", name);
    for (const button of shapes) button.ariaPressed = button.textContent === name;
    body.replaceChildren(name === "Chart" ? chart(it) : grid(it));
  };
  const shapes = ["Table", "Chart"].map((name) => h("button.small", { onclick: () => choose(name) }, name));
  const canChart = it.columns.slice(1).some(({ type }) => isNumber(type));
  choose((canChart && sessionStorage.getItem("shape")) || "Table");
  const title = h("div", h("h2", counted(it.rows.length, "row"), it.truncated && [" ", badge("there is more than the console shows", "warn")]));
  return h("section.card", h("header", title, h("div.switches", { role: "group", "aria-label": "Show as" }, shapes)), body);
}

/** The line of an error, with a mark under its place. `position` counts characters from 1. */
function pointer(sql, position) {
  const before = [...sql].slice(0, position - 1).join("").split("\n");
  const label = `line ${before.length}: `;
  const mark = (label + before.at(-1)).replace(/[^\t]/gu, " ");
  return h("pre.plan", { tabindex: 0, role: "group", "aria-label": "Place of the error" }, `${label}${sql.split("\n")[before.length - 1]}\n${mark}^`);
}

function answer(sql, { results, notices, error }, write) {
  const hint = error?.code === "25006" && !write ? "Switch on “Allow writes” to change something." : error?.hint;
  return [
    error && [report({ ...error, hint }), error.position && pointer(sql, error.position)],
    error && results.length > 0 && quiet("The statements before it had these results. What they changed is undone, unless a COMMIT followed."),
    notices.slice(0, PAGE_ROWS).map(report),
    results.slice(-MAX_RESULTS).map(result),
  ];
}

function draw(view) {
  const colours = h("pre", { "aria-hidden": "true" });
  const text = h("textarea", { "aria-label": "SQL", "aria-describedby": "keys", spellcheck: "false", autocapitalize: "none", "data-focus": true });
  const changed = () => {
    colours.replaceChildren(...coloured(`${text.value}\n`));
    sessionStorage.setItem("draft", text.value);
  };
  const write = h("input", { type: "checkbox", role: "switch" });
  const [output, took, button] = [h("div.stack.output"), quiet(), h("button.primary", icon("play"), "Run")];
  let running = null;

  async function start() {
    if (running) return;
    const sql = text.value.slice(text.selectionStart, text.selectionEnd) || text.value;
    running = new AbortController();
    button.replaceChildren(icon("pause"), "Stop");
    took.textContent = "Running…";
    try {
      const got = await run(sql, { write: write.checked, signal: AbortSignal.any([running.signal, view.signal]) });
      output.replaceChildren(h("div.stack", answer(sql, got, write.checked)));
      took.textContent = `Took ${duration(got.millis)}`;
      say(got.error ? `Error: ${got.error.message}` : `Done: ${got.results.at(-1)?.tag ?? "nothing to run"}`, true);
    } catch (error) {
      const stopped = { severity: "WARNING", message: "Stopped.", hint: write.checked && "What had been committed by then stays." };
      const what = running.signal.aborted || view.signal.aborted ? stopped : error;
      output.replaceChildren(report(what));
      took.textContent = "";
      say(what.message, true);
    }
    running = null;
    button.replaceChildren(icon("play"), "Run");
  }

  button.onclick = () => (running ? running.abort() : start());
  text.value = sessionStorage.getItem("draft") ?? "SELECT version();";
  text.oninput = changed;
  text.onkeydown = (event) => {
    if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
    event.preventDefault();
    start();
  };
  changed();
  const look = (name) => {
    text.value = `SELECT * FROM ${name} LIMIT 100;`;
    changed();
    start();
  };
  const tables = view.panel({ sql: [TABLES], once: true }, (all) =>
    all.length ? h("div.chips", { role: "group", "aria-label": "Look into a table" }, all.map(({ name }) => h("button", { onclick: () => look(name) }, name))) : nothing("No tables yet."),
  );
  const keys = h("span.quiet.keys", { id: "keys" }, h("kbd", "Ctrl"), " ", h("kbd", "Enter"), " runs all, or what is selected");
  return [h("div.card.editor", tables, h("div.text", colours, text), h("div.actions", button, took, keys, h("label.switch", write, "Allow writes"))), output];
}

export default { title: "SQL editor", lead: "Each run is a session of its own. It only reads, unless you allow more.", draw };

// Which statements take the time, and the plans of those that were slow.

import { h } from "../dom.js";
import { count, counted, duration, most } from "../format.js";
import { badge, chips, edit, measured, nothing, quiet, statement, table, time } from "../parts.js";

const ORDERS = { total: "total_exec_time", mean: "mean_exec_time", longest: "max_exec_time", calls: "calls" };

/** Not those of the console and of other tools that watch. */
const OF_APPLICATIONS = "query NOT LIKE '%FROM phantom.%' AND strpos(query, 'FROM pg_') = 0";

const top = (order) => `SELECT query, calls, total_exec_time, mean_exec_time, max_exec_time, rows
  FROM pg_stat_statements
 WHERE dbid = (SELECT oid FROM pg_database WHERE datname = current_database())
   AND ${OF_APPLICATIONS}
 ORDER BY ${order} DESC LIMIT 15`;

const SLOW = `SELECT time, node, pid, role, duration_ms, rows, sqlstate, query, plan
  FROM phantom.slow_statements
 WHERE database = current_database() AND ${OF_APPLICATIONS}
 ORDER BY time DESC LIMIT 30`;

function totals(order, all) {
  const column = (title, name, format) => {
    const largest = most(all, (it) => it[name]);
    return [title, (it) => (name === ORDERS[order] ? measured(format(it[name]), it[name] / largest) : format(it[name])), "number"];
  };
  const columns = [
    ["Statement", (it) => statement(it.query), "wide"],
    column("Calls", "calls", count),
    column("Mean", "mean_exec_time", duration),
    column("Longest", "max_exec_time", duration),
    column("Total", "total_exec_time", duration),
  ];
  return [
    chips(Object.keys(ORDERS).map((it) => [`by ${it}`, `#/statements?by=${it}`, it === order])),
    table("Statements", all, columns, { empty: "No statement has run in this database yet." }),
  ];
}

function slow(it) {
  const facts = `${it.role} at node ${it.node}, session ${it.pid} · ${counted(it.rows, "row")}`;
  return h(
    "li",
    { "data-key": `${it.pid} ${Number(it.time)}` },
    h(
      "details",
      h("summary", h("strong", duration(it.duration_ms)), statement(it.query), it.sqlstate && badge(it.sqlstate, "bad"), time(it.time)),
      h(
        "div.stack",
        it.plan ? h("pre.plan", { tabindex: 0, role: "group", "aria-label": "Plan" }, it.plan) : quiet("It has no plan."),
        h("div.actions", quiet(facts), h("button.small", { onclick: () => edit(it.query) }, "Open in the editor")),
      ),
    ),
  );
}

export default {
  title: "Statements",
  lead: "Where this database's time goes, over all nodes. Queries of system views are left out.",
  draw(view) {
    const order = Object.keys(ORDERS).find((it) => it === view.parameters.get("by")) ?? "total";
    return [
      view.panel({ title: "Most expensive", note: "Statements that differ only in their values count as one", sql: [top(ORDERS[order])] }, (all) => totals(order, all)),
      view.panel({ title: "Slow statements", note: "The latest ones, with the plans by which they ran", sql: [SLOW] }, (all) =>
        all.length ? h("ul.list", all.map(slow)) : nothing("None has taken longer than ", h("code", "phantom.slow_statement_time"), "."),
      ),
    ];
  },
};

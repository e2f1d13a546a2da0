// The sagas of a database, and one of them on a timeline.

import { literal } from "../api.js";
import { h } from "../dom.js";
import { count, duration, most, sum } from "../format.js";
import { badge, chips, nothing, quiet, table, time, tone } from "../parts.js";

const STATES = ["running", "compensating", "stuck", "compensated", "done"];
const COUNTS = "SELECT state, count(*) FROM phantom.sagas GROUP BY state";

const newest = (state) => `SELECT id::text, name, key, state, started, story
  FROM phantom.sagas ${state ? `WHERE state = ${literal(state)} ` : ""}ORDER BY started DESC LIMIT 50`;

const steps = (id) => `SELECT s.step, s.undo, s.state, s.story,
       1000 * extract(epoch FROM s.started - g.started) AS begins,
       1000 * extract(epoch FROM coalesce(s.ended, g.ended, now()) - g.started) AS ends
  FROM phantom.show_steps(${id}) s, phantom.show_saga(${id}) g ORDER BY s.started NULLS LAST, s.undo, s.position`;

const link = (parameters) => `#/sagas?${new URLSearchParams(Object.entries(parameters).filter(([, value]) => value))}`;

function timeline([saga], all) {
  if (!saga) return nothing("It does not exist in this database, or this role may not see it.");
  const total = most(all, (it) => it.begins !== null && it.ends) || 1;
  // Clocks of nodes differ, so a time may lie before the beginning.
  const at = (millis) => `${((Math.max(millis, 0) / total) * 100).toFixed(2)}%`;
  const step = (it) =>
    h(
      "li",
      h("p", h("strong", it.undo ? `undo ${it.step}` : it.step), badge(it.state)),
      h("div.track", it.begins !== null && h(`i.${it.undo && it.state === "done" ? "warn" : tone(it.state)}`, { style: { "--from": at(it.begins), width: at(it.ends - it.begins) } })),
      h("span", it.begins === null ? "–" : duration(it.ends - it.begins)),
      h("p.quiet", it.story),
    );
  return h(
    "div.stack.padded",
    h("p", h("strong", saga.name), " ", badge(saga.state), " ", saga.story),
    h("code.sql", saga.input),
    h("ol.timeline", all.map(step)),
    h("div.axis.under", { "aria-hidden": "true" }, h("span", "0"), h("span", duration(total / 2)), h("span", duration(total))),
  );
}

function list(state, counts, sagas) {
  const chip = (name, number, it) => [[name, quiet(count(number))], link({ state: it }), it === state];
  const of = (name) => counts.find((it) => it.state === name)?.count ?? 0;
  const columns = [
    ["Saga", (it) => h("a.name", { href: link({ state, id: it.id }) }, `${it.name} ${it.id}`)],
    ["State", (it) => badge(it.state)],
    ["Started", (it) => time(it.started)],
    ["Story", (it) => [it.story, it.key && h("p.quiet", it.key)], "wide"],
  ];
  return [
    chips([chip("all", sum(counts, (it) => it.count), undefined), ...STATES.map((name) => chip(name, of(name), name))]),
    table("Sagas", sagas, columns, { empty: "No such sagas in this database.", key: (it) => it.id }),
  ];
}

export default {
  title: "Sagas",
  lead: "Work of several steps that is finished or undone. Choose one to see its timeline.",
  draw(view) {
    const state = STATES.find((it) => it === view.parameters.get("state"));
    const id = view.parameters.get("id")?.match(/^\d{1,19}$/)?.[0];
    return [
      ...(id ? [view.panel({ title: `Timeline of saga ${id}`, sql: [`SELECT name, state, story, input FROM phantom.show_saga(${id})`, steps(id)] }, timeline)] : []),
      view.panel({ title: "Newest sagas", sql: [COUNTS, newest(state)] }, (...rows) => list(state, ...rows)),
    ];
  },
};

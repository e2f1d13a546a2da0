// Where the load lies: keys from top to bottom, time from left to right.

import { heatRow, SHADES } from "../charts.js";
import { h } from "../dom.js";
import { bytes, counted, moment, most, percent, sum } from "../format.js";
import { current, samples, SHARDS } from "../history.js";
import { badge, measured, quiet, table } from "../parts.js";

/** A table's keys begin with its `relfilenode`. */
const TABLES = `SELECT c.relfilenode, c.relname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
 WHERE c.relkind IN ('r', 'm') AND n.nspname NOT IN ('pg_catalog', 'information_schema', 'phantom') ORDER BY 1`;

/** With more shards than this, neighbours share a row. */
const MAX_ROWS = 40;
const MAX_LISTED = 100;
/** The darkest shade stands for at least this share of a core, so that an idle cluster looks idle. */
const LEAST_TOP = 0.005;

/** The tables of this database that have keys from `start` up to `end`, which are hexadecimal. */
function holds(tables, start, end) {
  const prefix = (id) => id.toString(16).padStart(8, "0");
  const inside = tables.filter(({ relfilenode: id }) => start < prefix(id + 1) && (end === null || prefix(id) < end));
  const names = [...(start === "" ? ["catalog"] : []), ...inside.map((it) => it.relname)];
  return names.length > 3 ? `${names.slice(0, 2).join(", ")} and ${names.length - 2} more` : names.join(", ") || "other keys";
}

/** The load between two keys in a sample, whose shards may have had other borders. */
function loadIn(shards, start, end) {
  const firstAfter = (isBefore) => {
    let [low, high] = [0, shards.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      [low, high] = isBefore(shards[middle].start_key) ? [middle + 1, high] : [low, middle];
    }
    return low;
  };
  const from = Math.max(firstAfter((key) => key <= start) - 1, 0);
  return sum(shards.slice(from, firstAfter((key) => end === null || key < end)), (it) => it.load);
}

async function heat(tables) {
  const { shards } = await current();
  const each = Math.ceil(shards.length / MAX_ROWS);
  const rows = [...Map.groupBy(shards, (_, at) => Math.floor(at / each)).values()].map((group) => {
    const [start, end] = [group[0].start_key, group.at(-1).end_key];
    const name = group.length > 1 ? counted(group.length, "shard") : `#${group[0].id}`;
    return { name, tables: holds(tables, start, end), loads: samples.map((it) => loadIn(it.shards, start, end)) };
  });
  const top = Math.max(LEAST_TOP, most(rows, (row) => most(row.loads, (it) => it)));
  const cells = (row) => row.loads.map((load, at) => ({ share: load / top, title: `${moment(samples[at].time)}: ${percent(load)} of a core` }));
  const hottest = rows.toSorted((a, b) => b.loads.at(-1) - a.loads.at(-1))[0];
  const label = `Heat map of ${counted(shards.length, "shard")}. The busiest now: ${hottest?.name}, ${hottest?.tables}. The next table has the numbers.`;
  const shades = Array.from({ length: SHADES + 1 }, (_, at) => h(`i.shade${at}`));
  return h(
    "div.heat",
    { role: "img", "aria-label": label },
    rows.map((row) => [h("p", { title: row.tables }, quiet(row.name), row.tables), heatRow(cells(row))]),
    h("div.axis", h("span", moment(samples[0].time)), h("span.shades", "idle", shades, `${percent(top)} of a core`), h("span", "now")),
  );
}

async function busiest(tables) {
  const { shards } = await current();
  const top = most(shards, (it) => it.lease_load) || 1;
  const listed = shards.toSorted((a, b) => b.lease_load - a.lease_load || a.id - b.id).slice(0, MAX_LISTED);
  const copies = (it) => it.replicas.split(",").map((node) => h(Number(node) === it.lease_holder ? "span.pip.holder" : "span.pip", node));
  const columns = [
    ["Shard", (it) => `#${it.id}`],
    ["Holds", (it) => [holds(tables, it.start_key, it.end_key), it.missing && h("p", badge(it.missing, "warn"))], "wide"],
    ["Home", (it) => it.home],
    ["Lease", (it) => (it.lease_holder ? `node ${it.lease_holder}` : badge("none", "bad"))],
    ["Copies", (it) => h("span.pips", copies(it))],
    ["Size", (it) => bytes(it.bytes), "number"],
    ["Load", (it) => measured(percent(it.lease_load), it.lease_load / top), "number"],
  ];
  const more = shards.length > listed.length && h("p.more", `${listed.length} of ${shards.truncated ? "more than " : ""}${counted(shards.length, "shard")}`);
  return [table("Shards", listed, columns), more];
}

export default {
  title: "Shards",
  lead: "Which keys are busy, and where they lie.",
  draw: (view) => [
    view.panel({ title: "Load over keys and time", note: "At the lease holders, since this console was opened", reads: [SHARDS], sql: [TABLES] }, heat),
    view.panel({ title: "Busiest shards", reads: [SHARDS], sql: [TABLES] }, busiest),
  ],
};

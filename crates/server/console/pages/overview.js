// Health in a sentence, the load, and what wants attention.

import { sparkline } from "../charts.js";
import { h, icon } from "../dom.js";
import { count, counted, duration, listed, percent, sentence } from "../format.js";
import { current, samples } from "../history.js";
import { badge, edit, nothing, quiet, statement, time, tone } from "../parts.js";
import { NODES, place } from "./nodes.js";

/** Copies on nodes that answer count. */
const COPIES = `WITH counted AS (
  SELECT r.shard, count(*) FILTER (WHERE r.role = 'voter' AND n.state NOT IN ('dead', 'suspect')) AS copies
    FROM phantom.replicas r JOIN phantom.nodes n ON n.id = r.node GROUP BY r.shard)
SELECT count(*) AS shards, min(coalesce(c.copies, 0)) AS fewest, count(s.missing) AS misplaced,
       count(*) FILTER (WHERE s.lease_holder IS NULL) AS unled,
       count(*) FILTER (WHERE coalesce(c.copies, 0) < least(s.wanted_replicas, (SELECT max(copies) FROM counted))) AS short
  FROM counted c FULL JOIN phantom.shards s ON s.id = c.shard`;
const WAITING = `SELECT count(*) AS sessions, count(*) FILTER (WHERE wait_event_type = 'Lock') AS blocked
  FROM pg_stat_activity WHERE application_name IS DISTINCT FROM 'phantomdb console'`;
const INSIGHTS = "SELECT kind, object, finding, statement FROM phantom.insights LIMIT 50";
const EVENTS = "SELECT id, time, node, event, detail FROM phantom.events ORDER BY id DESC LIMIT 6";

/** Copies that a cluster aims at by itself. */
const WANTED_COPIES = 3;

/** `[tone, headline, sentence]`. */
function health(nodes, { shards, fewest, misplaced, unled, short }) {
  const those = (keep, one, many) => {
    const ids = nodes.filter(keep).map((it) => it.id);
    return ids.length > 0 && (ids.length === 1 ? `node ${ids[0]} ${one}` : `nodes ${listed(ids)} ${many}`);
  };
  const have = (number, what) => number > 0 && `${counted(number, "shard has", "shards have")} ${what}`;
  const wanted = Math.min(nodes.length, WANTED_COPIES);
  const complaints = [
    those((it) => it.state === "dead", "is dead", "are dead"),
    those((it) => it.state === "suspect", "does not answer", "do not answer"),
    ...nodes.filter((it) => it.health && it.health !== "good").map((it) => `node ${it.id} is unwell (${it.health})`),
    have(unled, "no lease holder"),
    have(short, "too few copies") || (fewest < wanted && `shards have only ${counted(fewest, "live copy", "live copies")}`),
    have(misplaced, "copies missing from regions"),
  ].filter(Boolean);
  if (complaints.length) return [unled ? "bad" : "warn", unled ? "Some data cannot be reached" : "The cluster needs attention", `${sentence(complaints.join("; "))}.`];
  const regions = new Set(nodes.map((it) => place(it).region)).size;
  const who = `${counted(nodes.length, "node")}${regions > 1 ? ` in ${regions} regions` : ""} ${nodes.length === 1 ? "serves" : "serve"}`;
  const copies = fewest > 1 ? `with at least ${fewest} copies of each` : "without a second copy";
  const leaving = those((it) => it.wanted !== "serve", "is giving its work away", "are giving their work away");
  return ["good", "All is well", `${who} ${counted(shards, "shard")}, ${copies}${leaving ? `; ${leaving}` : ""}.`];
}

function banner(nodes, [copies]) {
  const [kind, headline, text] = health(nodes, copies);
  const dot = (node) => h(`i.${tone(node.state)}`, { title: `node ${node.id}: ${node.state}` });
  return h(
    `div.health.${kind}`,
    h("span.sign", icon(kind)),
    h("div", { role: "status" }, h("h2", headline), h("p", text)),
    h("a.dots", { href: "#/nodes", "aria-label": "See the nodes" }, nodes.map(dot)),
  );
}

async function tiles([{ sessions, blocked }]) {
  await current();
  const tile = (name, key, format) => h("div.card.tile", quiet(name), h("strong", format(samples.at(-1)[key])), sparkline(samples.map((it) => it[key])));
  const waiting = blocked ? badge(`${counted(blocked, "waits", "wait")} for a lock`, "warn") : quiet("None is blocked");
  return h(
    "div.tiles",
    tile("Statements / s", "statements", count),
    tile("Latency, p99", "p99", duration),
    tile("Processor", "cpu", percent),
    h("a.card.tile", { href: "#/sessions" }, quiet("Sessions"), h("strong", count(sessions)), h("p", waiting)),
  );
}

function insight(it) {
  const mend = it.statement && h("div.mend", statement(it.statement), h("button.small", { onclick: () => edit(it.statement) }, "Open in the editor"));
  return h("li", h("p", badge(it.kind, "warn"), " ", h("strong", it.object)), h("p", it.finding), mend);
}

const event = (it) => h("li.event", { "data-key": it.id }, h(`i.${tone(it.event)}`), h("div", h("p", h("strong", `Node ${it.node}`), ` ${it.event}`), quiet(it.detail)), time(it.time));

export default {
  title: "Overview",
  lead: "How the cluster stands right now.",
  draw: (view) => [
    view.panel({ sql: [NODES, COPIES] }, banner),
    view.panel({ sql: [WAITING] }, tiles),
    h(
      "div.columns",
      view.panel({ title: "Insights", note: "What the cluster cannot mend by itself", sql: [INSIGHTS] }, (all) =>
        all.length ? h("ul.list", all.map(insight)) : nothing("Nothing to mend in this database."),
      ),
      view.panel({ title: "Events", note: "What happened to nodes lately", sql: [EVENTS] }, (all) => h("ul.list", all.map(event))),
    ),
  ],
};

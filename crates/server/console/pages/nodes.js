// The nodes, where they stand, and what they use of their machines.

import { h, icon } from "../dom.js";
import { bytes, count, counted, sum } from "../format.js";
import { current } from "../history.js";
import { map } from "../map.js";
import { badge, meter, quiet } from "../parts.js";

export const NODES = `SELECT id, state, wanted, health, manages, locality, sql_address, version, replicas, leases, sessions, used_bytes
  FROM phantom.nodes WHERE state <> 'decommissioned' ORDER BY id`;

/** The tiers of a node's locality: `{ region, zone, … }`. */
export const place = (node) => Object.fromEntries((node.locality ?? "").split(",").map((tier) => tier.split("=")));

function card(node, usage = {}) {
  const fact = (name, value) => h("div", h("dt", name), h("dd", value));
  return h(
    "li.node",
    { "data-key": node.id },
    h(
      "header",
      h("h3", `Node ${node.id}`),
      quiet(place(node).zone),
      node.manages && badge("manager", "busy"),
      node.health && node.health !== "good" && badge(node.health, "warn"),
      badge(node.state),
    ),
    h("p.quiet", h("code", node.sql_address), ` · ${node.version}`),
    h("div", meter("CPU", usage.cpu), meter("Memory", usage.memory), meter("Disk", usage.disk)),
    h("dl", fact("Replicas", count(node.replicas)), fact("Leases", count(node.leases)), fact("Sessions", count(node.sessions)), fact("Data", bytes(node.used_bytes))),
  );
}

async function regions(nodes) {
  const usage = new Map((await current()).usage.map((it) => [it.node, it]));
  const all = [...Map.groupBy(nodes, (it) => place(it).region)].map(([name, members], at) => ({
    name,
    members,
    nodes: members.length,
    live: members.filter((it) => it.state === "live").length,
    show: () => document.querySelectorAll(".region h2")[at].focus(),
  }));
  const region = ({ name, members, live }) => {
    const summary = `${live} of ${counted(members.length, "node")} live · ${counted(sum(members, (it) => it.leases), "lease")}`;
    return h(
      "section.region",
      h("header", icon("region"), h("h2", { tabindex: -1 }, name ?? "No region"), quiet(summary)),
      h("ul", members.map((node) => card(node, usage.get(node.id)))),
    );
  };
  return [all.some((it) => it.name) && map(all), h("div.regions", all.map(region))];
}

export default {
  title: "Nodes",
  lead: "The machines of the cluster, by region.",
  draw: (view) => [view.panel({ sql: [NODES] }, regions)],
};

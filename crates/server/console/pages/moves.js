// What the cluster manager has decided, and why.

import { h } from "../dom.js";
import { duration, sentence } from "../format.js";
import { badge, quiet, table, time } from "../parts.js";

const MOVES = "SELECT id, begun, ended, shard, move, reason, state FROM phantom.moves ORDER BY id DESC LIMIT 50";
const DECISIONS = `SELECT id, begun, policy, from_nodes, to_nodes, reason, outcome, detail
  FROM phantom.scaling_decisions ORDER BY id DESC LIMIT 10`;

/** A state may go on with its reason: `failed: …`. */
function outcome(state) {
  const [word, ...why] = state.split(": ");
  return [badge(word), why.length > 0 && h("p.quiet", why.join(": "))];
}

const moves = (all) =>
  table(
    "Moves",
    all,
    [
      ["Begun", (it) => time(it.begun)],
      ["Shard", (it) => `#${it.shard}`],
      ["What, and why", (it) => [h("p", sentence(it.move)), quiet(it.reason)], "wide"],
      ["State", (it) => outcome(it.state)],
      ["Took", (it) => it.ended && duration(it.ended - it.begun), "number"],
    ],
    { empty: "No shard has been moved yet.", key: (it) => it.id },
  );

const decisions = (all) =>
  table(
    "Scaling decisions",
    all,
    [
      ["Begun", (it) => time(it.begun)],
      ["Policy", (it) => it.policy],
      ["What, and why", (it) => [h("p", `From ${it.from_nodes} to ${it.to_nodes} nodes`), quiet([it.reason, it.detail].filter(Boolean).join("; "))], "wide"],
      ["Outcome", (it) => badge(it.outcome)],
    ],
    { empty: ["No policy has asked for a change. Policies are made by ", h("code", "phantom.set_scaling_policy"), "."], key: (it) => it.id },
  );

export default {
  title: "Moves",
  lead: "What the cluster has decided by itself, and why.",
  draw: (view) => [
    view.panel({ title: "Scaling decisions", note: "Nodes that were added or removed", sql: [DECISIONS] }, decisions),
    view.panel({ title: "Moves of shards", note: "Copies, leases, splits and merges, the newest first", sql: [MOVES] }, moves),
  ],
};

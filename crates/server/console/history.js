// Nodes keep no history of their load. The console takes samples while it is open, whichever page it shows.

import { rows } from "./api.js";
import { most, sum } from "./format.js";

/** Samples that are kept. */
const LENGTH = 60;

export const USAGE = "SELECT node, cpu, memory, disk, statements, p99 FROM phantom.node_usage";
export const SHARDS = `SELECT id, start_key, end_key, lease_holder, replicas, learners, home, missing, bytes, lease_load
  FROM phantom.shards`;

/** The oldest first: `{ time, statements, p99, cpu, shards: [{ start_key, load }] }`. */
export const samples = [];

/** All shards in key order, as of the last sample. */
let latest = null;

export function sample() {
  latest = Promise.all([rows(USAGE), rows(SHARDS)]).then(([usage, shards]) => {
    shards.sort((a, b) => (a.start_key < b.start_key ? -1 : 1));
    samples.push({
      time: new Date(),
      statements: sum(usage, (it) => it.statements),
      p99: most(usage, (it) => it.p99),
      cpu: sum(usage, (it) => it.cpu) / usage.length,
      shards: shards.map((it) => ({ start_key: it.start_key, load: it.lease_load ?? 0 })),
    });
    samples.splice(0, samples.length - LENGTH);
    return { usage, shards };
  });
  return latest;
}

/** `{ usage, shards }`, or the error that the last sample has met. */
export const current = () => latest ?? sample();

export function forget() {
  samples.length = 0;
  latest = null;
}

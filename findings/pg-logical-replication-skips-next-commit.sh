#!/usr/bin/env bash
# pg-logical-replication 2.5.0 (npm): after a restart, a transaction is never delivered if its commit is the next record in the log
# behind the last commit that was acknowledged.
#
# `acknowledge(lsn)` reports lsn + 1 to the server. The position of a commit message is already the end of its record, which is where
# the next record starts. If that is the commit of another transaction, it now starts one byte before the slot's position, and the server
# takes it for delivered. Two sessions that commit one after the other are enough. There is no error. Here the reader acknowledges by
# hand, only the commit of row 1, and has stopped before row 2 is committed. With one byte taken off beforehand, row 2 comes.
#
# Seen with pg 8.23.1, against postgresql 15.8 from conda-forge. The rows of two runs:
#   as given: slot at commit + 1, rows [1] [3]
#   one less: slot at commit + 0, rows [1] [2,3]
set -euo pipefail

folder=$(mktemp -d)
bin=$folder/env/bin
# PostgreSQL does not run as root.
as_user=()
if [ "$(id -u)" = 0 ]; then as_user=(setpriv --reuid=65534 --regid=65534 --clear-groups); fi
clean() {
    "${as_user[@]}" "$bin/pg_ctl" -s -D "$folder/run/data" -m immediate stop || true
    rm -rf "$folder"
}
trap clean EXIT

micromamba create -q -y --always-copy -p "$folder/env" -c conda-forge postgresql=15.8 >/dev/null
npm install --silent --prefix "$folder" pg-logical-replication@2.5.0 pg@8.23.1
chmod 755 "$folder"
mkdir -m 777 "$folder/run"
cd "$folder/run"
"${as_user[@]}" "$bin/initdb" -A trust -U postgres -E UTF8 -D data >/dev/null
"${as_user[@]}" "$bin/pg_ctl" -s -D data -l log -o "-c listen_addresses= -k $PWD -c wal_level=logical -c autovacuum=off" start

cat >story.mjs <<'SCRIPT'
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { LogicalReplicationService, PgoutputPlugin } from "pg-logical-replication";

const server = { host: process.cwd(), user: "postgres", database: "postgres" };
const [one, other] = [new pg.Client(server), new pg.Client(server)];
await Promise.all([one.connect(), other.connect()]);
const value = async (text, ...values) => (await one.query({ text, values, rowMode: "array" })).rows[0][0];
const until = async (...query) => { while (!(await value(...query))) await sleep(20); };

// Reads up to the commit of the row `last`, acknowledges that commit and stops.
async function read(slot, last, less) {
  const service = new LogicalReplicationService(server, { acknowledge: { auto: false, timeoutSeconds: 0 } });
  const rows = [];
  const commit = await new Promise((done) => {
    service.on("data", (lsn, message) => {
      if (message.tag === "insert") rows.push(message.new.id);
      if (message.tag === "commit" && rows.includes(last)) done(lsn);
    });
    service.subscribe(new PgoutputPlugin({ protoVersion: 1, publicationNames: ["orders"] }), slot);
  });
  await service.acknowledge(await value("SELECT $1::pg_lsn - $2::numeric", commit, less));
  await until("SELECT confirmed_flush_lsn >= $2 FROM pg_replication_slots WHERE slot_name = $1", slot, commit);
  await service.stop();
  await until("SELECT NOT active FROM pg_replication_slots WHERE slot_name = $1", slot);
  const ahead = await value("SELECT confirmed_flush_lsn - $2 FROM pg_replication_slots WHERE slot_name = $1", slot, commit);
  return { rows, ahead };
}

await one.query("CREATE TABLE orders (id int); CREATE PUBLICATION orders FOR TABLE orders");
for (const [name, less] of [["as given", 0], ["one less", 1]]) {
  const slot = `slot_${less}`;
  await value("SELECT pg_create_logical_replication_slot($1, 'pgoutput')", slot);
  await other.query("BEGIN; INSERT INTO orders VALUES (2)");
  await one.query("INSERT INTO orders VALUES (1)");
  const first = await read(slot, 1, less);
  await other.query("COMMIT");
  await one.query("INSERT INTO orders VALUES (3)");
  const second = await read(slot, 3, less);
  console.log(`${name}: slot at commit + ${first.ahead}, rows [${first.rows}] [${second.rows}]`);
}
process.exit(0);
SCRIPT
timeout 60 node story.mjs | tee seen

diff seen - <<'SEEN' || { echo "pg-logical-replication behaves in another way now"; exit 1; }
as given: slot at commit + 1, rows [1] [3]
one less: slot at commit + 0, rows [1] [2,3]
SEEN
echo "as described"

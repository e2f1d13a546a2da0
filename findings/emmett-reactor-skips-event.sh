#!/usr/bin/env bash
# @event-driven-io/emmett-postgresql 0.42.0: a reactor never gets a committed event if a transaction with a lower id appends after it.
#
# The consumer waits for open transactions by `pg_snapshot_xmin`, as a reader without gaps should, and sorts by transaction id. But its
# checkpoint is the events' sequence number alone, and the two orders can differ. There is no error, and the event is in its stream.
# Here a transaction writes a row of its own before it appends; all has committed before the consumer starts.
#
# Seen with pg 8.23.1, against postgresql 15.8 from conda-forge:
#   stored: first second third
#   handled: second third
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
npm install --silent --prefix "$folder" @event-driven-io/emmett@0.42.0 @event-driven-io/emmett-postgresql@0.42.0 pg@8.23.1
chmod 755 "$folder"
mkdir -m 777 "$folder/run"
cd "$folder/run"
"${as_user[@]}" "$bin/initdb" -A trust -U postgres -D data >/dev/null
"${as_user[@]}" "$bin/pg_ctl" -s -D data -l log -o "-c listen_addresses= -k $PWD" start

cat >story.mjs <<'SCRIPT'
import { getPostgreSQLEventStore } from "@event-driven-io/emmett-postgresql";
import pg from "pg";

const url = `postgresql://postgres@localhost/postgres?host=${process.cwd()}`;
const schema = { autoMigration: "None" };
const store = getPostgreSQLEventStore(url, { schema });
await store.schema.migrate();
const append = (to, name) => to.appendToStream(name, [{ type: name, data: {} }]);

const client = new pg.Client(url);
await client.connect();
await client.query("CREATE TABLE orders (id int)");
await client.query("BEGIN; INSERT INTO orders VALUES (1)");
await append(store, "first");
await append(getPostgreSQLEventStore(url, { schema, connectionOptions: { client } }), "second");
await client.query("COMMIT");
await append(store, "third");

const stored = [], handled = [];
for (const name of ["first", "second", "third"]) {
  stored.push(...(await store.readStream(name)).events.map((event) => event.type));
}
const consumer = store.consumer({ stopWhen: { noMessagesLeft: true } });
consumer.reactor({ processorId: "mail", eachMessage: (event) => void handled.push(event.type) });
await consumer.start();
console.log(`stored: ${stored.join(" ")}\nhandled: ${handled.join(" ")}`);
process.exit(0);
SCRIPT
timeout 60 node story.mjs | tee seen

diff seen - <<'SEEN' || { echo "Emmett behaves in another way now"; exit 1; }
stored: first second third
handled: second third
SEEN
echo "as described"

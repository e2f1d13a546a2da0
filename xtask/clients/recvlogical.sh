#!/usr/bin/env bash
# pg_recvlogical follows a table, loses its connection, and goes on without a gap or a double.
# Arguments: the folder of PostgreSQL's programs, and a database's URL. Prints one step as JSON.
set -euo pipefail
bin=$1 url=$2

sql() { "$bin/psql" -X -q -At -v ON_ERROR_STOP=1 -d "$url" -c "$1"; }
until_true() {
    for _ in $(seq 300); do
        if eval "$1"; then return; fi
        sleep 0.1
    done
    echo "never: $1" >&2
    exit 1
}

if [ ! -x "$bin/pg_recvlogical" ] || [[ $(sql "SELECT version()") != *PhantomDB* ]]; then
    echo "pg_recvlogical is not installed, or the server is not PhantomDB: skipped"
    exit
fi

out=$(mktemp)
trap 'kill "${reader:-}" 2>/dev/null || true; rm -f "$out"' EXIT
sql "CREATE TABLE followed (id int PRIMARY KEY)"
"$bin/pg_recvlogical" -d "$url" --slot tour --create-slot
"$bin/pg_recvlogical" -d "$url" --slot tour --start -f "$out" 2>/dev/null &
reader=$!

sql "INSERT INTO followed VALUES (1), (2)"
until_true 'grep -q COMMIT "$out"'
sql "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = 'tour'" >/dev/null
sql "DELETE FROM followed WHERE id = 1"
until_true 'grep -q DELETE "$out"'
kill "$reader"
wait "$reader" || true
sql "SELECT pg_drop_replication_slot('tour'); DROP TABLE followed" >/dev/null

changes=$(sed -n 's/^table public.followed: //p' "$out" | tr '\n' ' ')
expected="INSERT: id[integer]:1 INSERT: id[integer]:2 DELETE: id[integer]:1 "
step='"step": "pg_recvlogical: goes on after a lost connection"'
if [ "$changes" = "$expected" ]; then
    echo "{$step, \"ok\": true, \"optional\": false}"
else
    echo "{$step, \"ok\": false, \"optional\": false, \"error\": \"it wrote $changes\"}"
fi

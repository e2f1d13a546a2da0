#!/usr/bin/env bash
# pg_recvlogical 15: after a lost connection it writes transactions into its file again that are there already.
#
# It connects again by itself, in the same process and with the same file open, and knows how far it has written. But it asks for the
# stream from the position that it last *reported* to the server, which it does every ten seconds. There is no warning. A server
# can avoid it by asking for a reply behind each transaction; `--status-interval 1 --fsync-interval 1` only makes it rarer.
#
# Seen with postgresql 15.8 from conda-forge: one INSERT, two lines.
set -euo pipefail

folder=$(mktemp -d)
bin=$folder/env/bin
# PostgreSQL does not run as root.
as_user=()
if [ "$(id -u)" = 0 ]; then as_user=(setpriv --reuid=65534 --regid=65534 --clear-groups); fi
clean() {
    kill "${reader:-}" 2>/dev/null || true
    "${as_user[@]}" "$bin/pg_ctl" -s -D "$folder/run/data" -m immediate stop || true
    rm -rf "$folder"
}
trap clean EXIT

micromamba create -q -y --always-copy -p "$folder/env" -c conda-forge postgresql=15.8 >/dev/null
chmod 755 "$folder"
mkdir -m 777 "$folder/run"
cd "$folder/run"
"${as_user[@]}" "$bin/initdb" -A trust -U postgres -D data >/dev/null
"${as_user[@]}" "$bin/pg_ctl" -s -D data -l log -o "-c listen_addresses= -k $PWD -c wal_level=logical" start
export PGHOST=$PWD PGUSER=postgres

sql() { "$bin/psql" -X -q -At -c "$1" >/dev/null; }
await() {
    for _ in $(seq 300); do
        if grep -qsF "$1" changes; then return; fi
        sleep 0.1
    done
    echo "never written: $1"
    exit 1
}

sql "CREATE TABLE t (id int PRIMARY KEY)"
"$bin/pg_recvlogical" -d postgres --slot s --create-slot
"$bin/pg_recvlogical" -d postgres --slot s --start -f changes 2>/dev/null &
reader=$!
sql "INSERT INTO t VALUES (1)"
await COMMIT
sql "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots"
sql "INSERT INTO t VALUES (2)"
await "id[integer]:2"

grep INSERT changes
[ "$(grep -cF "id[integer]:1" changes)" = 2 ] || { echo "pg_recvlogical behaves in another way now"; exit 1; }
echo "as described"

#!/usr/bin/env bash
# meltanolabs-tap-postgres 0.10.0: with `log_based_single_connection`, a row is never extracted if its transaction was open when a
# run ended.
#
# A run ends by taking the end of the log as its bookmark. The next run is sent the transaction, which was committed behind the
# bookmark, and leaves out each change whose own position lies before it. In PostgreSQL that is the place where the row was written,
# not where it was committed. The tap succeeds and warns of nothing. Without the setting the row comes.
#
# Seen with Debian 12's postgresql-15-wal2json, against postgresql 15.8 from conda-forge. Row 1 is the one that is committed late:
#   single connection False: [[2], [1, 3], []]
#   single connection True: [[2], [3], []]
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
python3 -m venv "$folder/python"
"$folder/python/bin/pip" install -q --disable-pip-version-check --no-compile meltanolabs-tap-postgres==0.10.0
chmod 755 "$folder"
mkdir -m 777 "$folder/run"
cd "$folder/run"
apt-get -qq download postgresql-15-wal2json
dpkg -x postgresql-15-wal2json*.deb plugin
cp plugin/usr/lib/postgresql/15/lib/wal2json.so "$("$bin/pg_config" --pkglibdir)"
export PGPORT=${PGPORT:-6190}
"${as_user[@]}" "$bin/initdb" -A trust -U postgres -E UTF8 -D data >/dev/null
"${as_user[@]}" "$bin/pg_ctl" -s -D data -l log -o "-c listen_addresses=127.0.0.1 -k $PWD -c wal_level=logical" start

PATH=$folder/python/bin:$PATH python - >seen <<'PYTHON'
import json
import os
import subprocess
from pathlib import Path
import psycopg2

SERVER = dict(host="127.0.0.1", port=int(os.environ["PGPORT"]), user="postgres", password="unused", database="postgres")


def session():
    connection = psycopg2.connect(**SERVER)
    connection.autocommit = True
    return connection.cursor()


def save(name, value):
    Path(name).write_text(json.dumps(value))


def tap(*arguments):
    return subprocess.run(["tap-postgres", "--config", "config", *arguments], capture_output=True, check=True).stdout


def extract():
    lines = [json.loads(line) for line in tap("--catalog", "catalog", "--state", "state").splitlines()]
    for line in lines:
        if line["type"] == "STATE":
            save("state", line["value"])
    return [line["record"]["id"] for line in lines if line["type"] == "RECORD"]


quick, slow = session(), session()
for single in (False, True):
    slot = f"slot_{single:d}"
    quick.execute("DROP TABLE IF EXISTS orders; CREATE TABLE orders (id int PRIMARY KEY)")
    quick.execute("SELECT pg_create_logical_replication_slot(%s, 'wal2json')", [slot])
    settings = dict(replication_slot_name=slot, replication_idle_exit_seconds=2, log_based_single_connection=single)
    save("config", dict(SERVER, filter_schemas=["public"], **settings))
    catalog = json.loads(tap("--discover"))
    catalog["streams"][0].update(replication_method="LOG_BASED", replication_key="_sdc_lsn")
    for entry in catalog["streams"][0]["metadata"]:
        entry["metadata"]["selected"] = True
    save("catalog", catalog)
    save("state", {})
    extract()

    slow.execute("BEGIN; INSERT INTO orders VALUES (1)")
    quick.execute("INSERT INTO orders VALUES (2)")
    first = extract()
    slow.execute("COMMIT")
    quick.execute("INSERT INTO orders VALUES (3)")
    print(f"single connection {single}: {[first, extract(), extract()]}")
PYTHON

cat seen
diff seen - <<'SEEN' || { echo "the tap behaves in another way now"; exit 1; }
single connection False: [[2], [1, 3], []]
single connection True: [[2], [3], []]
SEEN
echo "as described"

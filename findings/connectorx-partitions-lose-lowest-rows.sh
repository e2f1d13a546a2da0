#!/usr/bin/env bash
# connectorx 0.4.6: a read with `partition_on` a floating-point column leaves out the lowest rows if the minimum is negative and
# not whole.
#
# The column is to be numerical and without NULL, and is. The library asks for its minimum and maximum and cuts both to integers toward
# zero, so the first partition starts above the minimum. All rows between the two are lost, with no error; in a column of values
# between -1 and 1, that is every negative one. A `partition_range` that is given by hand and rounded outward brings them.
#
# Seen with pyarrow 27.0.0, against postgresql 15.8 from conda-forge. The last line is what the server was sent in the second read:
#   whole: [-0.9, -0.1, 0.0, 0.5, 1.5]
#   partitioned: [0.0, 0.5, 1.5]
#   with a range: [-0.9, -0.1, 0.0, 0.5, 1.5]
#   lower bounds: 0 1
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
"$folder/python/bin/pip" install -q --disable-pip-version-check --no-compile connectorx==0.4.6 pyarrow==27.0.0
chmod 755 "$folder"
mkdir -m 777 "$folder/run"
cd "$folder/run"
"${as_user[@]}" "$bin/initdb" -A trust -U postgres -E UTF8 -D data >/dev/null
"${as_user[@]}" "$bin/pg_ctl" -s -D data -l log -o "-c listen_addresses= -k $PWD" start

export PGHOST=$PWD PGUSER=postgres
"$bin/psql" -Xq -c "CREATE TABLE scores (score float8 NOT NULL); INSERT INTO scores VALUES (-0.9), (-0.1), (0), (0.5), (1.5)" \
    -c "ALTER ROLE postgres SET log_statement = 'all'"
timeout 60 "$folder/python/bin/python" - <<'PYTHON' | tee seen
import os
import re
from pathlib import Path
from urllib.parse import quote
import connectorx

URL = f"postgresql://postgres@{quote(os.getcwd(), safe='')}/postgres"


def read(name, **options):
    table = connectorx.read_sql(URL, "SELECT score FROM scores", return_type="arrow", **options)
    print(f"{name}: {sorted(table['score'].to_pylist())}")


read("whole")
read("partitioned", partition_on="score", partition_num=2)
bounds = set(re.findall(r"(-?\d+) <= ", Path("log").read_text()))
read("with a range", partition_on="score", partition_num=2, partition_range=(-1, 2))
print("lower bounds:", *sorted(bounds))
PYTHON

diff seen - <<'SEEN' || { echo "connectorx behaves in another way now"; exit 1; }
whole: [-0.9, -0.1, 0.0, 0.5, 1.5]
partitioned: [0.0, 0.5, 1.5]
with a range: [-0.9, -0.1, 0.0, 0.5, 1.5]
lower bounds: 0 1
SEEN
echo "as described"

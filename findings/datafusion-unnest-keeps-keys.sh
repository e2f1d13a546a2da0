#!/usr/bin/env bash
# DataFusion 55.0.0: the keys of GROUP BY still count as unique after `unnest` has made several rows of each group.
#
# So a DISTINCT above is taken away.
#
# Seen with datafusion 55.0.0 from PyPI on Python 3.11: six rows for three
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install --quiet --disable-pip-version-check datafusion==55.0.0 pyarrow==21.0.0
"$folder/venv/bin/python" - <<'PYTHON'
from datafusion import SessionConfig, SessionContext

context = SessionContext(SessionConfig().with_target_partitions(1))
context.sql("CREATE TABLE k (id int, a int) AS VALUES (1, 0), (2, 5), (3, NULL)").collect()


def first_column(sql):
    values = [value for batch in context.sql(sql).collect() for value in batch.column(0).to_pylist()]
    print(values, "from", sql)
    return values


rows = first_column("SELECT DISTINCT a FROM (SELECT a, unnest(two) FROM (SELECT a, [1, 2] AS two FROM k GROUP BY a) g) s")
assert len(rows) == 6, "DataFusion behaves in another way now"
PYTHON
echo "as described"

#!/usr/bin/env bash
# DataFusion 55.0.0: a column that was unique before a join counts as the whole key of a GROUP BY of several columns after it.
#
# So a DISTINCT above is taken away, and ORDER BY loses its later columns.
#
# Seen with datafusion 55.0.0 from PyPI on Python 3.11: nine rows for three, and one order for both directions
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


groups = "FROM (SELECT DISTINCT id FROM k) d, k GROUP BY d.id, k.a"
assert len(first_column(f"SELECT DISTINCT d.id {groups}")) == 9, "DataFusion behaves in another way now"
ordered = f"SELECT k.a {groups} ORDER BY d.id, k.a"
assert first_column(ordered) == first_column(ordered + " DESC"), "DataFusion behaves in another way now"
PYTHON
echo "as described"

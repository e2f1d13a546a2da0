#!/usr/bin/env bash
# DataFusion 55.0.0: a LIMIT goes below steps that need more rows, and a moving count is taken for sorted.
#
# Seen with datafusion 55.0.0 from PyPI on Python 3.11: the wrong answers below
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


for sql, right in [
    ("SELECT count(*) OVER () FROM (SELECT DISTINCT id FROM k) d ORDER BY id LIMIT 1", [3]),
    ("SELECT -id AS id FROM (SELECT DISTINCT id FROM k) d ORDER BY 1 LIMIT 1", [-3]),
    ("SELECT lag(id, -1) OVER (ORDER BY id ROWS CURRENT ROW) FROM k LIMIT 1", [2]),
    ("SELECT count(a) OVER (ORDER BY a ROWS CURRENT ROW) FROM k ORDER BY 1", [0, 1, 1]),
]:
    assert first_column(sql) != right, "DataFusion behaves in another way now"
PYTHON
echo "as described"

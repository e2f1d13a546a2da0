#!/usr/bin/env bash
# DataFusion 55.0.0: in a union within a union, the columns of a DISTINCT part are taken by their names instead of their places.
#
# It takes a projection between the two unions, which the optimiser copies into each inner part. Without DISTINCT the rows are right.
#
# Seen with datafusion 55.0.0 from PyPI on Python 3.11: the row (1, 2) a second time, in place of (2, 1)
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install --quiet --disable-pip-version-check datafusion==55.0.0 pyarrow==21.0.0
"$folder/venv/bin/python" - <<'PYTHON'
from datafusion import SessionConfig, SessionContext, col

context = SessionContext(SessionConfig().with_target_partitions(1))
context.sql("CREATE TABLE t (a int, b int) AS VALUES (1, 2)").collect()


def rows(second):
    inner = context.sql("SELECT a, b FROM t").union(context.sql(second))
    outer = inner.select(col("a").alias("x"), col("b").alias("y")).union(context.sql("SELECT 9 AS x, 9 AS y"))
    found = sorted(tuple(row.values()) for row in outer.to_pylist())
    print(found, "with", second)
    return found


assert rows("SELECT b, a FROM t") == [(1, 2), (2, 1), (9, 9)], "the plain part has another answer"
assert rows("SELECT DISTINCT b, a FROM t") == [(1, 2), (1, 2), (9, 9)], "DataFusion behaves in another way now"
PYTHON
echo "as described"

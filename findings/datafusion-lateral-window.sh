#!/usr/bin/env bash
# DataFusion 55.0.0: a window function in a LATERAL subquery sees the rows of all outer rows together.
#
# The subquery's condition on the outer row becomes the condition of a join, above the window. So in
#
#     SELECT … FROM a, LATERAL (SELECT x, row_number() OVER (ORDER BY x), sum(x) OVER () FROM b WHERE b.a_id = a.id) l
#
# the numbers go on from one row of a to the next, and the sum is that of all of b. There is no error. With PARTITION BY a_id,
# which means the same there, the answer is right.
#
# Seen with datafusion 55.0.0 from PyPI on Python 3.11: [(1, 10, 1, 60), (1, 20, 2, 60), (2, 30, 3, 60)]
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install --quiet --disable-pip-version-check datafusion==55.0.0 pyarrow==21.0.0
"$folder/venv/bin/python" - <<'PYTHON'
from datafusion import SessionContext

context = SessionContext()


def rows(sql):
    batches = context.sql(sql).collect()
    return [tuple(row.values()) for batch in batches for row in batch.to_pylist()]


def numbered(partition):
    windows = f"row_number() OVER ({partition} ORDER BY x) AS n, sum(x) OVER ({partition}) AS total"
    return rows(f"SELECT a.id, l.* FROM a, LATERAL (SELECT x, {windows} FROM b WHERE b.a_id = a.id) l ORDER BY 1, 2")


rows("CREATE TABLE a (id int) AS VALUES (1), (2)")
rows("CREATE TABLE b (a_id int, x int) AS VALUES (1, 10), (1, 20), (2, 30)")
plain, partitioned = numbered(""), numbered("PARTITION BY a_id")
print("as written:       ", plain)
print("with PARTITION BY:", partitioned)
assert partitioned == [(1, 10, 1, 30), (1, 20, 2, 30), (2, 30, 1, 30)], "the partitioned form has another answer"
assert plain == [(1, 10, 1, 60), (1, 20, 2, 60), (2, 30, 3, 60)], "DataFusion behaves in another way now"
PYTHON
echo "as described"

#!/usr/bin/env bash
# DataFusion 55.0.0: three ways in which the rule that places sorts changes an answer.
#
# A sort is moved below an OFFSET that has no LIMIT, so other rows are skipped. A column that is constant on the side of an outer join
# that gets NULLs counts as constant above the join, so nothing is sorted by it. A window of `array_agg` is computed backwards where
# that spares a sort, so its arrays are reversed. A sort below such an OFFSET is dropped if its key is not shown.
#
# Seen with datafusion 55.0.0 from PyPI on Python 3.11: [2, 1] for [3, 2]; [1, 2, 3] for [2, 1, 3]; [3, 2, 1] for [1, 2, 3]; [3] for [1]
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


skipped = first_column("SELECT id FROM (SELECT id FROM k ORDER BY id OFFSET 1) s ORDER BY id DESC")
joined = first_column("SELECT k.id FROM k LEFT JOIN k s ON s.id = k.id AND s.a = 5 ORDER BY s.a, k.id")
arrays = first_column("SELECT array_agg(id) OVER (ORDER BY id) up, array_agg(id) OVER (ORDER BY id DESC) down FROM k")
assert (skipped, joined, max(arrays, key=len)) == ([2, 1], [1, 2, 3], [3, 2, 1]), "DataFusion behaves in another way now"
assert first_column("SELECT sum(id) FROM (SELECT id FROM k ORDER BY a DESC OFFSET 2) s") == [3], "DataFusion keeps the sort now"
PYTHON
echo "as described"

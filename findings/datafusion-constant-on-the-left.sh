#!/usr/bin/env bash
# DataFusion 55.0.0: `ON 2 = a.k … WHERE a.k = 2` finds no row.
#
# Constants are moved to the right of their columns everywhere but in the condition of a join. Where both conditions meet above
# the table, two equalities that are not written alike are taken to contradict each other.
#
# Seen with datafusion 55.0.0 from PyPI on Python 3.11: [] for [2]
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install --quiet --disable-pip-version-check datafusion==55.0.0 pyarrow==21.0.0
"$folder/venv/bin/python" - <<'PYTHON'
from datafusion import SessionContext

context = SessionContext()
context.sql("CREATE TABLE t (id bigint, k bigint) AS VALUES (1, 1), (2, 2), (3, 3)").collect()


def ids(term):
    sql = f"SELECT a.id FROM t a JOIN t b ON a.id = b.id AND {term} WHERE a.k = 2"
    return [row["id"] for row in context.sql(sql).to_pylist()]


right, left = ids("a.k = 2"), ids("2 = a.k")
print("constant on the right:", right)
print("constant on the left: ", left)
assert right == [2], "the usual form has another answer"
assert left == [], "DataFusion behaves in another way now"
PYTHON
echo "as described"

#!/usr/bin/env bash
# DataFusion 55.0.0: a correlated subquery takes two columns of one name, from two of its tables, for the same column.
#
# The conditions on the outer row become those of a join, and there they name inner columns without their tables. So in
#
#     SELECT … FROM pair p WHERE EXISTS (SELECT 1 FROM person x, pet y WHERE x.id = p.a AND y.id = p.b)
#
# both `id` are the person's, and only pairs with a = b are found. There is no error. The answer is right if the columns are called
# differently.
#
# Seen with datafusion 55.0.0 from PyPI on Python 3.11: [(1, 1)], where (1, 2) and (2, 3) are right and (1, 1) is not.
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


def known_pairs(column):
    both = f"SELECT 1 FROM person x, pet y WHERE x.id = p.a AND y.{column} = p.b"
    return rows(f"SELECT a, b FROM pair p WHERE EXISTS ({both}) ORDER BY a, b")


rows("CREATE TABLE person (id int) AS VALUES (1), (2)")
rows("CREATE TABLE pet (id int, same_id int) AS VALUES (2, 2), (3, 3)")
rows("CREATE TABLE pair (a int, b int) AS VALUES (1, 1), (1, 2), (2, 3)")
alike, apart = known_pairs("id"), known_pairs("same_id")
print("both called id:    ", alike)
print("called differently:", apart)
assert apart == [(1, 2), (2, 3)], "the form with two names has another answer"
assert alike == [(1, 1)], "DataFusion behaves in another way now"
PYTHON
echo "as described"

#!/usr/bin/env bash
# DataFusion 55.0.0: two IN lists over one operand are merged as sets of expressions, whatever their values are.
#
# `1 IN (a, b) AND 1 IN (c, d)` becomes false, because the lists name no column in common. A NULL in a list counts as a value:
# `a IN (1, 2) AND a NOT IN (2, NULL)`, which is never true, becomes `a = 1`. An operand that is NULL is not thought of:
# `a NOT IN (1, 2) OR a NOT IN (3, 4)` becomes true. Each list alone gives the right rows.
#
# Seen with datafusion 55.0.0 from PyPI on Python 3.11: no row where one is right, one row where none is, two where one is
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install --quiet --disable-pip-version-check datafusion==55.0.0 pyarrow==21.0.0
"$folder/venv/bin/python" - <<'PYTHON'
from datafusion import SessionContext

context = SessionContext()
context.sql("CREATE TABLE t (a bigint, b bigint, c bigint, d bigint) AS VALUES (1, 7, 8, 1), (NULL, 7, 8, 9)").collect()


def count(condition):
    rows = sum(batch.num_rows for batch in context.sql(f"SELECT a FROM t WHERE {condition}").collect())
    print(rows, "of 2 rows:", condition)
    return rows


alone = [count(it) for it in ["1 IN (a, b)", "1 IN (c, d)", "a NOT IN (2, NULL)", "a NOT IN (3, 4)"]]
assert alone == [1, 1, 0, 1], "a list alone has another answer"
merged = [
    count("1 IN (a, b) AND 1 IN (c, d)"),
    count("a IN (1, 2) AND a NOT IN (2, NULL)"),
    count("a NOT IN (1, 2) OR a NOT IN (3, 4)"),
]
assert merged == [0, 1, 2], "DataFusion behaves in another way now"
PYTHON
echo "as described"

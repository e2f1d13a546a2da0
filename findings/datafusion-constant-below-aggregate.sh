#!/usr/bin/env bash
# DataFusion 55.0.0: a condition that is NULL for all rows is lost below an aggregate without GROUP BY.
#
# `s = NULL`, as a NULL parameter makes it, is folded to a constant. Beside another condition that constant is pushed into the
# input of the aggregate, which makes a row of no rows. So
#
#     SELECT count(*) FROM (SELECT count(*) FROM a) total, b WHERE b.x > 1 AND b.s = NULL
#
# counts all rows of b, not none, and `HAVING count(*) >= 0 AND sum(x) > NULL` gives a row. Alone, the same condition works.
#
# Seen with datafusion 55.0.0 from PyPI on Python 3.11: [(3,)] for the join, [(0,)] for HAVING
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


rows("CREATE TABLE a (id int) AS VALUES (1), (2)")
rows("CREATE TABLE b (x int, s text) AS VALUES (10, 'u'), (20, 'u'), (30, 'u')")
joined = rows("SELECT count(*) FROM (SELECT count(*) AS n FROM a) total, b WHERE b.x > 1 AND b.s = NULL")
beside = rows("SELECT count(*) FROM b HAVING count(*) >= 0 AND sum(x) > NULL")
alone = rows("SELECT count(*) FROM b HAVING sum(x) > NULL")
print("the join, which has no rows:", joined)
print("HAVING with two conditions: ", beside)
print("HAVING with the one alone:  ", alone)
assert alone == [], "the condition alone has another answer"
assert joined == [(3,)] and beside == [(0,)], "DataFusion behaves in another way now"
PYTHON
echo "as described"

#!/usr/bin/env bash
# DataFusion 55.0.0: above a RIGHT JOIN, a condition on one table is applied to the other table's column of the same name.
#
# With another name for that column, the same query gives the right rows.
#
# Seen with datafusion 55.0.0 from PyPI on Python 3.11: no rows for three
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


rest = "WHERE j.{} IS NULL AND k.id < 9"
other = first_column("SELECT k.id FROM (SELECT id AS n FROM k) j RIGHT JOIN k ON j.n = k.a " + rest.format("n"))
same = first_column("SELECT k.id FROM k j RIGHT JOIN k ON j.id = k.a " + rest.format("id"))
assert sorted(other) == [1, 2, 3], "the query with another name has another answer"
assert same == [], "DataFusion behaves in another way now"
PYTHON
echo "as described"

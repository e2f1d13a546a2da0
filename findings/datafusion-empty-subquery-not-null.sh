#!/usr/bin/env bash
# DataFusion 55.0.0: `(SELECT 1 FROM t WHERE …) IS NULL` is false although the subquery finds no row.
#
# A scalar subquery is taken to be NULL only if its column can be. The test is then replaced by a constant while the query is planned.
#
# Seen with datafusion 55.0.0 from PyPI on Python 3.11: False for True
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install --quiet --disable-pip-version-check datafusion==55.0.0 pyarrow==21.0.0
"$folder/venv/bin/python" - <<'PYTHON'
from datafusion import SessionContext

context = SessionContext()
context.sql("CREATE TABLE t (k bigint) AS VALUES (1), (2), (3)").collect()


def is_null(item):
    sql = f"SELECT (SELECT {item} FROM t WHERE k = 9) IS NULL AS answer"
    return context.sql(sql).to_pylist()[0]["answer"]


column, constant = is_null("k"), is_null("1")
print("of a column:  ", column)
print("of a constant:", constant)
assert column is True, "the usual form has another answer"
assert constant is False, "DataFusion behaves in another way now"
PYTHON
echo "as described"

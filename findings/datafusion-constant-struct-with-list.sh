#!/usr/bin/env bash
# DataFusion 55.0.0: a constant struct with a list in it is "greater than" itself, and a valid query raises an internal error.
#
# The constant stands in the select lists of a UNION ALL below a LIMIT, a filter and a sort, none of which reads it. A constant
# list, or a struct without one, works in the same place; so does this struct in a plain sorted query.
#
# Seen with datafusion 55.0.0 from PyPI on Python 3.11:
#     Internal error: Assertion failed: … Interval's lower bound {x:[1]} is greater than the upper bound {x:[1]}.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install --quiet --disable-pip-version-check datafusion==55.0.0 pyarrow==21.0.0
"$folder/venv/bin/python" - <<'PYTHON'
from datafusion import SessionContext

context = SessionContext()


def count(sql):
    try:
        return sum(batch.num_rows for batch in context.sql(sql).collect())
    except Exception as error:
        return " ".join(str(error).split())


def in_union(constant):
    both = f"SELECT a, {constant} AS c FROM t UNION ALL SELECT a, {constant} FROM t LIMIT 7"
    return count(f"SELECT * FROM ({both}) x WHERE a > 1 ORDER BY 1")


count("CREATE TABLE t (a int) AS VALUES (1), (2), (3)")
nested = "named_struct('x', [1])"
others = [in_union("[1]"), in_union("named_struct('x', 1)"), count(f"SELECT a, {nested} FROM t ORDER BY a")]
answer = in_union(nested)
print("a list, a flat struct, no union:", others)
print("a struct with a list:           ", str(answer)[:240])
assert others == [4, 4, 3], "the other forms have other answers"
assert "lower bound {x:[1]} is greater than the upper bound {x:[1]}" in str(answer), "DataFusion behaves in another way now"
PYTHON
echo "as described"

#!/usr/bin/env bash
# DataFusion 55.0.0: a key of grouping sets that its own analysis spells anew makes the query fail.
#
#     SELECT NOT s LIKE '%2', count(*) FROM t GROUP BY ROLLUP (NOT s LIKE '%2')
#
# ends with "No field named …" in the rule `type_coercion`. That rule writes the key as `s NOT LIKE '%2'`, and to keep the old name it puts an alias around
# the whole ROLLUP, which then is one key and no list of sets. The same key works in a plain GROUP BY, and the second spelling works under ROLLUP.
#
# Seen with datafusion 55.0.0 from PyPI on Python 3.11. PhantomDB names such keys beforehand (`crates/sql/src/query/grouping_sets.rs`).
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install --quiet --disable-pip-version-check datafusion==55.0.0 pyarrow==21.0.0
"$folder/venv/bin/python" - <<'PYTHON'
from datafusion import SessionContext

context = SessionContext()


def counts(key, grouping):
    sql = f"SELECT {key} AS k, count(*) AS n FROM t GROUP BY {grouping} ({key}) ORDER BY n"
    try:
        return [(row["k"], row["n"]) for batch in context.sql(sql).collect() for row in batch.to_pylist()]
    except Exception as error:
        return " ".join(str(error).split())


context.sql("CREATE TABLE t (s text) AS VALUES ('a1'), ('a2'), ('a3')").collect()
plain = counts("NOT s LIKE '%2'", "")
respelt = counts("s NOT LIKE '%2'", "ROLLUP")
rolled_up = counts("NOT s LIKE '%2'", "ROLLUP")
print("GROUP BY (NOT s LIKE):", plain)
print("ROLLUP (s NOT LIKE):  ", respelt)
print("ROLLUP (NOT s LIKE):  ", rolled_up)
assert plain == [(False, 1), (True, 2)] and respelt == [*plain, (None, 3)], "the other two forms answer in another way"
assert "type_coercion" in rolled_up and "No field named" in rolled_up, "DataFusion behaves in another way now"
PYTHON
echo "as described"

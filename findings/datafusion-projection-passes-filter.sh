#!/usr/bin/env bash
# DataFusion 55.0.0: `SELECT n, (a - b) / n FROM t WHERE n <> 0` divides by zero, and `SELECT n, a / n` with the same WHERE does not.
#
# The physical optimiser moves a projection below its filter if it has fewer columns than its input and keeps those of the condition.
# It does not look at what the projection computes. So whether a select list meets rows that the WHERE excludes depends on how many columns it
# has, and on the number of partitions. In the same way it moves below the ORDER BY and LIMIT of a subquery.
#
# Seen with datafusion 55.0.0 from PyPI on Python 3.11, with two rows: the first query raises "Divide by zero error" with one partition
# and answers with two; over the subquery it fails with both.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install --quiet --disable-pip-version-check datafusion==55.0.0 pyarrow==21.0.0
"$folder/venv/bin/python" - <<'PYTHON'
from datafusion import SessionConfig, SessionContext


def quotients(query, partitions):
    """The column `q`, or the error."""
    context = SessionContext(SessionConfig().with_target_partitions(partitions))
    context.from_pydict({"a": [10, 10], "b": [2, 2], "n": [4, 0]}, name="t")
    try:
        return context.sql(query).to_pydict()["q"]
    except Exception as error:
        assert "Divide by zero" in str(error), error
        return "error"


expected = {
    "SELECT n, (a - b) / n AS q FROM t WHERE n <> 0": ["error", [2]],
    "SELECT n, a / n AS q FROM t WHERE n <> 0": [[2], [2]],
    "SELECT (a - b) / n AS q FROM t WHERE n <> 0": [[2], [2]],
    "SELECT a, n, (a - b) / n AS q FROM t WHERE n <> 0": [[2], [2]],
    "SELECT n, (a - b) / n AS q FROM (SELECT * FROM t ORDER BY n DESC LIMIT 1)": ["error", "error"],
}
seen = {query: [quotients(query, partitions) for partitions in (1, 2)] for query in expected}
for query, answers in seen.items():
    print(f"{query:76} with 1 and 2 partitions: {answers}")
assert seen == expected, "DataFusion behaves in another way now"
PYTHON
echo "as described"

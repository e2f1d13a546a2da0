#!/usr/bin/env bash
# DataFusion 55.0.0: whether `n <> 0 AND 100 / n > 1` divides by zero depends on how many rows of a batch are zero.
#
# If at most a fifth of the rows pass the left side of AND, only those reach the right side. With one more, the right side is computed
# for all rows, so the query fails on data that has *fewer* zeros. The same guard written with OR, `n = 0 OR 100 / n > 1`, has the
# same limit. This is so in WHERE and in the condition of a CASE; a branch of a CASE guards in any case.
#
# Seen with datafusion 55.0.0 from PyPI on Python 3.11, with 100 rows: both answer with 20 rows that are not zero, and raise
# "Divide by zero error" with 21.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install --quiet --disable-pip-version-check datafusion==55.0.0 pyarrow==21.0.0
"$folder/venv/bin/python" - <<'PYTHON'
from datafusion import SessionContext


def count(condition, others):
    """The rows that meet the condition, of 100 of which `others` are not zero; or the error."""
    context = SessionContext()
    context.from_pydict({"n": [5] * others + [0] * (100 - others)}, name="t")
    try:
        return context.sql(f"SELECT count(*) AS c FROM t WHERE {condition}").to_pydict()["c"][0]
    except Exception as error:
        assert "Divide by zero" in str(error), error
        return "error"


expected = {
    "n <> 0 AND 100 / n > 1": [0, 1, 20, "error", "error"],
    "CASE WHEN n <> 0 AND 100 / n > 1 THEN 1 ELSE 0 END = 1": [0, 1, 20, "error", "error"],
    "n = 0 OR 100 / n > 1": [100, 100, 100, "error", "error"],
    "CASE WHEN n <> 0 THEN 100 / n END > 1": [0, 1, 20, 21, 99],
}
seen = {condition: [count(condition, others) for others in (0, 1, 20, 21, 99)] for condition in expected}
for condition, counts in seen.items():
    print(f"{condition:56} with 0, 1, 20, 21, 99 other rows: {counts}")
assert seen == expected, "DataFusion behaves in another way now"
PYTHON
echo "as described"

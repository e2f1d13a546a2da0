#!/usr/bin/env bash
# DataFusion 55.0.0 gives wrong first rows of a UNION ALL that is sorted by a column and then by a constant of each part.
#
# The parts share one bound of the rows that are worth keeping, which lacks the constant. So the part that runs first drops the rows of
# the other that tie with its own. Which one that is may differ between runs, so both directions are tried several times.
#
# Seen with datafusion 55.0.0 from PyPI on Python 3.11: 'b' as the least or 'a' as the greatest; neither without the LIMIT
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install --quiet --disable-pip-version-check datafusion==55.0.0 pyarrow==21.0.0
"$folder/venv/bin/python" - <<'PYTHON'
from datafusion import SessionConfig, SessionContext

context = SessionContext(SessionConfig().with_target_partitions(2))
context.sql("CREATE TABLE k (id int) AS VALUES (1), (2), (3)").collect()


def wrong_first_rows(limit):
    wrong = 0
    for direction, right in [("ASC", "a"), ("DESC", "b")] * 20:
        sql = f"SELECT id, 'b' kind FROM k UNION ALL SELECT id, 'a' FROM k ORDER BY 1, 2 {direction} {limit}"
        wrong += context.sql(sql).to_arrow_table()[1][0].as_py() != right
    print(wrong, "of 40 first rows are wrong with", limit or "no LIMIT")
    return wrong


assert wrong_first_rows("") == 0 and wrong_first_rows("LIMIT 1") > 0, "DataFusion behaves in another way now"
PYTHON
echo "as described"

#!/usr/bin/env bash
# DataFusion 55.0.0: GROUP BY changes the values of two aggregates, even where there is only one group.
#
# With it, `corr` loses its digits beside a large mean, such as that of times in seconds, and `bit_xor` overlooks DISTINCT if another
# aggregate stands beside it. Without GROUP BY both are right.
#
# Seen with datafusion 55.0.0 from PyPI on Python 3.11: a correlation of 0.044 for 1; 0 for 1
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install --quiet --disable-pip-version-check datafusion==55.0.0 pyarrow==21.0.0
"$folder/venv/bin/python" - <<'PYTHON'
from datafusion import SessionConfig, SessionContext

context = SessionContext(SessionConfig().with_target_partitions(1))
context.sql("CREATE TABLE k (id int) AS VALUES (1), (2), (3)").collect()


def plain_and_grouped(select):
    queries = [f"SELECT {select} FROM k", f"SELECT {select} FROM k GROUP BY id > 0"]
    values = [round(context.sql(sql).to_arrow_table()[0][0].as_py(), 3) for sql in queries]
    print(values, "without and with GROUP BY from", select)
    return values


assert plain_and_grouped("corr(id, id + 1700000000)") == [1, 0.044], "corr behaves in another way now"
assert plain_and_grouped("bit_xor(DISTINCT id / 2), count(*)") == [1, 0], "bit_xor behaves in another way now"
PYTHON
echo "as described"

#!/usr/bin/env bash
# DataFusion 55.0.0 rejects its own plan of an inner join that is ordered by a column which its probe side projects as a constant.
#
# The sort is moved to that side and dropped there as needless. But the join forgets that the column is constant, so the merge above it
# lacks its order. A column that a filter has made constant is remembered.
#
# Seen with datafusion 55.0.0 from PyPI on Python 3.11: 4 rows with the filter; with the projection
# "SanityCheckPlan … does not satisfy order requirements: [year@0 ASC NULLS LAST]. Child-0 order: []"
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install --quiet --disable-pip-version-check datafusion==55.0.0 pyarrow==21.0.0
"$folder/venv/bin/python" - <<'PYTHON'
import pyarrow
from datafusion import SessionConfig, SessionContext

context = SessionContext(SessionConfig().with_target_partitions(2))
context.register_record_batches("sales", [[pyarrow.record_batch({"shop": range(100), "year": [2026] * 100})]] * 2)
context.sql("CREATE TABLE shops (id bigint) AS VALUES (1), (2)").collect()


def outcome(side):
    try:
        batches = context.sql(f"SELECT s.year, id FROM shops JOIN ({side}) s ON shop = id ORDER BY s.year").collect()
        return sum(batch.num_rows for batch in batches)
    except Exception as error:
        return str(error)


filtered = outcome("SELECT shop, year FROM sales WHERE year = 2026")
projected = outcome("SELECT shop, 2026 AS year FROM sales")
print(filtered, projected, sep="\n")
assert filtered == 4 and "does not satisfy order requirements" in str(projected), "DataFusion behaves in another way now"
PYTHON
echo "as described"

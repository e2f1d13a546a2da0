#!/usr/bin/env bash
# aiopg 1.4.0: a two-phase transaction of `aiopg.sa` can be prepared, but its object can neither commit it nor roll it back.
#
# `commit()` and `rollback()` raise AttributeError, and the connection's `rollback_prepared(xid)` raises ValueError, all before anything
# is sent. So the transaction stays prepared at the server, with its locks, also after the program has ended. Of the documented
# ways to end it only the connection's `commit_prepared(xid)` works. `recover_twophase()`, which is to list them, raises TypeError.
# Read `pg_prepared_xacts` and execute ROLLBACK PREPARED as statements instead.
#
# Seen with SQLAlchemy 1.4.54 and psycopg2-binary 2.9.13, against postgresql 15.8 from conda-forge:
#   commit: AttributeError, 1 prepared
#   rollback: AttributeError, 2 prepared
#   rollback_prepared: ValueError, 3 prepared
#   commit_prepared: done, 3 prepared
#   recover_twophase: TypeError
set -euo pipefail

folder=$(mktemp -d)
bin=$folder/env/bin
# PostgreSQL does not run as root.
as_user=()
if [ "$(id -u)" = 0 ]; then as_user=(setpriv --reuid=65534 --regid=65534 --clear-groups); fi
clean() {
    "${as_user[@]}" "$bin/pg_ctl" -s -D "$folder/run/data" -m immediate stop || true
    rm -rf "$folder"
}
trap clean EXIT

micromamba create -q -y --always-copy -p "$folder/env" -c conda-forge postgresql=15.8 >/dev/null
python3 -m venv "$folder/python"
"$folder/python/bin/pip" install -q --disable-pip-version-check aiopg==1.4.0 sqlalchemy==1.4.54 psycopg2-binary==2.9.13
chmod 755 "$folder"
mkdir -m 777 "$folder/run"
cd "$folder/run"
"${as_user[@]}" "$bin/initdb" -A trust -U postgres -D data >/dev/null
"${as_user[@]}" "$bin/pg_ctl" -s -D data -l log -o "-c listen_addresses= -k $PWD -c max_prepared_transactions=8" start

PGHOST=$PWD PGUSER=postgres "$folder/python/bin/python" -W ignore - >seen <<'PYTHON'
import asyncio
import aiopg.sa

WAYS = {
    "commit": lambda connection, transaction: transaction.commit(),
    "rollback": lambda connection, transaction: transaction.rollback(),
    "rollback_prepared": lambda connection, transaction: connection.rollback_prepared(transaction.xid),
    "commit_prepared": lambda connection, transaction: connection.commit_prepared(transaction.xid),
}


async def main():
    engine = await aiopg.sa.create_engine(dbname="postgres")
    for name, end in WAYS.items():
        connection = await engine.acquire()
        transaction = await connection.begin_twophase(name)
        await connection.execute(f"CREATE TABLE made_for_{name} (id int)")
        await transaction.prepare()
        try:
            await end(connection, transaction)
            outcome = "done"
        except Exception as error:
            outcome = type(error).__name__
        prepared = await connection.scalar("SELECT count(*) FROM pg_prepared_xacts")
        print(f"{name}: {outcome}, {prepared} prepared")
    try:
        await connection.recover_twophase()
    except TypeError:
        print("recover_twophase: TypeError")
    engine.terminate()
    await engine.wait_closed()


asyncio.run(main())
PYTHON

cat seen
diff seen - <<'SEEN' || { echo "aiopg behaves in another way now"; exit 1; }
commit: AttributeError, 1 prepared
rollback: AttributeError, 2 prepared
rollback_prepared: ValueError, 3 prepared
commit_prepared: done, 3 prepared
recover_twophase: TypeError
SEEN
echo "as described"

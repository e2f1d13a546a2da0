"""The worker of the documentation, as it stands there, does the outside steps of sagas."""

import atexit
import pathlib
import subprocess
import sys

import psycopg
from psycopg.conninfo import make_conninfo
from psycopg.types.json import Jsonb

from mapper_steps import own_database, same, step

dsn = make_conninfo(**own_database("saga_tour"))
db = psycopg.connect(dsn, autocommit=True)
db.execute("CREATE TABLE stock (count int); INSERT INTO stock VALUES (100)")
reserve = {"name": "reserve", "sql": "UPDATE stock SET count = count - 1", "undo": "UPDATE stock SET count = count + 1"}
steps = [reserve, {"name": "charge", "worker": "payments", "timeout": "2s"}]
db.execute("SELECT phantom.define_saga('pay', %s)", [Jsonb({"steps": steps})])


def one(query, *parameters):
    return db.execute(query, parameters).fetchone()[0]


def start(amount):
    return one("SELECT phantom.start_saga('pay', %s)", Jsonb({"amount": amount}))


def end(saga, within="30s"):
    return one("SELECT phantom.await_saga(%s, %s)", saga, within)


with step("a step that a lost worker has claimed is offered again"):
    db.execute("LISTEN phantom_steps")
    saga = start(5)
    list(db.notifies(timeout=30, stop_after=1))
    key = one("SELECT idempotency_key FROM phantom.claim_step('payments')")
    worker = subprocess.Popen([sys.executable, pathlib.Path(__file__).parents[2] / "docs/saga_worker.py", dsn])
    atexit.register(worker.kill)
    same("done", end(saga))
    same({"receipt": key}, one("SELECT outputs->'charge' FROM phantom.show_saga(%s)", saga))

with step("a notification wakes the worker"):
    same("done", end(start(7), within="3s"))

with step("a step that fails for good undoes the one before"):
    same("compensated", end(start(500)))
    same(98, one("SELECT count FROM stock"))

with step("many steps"):
    same({"done"}, {end(saga) for saga in [start(1) for _ in range(50)]})
    same(48, one("SELECT count FROM stock"))

"""Sagas of five SQL steps, by PhantomDB itself or by Procrastinate's workers over PostgreSQL.

saga_bench.py phantom|procrastinate DSN COUNT prints the sagas a second when COUNT start at once, and the median
milliseconds of one that runs alone. Each step is one UPDATE. The clock stops when the last step's row shows it.
"""

import asyncio
import json
import logging
import multiprocessing
import os
import statistics
import sys
import time

import procrastinate
import psycopg

SIDE, DSN, COUNT = sys.argv[1], sys.argv[2], int(sys.argv[3])
STEPS, ALONE = 5, 30
# Jobs that each of Procrastinate's processes works on at once; there is a process for each core.
CONCURRENCY = 8

logging.disable(logging.WARNING)
connector = procrastinate.PsycopgConnector(conninfo=DSN, min_size=CONCURRENCY, max_size=CONCURRENCY + 2)
app = procrastinate.App(connector=connector)


@app.task(name="advance")
async def advance(order, step):
    await connector.execute_query_async("UPDATE progress SET steps = steps + 1 WHERE id = %(order)s", order=order)
    if step < STEPS:
        await advance.defer_async(order=order, step=step + 1)


def work():
    app.run_worker(concurrency=CONCURRENCY, delete_jobs="always")


async def start(db, first, last):
    if SIDE == "phantom":
        await db.execute("SELECT count(phantom.start_saga('advance', to_jsonb(g))) FROM generate_series(%s::int, %s::int) g", [first, last])
    else:
        await advance.batch_defer_async(*({"order": order, "step": 1} for order in range(first, last + 1)))


async def timed(db, first, last, pause):
    began = time.perf_counter()
    await start(db, first, last)
    unfinished = "SELECT 1 FROM progress WHERE id BETWEEN %s AND %s AND steps < %s LIMIT 1"
    while await (await db.execute(unfinished, [first, last, STEPS])).fetchone():
        await asyncio.sleep(pause)
    return time.perf_counter() - began


async def measure():
    db = await psycopg.AsyncConnection.connect(DSN, autocommit=True)
    # The first ones wait for workers to start.
    await timed(db, 1, 20, 0.01)
    alone = [await timed(db, order, order, 0.001) for order in range(21, 21 + ALONE)]
    together = await timed(db, 101, 100 + COUNT, 0.05)
    steps = await (await db.execute("SELECT sum(steps) FROM progress")).fetchone()
    assert steps[0] == STEPS * (20 + ALONE + COUNT), steps
    print(COUNT / together, statistics.median(alone) * 1000)


async def measure_workers():
    async with app.open_async():
        await measure()


with psycopg.connect(DSN, autocommit=True) as setup:
    setup.execute("DROP TABLE IF EXISTS progress; CREATE TABLE progress (id int PRIMARY KEY, steps int NOT NULL)")
    setup.execute("INSERT INTO progress SELECT g, 0 FROM generate_series(1, %s::int) g", [100 + COUNT])
    if SIDE == "phantom":
        steps = [{"name": str(n), "sql": "UPDATE progress SET steps = steps + 1 WHERE id = $1::int"} for n in range(STEPS)]
        setup.execute("SELECT phantom.define_saga('advance', %s)", [json.dumps({"steps": steps})])
    elif setup.execute("SELECT to_regclass('procrastinate_jobs') IS NULL").fetchone()[0]:
        setup.execute(procrastinate.schema.SchemaManager.get_schema())

if SIDE == "phantom":
    asyncio.run(measure())
else:
    for _ in range(os.cpu_count()):
        multiprocessing.get_context("fork").Process(target=work, daemon=True).start()
    asyncio.run(measure_workers())

"""Loads of `cargo xtask bench postgres` that take a driver or a mapper: TASK DSN. Prints milliseconds."""

import statistics
import sys
import time

import psycopg
import sqlalchemy

TABLES = 1000
PARTS = ["columns", "pk_constraint", "foreign_keys", "indexes", "unique_constraints", "check_constraints", "table_comment"]
task, dsn = sys.argv[1:]


def timed(work, *arguments):
    began = time.perf_counter()
    work(*arguments)
    return (time.perf_counter() - began) * 1000


def prepare():
    with psycopg.connect(dsn, autocommit=True) as session:
        session.execute("CREATE DATABASE reflected")
    with psycopg.connect(dsn, dbname="reflected", autocommit=True) as session:
        for number in range(TABLES):
            parent = f"REFERENCES t{number - 1}" if number else ""
            session.execute(
                f"""CREATE TABLE t{number} (id serial PRIMARY KEY, name varchar(80) NOT NULL UNIQUE,
                price numeric(10, 2) CHECK (price > 0), at timestamptz DEFAULT now(), body text, parent int {parent});
                CREATE INDEX ON t{number} (parent)"""
            )
        session.execute("ANALYZE")


def listen():
    with psycopg.connect(dsn, autocommit=True) as listener, psycopg.connect(dsn, autocommit=True) as sender:
        listener.execute("LISTEN bench")

        def round_trip():
            sender.execute("NOTIFY bench, 'here'")
            assert len(list(listener.notifies(stop_after=1, timeout=10))) == 1

        return statistics.median(timed(round_trip) for _ in range(2000))


def reflect(ask):
    engine = sqlalchemy.create_engine("postgresql+psycopg://", creator=lambda: psycopg.connect(dsn, dbname="reflected"))
    with engine.connect() as session:
        return timed(ask, sqlalchemy.inspect(session))


def at_once(inspector):
    for part in PARTS:
        assert len(getattr(inspector, f"get_multi_{part}")()) == TABLES


def one_by_one(inspector):
    for table in inspector.get_table_names():
        for part in PARTS:
            getattr(inspector, f"get_{part}")(table)


tasks = {"prepare": lambda: timed(prepare), "listen": listen, "all": lambda: reflect(at_once), "each": lambda: reflect(one_by_one)}
print(tasks[task]())

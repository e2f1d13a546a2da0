"""What the tours of mappers share: a database of their own, and one JSON line per step."""

import atexit
import json
import sys
from contextlib import contextmanager

import psycopg
from psycopg.conninfo import conninfo_to_dict


def own_database(name):
    """Makes an empty database that is dropped at exit, and returns how to connect to it."""
    admin = psycopg.connect(sys.argv[1], autocommit=True, connect_timeout=10)
    drop = f"DROP DATABASE IF EXISTS {name} WITH (FORCE)"
    admin.execute(drop)
    admin.execute(f"CREATE DATABASE {name}")
    atexit.register(admin.execute, drop)
    return conninfo_to_dict(sys.argv[1], dbname=name)


@contextmanager
def step(name):
    """Reports how the block went. A step that fails does not stop the tour."""
    error = None
    try:
        yield
    except Exception as caught:
        error = f"{type(caught).__name__}: {caught}".strip()
    print(json.dumps({"step": name, "ok": error is None, "optional": False, "error": error}), flush=True)


@contextmanager
def raises(kind):
    try:
        yield
    except kind:
        return
    raise AssertionError(f"no {kind.__name__}")


def same(expected, found):
    assert expected == found, f"expected {expected!r}, got {found!r}"

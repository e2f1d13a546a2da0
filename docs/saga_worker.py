"""A worker for steps like {"name": "charge", "worker": "payments"}. Run: python saga_worker.py postgres://…"""
import sys
import psycopg
from psycopg.types.json import Jsonb

def charge(order, idempotency_key):  # Your work. It may be asked for twice, with the same key.
    if order["amount"] > 100:
        raise ValueError("the card is declined")
    return {"receipt": idempotency_key}

with psycopg.connect(sys.argv[1], autocommit=True) as db:
    db.execute("LISTEN phantom_steps")
    while True:
        steps = db.execute("SELECT claim, input, idempotency_key FROM phantom.claim_step('payments')").fetchall()
        for claim, order, key in steps:
            try:
                db.execute("SELECT phantom.complete_step(%s, %s)", [claim, Jsonb(charge(order, key))])
            except ValueError as error:
                db.execute("SELECT phantom.fail_step(%s, %s, retry => false)", [claim, str(error)])
        steps or list(db.notifies(timeout=5, stop_after=1))

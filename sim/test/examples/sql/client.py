"""The models `transactions`, `log` and `queue` in SQL. Each operation is one transaction."""

import json
import os
import sys
from typing import Any

import psycopg2

MISTAKE = os.environ.get("MISTAKE")
LEVEL = os.environ.get("LEVEL", "serializable").replace("_", " ")
APPEND = """INSERT INTO lists VALUES (%(key)s, %(value)s)
    ON CONFLICT (key) DO UPDATE SET items = lists.items || ',' || excluded.items"""

Op = dict[str, Any]


def transaction(cursor: Any, op: Op) -> list[str]:
    lists = []
    for step in op["steps"]:
        if step["op"] == "append":
            cursor.execute(APPEND, step)
        else:
            cursor.execute("SELECT items FROM lists WHERE key = %(key)s", step)
            lists.append(first(cursor) or "")
    return lists


def append(cursor: Any, op: Op) -> Any:
    if MISTAKE != "no-lock":
        cursor.execute("LOCK events IN EXCLUSIVE MODE")
    cursor.execute("INSERT INTO events (value) VALUES (%(value)s) RETURNING id", op)
    return first(cursor)


def read(cursor: Any, op: Op) -> Any:
    cursor.execute("SELECT id, value FROM events WHERE id >= %(offset)s ORDER BY id LIMIT 100", op)
    return cursor.fetchall()


def enqueue(cursor: Any, op: Op) -> None:
    cursor.execute("INSERT INTO jobs (value) VALUES (%(value)s)", op)


def dequeue(cursor: Any, _: Op) -> Any:
    # SKIP LOCKED would pass over a job whose transaction is then rolled back.
    lock = "" if MISTAKE == "no-lock" else "FOR UPDATE"
    order = "value" if MISTAKE == "no-order" else "id"
    cursor.execute(f"SELECT id FROM jobs WHERE due < now() ORDER BY {order} LIMIT 1 {lock}")
    job = first(cursor)
    cursor.execute("UPDATE jobs SET due = now() + '2s' WHERE id = %s RETURNING value", [job])
    return first(cursor)


def ack(cursor: Any, op: Op) -> bool:
    cursor.execute("DELETE FROM jobs WHERE value = %(value)s", op)
    return MISTAKE == "blind-ack" or bool(cursor.rowcount)


def first(cursor: Any) -> Any:
    return (cursor.fetchone() or [None])[0]


def main() -> None:
    operations = {one.__name__: one for one in [transaction, append, read, enqueue, dequeue, ack]}
    connection = None
    for op in map(json.loads, sys.stdin):
        reply: dict[str, Any] = {"status": "failed"}
        try:
            if not connection:
                connection = psycopg2.connect(f"postgres://{op['target']}/postgres?connect_timeout=2")
                connection.isolation_level = LEVEL if "steps" in op else "read committed"
            # The block ends with a commit, or after an error with a rollback.
            with connection, connection.cursor() as cursor:
                reply = {"status": "unknown", "value": operations[op["op"]](cursor, op)}
            reply["status"] = "ok"
            if MISTAKE == "ping":
                connection.cursor().execute("SELECT 1")
        except psycopg2.extensions.TransactionRollbackError as error:
            reply = {"status": "failed", "error": str(error)}
        except psycopg2.Error as error:
            connection, reply["error"] = None, str(error)
        print(json.dumps(reply), flush=True)


main()

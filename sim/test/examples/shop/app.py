"""Takes orders. The client chooses the id, so it may send an order twice."""

import os
from typing import Any

import database
import web

MISTAKE = os.environ.get("MISTAKE")


def insert(cursor: Any, order: dict[str, str]) -> bool:
    """True if the order is new."""
    statement = "INSERT INTO orders VALUES (%(id)s, %(item)s) ON CONFLICT DO NOTHING"
    if MISTAKE == "checks-then-inserts":
        cursor.execute("SELECT id FROM orders WHERE id = %(id)s", order)
        is_new = not cursor.rowcount
        cursor.execute(statement, order)
        return is_new
    cursor.execute(statement, order)
    return bool(cursor.rowcount)


def take_from_stock(cursor: Any, item: str) -> None:
    if MISTAKE == "reads-then-writes":
        cursor.execute("SELECT count FROM stock WHERE item = %s", [item])
        count = cursor.fetchone()[0]
        cursor.execute("UPDATE stock SET count = %s WHERE item = %s", [count - 1, item])
    else:
        cursor.execute("UPDATE stock SET count = count - 1 WHERE item = %s", [item])


def handle(path: str, order: Any) -> Any:
    if order is None:
        return database.query("SELECT status FROM orders WHERE id = %s", path.split("/")[-1])[0][0]
    with database.cursor() as cursor:
        cursor.execute("BEGIN")
        if insert(cursor, order):
            take_from_stock(cursor, order["item"])
        cursor.execute("COMMIT")
    return "accepted"


web.serve(handle)

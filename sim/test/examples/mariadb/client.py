"""Reads and writes registers in MariaDB, one operation for each line of stdin."""

import json
import sys
from functools import cache
from typing import Any

import pymysql  # type: ignore


@cache
def connect() -> Any:
    return pymysql.connect(
        host="db", user="app", database="app", autocommit=True, connect_timeout=2, read_timeout=2
    )


def perform(op: dict[str, str]) -> str | None:
    with connect().cursor() as cursor:
        if op["op"] == "write":
            cursor.execute("REPLACE INTO registers VALUES (%s, %s)", [op["key"], op["value"]])
            return None
        cursor.execute("SELECT value FROM registers WHERE name = %s", [op["key"]])
        row = cursor.fetchone()
        return str(row[0]) if row else None


for line in sys.stdin:
    try:
        print(json.dumps({"status": "ok", "value": perform(json.loads(line))}))
    except (pymysql.Error, OSError) as error:
        connect.cache_clear()
        print(json.dumps({"status": "unknown", "error": str(error)}))

"""Registers in PostgreSQL. A connection is used again until it fails."""

from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import psycopg2  # type: ignore[import-untyped]

IDLE: list[Any] = []


def execute(statement: str, values: list[str]) -> str:
    try:
        cursor = IDLE.pop()
    except IndexError:
        connection = psycopg2.connect(host="db", dbname="postgres", connect_timeout=2)
        connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute("CREATE TABLE IF NOT EXISTS registers (key text PRIMARY KEY, value text)")
    cursor.execute(statement, values)
    row = cursor.fetchone()
    IDLE.append(cursor)
    return str(row[0]) if row else "none"


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.respond("SELECT value FROM registers WHERE key = %s")

    def do_PUT(self) -> None:
        self.respond(
            "INSERT INTO registers VALUES (%s, %s)"
            " ON CONFLICT (key) DO UPDATE SET value = excluded.value RETURNING 'ok'"
        )

    def respond(self, statement: str) -> None:
        try:
            text = execute(statement, self.path[1:].split("/"))
        except psycopg2.Error as error:
            self.log_error("%s", error)
            return
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"{text}\n".encode())


ThreadingHTTPServer(("", 8080), Handler).serve_forever()

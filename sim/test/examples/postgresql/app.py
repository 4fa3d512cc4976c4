"""Counts likes in PostgreSQL. Without ROW_LOCK=on, two requests at once can lose one of them."""

import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import psycopg2  # type: ignore[import-untyped]

LOCK = " FOR UPDATE" if os.environ.get("ROW_LOCK") == "on" else ""
# Without this limit, a replica that loses its power in a transaction keeps the row locked.
OPTIONS = "-c idle_in_transaction_session_timeout=2s -c lock_timeout=2s"
IDLE: list[Any] = []


def connect() -> Any:
    try:
        return IDLE.pop()
    except IndexError:
        return psycopg2.connect(host="db", dbname="postgres", connect_timeout=2, options=OPTIONS)


def add(amount: int) -> tuple[int, str]:
    try:
        connection = connect()
    except psycopg2.Error as error:
        return 503, str(error)
    try:
        with connection, connection.cursor() as cursor:
            cursor.execute("SELECT count FROM likes" + LOCK)
            count = cursor.fetchone()[0] + amount
            if amount:
                cursor.execute("UPDATE likes SET count = %s", [count])
    except psycopg2.Error as error:
        connection.close()
        return 500, str(error)
    IDLE.append(connection)
    return 200, str(count)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.respond(*add(0))

    def do_POST(self) -> None:
        self.respond(*add(int(self.rfile.read(int(self.headers["Content-Length"])))))

    def respond(self, status: int, text: str) -> None:
        body = text.encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


ThreadingHTTPServer(("0.0.0.0", 8080), Handler).serve_forever()

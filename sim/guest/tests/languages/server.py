"""Registers in SQLite. Its log mode shares an index through a mapped file."""

import sqlite3
import sys
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def connect() -> sqlite3.Connection:
    database = sqlite3.connect("registers.db", isolation_level=None, timeout=60)
    database.execute(f"PRAGMA synchronous = {sys.argv[1]}")
    return database


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        with closing(connect()) as database:
            query = "SELECT value FROM registers WHERE key = ?"
            row = database.execute(query, [self.path[1:]]).fetchone()
        self.respond(row[0] if row else "none")

    def do_PUT(self) -> None:
        with closing(connect()) as database:
            database.execute("REPLACE INTO registers VALUES (?, ?)", self.path[1:].split("/"))
        self.respond("ok")

    def respond(self, text: str) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"{text}\n".encode())


with closing(connect()) as first:
    first.execute("PRAGMA journal_mode = WAL")
    first.execute("CREATE TABLE IF NOT EXISTS registers (key TEXT PRIMARY KEY, value TEXT)")
    # A killed process may have left a commit that is readable but not synced.
    first.execute("PRAGMA wal_checkpoint(FULL)")
    ThreadingHTTPServer(("", 8080), Handler).serve_forever()

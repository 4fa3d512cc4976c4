"""Moves a unit between two accounts in Redis, after some reads. BUG plants a mistake."""

import os
import socket
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

BUG = os.environ.get("BUG")


class Database:
    def __init__(self):
        self.stream = socket.create_connection(("db", 6379), 2).makefile("rwb")

    def ask(self, *words):
        parts = "".join(f"${len(word)}\r\n{word}\r\n" for word in words)
        self.stream.write(f"*{len(words)}\r\n{parts}".encode())
        self.stream.flush()
        return self.reply()

    def reply(self):
        line = self.stream.readline().decode().strip()
        if not line:
            raise ConnectionError
        if line[0] == "*":
            return [self.reply() for _ in range(int(line[1:]))]
        if line == "$-1":
            return "0"
        return self.stream.readline().decode().strip() if line[0] == "$" else line[1:]


def move():
    db = Database()
    try:
        is_open = db.ask("GET", "opened") != "0"
    except OSError:
        if BUG != "error-is-absence":
            raise
        db, is_open = Database(), False
    if not is_open:
        db.ask("MSET" if BUG == "error-is-absence" else "MSETNX", "opened", "1", "from", "0")
    for key in "limit", "fee", "rate":
        db.ask("GET", key)
    if BUG == "no-transaction":
        db.ask("DECR", "from")
        db.ask("INCR", "to")
    elif BUG == "reads-then-writes":
        known = int(db.ask("GET", "to"))
        for words in ["MULTI"], ["DECR", "from"], ["SET", "to", str(known + 1)], ["EXEC"]:
            db.ask(*words)
    else:
        for words in ["MULTI"], ["DECR", "from"], ["INCR", "to"], ["EXEC"]:
            db.ask(*words)
    db.ask("SETEX", "page", "60", "html")


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        total = sum(map(int, Database().ask("MGET", "from", "to")))
        self.wfile.write(b"HTTP/1.0 %d X\r\nContent-Length: 0\r\n\r\n" % (500 if total else 200))

    def do_POST(self):
        self.rfile.read(1)
        move()
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n")


ThreadingHTTPServer(("", 80), Handler).serve_forever()

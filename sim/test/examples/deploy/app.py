"""Both versions of a service that keeps notes in Redis."""

import json
import os
import signal
import socket
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

VERSION, MISTAKE = int(os.environ["VERSION"]), os.environ["MISTAKE"]


def redis(command: str) -> str:
    with socket.create_connection(("redis", 6379), 3) as link, link.makefile() as lines:
        link.sendall(f"{command}\r\n".encode())
        head = lines.readline()
        if not head.startswith((":", "$")):
            raise ConnectionError(head)
        return lines.readline().strip() if head[0] == "$" and int(head[1:]) > 0 else ""


def count_start() -> None:
    path, new = Path("/data/state.json"), Path("/data/state.new")
    state = json.loads(path.read_text()) if path.exists() else {"starts": 0}
    if VERSION == 2 and MISTAKE == "new-format":
        state = {"boots": state.get("boots", state.get("starts")) + 1}
    else:
        state["starts"] += 1
    with new.open("w") as file:
        print(json.dumps(state), file=file, flush=True)
        os.fsync(file)
    new.replace(path)


class Handler(BaseHTTPRequestHandler):
    timeout = 3

    def do_GET(self) -> None:
        self.respond(redis("GET notes"))

    def do_POST(self) -> None:
        limit = int(redis("GET limit" if VERSION == 1 else "GET settings:limit"))
        time.sleep(0.1)  # Stands for its real work.
        self.respond(redis(f"APPEND notes {self.path[1 : limit + 1]},"))

    def respond(self, text: str) -> None:
        self.send_response(200)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())


count_start()
with ThreadingHTTPServer(("0.0.0.0", 8080), Handler) as server:
    # The end of this block then waits for the requests under way.
    server.daemon_threads = False
    if MISTAKE != "no-drain":
        signal.signal(signal.SIGTERM, lambda *_: threading.Timer(1, server.shutdown).start())
    server.serve_forever()

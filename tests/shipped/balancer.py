"""A load balancer that repeats requests, as HTTP allows for all methods but POST and PATCH.

It loses the responses of some writes, as if their node had died. With `MUTANT=put-is-repeated`
it refuses writes as POST, so the clients send them as PUT.
"""

from __future__ import annotations

import os
import random
import socket
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

NODES = os.environ["NODES"].split(",")
LOST_SHARE = 0.2


class Balancer(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def forward(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if "Write-Method" in self.headers and os.environ.get("MUTANT") == "put-is-repeated":
            self.send_error(405)
            return
        attempts = 1 if self.command in ("POST", "PATCH") else len(NODES)
        for node in random.sample(NODES, attempts):
            with suppress(OSError, HTTPException):
                if response := self.ask(node, body):
                    self.wfile.write(response)
                    return
        with suppress(OSError):
            self.send_error(502)

    def ask(self, node: str, body: bytes) -> bytes | None:
        """Returns the whole response, or `None` if it is lost."""
        with closing(HTTPConnection(socket.gethostbyname(node), 8001, timeout=2)) as link:
            link.request(self.command, self.path, body, dict(self.headers))
            response = link.getresponse()
            lines = [f"HTTP/1.1 {response.status} {response.reason}"]
            lines += [f"{name}: {value}" for name, value in response.getheaders()]
            whole = "\r\n".join([*lines, "", ""]).encode() + response.read()
        is_lost = self.command != "GET" and random.random() < LOST_SHARE
        return None if is_lost else whole

    do_GET = do_PUT = do_POST = do_PATCH = do_DELETE = forward


ThreadingHTTPServer(("", 8001), Balancer).serve_forever()

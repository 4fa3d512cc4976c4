"""Redirects /away to TO. /with needs credentials, /without refuses them, and /cookie wants that."""

import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/away":
            self.send_response(302)
            self.send_header("Location", f"http://{os.environ['TO']}")
            self.send_header("Set-Cookie", "session=1")
        else:
            has = [name in self.headers for name in ("Authorization", "Cookie")]
            expected = [self.path == "/with", self.path != "/without"]
            self.send_response(200 if has == expected else 400)
        self.send_header("Content-Length", "0")
        self.end_headers()


Thread(target=ThreadingHTTPServer(("", 81), Handler).serve_forever).start()
ThreadingHTTPServer(("", 80), Handler).serve_forever()

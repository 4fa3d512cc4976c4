"""A durable counter over HTTP. WAY names how it responds, and each way is correct."""

import gzip
import os
import ssl
import time
import zlib
from http.server import BaseHTTPRequestHandler, HTTPServer

WAY = os.environ["WAY"]
LOG = os.open("/data/log", os.O_CREAT | os.O_APPEND | os.O_WRONLY | os.O_SYNC)


class Handler(BaseHTTPRequestHandler):
    def begin(self, status, name="Other", value=""):
        self.send_response(status)
        self.send_header(name, value)
        self.end_headers()

    def do_POST(self):
        amount = int(self.rfile.read(int(self.headers["Content-Length"])))
        if WAY in ("301", "307", "308") and self.path == "/":
            return self.begin(int(WAY), "Location", "http://app/moved")
        os.write(LOG, bytes(amount - int(os.environ.get("LOSS", "0"))))
        return self.begin(int(WAY) if WAY in ("302", "303") else 200, "Location", "/busy")

    def do_GET(self):
        count = os.fstat(LOG).st_size
        pack = {"gzip": gzip.compress, "deflate": zlib.compress}.get(WAY)
        is_busy = self.path == "/busy" and count % 3 == 0
        self.begin(503 if is_busy else 200, "Content-Encoding", WAY if pack else "identity")
        for byte in (pack or bytes)(b"%d" % count):
            self.wfile.write(bytes([byte]))
            time.sleep(0.2 if WAY == "slow" else 0)


server = HTTPServer(("", 80), Handler)
if WAY.startswith("TLS"):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.maximum_version = ssl.TLSVersion[WAY]
    context.load_cert_chain("/data/cert", "/data/key")
    server.socket = context.wrap_socket(server.socket, server_side=True)
server.serve_forever()

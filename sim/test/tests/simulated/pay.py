"""A payment service in plain HTTP, an app that calls it by HTTPS, and a client."""

import os
import ssl
import sys
import time
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.error import HTTPError
from urllib.request import urlopen

orders = set()
context = None
if "mock" not in sys.argv:
    context = ssl.create_default_context(cafile=os.environ.get("LIST"))


def call(url, data=None):
    with urlopen(url, data, 2, context=context) as response:
        return response.read().decode()


def mock(path):
    if path.startswith("/charges/"):
        orders.add(path)
    return 200, len(orders)


def app(path):
    if path == "/audit":
        return 200 if int(call("https://api.pay.test/")) == len(orders) else 500, ""
    order = uuid.uuid4()
    while True:
        try:
            call(f"https://api.pay.test/charges/{order}", b"")
            break
        except OSError as error:
            if isinstance(error, HTTPError) and not os.environ.get("CAREFUL"):
                break
            time.sleep(0.2)
    orders.add(order)
    return 200, ""


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        status, body = {"mock": mock, "app": app}[sys.argv[1]](self.path)
        head = f"HTTP/1.0 {status} X\r\nContent-Length: {len(str(body))}\r\n\r\n"
        self.wfile.write(f"{head}{body}".encode())

    def do_POST(self):
        self.do_GET()


if sys.argv[1] == "get":
    for url in sys.argv[2:]:
        call(url)
else:
    ThreadingHTTPServer(("", 8080), Handler).serve_forever()

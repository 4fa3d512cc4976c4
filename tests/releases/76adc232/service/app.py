"""Frozen: a server that replaces a file, and its client. With FORGETS, a sync is missing."""

import os
import socket
import sys
from contextlib import suppress


def save():
    with open("new", "w") as file:
        file.write("whole")
        file.flush()
        if os.environ["FORGETS"] == "no":
            os.fsync(file.fileno())
    os.rename("new", "saved")


def serve():
    listener = socket.create_server(("", 8080))
    while True:
        with suppress(OSError), listener.accept()[0] as peer:
            peer.settimeout(1)
            if b"/save" in peer.recv(999):
                save()
            is_torn = os.path.exists("saved") and os.path.getsize("saved") == 0
            peer.sendall(b"HTTP/1.1 %d X\r\nContent-Length: 0\r\n\r\n" % (500 if is_torn else 200))


if sys.argv[1:]:
    with socket.create_connection(("app", 8080), 2) as link:
        link.sendall(f"GET /{sys.argv[1]} HTTP/1.1\r\nHost: app\r\n\r\n".encode())
        assert b" 200 " in link.recv(999), "the file is torn"
else:
    serve()

"""Frozen: durable registers over HTTP. With FORGETS, each start deletes them."""

import os
import socket
import sys


def perform(method, key, body):
    if method == "PUT":
        with open("new", "w") as file:
            file.write(body)
        os.sync()
        os.rename("new", key)
    # A read syncs too, since a killed writer may have left a name that is not durable.
    os.sync()
    if not os.path.exists(key):
        return 404, ""
    with open(key) as file:
        return 200, f'{{"value": "{file.read()}"}}'


def serve(stream):
    method, path, _ = stream.readline().split()
    headers = dict(line.lower().split(": ") for line in iter(stream.readline, "\r\n"))
    length = int(headers.get("content-length", 0))
    if len(body := stream.read(length)) == length:
        status, text = perform(method, path[1:], body)
        stream.write(f"HTTP/1.1 {status} Done\r\nContent-Length: {len(text)}\r\n\r\n{text}")


os.chdir(os.environ["FOLDER"])
if os.environ["FORGETS"] == "yes":
    for name in os.listdir():
        os.remove(name)
listener = socket.create_server(("", int(sys.argv[1])))
while True:
    try:
        with listener.accept()[0] as peer, peer.makefile("rw", newline="") as stream:
            peer.settimeout(1)
            serve(stream)
    except (OSError, ValueError):
        pass

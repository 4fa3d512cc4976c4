"""All models over HTTP, in memory. BUG names a mistake. Responses take turns in their framing."""

import itertools
import json
import os
import socket

BUG = os.environ.get("BUG")
values, items, owners, turns = {}, [], [], itertools.count(1)


def perform(op, key, value=None, expected=None):
    turn = next(turns)
    if op in ("write", "add") and turn % 7 == 0:
        if BUG == "wrong":
            return 200, None
        if BUG != "refuses-late":
            return 503, None
    if op == "cas" and values.get(key) != expected and BUG != "blind":
        return 412, None
    if op in ("write", "cas"):
        values[key] = value.upper() if BUG == "damage" else value
    elif op == "add":
        items.append(value)
        return 503 if turn % 7 == 0 else 200, None
    elif op == "read" and key in ("set", "counter"):
        return 200, items if key == "set" else sum(map(int, items))
    elif op == "read":
        return 200 if key in values else 404, values.get(key)
    elif op == "acquire":
        if owners and BUG != "wrong":
            return 409, None
        owners.append(value)
        return 200, turn % 5 if BUG == "tokens" else turn
    elif op == "release" and value in owners:
        owners.remove(value)
    elif op == "ack" and value in items:
        items.remove(value)
    elif op == "dequeue":
        return 200, items[0] if items else None
    return 200, None


def serve(stream):
    path = stream.readline().split()[1]
    headers = dict(line.split(": ") for line in iter(stream.readline, "\r\n"))
    body = stream.read(int(headers.get("Content-Length", 0)))
    status, result = perform(*path[1:].split("/"), *json.loads(body or "[]"))
    text = json.dumps({"it": result})
    rest = [
        f"content-length: {len(text)}\r\n\r\n{text}",
        f"Transfer-Encoding: chunked\r\n\r\n{len(text):x}\r\n{text}\r\n0\r\n\r\n",
        f"\r\n{text}",
    ]
    stream.write(f"HTTP/1.1 {status} Hm\r\n{rest[next(turns) % 3]}")


listener = socket.create_server((os.environ.get("HOST", ""), 80))
while True:
    try:
        with listener.accept()[0] as peer, peer.makefile("rw", newline="") as stream:
            peer.settimeout(1)
            serve(stream)
    except (OSError, ValueError, IndexError):
        pass

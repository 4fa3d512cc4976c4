"""A client for a counter in Redis. CLIENT names a mistake."""

import json
import os
import socket
import sys

MISTAKE = os.environ.get("CLIENT")
print("a driver's greeting")
for line in sys.stdin:
    op = json.loads(line)
    assert MISTAKE != "raises", "on purpose"
    reply = {"status": "failed"}
    try:
        with socket.create_connection(op["target"].split(":")) as server:
            reply = {"status": "unknown"}
            server.sendall(f"INCRBY {op['key']} {op.get('amount', 0)}\r\n".encode())
            if (text := server.makefile().readline()).endswith("\n"):
                reply = {"status": "ok", "value": int(text[1:])}
    except (OSError, ValueError) as error:
        reply["error"] = str(error)
    if MISTAKE != "silent":
        print(json.dumps(reply))
    if MISTAKE == "repeats":
        print(json.dumps(reply))

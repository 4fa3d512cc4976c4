"""Uses the counter, with one TLS connection for each line of stdin."""

import json
import socket
import ssl
import sys

# The server signs its own certificate in each run.
CONTEXT = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
CONTEXT.check_hostname = False
CONTEXT.verify_mode = ssl.CERT_NONE


def add(amount: int) -> int:
    with CONTEXT.wrap_socket(socket.create_connection(("server", 8443), timeout=3)) as stream:
        stream.sendall(f"{amount}\n".encode())
        return int(stream.recv(64))


for line in sys.stdin:
    try:
        print(json.dumps({"status": "ok", "value": add(json.loads(line).get("amount", 0))}))
    except (OSError, ValueError) as error:
        print(json.dumps({"status": "unknown", "error": str(error)}))

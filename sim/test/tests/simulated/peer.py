"""An echo server, and clients of it. Each touches /data when it gets a response."""

import os
import socket
import sys
import threading
import time

PAUSE = float(os.environ.get("PAUSE", "0.1"))
TIMEOUT = float(os.environ["TIMEOUT"]) if "TIMEOUT" in os.environ else None


def echo(peer):
    with peer:
        try:
            # It closes a connection that has been silent for a while.
            peer.settimeout(float(os.environ.get("IDLE", "60")))
            while peer.recv(1):
                time.sleep(float(os.environ.get("DELAY", "0.005")))
                peer.send(b"y")
        except OSError:
            pass


if sys.argv[1] == "server":
    listener = socket.create_server(("", 7000))
    while True:
        threading.Thread(target=echo, args=listener.accept()[:1]).start()
while True:
    try:
        with socket.create_connection(("server", 7000), TIMEOUT) as link:
            while link.send(b"x") and link.recv(1):
                os.utime("/data")
                time.sleep(PAUSE)
            print("closed by the peer")
    except OSError as error:
        print(error)
    if "FRAGILE" in os.environ:
        sys.exit("the connection broke")
    time.sleep(0.5)

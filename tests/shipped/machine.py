"""Runs `starling serve` or `starling proxy`, and stands in for systemd and ssh.

Arguments: that command, the name of the cluster, and its founders. A connection to the control port
carries one line of JSON each way. Each request may be repeated after a crash.
"""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
import sys
from contextlib import suppress

from settings import CONFIGURED, CONTROL_PORT, HAS_TLS, SPARE_BUCKETS, write_secret

CONFIG = "/dev/shm/node.yml"
STOPPED = "/data/stopped"
"""While this file exists, a new start of the machine does not start the node."""


def configure(cluster: str, founders: list[str]) -> None:
    name = socket.gethostname()
    address = socket.gethostbyname(name)
    suffixes = ["", *(f"-{number}" for number in range(SPARE_BUCKETS))]
    buckets = {one + suffix: {"conflicts": one} for one in CONFIGURED[1:] for suffix in suffixes}
    config = {
        "cluster": cluster,
        "node": name,
        "data": "/data/store",
        "http": f"{address}:8001",
        "rpc": f"{address}:7001",
        "founders": founders,
        "seeds": [f"{founder}:7001" for founder in founders],
        "replication": {"n": len(founders)},
        "buckets": buckets if cluster == "main" else {},
        # Small enough for a short run to flush, compact and repair.
        "ring": {"partitions": 8},
        "storage": {"memtable_bytes": 1 << 15, "segment_bytes": 1 << 16, "reserve_bytes": 0},
        "anti_entropy": {"period_ms": 20_000},
    }
    if HAS_TLS:
        write_secret("/dev/shm/secret")
        config.update(secret_file="secret", security={"tls": "required", "access": "required"})
    with open(CONFIG, "w") as file:
        json.dump(config, file)


class Node:
    """The process. If it ends by itself, so does the machine, and that fails the run."""

    def __init__(self, command: str) -> None:
        self.words = ["starling", command, "--config", CONFIG]
        self.process: subprocess.Popen[bytes] | None = None
        signal.signal(signal.SIGCHLD, self.check)
        signal.signal(signal.SIGTERM, self.shut_down)

    def start(self) -> None:
        # A node would take STARLING_ASSERTIONS for a setting.
        variables = {"PATH": os.environ["PATH"]}
        self.process = self.process or subprocess.Popen(self.words, env=variables)
        self.check()

    def stop(self, how: int) -> None:
        process, self.process = self.process, None
        if process:
            process.send_signal(how)
            process.wait()

    def check(self, *_: object) -> None:
        if self.process and self.process.poll() is not None:
            sys.exit(f"starling has ended with {self.process.returncode}")

    def shut_down(self, *_: object) -> None:
        self.stop(signal.SIGTERM)
        sys.exit()


def perform(node: Node, verb: str, argument: str = "") -> tuple[int, str]:
    if verb == "sh":
        done = subprocess.run(["sh", "-ec", argument], cwd="/data", stdout=subprocess.PIPE)
        return done.returncode, done.stdout.decode()
    if verb == "stop":
        open(STOPPED, "w").close()
        node.stop(signal.Signals[argument])
    else:
        with suppress(FileNotFoundError):
            os.remove(STOPPED)
        node.start()
    # A sync of the whole disk would hide what the node has not synced.
    folder = os.open("/data", os.O_RDONLY)
    os.fsync(folder)
    os.close(folder)
    return 0, ""


def main(command: str, cluster: str, *founders: str) -> None:
    configure(cluster, list(founders))
    node = Node(command)
    if not os.path.exists(STOPPED):
        node.start()
    listener, latest = socket.create_server(("", CONTROL_PORT)), 0
    while True:
        with suppress(ConnectionError, TimeoutError, ValueError), listener.accept()[0] as peer:
            peer.settimeout(10)
            with peer.makefile() as lines:
                sent_at, *request = json.loads(lines.readline())
            # The network may deliver a request that the operator has long given up.
            if sent_at > latest:
                latest = sent_at
                peer.sendall(json.dumps(perform(node, *request)).encode() + b"\n")


main(*sys.argv[1:])

"""How a script reaches the cluster: by its commands, its HTTP API and its machines."""

from __future__ import annotations

import fcntl
import json
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from settings import HAS_TLS, write_secret

NODES = os.environ["NODES"].split(",")
"""Those that hold data, or may join."""
MEMBERS = [*NODES, "proxy-1"]
UNAVAILABLE = 3
INCONCLUSIVE = 75
AUTHORITY, TOKEN = "/dev/shm/ca.pem", "/dev/shm/token"


def url(*names: str) -> str:
    """Simulated addresses are loopback ones, where a node refuses other host names."""
    return ",".join(f"http{'s' * HAS_TLS}://{socket.gethostbyname(name)}:8001" for name in names)


def starling(line: str, *nodes: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    """Runs a command, and prints what it says."""
    words = ["starling", *line.split(), *(["--node", url(*nodes)] if nodes else [])]
    done = subprocess.run(words, input=stdin, capture_output=True, text=True)
    said = done.stdout.split("\n")[0][:300], done.stderr.strip()
    print(f"{line} {list(nodes)} => {done.returncode}", *said)
    return done


def expect(done: subprocess.CompletedProcess[str], *codes: int) -> None:
    """Ends the script unless the command has one of these exit codes."""
    if done.returncode not in codes:
        sys.exit(INCONCLUSIVE if done.returncode == UNAVAILABLE else "unexpected exit code")


def control(verb: str, node: str, *words: str) -> str:
    """Runs `starling-service`, and again if a fault cuts it short. Returns its output."""
    while True:
        done = subprocess.run(["starling-service", verb, node, *words], stdout=subprocess.PIPE)
        if done.returncode != INCONCLUSIVE:
            done.check_returncode()
            return done.stdout.decode()


def shell(node: str, script: str) -> str:
    return control("exec", node, "sh", "-ec", f"cd /data\n{script}")


class Api:
    """A connection to one member."""

    def __init__(self, member: str) -> None:
        # Most scripts do without these, which take long to load.
        import http.client
        import ssl

        member = socket.gethostbyname(member)
        self.errors = (OSError, http.client.HTTPException, ValueError)
        self.link, self.headers = http.client.HTTPConnection(member, 8001, timeout=7), {}
        if HAS_TLS:
            tls = ssl.create_default_context(cafile=AUTHORITY)
            self.link = http.client.HTTPSConnection(member, 8001, timeout=7, context=tls)
            self.headers = {"Authorization": f"Bearer {os.environ['STARLING_TOKEN']}"}

    def batch(self, verb: str, ops: list[dict], query: str = "") -> list[dict]:
        """Only home replicas count. Without a response, each status is 0."""
        if len(ops) > 200:
            return self.batch(verb, ops[:200], query) + self.batch(verb, ops[200:], query)
        body = json.dumps({"ops": [{verb: op} for op in ops]}).encode()
        try:
            self.link.request("POST", f"/v1/batch?sloppy=false{query}", body, self.headers)
            response = self.link.getresponse()
            text = response.read()
            if response.status == 200:
                return json.loads(text)["results"]
            assert response.status >= 500 or response.status == 408, text
        except self.errors:
            self.link.close()
        return [{"status": 0}] * len(ops)

    def closed_ring(self) -> int | None:
        """The number of the ring, if it is known that no replica moves."""
        try:
            self.link.request("GET", "/v1/cluster/change", headers=self.headers)
            change = json.load(self.link.getresponse())
            return None if change.get("open", True) else change["ring"]
        except self.errors:
            self.link.close()
            return None

    def read(self, keys: list[tuple[str, str]], r: str = "quorum") -> dict[tuple[str, str], dict]:
        """The values of those keys that can be read now."""
        ops = [{"bucket": bucket, "key": key} for bucket, key in keys]
        results = self.batch("get", ops, f"&r={r}") if ops else []
        return {k: values(r) for k, r in zip(keys, results) if r["status"] in (200, 300, 404)}


def values(item: dict) -> dict:
    """Each value of a read or an export line, with its expiry."""
    siblings = item.get("siblings", [item])
    return {one["value"]: one.get("expires_at") for one in siblings if "value" in one}


def state(**assertion: object) -> None:
    with open(os.environ["STARLING_ASSERTIONS"], "a") as file:
        file.write(json.dumps(assertion) + "\n")


@contextmanager
def alone(name: str) -> Iterator[None]:
    """Waits until no other script is in a block with this name."""
    with open(f"/dev/shm/{name}.lock", "w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def log_in() -> None:
    with alone("credentials"):
        if not os.path.exists(TOKEN):
            write_secret("/dev/shm/secret")
            # A token expires by each node's own clock.
            rights = "--read '*' --write '*' --admin --expires 3650d"
            script = f"""starling secret --authority secret > {AUTHORITY}
                starling token --secret secret --name test {rights} > {TOKEN}"""
            subprocess.run(["sh", "-ec", script], cwd="/dev/shm", check=True, capture_output=True)
    with open(TOKEN) as file:
        os.environ.update(STARLING_TOKEN=file.read().strip(), STARLING_AUTHORITY=AUTHORITY)


if HAS_TLS:
    log_in()

"""Imports into a new bucket and deletes all of it, while a client writes the same keys."""

from __future__ import annotations

import json
import random
import re
import socket
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from subprocess import CompletedProcess
from threading import Thread

import ledger
from settings import POLICIES
from store import INCONCLUSIVE, MEMBERS, UNAVAILABLE, Api, expect, starling, state

POLICY = random.choice(POLICIES)
BUCKET = f"{POLICY}-{len(ledger.entries('round'))}"
KEYS = [f"k{number}" for number in range(30)]


def put(keys: list[str], value: str) -> set[str]:
    """Returns the keys that were acked."""
    ops = [{"bucket": BUCKET, "key": key, "value": value} for key in keys]
    results = Api(random.choice(MEMBERS)).batch("put", ops, "&timeout_ms=2000")
    return {key for key, result in zip(keys, results) if result["status"] == 200}


def read() -> dict[str, dict]:
    for _ in range(10):
        found = Api(random.choice(MEMBERS)).read([(BUCKET, key) for key in KEYS])
        if len(found) == len(KEYS):
            return {key: values for (_, key), values in found.items()}
        time.sleep(1)
    sys.exit(INCONCLUSIVE)


def relayed(line: str, tap: Callable[[bytes], None], stdin: str = "") -> CompletedProcess:
    """Runs a command through a relay. `tap` sees all that it has sent, before the node does."""
    member, listener = random.choice(MEMBERS), socket.create_server(("127.0.0.1", 0))

    def copy(source: socket.socket, target: socket.socket, tap: Callable[[bytes], object]) -> None:
        sent = b""
        with suppress(OSError):
            while chunk := source.recv(1 << 16):
                tap(sent := sent + chunk)
                target.sendall(chunk)
        with suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def serve(command: socket.socket) -> None:
        with suppress(OSError), command, socket.create_connection((member, 8001)) as node:
            Thread(target=copy, args=(node, command, len), daemon=True).start()
            copy(command, node, tap)

    def accept() -> None:
        while True:
            Thread(target=serve, args=[listener.accept()[0]], daemon=True).start()

    Thread(target=accept, daemon=True).start()
    return starling(f"{line} --node http://127.0.0.1:{listener.getsockname()[1]}", stdin=stdin)


def check(name: str, wrong: list[str], cases: int) -> None:
    state(always=name, condition=not wrong, cases=cases, details=f"{BUCKET}: {wrong}")


def run_import() -> set[str]:
    """Returns the keys that no late write can change."""
    same, other, racing, free = KEYS[:5], KEYS[5:10], KEYS[10:20], KEYS[20:]
    equal, before, during = put(same, "file"), put(other, "client"), set()
    racer = Thread(target=lambda: during.update(put(racing, "client")))

    def tap(sent: bytes) -> None:
        if b'"k0"' in sent and not racer.ident:
            racer.start()
            time.sleep(random.choice([0, 0.002, 0.02]) * random.random())

    lines = "".join(json.dumps({"key": key, "value": "file"}) + "\n" for key in KEYS)
    done = relayed(f"import {BUCKET}", tap, lines)
    if done.returncode == UNAVAILABLE:
        done = relayed(f"import {BUCKET}", tap, lines)
    expect(done, 0, 2)
    racer.join()
    found, acked = read(), before | during
    check("import-replaces-nothing", [k for k in acked if "client" not in found[k]], len(acked))
    check("import-writes", [k for k in same + free if list(found[k]) != ["file"]], len(same + free))

    written, there = map(int, re.findall(r"(\d+) keys written, (\d+) were there", done.stderr)[0])
    kept = set(re.findall(r"^(k\d+): not written", done.stderr, re.MULTILINE))
    rules = {
        "each record counts once": written + there + len(kept) == len(KEYS),
        "equal values were there": there >= len(equal),
        "just the other values are kept": before <= kept <= {*other, *racing},
        "the exit code says so": (done.returncode == 2) == bool(kept),
    }
    check("import-counts", [rule for rule, holds in rules.items() if not holds], 1)
    return equal | acked | set(free)


def run_delete(settled: set[str]) -> None:
    tried, acked = set(), set()

    def tap(sent: bytes) -> None:
        """A key in a delete was listed, so a write of it from now on must stay."""
        listed = {key.decode() for key in re.findall(rb'"key":"(k\d*[05])"', sent)}
        if new := sorted(listed & settled - tried):
            tried.update(new)
            acked.update(put(new, "later"))

    # Where the last write wins, the delete would.
    done = relayed(f"delete {BUCKET} --all --json", (lambda _: None) if POLICY == "lww" else tap)
    expect(done, 0)
    found, summary = read(), json.loads(done.stdout)
    check("delete-spares-writes", [k for k in acked if "later" not in found[k]], len(acked))
    check("delete-deletes", [k for k in settled if set(found[k]) - {"later"}], len(settled))
    kept, unsure = summary.get("kept", 0), len(KEYS) - len(settled)
    rules = {
        "each key counts once": len(settled) <= summary["keys"] + kept <= len(KEYS),
        f"{len(acked)} later writes are kept": len(acked) <= kept <= len(tried) + unsure,
    }
    check("delete-counts", [rule for rule, holds in rules.items() if not holds], 1)


ledger.add("round")
run_delete(run_import())

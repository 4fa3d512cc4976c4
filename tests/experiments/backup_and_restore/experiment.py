"""The experiment that `run` describes.

The comparison uses plain reads, and neither the backup's files nor the routes that made them.
"""

import base64
import http.client
import json
import random
import re
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

STARLING, WORK = sys.argv[1], Path(sys.argv[2])
PORT, MEGABYTES, VALUE_BYTES = map(int, sys.argv[3:6])
KEYS = MEGABYTES * 1_000_000 // VALUE_BYTES
BATCHES = [range(at, min(at + 200, KEYS)) for at in range(0, KEYS, 200)]
BUCKETS = ["cart", "users", "sessions"]
LOAD_WRITES_PER_S = 500
Json = dict[str, Any]


def name(key: int) -> Json:
    return {"bucket": BUCKETS[key % 3], "key": f"key-{key}"}


def values(key: int) -> list[str]:
    """Returns the values of a key, which do not compress. Some keys of `cart` have two."""
    rng = random.Random(key)
    count = 2 if key % 99 == 0 else 1
    return [base64.b64encode(rng.randbytes(VALUE_BYTES * 3 // 4)).decode() for _ in range(count)]


def expires(key: int) -> bool:
    return key % 10 == 0


def is_deleted(key: int) -> bool:
    return key % 101 == 1


def batch(port: int, operations: list[Json]) -> list[Json]:
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=90)) as connection:
        connection.request("POST", "/v1/batch?timeout_ms=60000", json.dumps({"ops": operations}))
        results: list[Json] = json.load(connection.getresponse())["results"]
    for result in results:
        assert result["status"] in (200, 300, 404), result
    return results


def read(port: int, names: list[Json]) -> list[list[tuple[Any, str | None]]]:
    """Returns the values of each key with their expiry, sorted."""
    results = batch(port, [{"get": one} for one in names])
    found: list[list[Json]] = [
        [] if one["status"] == 404 else one.get("siblings", [one]) for one in results
    ]
    return [sorted((one["value"], one.get("expires_at")) for one in key) for key in found]


def fill(port: int, keys: range) -> dict[int, list[str | None]]:
    """Writes keys, and returns the expiry times that the cluster gave them."""
    puts = [
        {"put": {**name(key), "value": value, "ttl": 86_400 if expires(key) else None}}
        for key in keys
        for value in values(key)
    ]
    batch(port, puts)
    batch(port, [{"delete": name(key)} for key in keys if is_deleted(key)])
    expiring = [key for key in keys if expires(key)]
    found = read(port, [name(key) for key in expiring])
    return {key: [at for _, at in one] for key, one in zip(expiring, found, strict=True)}


def compare(port: int, keys: range, expiry: dict[int, list[str | None]]) -> None:
    for key, found in zip(keys, read(port, [name(key) for key in keys]), strict=True):
        wanted = [] if is_deleted(key) else sorted(values(key))
        times = expiry.get(key, [None] * len(wanted))
        assert found == list(zip(wanted, times, strict=True)), f"{name(key)} differs"


class Load:
    """Overwrites the same keys in rounds. Each gets the number of the round."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.names = [{"bucket": "load", "key": str(key)} for key in range(50)]
        self.rounds = 0
        self.stop = threading.Event()
        self.write_round()

    def write_round(self) -> None:
        value = [self.rounds + 1, "x" * VALUE_BYTES]
        batch(self.port, [{"put": {**one, "value": value, "context": "*"}} for one in self.names])
        self.rounds += 1

    def run(self) -> None:
        due = time.monotonic()
        while not self.stop.wait(max(0, due - time.monotonic())):
            self.write_round()
            due += len(self.names) / LOAD_WRITES_PER_S


def peak_megabytes(pid: int) -> float:
    """Returns the peak resident memory of a process, or 0 if it has just ended."""
    found = re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(found[1]) * 1024 / 1e6 if found else 0


@contextmanager
def cluster(title: str, ports: range) -> Iterator[None]:
    """Runs a node for each port."""
    nodes = []
    try:
        for port in ports:
            config = {
                "cluster": title,
                "node": f"n{port}",
                "data": str(WORK / title / str(port)),
                "threads": 1,
                "http": f"127.0.0.1:{port}",
                "rpc": f"127.0.0.1:{port + 100}",
                "founders": [f"n{other}" for other in ports],
                "seeds": [f"127.0.0.1:{other + 100}" for other in ports],
                "buckets": {"sessions": {"conflicts": "lww"}},
            }
            path = WORK / f"{port}.yml"
            path.write_text(json.dumps(config))
            with path.with_suffix(".log").open("w") as log:
                nodes.append(subprocess.Popen([STARLING, "serve", "--config", path], stderr=log))
        deadline = time.monotonic() + 120
        for port in ports:
            health = [STARLING, "health", f"http://127.0.0.1:{port}"]
            while subprocess.run(health, capture_output=True, check=False).returncode:
                assert time.monotonic() < deadline, f"n{port} is not ready: see its log in {WORK}"
                time.sleep(0.2)
        assert all(node.poll() is None for node in nodes), f"a node ended: see the logs in {WORK}"
        yield
        print(f"peak memory of a node: {max(peak_megabytes(node.pid) for node in nodes):.0f} MB")
    finally:
        for node in nodes:
            node.kill()
            node.wait()
    shutil.rmtree(WORK / title)


def measure(command: str, ports: range) -> float:
    """Runs a command on the backup, prints its figures, and returns its seconds."""
    urls = ",".join(f"http://127.0.0.1:{port}" for port in ports)
    began = time.monotonic()
    peak = 0.0
    with subprocess.Popen([STARLING, *command.split(), WORK / "backup", "--node", urls]) as child:
        while child.poll() is None:
            peak = max(peak, peak_megabytes(child.pid))
            time.sleep(0.02)
    assert child.returncode == 0, f"{command} failed"
    seconds = time.monotonic() - began
    rates = f"{MEGABYTES / seconds:.1f} MB/s of values, {KEYS / seconds:.0f} keys/s"
    print(f"{command}: {seconds:.1f} s, {rates}, peak memory {peak:.0f} MB", flush=True)
    return seconds


def main() -> None:
    shutil.rmtree(WORK, ignore_errors=True)
    WORK.mkdir(parents=True)
    old, new = range(PORT + 1, PORT + 4), range(PORT + 11, PORT + 16)
    expiry: dict[int, list[str | None]] = {}
    with cluster("old", old), ThreadPoolExecutor(4) as pool:
        print(f"writing {KEYS} keys of {VALUE_BYTES} bytes to three nodes", flush=True)
        for times in pool.map(lambda keys: fill(random.choice(old), keys), BATCHES):
            expiry |= times
        load = Load(old[0])
        writing = pool.submit(load.run)
        first = load.rounds
        try:
            seconds = measure("backup", old)
        finally:
            load.stop.set()
        writing.result()
        rate = (load.rounds - first) * len(load.names) / seconds
        print(f"meanwhile: {rate:.0f} writes/s, and none failed")
    measure("backup --verify", old)
    with cluster("new", new), ThreadPoolExecutor(4) as pool:
        measure("restore", new)
        list(pool.map(lambda keys: compare(random.choice(new), keys, expiry), BATCHES))
        for [((number, _), _)] in read(new[0], load.names):
            assert first <= number <= load.rounds, f"round {number} is not of the backup's time"
        print(f"all {KEYS} keys match in five nodes: values, siblings, expiry and deletes")
    shutil.rmtree(WORK / "backup")


if __name__ == "__main__":
    main()

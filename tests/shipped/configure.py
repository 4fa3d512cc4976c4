"""Writes the config of a node. Arguments: the name of the cluster, and its founders."""

from __future__ import annotations

import json
import socket
import sys

from settings import CONFIGURED, HAS_TLS, SPARE_BUCKETS, write_secret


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
        write_secret("/data/secret")
        config.update(secret_file="secret", security={"tls": "required", "access": "required"})
    with open("/data/node.yml", "w") as file:
        json.dump(config, file)


configure(sys.argv[1], sys.argv[2:])

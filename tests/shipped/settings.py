"""What nodes, clients and scripts agree on."""

import os
import zlib

POLICIES = ["siblings", "lww", "linearizable"]
CONFIGURED = os.environ.get("BUCKETS", ",".join(POLICIES)).split(",")
"""The buckets with which the cluster begins. Each is named after its policy."""

HAS_TLS = os.environ.get("TLS") == "on"

SPARE_BUCKETS = int(os.environ.get("SPARE_BUCKETS", 0))
"""So many buckets of each policy are there to be filled and emptied, such as `lww-0`."""


def write_secret(path: str) -> None:
    """All machines make the same one, of zeros."""
    with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
        file.write(f"starling_secret_{bytes(32).hex()}{zlib.crc32(bytes(32)):08x}\n")

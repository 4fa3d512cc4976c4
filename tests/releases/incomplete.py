"""Records and checks the file `incomplete`, of a copy that was rebuilt while a replica was away."""

from __future__ import annotations

import json
import re

from cluster import Cluster, until_empty


def partitions(cluster: Cluster) -> list[str]:
    """The number of n3's incomplete partitions, as its findings have it. Empty if it has none."""
    overview = cluster.send("GET", "/v1/cluster/overview", node="n3")
    assert overview.status == 200, overview
    return re.findall(r"(\d+) of its partitions count in no backup", overview.body)


def record(cluster: Cluster) -> None:
    """The stopped n3 quarantines a table, rebuilds it without n2, and stops again."""
    cluster.stop("n2")
    table = min(cluster.folder.glob("n3/*.sst"))
    table.write_bytes(table.read_bytes()[: table.stat().st_size // 2])
    cluster.start("n3")
    cluster.until_status("/health/ready", 200, "n3")
    cluster.until_metric("starling_quarantined_tables 1", "n3")
    cluster.until_metric("starling_unverified_ranges 0", "n3")
    count = partitions(cluster)
    # A node that cannot read the file takes all eight as incomplete.
    assert count not in ([], ["8"]), count
    (cluster.folder / "incomplete.json").write_text(json.dumps(count))
    file = cluster.folder / "quarantine.json"
    quarantined = json.loads(file.read_text())
    quarantined["n3"][0] += 1
    file.write_text(json.dumps(quarantined))
    cluster.stop("n3")
    cluster.start("n2")
    cluster.until_status("/v1/kv/cas/replaced", 200)


def check(cluster: Cluster) -> None:
    """Starts n3 beside n1 and n2. The same partitions are incomplete until it has met both."""
    cluster.stop("n2")
    cluster.start("n3")
    cluster.until_status("/health/ready", 200, "n3")
    old, new = json.loads((cluster.folder / "incomplete.json").read_text()), partitions(cluster)
    assert new == old, (old, new)
    cluster.start("n2")
    until_empty("partitions of n3 that stay incomplete", lambda: partitions(cluster))

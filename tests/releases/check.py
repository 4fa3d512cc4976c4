"""Checks that a `starling` program reads what a release wrote, and offers what it offered."""

from __future__ import annotations

import argparse
import json
import re
import tempfile
from contextlib import closing
from pathlib import Path

import catalog
import incomplete
import interface
import recovery
from cluster import NODES, Cluster, Response, run, until_empty


def unpack(release: Path, folder: Path, ports: list[int]) -> None:
    """Unpacks the release's cluster, and replaces its ports with free ones."""
    run("tar", "-xzof", release / "cluster.tar.gz", "-C", folder)
    free = dict(zip(json.loads((folder / "ports.json").read_text()), ports))
    address = re.compile(r"(?<=127\.0\.0\.1:)\d+")
    for file in [*folder.glob("*.yml"), *folder.glob("*/members.json")]:
        text = address.sub(lambda port: str(free[int(port[0])]), file.read_text())
        # The upgrade step for this setting. Nodes on loopback need no other secret.
        file.write_text(text.replace("gossip: { secret: only-for-tests }\n", ""))


def keeps(old: object, new: object) -> bool:
    """True if the JSON value `new` is `old`, perhaps with more fields."""
    if isinstance(old, dict) and isinstance(new, dict):
        return all(name in new and keeps(value, new[name]) for name, value in old.items())
    if isinstance(old, list) and isinstance(new, list):
        return len(old) == len(new) and all(map(keeps, old, new))
    return old == new


def check_data(cluster: Cluster) -> None:
    reads = json.loads((cluster.folder / "reads.json").read_text())
    for key, read in reads.items():
        old, new = Response(**read), cluster.send("GET", f"/v1/kv/{key}?r=all")
        assert new.status == old.status, (key, old, new)
        if old.status == 200:
            assert new.body == old.body, (key, old, new)
        if old.status == 300:
            assert keeps(json.loads(old.body), json.loads(new.body)), (key, old, new)
        for name in old.headers.keys() & {"expires-at", "etag"}:
            assert new.headers[name] == old.headers[name], (key, old, new)
    assert "expires-at" in cluster.send("GET", "/v1/kv/shop/expiring").headers


def check_contexts(cluster: Cluster) -> None:
    """A context of the release replaces what it saw, and nothing else."""
    reads = json.loads((cluster.folder / "reads.json").read_text())
    cluster.put("shop/k0", "4")
    for key, status in [("shop/siblings", 200), ("sessions/a", 200), ("shop/k0", 300)]:
        cluster.put(key, "3", reads[key]["headers"]["causal-context"])
        new = cluster.send("GET", f"/v1/kv/{key}?r=all")
        assert new.status == status and (status == 300 or new.body == "3"), (key, new)


def check_registers(cluster: Cluster) -> None:
    """An ETag of the release is a condition that holds once, and later ETags are higher."""
    reads = json.loads((cluster.folder / "reads.json").read_text())
    etag = reads["cas/replaced"]["headers"]["etag"]
    first, second = (cluster.send("PUT", "/v1/kv/cas/replaced", "4", etag=etag) for _ in range(2))
    assert (first.status, second.status) == (200, 412), (first, second)
    assert int(first.headers["etag"].strip('"')) > int(etag.strip('"')), (etag, first)


def check_backup(cluster: Cluster) -> None:
    """The backup has what the cluster has, and brings back a key of each bucket policy."""
    backup = str(cluster.folder / "backup")
    run(cluster.program, "backup", backup, "--verify")
    keys = ["shop/k2", "shop/twins", "shop/renewed", "sessions/b", "cas/created", "cas/renewed"]
    before = [contents(cluster, key) for key in keys]
    for key in keys:
        assert cluster.send("DELETE", f"/v1/kv/{key}?w=all").status < 300, key
    cluster.command("restore", backup)
    assert [contents(cluster, key) for key in keys] == before
    cluster.command("restore", backup, "--verify")


def check_cluster_id(cluster: Cluster) -> None:
    """Nodes that could not read their id would make a new one."""
    for node in NODES:
        shown = json.loads(cluster.send("GET", "/v1/cluster", node=node).body)
        assert shown["cluster_id"] == (cluster.folder / "cluster-id").read_text(), (node, shown)


def check_former_cluster_id(cluster: Cluster) -> None:
    """Nodes that could not read their history would write it again without the former id."""
    former = bytes.fromhex((cluster.folder / "former-cluster-id").read_text().replace("-", ""))
    for node in NODES:
        assert former in (cluster.folder / node / "cluster-history").read_bytes(), node
        assert "cluster-history" not in (cluster.folder / f"{node}.log").read_text(), node


def check_hints(cluster: Cluster) -> None:
    def undelivered() -> list[str]:
        text = cluster.send("GET", "/metrics").body
        # Old hints may expire instead. Either way the node has read them.
        return [] if re.search(r"_hints_(delivered|expired)_total [1-9]", text) else ["all"]

    until_empty("hints of the release that n1 has not delivered", undelivered)


def check_tokens(cluster: Cluster) -> None:
    for token, method, key, status in [
        ("reader", "GET", "k1", 200),
        ("reader", "GET", "k2", 403),
        ("reader", "DELETE", "k1", 403),
        ("revoked", "GET", "k1", 401),
    ]:
        response = cluster.send(method, f"/v1/kv/shop/{key}", token=token)
        assert response.status == status, (token, method, key, response)


def check_export(cluster: Cluster, exported: str) -> None:
    """Imports the lines into another bucket, and compares that with the release's own."""
    cluster.command("import", "copy", stdin=exported)
    for key in json.loads((cluster.folder / "reads.json").read_text()):
        if key.startswith("shop/"):
            copy = key.replace("shop", "copy", 1)
            assert contents(cluster, copy) == contents(cluster, key), key
    lines = {line["key"]: line for line in map(json.loads, exported.splitlines())}
    for line in map(json.loads, cluster.command("export", "shop").splitlines()):
        assert keeps(lines.pop(line["key"]), line), line
    assert not lines, f"not exported: {lines}"


def contents(cluster: Cluster, key: str) -> tuple[list[str], bool]:
    """The values of a key, and whether it expires."""
    response = cluster.send("GET", f"/v1/kv/{key}?r=all")
    assert response.status in {200, 300, 404}, response
    body = json.loads(response.body)
    values = [body] if response.status == 200 else [s["value"] for s in body.get("siblings", [])]
    return sorted(map(json.dumps, values)), "expires-at" in response.headers


def check_interface(cluster: Cluster, released: set[str]) -> None:
    def named(kind: str) -> list[str]:
        return [line.removeprefix(kind) for line in released if line.startswith(kind)]

    missing = set(released)
    missing -= set(interface.known_settings(cluster.program, cluster.folder, named("setting ")))
    for command in {flag.partition(":")[0] for flag in named("flag ")}:
        missing -= set(interface.flags(cluster.program, command))

    def still_missing() -> list[str]:
        missing.difference_update(interface.of_http(cluster, interface.plain_routes(released)))
        return sorted(missing)

    # Some lines need a comparison of replicas, and some a member that is down.
    cluster.command("repair", "--wait")
    still_missing()
    cluster.stop("n3")
    until_empty("released, and gone", still_missing)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path)
    parser.add_argument("release", type=Path, help="folder that record.py wrote")
    parser.add_argument("ports", type=int, nargs=6, help="free ports")
    arguments = parser.parse_args()
    program, release = arguments.program.resolve(), arguments.release
    run(program, "config", "--check", release / "example.yml")
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        unpack(release, folder, arguments.ports)
        # Replicas would hide an unreadable file, so each directory is first read alone.
        for data in [*NODES, "n1/snapshots/released"]:
            run(program, "fsck", "--data", folder / data)
        with closing(Cluster(program, folder, arguments.ports)) as cluster:
            has_recovery = (folder / "backup").exists()
            cluster.start("n1", "n2")
            if has_recovery:
                # Replicas that had forgotten their votes would wait for the third.
                cluster.until_status("/v1/kv/cas/replaced", 200)
            if (folder / "incomplete.json").exists():
                incomplete.check(cluster)
            else:
                cluster.start("n3")
            cluster.wait_until_ready()
            if (folder / "cluster-id").exists():
                check_cluster_id(cluster)
            if (folder / "former-cluster-id").exists():
                check_former_cluster_id(cluster)
            check_hints(cluster)
            if (folder / "shop.ndjson").exists():
                check_export(cluster, (folder / "shop.ndjson").read_text(encoding="utf-8"))
            check_data(cluster)
            if (folder / "created.json").exists():
                catalog.check(cluster)
            if has_recovery:
                check_backup(cluster)
                check_registers(cluster)
                recovery.check_quarantine(cluster)
            check_contexts(cluster)
            if cluster.has_tokens:
                check_tokens(cluster)
            # Only the last release has this file.
            if (release / "interface.txt").exists():
                check_interface(cluster, set((release / "interface.txt").read_text().splitlines()))
            else:
                cluster.command("repair", "--wait")
                cluster.stop("n3")
            if has_recovery:
                if (folder / "former-cluster-id").exists():
                    # The snapshot has the former id, and other ports in its `seeds`.
                    cluster.settings["STARLING_CLUSTER_ID"] = "released"
                recovery.check_watermarks(cluster)


if __name__ == "__main__":
    main()

"""Lets the programs of a release write the files that guard it. README.md lists them."""

from __future__ import annotations

import argparse
import json
import re
import sys
import tarfile
import tempfile
from contextlib import closing
from dataclasses import asdict
from pathlib import Path

import catalog
import incomplete
import interface
import recovery
from cluster import NODES, Cluster, run, until_empty

# Sizes so small that a few keys make log segments, tables and compactions.
SETTINGS = """threads: 1
ring: { partitions: 8 }
timeouts: { request_ms: 60000 }
limits: { lww_skew_ms: 31536000000 }
storage: { memtable_bytes: 4096, segment_bytes: 4096, table_bytes: 4096, block_bytes: 256 }
"""

# Lines that only some moments show. The fields that hold them are still listed.
TRANSIENT = re.compile(
    r"\.(findings|suspected_by)\[]|hot-keys field \.keys\[]|metric starling_memory_bytes"
    r"|\.(waits_for|error|drain_s|doing|all|done|of|p99_ms)[. ]"
    r"|export field \.items\[]\.(value[. ]|expires_at|siblings)"
)

TTL_S = 99 * 365 * 86_400

RESEED = {"at_ms": 900, "seed": 4}

WRITE_MERGES = """
import sys
sys.path.insert(0, sys.argv[1])
from starling import Store, merges
bucket = Store([sys.argv[2]], token=sys.argv[3], authority=sys.argv[4]).bucket("merges")
for name, *states in [
    ("counter", 17, 14),
    ("set", {"milk", "eggs"}, {"milk"}),
    ("map", {"name": "Ada", "age": 36}, {"name": "Ada"}),
    ("cart", {"milk": 5, "eggs": 1}, {"milk": 3}),
]:
    for state in states:
        bucket.update(name, lambda _: state, getattr(merges, name))
"""


def has_recovery(program: Path) -> bool:
    """True from 8b81fa9f on: linearizable buckets, renewals, watermarks, quarantine and backups."""
    return "quarantine" in interface.commands(program)


def has_catalog(program: Path) -> bool:
    """True from 4092c866 on: created buckets, ETag floors and the file `recovery`."""
    return "bucket" in interface.commands(program)


def write_configs(program: Path, folder: Path, port: int) -> list[int]:
    """Writes configurations and credentials. Returns the HTTP ports, then the rpc ports."""
    ports = list(range(port, port + 6))
    seeds = ", ".join(f"127.0.0.1:{rpc}" for rpc in ports[3:])
    security = "gossip: { secret: only-for-tests }"
    if "token" in interface.commands(program):
        security = "secret_file: secret\nsecurity: { access: required, tls: required }"
        write_credentials(program, folder)
    cas = ", cas: { conflicts: linearizable }" if has_recovery(program) else ""
    for node, http, rpc in zip(NODES, ports, ports[3:]):
        (folder / f"{node}.yml").write_text(
            f"cluster: released\nnode: {node}\ndata: {node}\n"
            f"http: 127.0.0.1:{http}\nrpc: 127.0.0.1:{rpc}\n"
            f"founders: [n1, n2, n3]\nseeds: [{seeds}]\n{SETTINGS}{security}\n"
            f"buckets: {{ sessions: {{ conflicts: lww }}{cas} }}\n"
        )
    (folder / "ports.json").write_text(json.dumps(ports))
    return ports


def write_credentials(program: Path, folder: Path) -> None:
    secret = folder / "secret"
    secret.touch(0o600)
    secret.write_text(run(program, "secret"))
    (folder / "ca.pem").write_text(run(program, "secret", "--authority", secret))
    for name, rights in [
        ("token", "--read * --write * --metrics --admin"),
        ("reader", "--read shop/k1*"),
        ("revoked", "--read *"),
    ]:
        arguments = f"token --name {name} --expires 3650d {rights}".split()
        token, advice = run(program, *arguments, "--secret", secret, check=False).split("\n", 1)
        (folder / name).write_text(token)
        if name == "revoked":
            secret.write_text(secret.read_text() + re.findall(r"revoke \w{16}", advice)[0] + "\n")


def write_values(cluster: Cluster, source: Path) -> list[str]:
    """Writes each kind of value, and returns the keys."""
    values = {f"shop/k{at}": json.dumps({"at": at, "text": f"{at} " * 99}) for at in range(80)}
    values["shop/gr%C3%BC%C3%9Fe/%7Btag%7D"] = '["ü", null, 1318796827993409899, 1.50]'
    values |= dict.fromkeys(["shop/siblings", "shop/replaced", "shop/deleted", "sessions/a"], "1")
    contexts = {key: cluster.put(f"{key}?w=all", value) for key, value in values.items()}
    cluster.put(f"shop/expiring?w=all&ttl={TTL_S}", "1")
    cluster.put("shop/siblings?w=all", "2")
    cluster.put("sessions/a?w=all", "2")
    cluster.put("shop/replaced?w=all", "2", contexts["shop/replaced"])
    newer = write_registers_and_renewals(cluster) if has_recovery(cluster.program) else []
    newer += catalog.record(cluster) if has_catalog(cluster.program) else []
    cluster.command("snapshot", "--name", "released")
    # From here on n3 misses writes, so the others keep hints and tombstones.
    cluster.stop("n3")
    if (source / "node/storage/src/incomplete.rs").exists():
        incomplete.record(cluster)
    deleted = cluster.send("DELETE", "/v1/kv/shop/deleted", context=contexts["shop/deleted"])
    assert deleted.status < 300, deleted
    cluster.put("shop/hinted", "1")
    if newer:
        # Only a majority has accepted this one.
        cluster.put("cas/replaced", "3")
    return [*values, *newer, "shop/expiring", "shop/hinted"]


def write_registers_and_renewals(cluster: Cluster) -> list[str]:
    """Writes the values of linearizable buckets and of format level 1, and returns the keys."""
    keys = ["cas/created", "cas/replaced", "cas/deleted", "cas/renewed", "shop/renewed"]
    for key in keys:
        cluster.put(f"{key}?w=all&ttl=600" if key.endswith("renewed") else key, "1")
    cluster.put("cas/replaced", "2")
    # A restore gives these new contexts, so other keys check the contexts of the release.
    for key, value in [("shop/twins", "1"), ("shop/twins", "2"), ("sessions/b", "1")]:
        cluster.put(f"{key}?w=all", value)
    assert cluster.send("DELETE", "/v1/kv/cas/deleted").status < 300
    for bucket in ["cas", "shop"]:
        assert cluster.send("PATCH", f"/v1/kv/{bucket}/renewed?w=all&ttl={TTL_S}").status < 300
    return [*keys, "shop/twins", "sessions/b"]


def record_cluster_id(cluster: Cluster) -> None:
    """Waits until each directory has the cluster id, and notes it."""
    files = [cluster.folder / node / "cluster" for node in NODES]
    until_empty("missing", lambda: [str(file) for file in files if not file.exists()])
    shown = json.loads(cluster.send("GET", "/v1/cluster").body)
    (cluster.folder / "cluster-id").write_text(shown["cluster_id"])


def record_former_cluster_id(cluster: Cluster) -> None:
    """Gives the cluster a configured id, so that `cluster-history` has a former one."""
    former = (cluster.folder / "cluster-id").read_text()
    (cluster.folder / "former-cluster-id").write_text(former)
    cluster.settings["STARLING_CLUSTER_ID"] = "released"
    for node in NODES:
        cluster.stop(node)
        cluster.start(node)
        cluster.wait_until_ready()

    def has_former_id(node: str) -> bool:
        shown = json.loads(cluster.send("GET", "/v1/cluster", node=node).body)
        return bool(shown["cluster_id"] == former)

    until_empty("with the former id", lambda: list(filter(has_former_id, NODES)))
    record_cluster_id(cluster)


def record_cluster(cluster: Cluster, source: Path, out: Path) -> set[str]:
    """Fills the cluster and records its contents. Returns its HTTP interface."""
    if has_recovery(cluster.program):
        recovery.record_watermarks_and_quarantine(cluster)
    cluster.start(*NODES)
    cluster.wait_until_ready()
    paths = interface.plain_routes(set(interface.documented(cluster)))
    lines = interface.of_http(cluster, paths)
    if (source / "node/storage/src/cluster_file.rs").exists():
        record_cluster_id(cluster)
    if (cluster.folder / "n1/cluster-history").exists():
        record_former_cluster_id(cluster)
    keys = write_values(cluster, source)
    reads = {key: asdict(cluster.send("GET", f"/v1/kv/{key}")) for key in keys}
    (cluster.folder / "reads.json").write_text(json.dumps(reads))
    if "export" in interface.commands(cluster.program):
        credentials = (cluster.folder / "token").read_text(), cluster.folder / "ca.pem"
        client = source / "node/clients/python"
        run(sys.executable, "-c", WRITE_MERGES, client, cluster.url, *credentials)
        (out / "merges.ndjson").write_text(cluster.command("export", "merges"))
        (cluster.folder / "shop.ndjson").write_text(cluster.command("export", "shop"))
    lines |= interface.of_http(cluster, paths)
    if has_recovery(cluster.program):
        cluster.command("backup", str(cluster.folder / "backup"))
        recovery.record_restored_directory(cluster)
    if has_catalog(cluster.program):
        assert (cluster.folder / recovery.RESTORED / "recovery").exists(), "it has recovered"
    return lines


def record_plans(simulator: Path, out: Path) -> None:
    """Keeps the three shortest of 100 plans that have several faults, and short ones with
    the fields that those lack."""
    plans = {seed: run(simulator, "plan", str(seed)) for seed in range(100)}
    seeds = [seed for seed, plan in plans.items() if len(json.loads(plan)["faults"]) >= 5]
    (out / "plans").mkdir(exist_ok=True)
    kept = sorted(seeds, key=lambda seed: len(plans[seed]))[:3]
    fields = {seed: set(json.loads(plan)) for seed, plan in plans.items()}
    for seed in sorted(plans, key=lambda seed: -len(fields[seed])):
        if len(plans[seed]) < 30_000 and fields[seed].difference(*map(fields.get, kept)):
            kept.append(seed)
    for seed in kept:
        (out / "plans" / f"{seed}.json").write_text(plans[seed])


def record_tester_and_reseed(tester: Path, simulator: Path, out: Path) -> None:
    """Records what 98e2077f added to the simulators. No seed draws a reseed, so a plan gets one."""
    write_list(out / "test-flags.txt", all_flags(tester))
    (out / "test-schema.json").write_text(json.dumps(json.loads(run(tester, "schema"))) + "\n")
    file = min(out.glob("plans/*.json"))
    file.write_text(json.dumps(json.loads(file.read_text()) | {"reseed": [RESEED]}))
    file.write_text(run(simulator, "plan", file))


def all_flags(program: Path) -> set[str]:
    return {flag for name in interface.commands(program) for flag in interface.flags(program, name)}


def write_list(file: Path, lines: set[str]) -> None:
    kept = {line for line in lines if not TRANSIENT.search(line)}
    # A field with its type, or a metric with a label, implies the line without.
    implied = {line.rpartition(" ")[0] for line in kept}
    file.write_text("".join(f"{line}\n" for line in sorted(kept - implied)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("source", type=Path, help="source tree of the release")
    parser.add_argument("program", type=Path, help="its starling")
    parser.add_argument("simulator", type=Path, help="its starling-sim")
    parser.add_argument("out", type=Path, help="folder for the files")
    parser.add_argument("--tester", type=Path, help="its starling-test, from 98e2077f on")
    parser.add_argument("--port", type=int, default=23001, help="first of six free ports")
    arguments = parser.parse_args()
    program, out = arguments.program.resolve(), arguments.out
    out.mkdir(exist_ok=True)
    example = run(program, "config", "--example")
    (out / "example.yml").write_text(example)
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        ports = write_configs(program, folder, arguments.port)
        with closing(Cluster(program, folder, ports)) as cluster:
            lines = record_cluster(cluster, arguments.source, out)
        settings = list(interface.settings_of_example(example))
        lines.update(interface.known_settings(program, folder, settings))
        with tarfile.open(out / "cluster.tar.gz", "w:gz") as archive:
            for path in sorted(set(folder.iterdir()) - set(folder.glob("*.log"))):
                archive.add(path, path.name)
    write_list(out / "interface.txt", lines | all_flags(program))
    write_list(out / "sim-flags.txt", all_flags(arguments.simulator))
    record_plans(arguments.simulator, out)
    if arguments.tester:
        record_tester_and_reseed(arguments.tester, arguments.simulator, out)


if __name__ == "__main__":
    main()

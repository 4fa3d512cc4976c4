"""One step of the manual, which the argument names. The operator takes one at a time."""

from __future__ import annotations

import os
import random
import sys
import time

import backup
import ledger
from settings import POLICIES
from store import INCONCLUSIVE, MEMBERS, NODES, alone, control, expect, shell, starling

# A fault may cut these short, and they are then repeated.
KEEP_SNAPSHOT = """
rm -rf {name}; cp -r store/snapshots/{name} {name}
sync $(find {name}) .
"""
REPLACE = """
[ -d {old} ] || {{ mv store {old}; sync .; }}
rm -rf store; {fill} store
[ ! -f {old}/members.json ] || cp {old}/members.json store
sync $(find store) .
"""


def habit(name: str) -> random.Random:
    """An RNG that gives the same numbers throughout a run, so that runs differ in kind."""
    if not ledger.entries("seed"):
        ledger.add("seed", seed=random.getrandbits(64))
    return random.Random(f"{ledger.entries('seed')[0]['seed']} {name}")


def snapshot() -> None:
    for node in NODES:
        began, name = time.time(), f"snapshot-{time.time():.0f}-{os.getpid()}"
        if starling(f"snapshot --name {name}", node).returncode == 0:
            shell(node, KEEP_SNAPSHOT.format(name=name))
            ledger.add("snapshot", node=node, name=name, began=began)


def replace(node: str) -> None:
    """Puts a snapshot of any age, or nothing, in place of the directory of a stopped node."""
    own = [one for one in ledger.entries("snapshot") if one["node"] == node]
    source = random.choice(own) if own and random.random() < 0.7 else None
    fill = f"cp -r {source['name']}" if source else "mkdir"
    print(f"replace the directory of {node}: {fill}")
    old = f"old-{len(ledger.entries('replacement'))}"
    began, ended = (source["began"], source["at"]) if source else (0, 0)
    ledger.add("replacement", node=node, snapshot_at=began, snapshot_end=ended)
    shell(node, REPLACE.format(old=old, fill=fill))


def start(nodes: list[str]) -> None:
    for node in random.sample(nodes, len(nodes)):
        print("start", node)
        control("start", node)


def recover() -> None:
    """Stops some nodes, restores or wipes some of them, and starts them in any order."""
    rng = habit("fragile")
    fragile = rng.sample(NODES, rng.randint(1, int(os.environ.get("FRAGILE_MAX", len(NODES)))))
    stopped = random.sample(MEMBERS, random.choice([1, 2, *[len(MEMBERS)] * 4]))
    for node in stopped:
        print("stop", node)
        control(random.choice(["stop", "kill"]), node)
        time.sleep(random.uniform(1, 3))
    replaced = [node for node in stopped if node in fragile and random.random() < 0.9]
    for node in replaced:
        replace(node)
    # Some machines come back late. The operator tries a backup of what is there.
    intact = [node for node in stopped if node not in replaced]
    late = random.choice([intact, *([node] for node in stopped if node in NODES)])
    start([node for node in stopped if node not in late])
    time.sleep(random.uniform(3, 18))
    backup.take([member for member in MEMBERS if member not in late] or MEMBERS)
    start(late)


def create() -> None:
    policy = random.choice([*POLICIES, "linearizable"])
    bucket = f"{policy}-{os.getpid()}"
    expect(starling(f"bucket create {bucket} --conflicts {policy}", random.choice(MEMBERS)), 0)
    ledger.add("bucket", bucket=bucket, policy=policy)


def change_ring(change: str) -> None:
    # Each change widens the exemption `copies-lost`.
    if habit("ring").random() < 0.5:
        sys.exit(INCONCLUSIVE)
    began = time.time()
    code = starling(f"cluster commit --no-wait {change}", random.choice(MEMBERS)).returncode
    if code != 64:
        ledger.add("ring", at=began)
    sys.exit(INCONCLUSIVE if code in (2, 3, 64) else code)


def restart() -> None:
    """A step of a rolling restart."""
    node = random.choice(NODES)
    expect(done := starling(f"cluster may-stop {node}", random.choice(MEMBERS)), 0, 1, 64)
    if done.returncode != 0:
        sys.exit(INCONCLUSIVE)
    control("stop", node)
    time.sleep(random.choice([0, 3]))
    control("start", node)


STEPS = {
    "snapshot": snapshot,
    "recover": recover,
    "create": create,
    "join": lambda: change_ring("--join all"),
    "leave": lambda: change_ring(f"--leave {random.choice(NODES)}"),
    "restart": restart,
}
with alone("operator"):
    STEPS[sys.argv[1]]()

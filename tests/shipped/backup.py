"""Takes a backup, or resumes the last one. With nodes as arguments, restores one into those."""

from __future__ import annotations

import json
import os
import random
import sys
import time

import ledger
from settings import CONFIGURED
from store import INCONCLUSIVE, MEMBERS, UNAVAILABLE, Api, alone, expect, starling, state, values


def contents(folder: str) -> dict[tuple[str, str], dict]:
    found = {}
    for name in os.listdir(folder):
        if name.endswith(".ndjson"):
            with open(f"{folder}/{name}") as file:
                for item in map(json.loads, file):
                    assert ledger.name(item) not in found, f"{folder} has twice: {item}"
                    found[ledger.name(item)] = values(item)
    return found


@alone("backup")
def take(members: list[str]) -> bool:
    attempts, complete = ledger.entries("attempt"), ledger.entries("backup")
    folder, began = f"/data/backup-{len(attempts)}", time.time()
    if attempts and all(one["at"] < attempts[-1]["at"] for one in complete):
        if random.random() < 0.5:
            folder, began = attempts[-1]["folder"], attempts[-1]["began"]
    ledger.add("attempt", folder=folder, began=began)
    options = f"--retry-for {random.choice([1, 5])} --jobs {random.choice([1, 4])}"
    done = starling(f"backup {folder} {options}", *members)
    expect(done, 0, UNAVAILABLE)
    if done.returncode == 0:
        ledger.add("backup", folder=folder, began=began)
    return done.returncode == 0


def restore(nodes: list[str]) -> None:
    """Keys never change, so one cluster can take several backups."""
    if not (complete := ledger.entries("backup")):
        sys.exit(INCONCLUSIVE)
    backup = complete[-1]
    expect(starling(f"restore {backup['folder']} --retry-for 10", *nodes), 0)
    saved, node = contents(backup["folder"]), random.choice(nodes)
    found = Api(node).read(list(saved))
    wrong = [(key, saved[key], has) for key, has in found.items() if has != saved[key]]
    state(always="restore-has-values", condition=not wrong, cases=len(found), details=wrong[:3])

    created = [one for one in ledger.entries("bucket") if one["at"] < backup["began"]]
    wanted = {one: one for one in CONFIGURED} | {one["bucket"]: one["policy"] for one in created}
    expect(listed := starling("buckets --json", node), 0)
    has = {one["name"]: one["conflicts"] for one in map(json.loads, listed.stdout.splitlines())}
    wrong = [bucket for bucket, policy in wanted.items() if has.get(bucket, "siblings") != policy]
    state(always="restore-has-policies", condition=not wrong, cases=len(wanted), details=wrong)


if __name__ == "__main__":
    if sys.argv[1:]:
        restore(sys.argv[1:])
    elif not take(random.sample(MEMBERS, random.randint(1, 3))):
        sys.exit(INCONCLUSIVE)

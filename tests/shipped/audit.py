"""Compares the cluster with the ledger, if its status says that all is well.

With the argument `last` it waits for that, and then judges the backups too.
"""

from __future__ import annotations

import json
import random
import sys
import time

import backup
import ledger
from store import INCONCLUSIVE, MEMBERS, NODES, Api, alone, shell, starling, state

WELL_WITHIN_S = 120

# Directories that were moved away still have their quarantines.
EXPORT = """
for folder in */quarantine */quarantine/acknowledged-*; do
  [ -d $folder ] || continue
  starling quarantine export $folder | while read -r bucket count; do
    starling quarantine export $folder $bucket | sed "s/^/$bucket /"
  done
done
"""


def quarantined() -> set[tuple[str, str]]:
    # Only a replaced directory is a reason to quarantine anything.
    nodes = NODES if ledger.entries("replacement") else []
    lines = (line for node in nodes for line in shell(node, EXPORT).splitlines())
    return {(bucket, json.loads(item)["key"]) for bucket, item in (x.split(" ", 1) for x in lines)}


def keys() -> tuple[list, list]:
    """Those that a quorum has acked, and those that a quorum read may miss."""
    found = [], []
    for write in ledger.entries("write"):
        found[write["acks"] == 1].append(ledger.name(write))
    return found


def audit(member: str) -> bool:
    """False if it could not judge every key."""
    began = time.time()
    verdict = starling("status", member).stdout.split("\n")[0]
    if "quarantine" in verdict:
        for node in NODES:
            starling("quarantine acknowledge", node)
    if verdict != "All is well.":
        return False
    api, (quorate, single) = Api(member), keys()
    ledger.add("well", ring=api.closed_ring())
    found = api.read(quorate) | api.read(single, "all")
    state(always="all-is-well", **ledger.judge(found, began, time.time(), quarantined()))
    return len(found) == len(quorate + single)


with alone("operator"):
    if sys.argv[1:] != ["last"]:
        sys.exit(0 if audit(random.choice(MEMBERS)) else INCONCLUSIVE)
    deadline = time.monotonic() + WELL_WITHIN_S
    while not audit(random.choice(MEMBERS)):
        if time.monotonic() > deadline:
            sys.exit(INCONCLUSIVE)
        time.sleep(5)
    if backups := ledger.entries("backup"):
        aside = quarantined()
        for one in backups:
            saved = backup.contents(one["folder"])
            found = {key: saved.get(key, {}) for key in keys()[0]}
            fields = ledger.judge(found, one["began"], one["at"], aside)
            fields["details"] = f"in {one['folder']}, {fields['details']}"
            state(always="backup-is-complete", **fields)

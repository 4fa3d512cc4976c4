"""What the scripts have done, and what the manual promises after that.

All scripts run on one machine, so they share these files and one right clock. Each key is written
once, with its name as the value, and some are deleted later.
"""

from __future__ import annotations

import json
import time
from collections import Counter
from datetime import datetime

DRIFT_S = 60
"""More than clocks drift in a run."""


def add(kind: str, **fields: object) -> None:
    with open(f"/dev/shm/{kind}.ndjson", "a") as file:
        file.write(json.dumps({"at": time.time(), **fields}) + "\n")


def entries(kind: str) -> list[dict]:
    try:
        with open(f"/dev/shm/{kind}.ndjson") as file:
            return [json.loads(line) for line in file if line.endswith("\n")]
    except FileNotFoundError:
        return []


def name(entry: dict) -> tuple[str, str]:
    return entry["bucket"], entry["key"]


def lost_copies(write: dict, replacements: list[dict], rings: list[dict]) -> int:
    """How many acked copies may have gone with replaced directories.

    A snapshot that was begun after the ack has the copy, unless that came later with a ring change.
    """
    nodes = []
    for one in replacements:
        has_moved = any(ring["at"] < one["at"] for ring in rings)
        if write["began"] < one["at"] and (one["snapshot_at"] < write["at"] or has_moved):
            # After a move, one node can lose a second copy.
            nodes.append((one["node"], has_moved and one["at"]))
    return len(set(nodes))


def is_intact(write: dict, values: dict) -> bool:
    """A wrong clock may extend a lifetime, but not shorten it."""
    if list(values) != [write["key"]]:
        return False
    expiry = values[write["key"]]
    if not (expiry and write["ttl"]):
        return not expiry and not write["ttl"]
    expires_at = datetime.fromisoformat(expiry.replace("Z", "+00:00")).timestamp()
    return expires_at > write["began"] + write["ttl"] - DRIFT_S


def judge(found: dict, began: float, ended: float, quarantined: set) -> dict:
    """The fields of an assertion about the values that were `found` between these two times."""
    replacements = [one for one in entries("replacement") if one["at"] < ended]
    tried = {name(one) for one in entries("deleting") if one["at"] < ended}
    deleted = {name(one) for one in entries("deleted") if one["at"] < began}
    rings, wrong, exempt, cases = entries("ring"), [], Counter(), 0
    for write in entries("write"):
        key, reason = name(write), None
        if write["at"] >= began or key not in found or (key in tried and key not in deleted):
            continue
        lost = lost_copies(write, replacements, rings)
        if key in deleted:
            is_right = not found[key]
            if any(write["began"] < one["at"] for one in replacements):
                reason = "restored-after-delete"
        else:
            is_right = is_intact(write, found[key])
            if not found[key] and key in quarantined:
                reason = "quarantined"
            elif lost >= write["acks"] and (is_right or not found[key]):
                reason = "copies-lost"
        if reason:
            exempt[reason] += 1
            continue
        cases += 1
        if not is_right:
            wrong.append(f"{'deleted ' * (key in deleted)}{'/'.join(key)} has {found[key]}")
    details = f"{len(wrong)} keys are wrong: {', '.join(wrong[:4])}"
    return {"condition": not wrong, "cases": cases, "exempt": exempt, "details": details}

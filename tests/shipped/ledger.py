"""What the scripts have done, and what the manual promises after that.

All scripts run on one machine, so they share these files and one right clock. Each key is written
once, with its name as the value, and some are deleted later.
"""

from __future__ import annotations

import json
import math
import time
from collections import Counter
from datetime import datetime
from itertools import groupby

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


def spells(replacements: list[dict], wells: list[dict]) -> list[list[dict]]:
    """Groups the replacements between which the status never said that all is well.

    When it says so, each replaced directory has what the other replicas have.
    """
    groups = groupby(replacements, lambda one: sum(well["at"] < one["at"] for well in wells))
    return [list(group) for _, group in groups]


def first_move(write: dict, rings: list[dict], wells: list[dict]) -> float:
    """From when on a ring change may have moved the copies of a write."""
    closed = [one["at"] for one in wells if one["ring"] and one["ring"] == wells[-1]["ring"]]
    since = max((at for at in closed if at < write["began"]), default=0)
    return min((ring["at"] for ring in rings if ring["at"] > since), default=math.inf)


def lost_copies(write: dict, groups: list[list[dict]], moved_at: float) -> int:
    """The most acked copies that replaced directories may have lacked at one time.

    A snapshot that was begun after the ack has the copy, unless that came later: with a ring
    change, or since the node had lost it before.
    """
    most, losers = 0, set()
    for group in groups:
        copies = set()
        for one in group:
            has_moved = moved_at < one["at"]
            may_lack = one["snapshot_at"] < write["at"] or has_moved or one["node"] in losers
            if write["began"] < one["at"] and may_lack:
                losers.add(one["node"])
                # After a move, one node can lose a second copy.
                copies.add((one["node"], has_moved and one["at"]))
        most = max(most, len(copies))
    return most


def may_return(write: dict, delete: dict, groups: list[list[dict]]) -> bool:
    """True if a restored copy of a deleted value may have met no intact replica.

    That takes a snapshot with the value, and two nodes that had only each other to compare with.
    """
    later = [group for group in groups if group[-1]["at"] > delete["began"]]
    restored = [one for group in later for one in group if one["at"] > delete["began"]]
    has_value = any(one["snapshot_end"] > write["began"] for one in restored)
    return has_value and any(len({one["node"] for one in group}) > 1 for group in later)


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
    deleted = {name(one): one for one in entries("deleted") if one["at"] < began}
    rings, wrong, exempt, cases = entries("ring"), [], Counter(), 0
    wells = entries("well")
    groups = spells(replacements, wells)
    for write in entries("write"):
        key, reason = name(write), None
        if write["at"] >= began or key not in found or (key in tried and key not in deleted):
            continue
        last = deleted.get(key, write)
        is_lost = lost_copies(last, groups, first_move(last, rings, wells)) >= last["acks"]
        if key in deleted:
            is_right = not found[key]
            is_written = is_right or is_intact(write, found[key])
            if is_written and is_lost:
                reason = "copies-lost"
            elif is_written and may_return(write, last, groups):
                reason = "restored-after-delete"
        else:
            is_right = is_intact(write, found[key])
            if not found[key] and key in quarantined:
                reason = "quarantined"
            elif is_lost and (is_right or not found[key]):
                reason = "copies-lost"
        if reason:
            exempt[reason] += 1
            continue
        cases += 1
        if not is_right:
            wrong.append(f"{'deleted ' * (key in deleted)}{'/'.join(key)} has {found[key]}")
    details = f"{len(wrong)} keys are wrong: {', '.join(wrong[:4])}"
    return {"condition": not wrong, "cases": cases, "exempt": exempt, "details": details}

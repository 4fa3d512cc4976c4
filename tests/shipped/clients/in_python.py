"""The operations of each model, with the Python client."""

from __future__ import annotations

import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

from starling import Bucket, Entry, Lock, Locked, NotFound, Store, Unavailable, merges

T = TypeVar("T")

store = Store(
    os.environ["URLS"].split(","),
    token=os.environ.get("STARLING_TOKEN"),
    authority=os.environ.get("STARLING_AUTHORITY"),
    timeout=3,
)
siblings, lww, exact = map(store.bucket, ["siblings", "lww", "linearizable"])
merged, held, watchers = [siblings, exact], {}, ThreadPoolExecutor(100)


def get(bucket: Bucket, key: str, default: object, merge: merges.Merge | None = None) -> Entry:
    try:
        return bucket.get(key, merge)
    except NotFound:
        return Entry(key, default, "")


def register(op: dict) -> object:
    if op["op"] == "write":
        return exact.put(op["key"], op["value"], "*")
    while True:
        entry = get(exact, op["key"], None)
        if op["op"] == "read":
            return entry.value
        if entry.value != op["expected"]:
            return False
        if exact.compare_and_set(op["key"], entry.etag, op["value"]):
            return True


def slowly(value: T) -> T:
    time.sleep(0.1)
    return value


def elements(op: dict) -> object:
    if op["op"] == "read":
        found = [one for bucket in merged for one in get(bucket, "set", [], merges.set).value]
        return found + [entry.value for entry in lww.list("set/")]
    exact.update("cleared", lambda old: slowly(old | {op["value"]}), merges.set)
    if op["id"] % 3 == 2:
        lww.put(f"set/{op['value']}", op["value"])
    else:
        merged[op["id"] % 3].update("set", lambda old: old | {op["value"]}, merges.set)
    return None


def counter(op: dict) -> object:
    if op["op"] == "read":
        counts = [get(bucket, "counter", 0, merges.counter).value for bucket in merged]
        return sum(counts) + get(exact, "number", 0).value
    if op["id"] % 3 == 2:
        return exact.update("number", lambda old: (old or 0) + op["amount"])
    return merged[op["id"] % 3].update("counter", lambda old: old + op["amount"], merges.counter)


def lost_after_ms(granted: Lock, since: float) -> int | None:
    return int((time.monotonic() - since) * 1000) if granted.lost.wait(4) else None


def lock(op: dict) -> object:
    if op["op"] == "acquire":
        try:
            granted = exact.lock("lock", ttl=op["lease_ms"] // 1000, wait=op["id"] % 3)
        except Locked:
            return False
        held[op["owner"]] = granted, watchers.submit(lost_after_ms, granted, time.monotonic())
        return granted.token
    if op["owner"] not in held:
        return None
    granted, loss = held.pop(op["owner"])
    result = {"lost_after_ms": loss.result() if granted.lost.is_set() else None}
    granted.release()
    return result


MODELS = {"register": register, "set": elements, "counter": counter, "lock": lock}
for line in sys.stdin:
    try:
        reply = {"status": "ok", "value": MODELS[os.environ["MODEL"]](json.loads(line))}
    except Unavailable as error:
        reply = {"status": "unknown" if error.outcome_unknown else "failed", "error": str(error)}
    print(json.dumps(reply))

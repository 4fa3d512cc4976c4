"""Ordinary writers, one at each member, for 20 s. They enter each ack in the ledger."""

import random
import time
from concurrent.futures import ThreadPoolExecutor

import ledger
from settings import CONFIGURED
from store import MEMBERS, Api, state

END = time.monotonic() + 20


def write(member: str) -> None:
    api, own = Api(member), []
    while time.monotonic() < END:
        buckets = CONFIGURED + [one["bucket"] for one in ledger.entries("bucket")]
        began, w = time.time(), random.choice([1, 2, 2, 3])
        # A node that reaches no majority goes by its own clock.
        ttl = random.choice([None, 86_400]) if w > 1 else None
        key = f"{member}@{began % 10_000:.3f}-w{w}{'-ttl' if ttl else ''}"
        ops = [{"bucket": bucket, "key": key, "value": key, "ttl": ttl} for bucket in buckets]
        for op, result in zip(ops, api.batch("put", ops, f"&w={w}&timeout_ms=2000")):
            if result["status"] == 200:
                ledger.add("write", **op, began=began, acks=2 if "etag" in result else w)
                own.append({"bucket": op["bucket"], "key": key, "context": result["context"]})
        if own and random.random() < 0.2:
            began, op = time.time(), own.pop(random.randrange(len(own)))
            ledger.add("deleting", **op)
            if api.batch("delete", [op])[0]["status"] == 200:
                ledger.add("deleted", **op, began=began, acks=2)
        time.sleep(random.uniform(0, 4))
    state(sometimes=f"{member} acks a write", condition=bool(own))


with ThreadPoolExecutor(len(MEMBERS)) as pool:
    list(pool.map(write, MEMBERS))

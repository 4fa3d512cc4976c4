"""Deletes the set `cleared` at random, while the clients add to it. No element may come back."""

import random
import time

from store import MEMBERS, Api, state

KEY = {"bucket": "linearizable", "key": "cleared"}
END = time.monotonic() + 20

api = Api(random.choice(MEMBERS))
deleted: set[str] = set()
while time.monotonic() < END:
    [found] = api.batch("get", [KEY])
    if found["status"] == 200:
        state(always="deleted-stays-deleted", condition=deleted.isdisjoint(found["value"]))
        if api.batch("delete", [{**KEY, "if_match": found["etag"]}])[0]["status"] == 200:
            deleted.update(found["value"])
    time.sleep(random.uniform(0, 1.5))
state(sometimes="a set is deleted", condition=bool(deleted))

"""One user of the Python client: `actor.py ROLE URLS KEY LOG TTL`. See actors.rs."""

from __future__ import annotations

import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

from starling import Delete, LockLost, Put, Refused, Store, Unavailable, merges

role, urls, key, log, ttl = sys.argv[1:]
store = Store(urls.split(","), timeout=1 if role == "follow" else 60)
cas = store.bucket("cas")


def say(text: str) -> None:
    with open(log, "a") as file:
        file.write(f"python {text}\n")


def contend() -> None:
    say("ready")
    for _ in range(8):
        with suppress(LockLost), cas.lock(key, ttl=int(ttl)) as lock:
            say(f"enter {lock.token}")
            time.sleep(0.02)
            say(f"leave {lock.token}")
        time.sleep(0.02)


def hold() -> None:
    lock = cas.lock(key, ttl=int(ttl))
    say(f"enter {lock.token}")
    while not lock.lost.wait(0.01) and not Path(f"{log}.stop").exists():
        pass
    say(f"leave {lock.token}")
    say("released" if lock.release() else "lost")


def attempt() -> None:
    try:
        with cas.lock(key, ttl=int(ttl), wait=1):
            say("acquired")
    except Unavailable:
        say("unavailable")


def follow() -> None:
    for entry in store.bucket(key).follow("k", on_error=lambda _: say("outage")):
        say(f"sees {entry.value if entry else 'nothing'}")


def write() -> None:
    for name in key.split(","):
        _, _, bucket, call = name.split("-")
        try:
            result = one_write(bucket, call, name)
            if isinstance(result, Exception):
                raise result
            say(f"{name} done")
        except Unavailable as error:
            say(f"{name} {'unknown' if error.outcome_unknown else error}")
        except Refused:
            say(f"{name} refused")


def one_write(bucket: str, call: str, key: str) -> Any:
    keys = store.bucket(bucket)
    if call == "create":
        return keys.create(key, 1)
    if call == "merge_new":
        return keys.update(key, lambda count: count + 1, merges.counter)
    entry = keys.get(key)
    etag = entry.etag or "1"
    return {
        "put": lambda: keys.put(key, 1),
        "put_context": lambda: keys.put(key, 1, entry.context),
        "delete": lambda: keys.delete(key),
        "delete_context": lambda: keys.delete(key, entry.context),
        "prolong": lambda: keys.prolong(key, 600),
        "prolong_all": lambda: keys.prolong(key, 600, "*"),
        "prolong_context": lambda: keys.prolong(key, 600, entry.context),
        "merge": lambda: keys.update(key, lambda count: count + 1, merges.counter),
        "update": lambda: keys.update(key, lambda _: 1),
        "set_if": lambda: keys.compare_and_set(key, etag, 1),
        "prolong_if": lambda: keys.compare_and_prolong(key, etag, 600),
        "delete_if": lambda: keys.compare_and_delete(key, etag),
        "batch_put": lambda: store.batch([Put(bucket, key, 1)])[0],
        "batch_delete": lambda: store.batch([Delete(bucket, key)])[0],
    }[call]()


{"contend": contend, "hold": hold, "attempt": attempt, "follow": follow, "write": write}[role]()

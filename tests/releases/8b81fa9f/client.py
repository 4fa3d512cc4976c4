"""Frozen: the calls that the Python client of 8b81fa9f added. Its argument is the URL of a node."""

import sys
from datetime import datetime, timezone
from unittest import TestCase

from starling import Delete, Entry, Get, JsonNumber, NotFound, Put, Store

raises = TestCase().assertRaises
store = Store([sys.argv[1]], timeout=60.0)

cas = store.bucket("cas")
first = cas.create("python", 1, ttl=600)
assert first and cas.create("python", 2) is None
second = cas.compare_and_set("python", first, 2, ttl=600)
assert second and int(second) > int(first)
assert cas.compare_and_set("python", first, 3) is None
assert cas.update("python", lambda number: number + 1) == 3
assert isinstance(cas.prolong("python", 900), str)
assert not cas.compare_and_delete("python", second)
assert cas.compare_and_delete("python", cas.get("python").etag)

plain = store.bucket("python", r="one", w=1, sloppy=False)
end = datetime(2100, 1, 1, tzinfo=timezone.utc)
context = plain.put("{a}1", JsonNumber("1e400"), expires_at=end)
entry = plain.get("{a}1", after=context)
assert (entry.value.text, entry.expires_at) == ("1e400", end)
assert isinstance(plain.prolong("{a}1", 600, entry.context), str)
assert plain.get("{a}1").expires_at < end
with raises(NotFound):
    plain.prolong("none", 600)

written, missing, deleted = store.batch(
    [Put("python", "{a}2", 2, ttl=600), Get("python", "none"), Delete("python", "other")], w="all"
)
assert isinstance(written, str) and isinstance(deleted, str) and isinstance(missing, NotFound)
watched = plain.watch("{a}2", wait=60)
assert isinstance(watched, Entry) and watched.value == 2
assert plain.watch("{a}2", after=watched.context, wait=0.05) is None

plain.put("{a}3", 3)
listed = plain.list("{a}", reverse=True, start_after="{a}3", page_size=1, on_error=print)
assert [entry.key for entry in listed] == ["{a}2", "{a}1"]
assert len(list(plain.list())) == 3

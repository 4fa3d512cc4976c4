"""Frozen: a program for the Python client of c791a8d. Its argument is the URL of a node."""

import sys
from unittest import TestCase

from starling import Conflict, Entry, NotFound, Refused, StarlingError, Store, Unavailable, merges

raises = TestCase().assertRaises
store = Store([sys.argv[1]], token=None, authority=None, timeout=60.0)

stored = store.bucket("python")
assert stored.update("counter", lambda count: count + 1, merges.counter) == 15
assert stored.update("set", lambda texts: texts | {"tea"}, merges.set) == {"milk", "tea"}
assert stored.get("map", merge=merges.map).value == {"name": "Ada"}
assert stored.update("cart", lambda cart: cart, merges.cart, ttl=600) == {"milk": 3}

stored.put("{a}1", 1, ttl=600)
stored.put("{a}1", 2)
with raises(Conflict) as conflict:
    stored.get("{a}1")
assert sorted(conflict.exception.values) == [1, 2]
assert stored.get("{a}1", merges.custom(max)).value == 2
context = stored.put("{a}1", 3, conflict.exception.context)
assert list(stored.list("{a}")) == [Entry("{a}1", 3, stored.get("{a}1").context)]
stored.delete("{a}1", context=context)
with raises(NotFound):
    stored.get("{a}1")
with raises(Refused) as refused:
    stored.put("large", "x" * 11_000)
assert refused.exception.status == 413
assert issubclass(Unavailable, StarlingError)

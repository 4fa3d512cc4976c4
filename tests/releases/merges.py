"""Changes what the merges of a release stored. Its arguments are a node's URL and the bucket."""

import sys

from starling import Store, merges

stored = Store([sys.argv[1]], timeout=60.0).bucket(sys.argv[2])
assert stored.update("counter", lambda count: count + 1, merges.counter) == 15
assert stored.update("set", lambda texts: texts | {"tea"}, merges.set) == {"milk", "tea"}
assert stored.get("map", merge=merges.map).value == {"name": "Ada"}
assert stored.update("cart", lambda cart: cart, merges.cart) == {"milk": 3}

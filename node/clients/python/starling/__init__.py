"""Client of a Starling cluster, with the standard library alone.

    from starling import Store, merges

    carts = Store(["http://10.0.0.1:8001", "http://10.0.0.2:8001"]).bucket("cart")
    carts.update("ada", lambda cart: {**cart, "milk": 2}, merges.cart)

`Bucket.update` says how to use the store, and `errors` what can go wrong.
"""

from . import merges
from ._batch import Delete, Get, Put
from ._entry import Entry
from ._json import JsonNumber
from ._lock import Lock
from .client import Bucket, Store
from .errors import Conflict, Locked, LockLost, NotFound, Refused, StarlingError, Unavailable

__all__ = [
    "Bucket",
    "Conflict",
    "Delete",
    "Entry",
    "Get",
    "JsonNumber",
    "Lock",
    "LockLost",
    "Locked",
    "NotFound",
    "Put",
    "Refused",
    "StarlingError",
    "Store",
    "Unavailable",
    "merges",
]

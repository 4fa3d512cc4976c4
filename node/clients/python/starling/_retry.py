"""What an update may keep after it has lost a race in a linearizable bucket."""

from __future__ import annotations

from typing import Any

from . import merges
from ._json import dumps


def carries_over(merge: merges.Merge[Any], old: Any, changed: Any, new: Any) -> bool:
    """True if merging `changed`, which was made of `old`, into `new` brings nothing of `old` back.

    The key may have been deleted and written again. A field of a map, and a custom value, can then
    look like a successor of the old one.
    """
    if merge is merges.map:
        touched = [name for name in old if changed[name]["version"] != old[name]["version"]]
        if any(dumps(new.get(name)) != dumps(old[name]) for name in touched):
            return False
    elif merge not in (merges.counter, merges.set, merges.cart):
        return False
    return dumps(merge.merge([new, old])) == dumps(new)

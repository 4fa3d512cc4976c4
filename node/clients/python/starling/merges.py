"""How concurrent values of a key become one.

A merge has three functions. The application only sees plain values:

    merge    concurrent values, as they are stored          -> one value
    read     a stored value                                 -> what the application sees
    write    a stored value, and what the application wants -> the value to store

`merge` returns the same value in whatever order it gets them. It may get a value twice, or together
with an older one. So a client may repeat a write whose answer was lost.

| merge     | the application sees | stored                                                   |
|-----------|----------------------|----------------------------------------------------------|
| `counter` | `14`                 | `{"9f3a07c2": 17, "b81e44d0": -3}`                       |
| `set`     | `{"milk"}`           | `{"milk": 1, "eggs": -2}`                                |
| `map`     | `{"name": "Ada"}`    | `{"name": {"value": "Ada", "version": [1, "9f3a07c2"]}}` |
| `cart`    | `{"milk": 3}`        | `{"milk": {"9f3a07c2": 2, "b81e44d0": 1}}`               |

The clients for other languages store the same, so they can share keys.
"""

from __future__ import annotations

import math
import secrets
import threading
from collections.abc import Callable, Sequence
from collections.abc import Set as AbstractSet
from typing import Any, Generic, TypeVar

from . import _arguments
from ._json import JsonNumber, dumps, loads
from ._process import PerProcess

T = TypeVar("T")

OWN_MAX = 10_000
"""Entries of counters that a process remembers as its own."""


class Merge(Generic[T]):
    """A merge, for values that the application sees as `T`."""

    def merge(self, values: Sequence[Any]) -> Any:
        """Makes one value of concurrent ones. Of none, it makes an empty one."""
        raise NotImplementedError

    def read(self, value: Any) -> T:
        """Returns what the application sees of a stored value."""
        raise NotImplementedError

    def write(self, value: Any, wanted: T) -> Any:
        """Returns the value to store after `value`, so that the application sees `wanted`."""
        raise NotImplementedError


class _Custom(Merge[Any]):
    """A function. What the application sees is stored as it is."""

    def __init__(self, function: Callable[[Sequence[Any]], Any]) -> None:
        self._function = function

    def merge(self, values: Sequence[Any]) -> Any:
        if len(values) > 1:
            return self._function(values)
        return values[0] if values else None

    def read(self, value: Any) -> Any:
        return value

    def write(self, value: Any, wanted: Any) -> Any:
        return wanted


class _Entries(Merge[T]):
    """A merge of JSON objects that chooses the newer one of two entries with the same name."""

    def _is_entry(self, entry: Any) -> bool:
        raise NotImplementedError

    def _newer(self, one: Any, other: Any) -> Any:
        raise NotImplementedError

    def merge(self, values: Sequence[Any]) -> dict[str, Any]:
        merged: dict[str, Any] = {}
        for value in values:
            if not isinstance(value, dict) or not all(self._is_entry(e) for e in value.values()):
                raise ValueError(f"this was not written with the same merge: {dumps(value)}")
            for name, entry in value.items():
                merged[name] = self._newer(merged[name], entry) if name in merged else entry
        return merged


class _Numbers(_Entries[T]):
    """Numbers that only move away from zero. So the newer one is farther from it."""

    def _is_entry(self, entry: Any) -> bool:
        return _is_number(entry)

    def _newer(self, one: int, other: int) -> int:
        return max(one, other, key=lambda number: (abs(number), number))


class _Counter(_Numbers[int]):
    """A sum. Each entry belongs to one process. For subtractions it has another one."""

    def __init__(self) -> None:
        # Entries of this process, with the number that it last gave each, and their lock. If a
        # forked child went on with its parent's entry, one of two equal steps would be lost.
        self._own: PerProcess[tuple[dict[str, int], threading.Lock]] = PerProcess(
            lambda: ({}, threading.Lock())
        )

    def read(self, value: dict[str, int]) -> int:
        return sum(value.values())

    def write(self, value: dict[str, int], wanted: int) -> dict[str, int]:
        step = _number(wanted) - self.read(value)
        if step == 0:
            return value
        last, lock = self._own.get()
        with lock:
            # This process goes on with an entry only if it finds there what it last wrote. If not,
            # a write is still under way or was lost, and the next one could give the same number.
            own = (id for id, number in value.items() if last.get(id) == number)
            id = next((id for id in own if value[id] * step > 0), None) or _new_id()
            number = value.get(id, 0) + step
            last.pop(id, None)
            last[id] = number
            if len(last) > OWN_MAX:
                del last[next(iter(last))]
        return {**value, id: number}


class _Set(_Numbers[AbstractSet[str]]):
    """Texts. The number of each says how often it was added and removed. It is negative if the text
    was removed last. After equally many changes the addition wins."""

    def read(self, value: dict[str, int]) -> AbstractSet[str]:
        return {text for text, changes in value.items() if changes > 0}

    def write(self, value: dict[str, int], wanted: AbstractSet[str]) -> dict[str, int]:
        if not all(isinstance(text, str) for text in wanted):
            raise TypeError("a set holds only strings")
        written = dict(value)
        for text in sorted(self.read(value) ^ wanted):
            changes = abs(value.get(text, 0)) + 1
            written[text] = changes if text in wanted else -changes
        return written


class _Map(_Entries["dict[str, Any]"]):
    """Fields with versions. A write that has seen another one wins over it. Of concurrent writes to
    a field one wins, the same for all clients. A removed field has a version and no value."""

    def _is_entry(self, entry: Any) -> bool:
        version = entry.get("version") if isinstance(entry, dict) else None
        return isinstance(version, list) and [type(part) for part in version] == [int, str]

    def _newer(self, one: dict[str, Any], other: dict[str, Any]) -> dict[str, Any]:
        return max(one, other, key=lambda entry: entry["version"])

    def read(self, value: dict[str, Any]) -> dict[str, Any]:
        fields = {name: field["value"] for name, field in value.items() if "value" in field}
        # A copy, since the application may change it.
        copy: dict[str, Any] = loads(dumps(fields))
        return copy

    def write(self, value: dict[str, Any], wanted: dict[str, Any]) -> dict[str, Any]:
        present = self.read(value)
        written = dict(value)
        id = _new_id()
        for name in {**present, **wanted}:
            after = {"value": wanted[name]} if name in wanted else {}
            before = {"value": present[name]} if name in present else {}
            # They are compared as JSON, since 1 and True are equal in Python.
            if dumps(after) != dumps(before):
                changes = value[name]["version"][0] if name in value else 0
                written[name] = {**after, "version": [changes + 1, id]}
        return written


class _Cart(_Entries["dict[str, int]"]):
    """Quantities by product. Each addition has an entry of its own. Who takes something out lowers
    entries. So the newer one is lower."""

    def _is_entry(self, entry: Any) -> bool:
        return isinstance(entry, dict) and all(_is_number(left) for left in entry.values())

    def _newer(self, one: dict[str, int], other: dict[str, int]) -> dict[str, int]:
        additions = {**one, **other}
        return {id: min(one.get(id, left), other.get(id, left)) for id, left in additions.items()}

    def read(self, value: dict[str, dict[str, int]]) -> dict[str, int]:
        quantities = {product: sum(additions.values()) for product, additions in value.items()}
        return {product: quantity for product, quantity in quantities.items() if quantity > 0}

    def write(
        self, value: dict[str, dict[str, int]], wanted: dict[str, int]
    ) -> dict[str, dict[str, int]]:
        present = self.read(value)
        written = dict(value)
        for product in {**present, **wanted}:
            step = _number(wanted.get(product, 0)) - present.get(product, 0)
            additions = dict(value.get(product, {}))
            if step > 0:
                additions[_new_id()] = step
            surplus = max(-step, 0)
            for id, left in additions.items():
                additions[id] = max(left - surplus, 0)
                surplus -= left - additions[id]
            if additions:
                written[product] = additions
        return written


def _is_number(value: Any) -> bool:
    """True for a number that a merge can add without changing it first."""
    if isinstance(value, (bool, JsonNumber)):
        return False
    return isinstance(value, int) or (isinstance(value, float) and math.isfinite(value))


def _number(wanted: int) -> int:
    if isinstance(wanted, float) and not _is_number(wanted):
        raise ValueError(f"this merge cannot count with {wanted}")
    return wanted


def _new_id() -> str:
    return secrets.token_hex(4)


counter: Merge[int] = _Counter()
"""A number that many clients add to and subtract from."""

set: Merge[AbstractSet[str]] = _Set()
"""A set of texts."""

map: Merge[dict[str, Any]] = _Map()
"""An object whose fields change one by one. The value of a field is any JSON."""

cart: Merge[dict[str, int]] = _Cart()
"""Quantities by product. What two clients add at the same time adds up."""


def custom(function: Callable[[Sequence[Any]], Any]) -> Merge[Any]:
    """Makes a merge of a function from concurrent values to one. The application sees what is
    stored, and `None` if there is no value."""
    _arguments.function("the argument of merges.custom", function)
    return _Custom(function)

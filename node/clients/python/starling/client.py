"""A store, its buckets, and the call that changes a value safely."""

from __future__ import annotations

import ssl
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any, TypeVar
from urllib.parse import quote

from ._json import dumps
from .errors import Conflict, NotFound, Refused, StarlingError
from .merges import Merge
from .nodes import Answer, Nodes, Request

T = TypeVar("T")

_TTL_MAX_S = 100 * 365 * 24 * 3600
"""Longest TTL that a node accepts."""


@dataclass(frozen=True)
class Entry:
    """A key with its value."""

    key: str
    value: Any
    context: str
    """Stands for what was read. A `put` or `delete` with it replaces exactly that."""


@dataclass(frozen=True)
class _Found:
    """The result of a read."""

    values: Sequence[Any]
    context: str
    expires_at: str | None
    is_lww: bool


class Store:
    """A cluster. Threads may share it, and it may be used after a fork."""

    def __init__(
        self,
        nodes: Iterable[str],
        *,
        token: str | None = None,
        authority: str | None = None,
        timeout: float = 10.0,
    ) -> None:
        """`nodes` are addresses such as `https://10.0.0.1:8001`, and `token` is an access token.
        `authority` is the cluster's file `ca.pem`. Without it, nodes need a certificate that this
        machine trusts. `timeout` is the time for each call, in seconds."""
        tls = ssl.create_default_context(cafile=authority)
        self._nodes = Nodes([nodes] if isinstance(nodes, str) else nodes, token, tls)
        self._timeout_s = timeout

    def bucket(self, name: str) -> Bucket:
        """Returns a bucket. Buckets need not be created."""
        return Bucket(self._nodes, name, self._timeout_s)


class Bucket:
    """The keys of one bucket. The module `errors` says what each call may raise."""

    def __init__(self, nodes: Nodes, name: str, timeout_s: float) -> None:
        self._nodes = nodes
        self._path = f"/v1/kv/{quote(name, safe='')}"
        self._timeout_s = timeout_s

    def update(
        self, key: str, change: Callable[[T], T], merge: Merge[T], *, ttl: int | None = None
    ) -> T:
        """Changes a value and returns the new one.

        `change` gets the present value and returns another. It runs once. If the answer to the
        write is lost, the same write is repeated, and `merge` makes one value of the two. It also
        merges what others write at the same time.

        With `ttl` the key lives for so many seconds. Without, it keeps its expiry. A
        last-write-wins bucket is refused: it drops concurrent writes before they can be merged.
        """
        deadline = self._deadline()
        found = self._read(key, deadline)
        if found.is_lww:
            text = (
                "update cannot merge in a last-write-wins bucket, which drops concurrent writes: "
                "use put, or a bucket that keeps siblings"
            )
            raise Refused(text, 400, "lww-bucket")
        old = merge.merge(found.values)
        value = merge.write(old, change(merge.read(old)))
        siblings = self._write(key, value, found, ttl, deadline)
        while siblings == 0:
            # The key had too many siblings for one more. The next write replaces them.
            again = self._read(key, deadline)
            found = again if again.values else replace(again, expires_at=found.expires_at)
            value = merge.merge([*found.values, value])
            siblings = self._write(key, value, found, ttl, deadline)
        if siblings > 1:
            # Others wrote at the same time. If this fails, the next update merges. The change is
            # stored, so an error here would make the caller apply it twice.
            with suppress(StarlingError, ValueError):
                found = self._read(key, deadline)
                if found.values:
                    value = merge.merge(found.values)
                    self._write(key, value, found, ttl, deadline)
        return merge.read(value)

    def get(self, key: str, merge: Merge[Any] | None = None) -> Entry:
        """Returns the value of a key. Without `merge`, several values raise `Conflict`."""
        found = self._read(key, self._deadline())
        if not found.values:
            error = NotFound(f"there is no value under {key}")
            error.context = found.context
            raise error
        return _entry(key, found.values, found.context, merge)

    def put(self, key: str, value: Any, context: str = "", *, ttl: int | None = None) -> str:
        """Writes any JSON. It replaces what was read with `context`, or everything if that is `*`.
        Without one it stands beside other values. Returns a context for the next write."""
        request = self._put(key, value, context, ttl, may_repeat=False)
        return self._ask(request, self._deadline()).context

    def delete(self, key: str, context: str = "") -> None:
        """Deletes what was read with `context`, or without one what is there."""
        request = Request("DELETE", self._path_of(key), context=context, may_repeat=False)
        self._ask(request, self._deadline())

    def list(
        self,
        prefix: str,
        merge: Merge[Any] | None = None,
        *,
        on_error: Callable[[str, Exception], object] | None = None,
    ) -> Iterator[Entry]:
        """Returns the keys that begin with `prefix`, in order. It must hold a whole tag, such as
        `{ada}/`.

        A key fails if `merge` cannot read it, or with `Conflict` if it has several values and there
        is no merge. The listing goes on, and `on_error` gets the key and its error. Without
        `on_error`, the first error is raised after the last key.
        """
        first_error = None
        for item in self._items(prefix):
            try:
                entry = _entry(item["key"], _values(item), item["context"], merge)
            except Exception as error:  # noqa: BLE001 - a custom merge may raise anything
                if on_error:
                    on_error(item["key"], error)
                elif first_error is None:
                    first_error = error
            else:
                yield entry
        if first_error is not None:
            raise first_error

    def _items(self, prefix: str) -> Iterator[Mapping[str, Any]]:
        query = {"prefix": prefix}
        while True:
            page = self._ask(Request("GET", self._path, query), self._deadline()).body
            yield from page["items"]
            if page["next"] is None:
                return
            query["start"] = page["next"]

    def _read(self, key: str, deadline: float) -> _Found:
        answer = self._ask(Request("GET", self._path_of(key)), deadline)
        if answer.status == 404:
            return _Found([], answer.context, None, answer.is_lww)
        one = {"value": answer.body, "expires_at": answer.expires_at}
        shown = one if answer.status == 200 else answer.body
        return _Found(_values(shown), answer.context, _expiry(shown), answer.is_lww)

    def _write(self, key: str, value: Any, found: _Found, ttl: int | None, deadline: float) -> int:
        """Returns how many siblings the key has now, or 0 if it had too many for one more."""
        expires_at = found.expires_at if ttl is None else None
        if expires_at:
            # Older nodes ignore `Expires-At` and use the TTL.
            end = datetime.strptime(expires_at, "%Y-%m-%dT%H:%M:%S.%f%z").timestamp()
            ttl = min(max(round(end - time.time()), 1), _TTL_MAX_S)
        request = self._put(key, value, found.context, ttl, may_repeat=True)
        try:
            answer = self._ask(replace(request, expires_at=expires_at), deadline)
        except Refused as error:
            if error.status != 409:
                raise
            return 0
        siblings: int = answer.body["siblings"]
        return siblings

    def _put(
        self, key: str, value: Any, context: str, ttl: int | None, may_repeat: bool
    ) -> Request:
        body = dumps(value).encode()
        query = {} if ttl is None else {"ttl": str(ttl)}
        return Request("PUT", self._path_of(key), query, context, body, may_repeat)

    def _ask(self, request: Request, deadline: float) -> Answer:
        return self._nodes.ask(request, self._timeout_s, deadline)

    def _path_of(self, key: str) -> str:
        return f"{self._path}/{quote(key, safe='')}"

    def _deadline(self) -> float:
        return time.monotonic() + self._timeout_s


def _values(shown: Mapping[str, Any]) -> Sequence[Any]:
    """Returns the values of a key, as an answer shows them. Deleted siblings have none."""
    siblings = shown.get("siblings", [shown])
    return [sibling["value"] for sibling in siblings if "value" in sibling]


def _expiry(shown: Mapping[str, Any]) -> str | None:
    """Returns when the last value of a key expires, or `None` if one of them never does."""
    siblings = shown.get("siblings", [shown])
    times = [sibling.get("expires_at") for sibling in siblings if "value" in sibling]
    # These times sort as text.
    return max(times, default=None) if all(times) else None


def _entry(key: str, values: Sequence[Any], context: str, merge: Merge[Any] | None) -> Entry:
    if merge:
        return Entry(key, merge.read(merge.merge(values)), context)
    if len(values) > 1:
        text = f"{key} has {len(values)} values: give a merge, or write one with their context"
        raise Conflict(text, values, context)
    return Entry(key, values[0], context)

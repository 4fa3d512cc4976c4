"""A store, its buckets, and the call that changes a value safely."""

from __future__ import annotations

import random
import ssl
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timezone
from typing import Any, TypeVar
from urllib.parse import quote

from . import _batch
from ._batch import Delete, Get, Put
from ._entry import Entry as Entry
from ._entry import Found, not_found
from ._json import dumps
from .errors import Refused, StarlingError, Unavailable
from .merges import Merge
from .nodes import WAIT_MIN_S, Answer, Nodes, Request, has_no_news

T = TypeVar("T")

_TTL_MAX_S = 100 * 365 * 24 * 3600
"""Longest TTL that a node accepts."""

_POLL_MAX_S = 30.0
"""Longest single request of a watch. Proxies often end a request after 60 seconds."""

_BACKOFF_S = (0.002, 0.2)
"""First and longest bound of the random pause after a lost compare-and-set."""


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

    def bucket(
        self,
        name: str,
        *,
        r: int | str | None = None,
        w: int | str | None = None,
        sloppy: bool | None = None,
    ) -> Bucket:
        """Returns a bucket. Buckets need not be created.

        `r` and `w` say how many replicas must respond to its reads and writes: a number, or a level
        such as `"one"` or `"all"`. With `sloppy=False`, fallback nodes do not count.
        """
        return Bucket(self._nodes, name, self._timeout_s, _query(r=r, w=w, sloppy=sloppy))

    def batch(
        self,
        operations: Iterable[Get | Put | Delete],
        *,
        r: int | str | None = None,
        w: int | str | None = None,
        sloppy: bool | None = None,
    ) -> list[Entry | str | Exception]:
        """Runs any number of operations, in no order. It is not a transaction.

        Returns one result for each: an `Entry` for a `Get`, a context for a `Put` or `Delete`, or
        the error that the single call would raise. Check them all: it raises only for a value that
        is no JSON, and then nothing was sent.
        """
        return _batch.run(self._nodes, operations, _query(r=r, w=w, sloppy=sloppy), self._timeout_s)


class Bucket:
    """The keys of one bucket. The module `errors` says what each call may raise."""

    def __init__(
        self, nodes: Nodes, name: str, timeout_s: float, quorum: Mapping[str, str] | None = None
    ) -> None:
        self._nodes = nodes
        self._name = name
        self._quorum = quorum or {}
        self._timeout_s = timeout_s

    def update(
        self,
        key: str,
        change: Callable[[T], T],
        merge: Merge[T] | None = None,
        *,
        ttl: int | None = None,
    ) -> T:
        """Changes a value and returns the new one.

        `change` gets the present value and returns another. It runs once. If the answer to the
        write is lost, the same write is repeated, and `merge` makes one value of the two. It also
        merges what others write at the same time.

        With `ttl` the key lives for so many seconds. Without, it keeps its expiry. A
        last-write-wins bucket is refused: it drops concurrent writes before they can be merged.

        Without `merge`, the bucket must be linearizable. `change` then gets `None` for a missing
        key, and runs again whenever another client wrote first. It may raise to write nothing.
        """
        deadline = self._deadline()
        if merge is None:
            return self._update_exactly(key, change, ttl, deadline)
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

    def create(self, key: str, value: Any, *, ttl: int | None = None) -> str | None:
        """Writes a key of a linearizable bucket if it has no value. Returns the ETag, or `None` if
        it has one."""
        return self._write_if(None, self._put(key, value, "", ttl, None), self._deadline())

    def compare_and_set(
        self, key: str, etag: str, value: Any, *, ttl: int | None = None
    ) -> str | None:
        """Replaces the value with `etag` in a linearizable bucket. Returns the new ETag, or `None`
        if the key has another value or none."""
        request = self._put(key, value, "", ttl, None)
        return self._write_if(_checked(etag), request, self._deadline())

    def compare_and_delete(self, key: str, etag: str) -> bool:
        """Deletes the value with `etag` in a linearizable bucket. False if the key has another
        value or none."""
        request = Request("DELETE", self._path_of(key))
        return self._write_if(_checked(etag), request, self._deadline()) is not None

    def get(self, key: str, merge: Merge[Any] | None = None, *, after: str = "") -> Entry:
        """Returns the value of a key. Without `merge`, several values raise `Conflict`. With the
        context of an earlier call in `after`, the value is at least as new."""
        return self._read(key, self._deadline(), after).entry(key, merge)

    def watch(
        self, key: str, merge: Merge[Any] | None = None, *, after: str = "", wait: float = 30.0
    ) -> Entry | None:
        """Waits for a write that the context `after` does not cover, and returns what `get` would.
        Raises `NotFound` once the value is deleted or has expired.

        Without `after` it waits until the key has a value. Returns `None` if nothing happens for
        `wait` seconds, which may be `math.inf`.
        """
        if not wait >= 0:
            raise ValueError(f"wait is {wait}: give a number of seconds, at least 0")
        end = time.monotonic() + wait
        while True:
            # No longer than the timeout of a write, which the node must allow anyway.
            until = min(end, time.monotonic() + min(self._timeout_s * 0.9, _POLL_MAX_S))
            request = replace(self._get(key, after), wait_until=until)
            answer = self._ask(request, until + self._timeout_s)
            if not has_no_news(request, answer.status):
                return Found.of_answer(answer).entry(key, merge)
            # Also after a response that came a moment early.
            if time.monotonic() + WAIT_MIN_S >= end:
                return None

    def put(
        self,
        key: str,
        value: Any,
        context: str = "",
        *,
        ttl: int | None = None,
        expires_at: datetime | None = None,
    ) -> str:
        """Writes any JSON. It replaces what was read with `context`, or everything if that is `*`.
        Without one it stands beside other values. Returns a context for the next write.

        The value expires at `expires_at`, or else after `ttl` seconds, or else never.
        """
        request = replace(self._put(key, value, context, ttl, expires_at), may_repeat=False)
        return self._ask(request, self._deadline()).context

    def prolong(self, key: str, ttl: int, context: str = "") -> str:
        """Lets a value expire `ttl` seconds from now, without sending it. Returns a context.

        Raises `NotFound` if it is gone. It is `Refused` with status 409 if the key has siblings, or
        another value than the one that was read with `context`.
        """
        query = {**self._parameters("w", "sloppy"), "ttl": str(ttl)}
        answer = self._ask(Request("PATCH", self._path_of(key), query, context), self._deadline())
        if answer.status == 404:
            raise not_found(key, answer.context)
        return answer.context

    def delete(self, key: str, context: str = "") -> None:
        """Deletes what was read with `context`, or without one what is there."""
        query = self._parameters("w", "sloppy")
        request = Request("DELETE", self._path_of(key), query, context, may_repeat=False)
        self._ask(request, self._deadline())

    def list(
        self,
        prefix: str = "",
        merge: Merge[Any] | None = None,
        *,
        on_error: Callable[[str, Exception], object] | None = None,
        reverse: bool = False,
        start_after: str = "",
        page_size: int | None = None,
    ) -> Iterator[Entry]:
        """Returns the keys that begin with `prefix`, or the whole bucket. They come in order
        if the prefix holds a whole tag, such as `{ada}/`.

        `reverse` and the key `start_after` need such a tag. One request fetches `page_size` keys.

        A key fails if `merge` cannot read it, or with `Conflict` if it has several values and there
        is no merge. The listing goes on, and `on_error` gets the key and its error. Without
        `on_error`, the first error is raised after the last key.
        """
        first_error = None
        query = _query(prefix=prefix, start=start_after, reverse=reverse or None, limit=page_size)
        if start_after and not prefix:
            text = "a listing can start after a key only with a prefix"
            raise Refused(text, 400, "bad-parameter")
        for item in self._items({**self._parameters("r"), **query}):
            try:
                entry = Found.of_item(item).entry(item["key"], merge)
            except Exception as error:  # noqa: BLE001 - a custom merge may raise anything
                if on_error:
                    on_error(item["key"], error)
                elif first_error is None:
                    first_error = error
            else:
                yield entry
        if first_error is not None:
            raise first_error

    def _update_exactly(
        self, key: str, change: Callable[[Any], T], ttl: int | None, deadline: float
    ) -> T:
        backoff_s = _BACKOFF_S[0]
        while True:
            found = self._read(key, deadline)
            value = change(found.values[0] if found.values else None)
            request = self._put(key, value, "", ttl, found.expires_at if ttl is None else None)
            if self._write_if(found.etag, request, deadline) is not None:
                return value
            if time.monotonic() + backoff_s >= deadline:
                raise Unavailable(f"other clients kept writing {key} first", False)
            time.sleep(random.SystemRandom().uniform(0, backoff_s))
            backoff_s = min(2 * backoff_s, _BACKOFF_S[1])

    def _write_if(self, etag: str | None, request: Request, deadline: float) -> str | None:
        """Writes if the key has `etag`, or without one no value. Returns the new ETag, which is
        empty after a delete. `None`: it has not."""
        condition = {"If-Match": f'"{etag}"'} if etag else {"If-None-Match": "*"}
        try:
            answer = self._ask(replace(request, condition=condition, may_repeat=False), deadline)
        except Refused as error:
            if error.status != 412:
                raise
            return None
        return answer.etag or ""

    def _items(self, query: dict[str, str]) -> Iterator[Mapping[str, Any]]:
        while True:
            page = self._ask(Request("GET", self._path_of(), query), self._deadline()).body
            yield from page["items"]
            if page["next"] is None:
                return
            query["start"] = page["next"]

    def _read(self, key: str, deadline: float, after: str = "") -> Found:
        return Found.of_answer(self._ask(self._get(key, after), deadline))

    def _write(self, key: str, value: Any, found: Found, ttl: int | None, deadline: float) -> int:
        """Returns how many siblings the key has now, or 0 if it had too many for one more."""
        expires_at = found.expires_at if ttl is None else None
        request = self._put(key, value, found.context, ttl, expires_at)
        try:
            answer = self._ask(request, deadline)
        except Refused as error:
            if error.status == 413:
                advice = "a linearizable bucket needs no merge, so its values need not grow"
                raise Refused(f"{error}; {advice}", error.status, error.kind) from error
            if error.status != 409:
                raise
            return 0
        siblings: int = answer.body["siblings"]
        return siblings

    def _get(self, key: str, after: str) -> Request:
        query = {**self._parameters("r", "sloppy"), **_query(after=after)}
        return Request("GET", self._path_of(key), query)

    def _put(
        self, key: str, value: Any, context: str, ttl: int | None, expires_at: datetime | None
    ) -> Request:
        header = None
        if expires_at:
            # Older nodes ignore `Expires-At` and use the TTL.
            ttl = min(max(round(expires_at.timestamp() - time.time()), 1), _TTL_MAX_S)
            in_utc = expires_at.astimezone(timezone.utc).isoformat(timespec="milliseconds")
            header = in_utc.replace("+00:00", "Z")
        query = {**self._parameters("w", "sloppy"), **_query(ttl=ttl)}
        body = dumps(value).encode()
        return Request("PUT", self._path_of(key), query, context, body, expires_at=header)

    def _parameters(self, *names: str) -> dict[str, str]:
        return {name: self._quorum[name] for name in names if name in self._quorum}

    def _ask(self, request: Request, deadline: float) -> Answer:
        return self._nodes.ask(request, self._timeout_s, deadline)

    def _path_of(self, *key: str) -> str:
        """Returns the path of the bucket, or of a key in it."""
        names = [self._name, *key]
        if "" in names:
            raise Refused("the name of a bucket or key cannot be empty", 400, "bad-key")
        return "/v1/kv/" + "/".join(quote(name, safe="") for name in names)

    def _deadline(self) -> float:
        return time.monotonic() + self._timeout_s


def _checked(etag: str | None) -> str:
    """Refuses what is no ETag, such as the `None` of an entry from another kind of bucket."""
    if not (isinstance(etag, str) and etag.isascii() and etag.isdigit()):
        raise Refused(f"{etag!r} is no ETag of a linearizable bucket", 400, "bad-parameter")
    return etag


def _query(**parameters: object) -> dict[str, str]:
    """Returns the parameters that are set, as text."""
    given = {name: value for name, value in parameters.items() if value not in (None, "")}
    return {
        name: str(value).lower() if isinstance(value, bool) else str(value)
        for name, value in given.items()
    }

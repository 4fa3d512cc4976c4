"""A store, its buckets, and the call that changes a value safely."""

from __future__ import annotations

import math
import random
import ssl
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timezone
from typing import Any, TypeVar
from urllib.parse import quote

from . import _arguments, _batch, _lock
from ._batch import Delete, Get, Put
from ._entry import Entry as Entry
from ._entry import Found, not_found
from ._json import dumps
from ._lock import Lock
from ._retry import carries_over
from .errors import Refused, StarlingError, Unavailable
from .merges import Merge
from .nodes import WAIT_MIN_S, Answer, Nodes, Request, has_no_news

T = TypeVar("T")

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
        _arguments.text("token", token)
        _arguments.timeout(timeout)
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
        such as `"one"` or `"all"`. With `sloppy=True`, fallback nodes count too.
        """
        _arguments.name("bucket", name)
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
        is no JSON or an argument of a wrong type, and then nothing was sent.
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
        merges what others write at the same time. Only in a linearizable bucket can it run again:
        on the new state, if what it has read may have been deleted or replaced meanwhile.

        With `ttl` the key lives for so many seconds. Without, it keeps its expiry. A
        last-write-wins bucket is refused: it drops concurrent writes before they can be merged.

        Without `merge`, the bucket must be linearizable. `change` then gets `None` for a missing
        key, and runs again whenever another client wrote first. It may raise to write nothing.
        """
        _arguments.function("change", change)
        _arguments.merge(merge)
        ttl = _arguments.optional_ttl(ttl)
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
            # Too many siblings, or a linearizable key has changed.
            again = self._read(key, deadline)
            new = merge.merge(again.values)
            if found.etag and not (again.etag and carries_over(merge, old, value, new)):
                found, value = again, merge.write(new, change(merge.read(new)))
            else:
                found = again if again.values else replace(again, expires_at=found.expires_at)
                value = merge.merge([*found.values, value])
            old = new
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
        return self._write_if(_arguments.etag(etag), request, self._deadline())

    def compare_and_prolong(self, key: str, etag: str, ttl: int) -> str | None:
        """Lets the value with `etag` in a linearizable bucket expire `ttl` seconds from now.
        Returns the new ETag, or `None` if the key has another value or none."""
        return self._prolong_if(key, _arguments.etag(etag), _arguments.ttl(ttl), self._deadline())

    def compare_and_delete(self, key: str, etag: str) -> bool:
        """Deletes the value with `etag` in a linearizable bucket. False if the key has another
        value or none."""
        return self._delete_if(key, _arguments.etag(etag), self._deadline())

    def lock(self, key: str, *, ttl: int = 30, wait: float = math.inf, owner: str = "") -> Lock:
        """Acquires a lock in a linearizable bucket. A thread renews it until it is released.

        It waits for `wait` seconds, also through outages, and then raises `Locked` or
        `Unavailable`. If this process dies, the lock is free after at most `ttl` seconds. `owner`
        is stored with it, for people who read the key.
        """
        _arguments.wait(wait)
        _arguments.text("owner", owner)
        return _lock.acquire(self, key, ttl, wait, owner or "")

    def get(self, key: str, merge: Merge[Any] | None = None, *, after: str = "") -> Entry:
        """Returns the value of a key. Without `merge`, several values raise `Conflict`. With the
        context of an earlier call in `after`, the value is at least as new."""
        _arguments.merge(merge)
        return self._read(key, self._deadline(), after).entry(key, merge)

    def watch(
        self, key: str, merge: Merge[Any] | None = None, *, after: str = "", wait: float = 30.0
    ) -> Entry | None:
        """Waits for a write that the context `after` does not cover, and returns what `get` would.
        Raises `NotFound` once the value is deleted or has expired.

        Without `after` it waits until the key has a value. Returns `None` if nothing happens for
        `wait` seconds, which may be `math.inf`.
        """
        _arguments.merge(merge)
        _arguments.wait(wait)
        end = time.monotonic() + wait
        while True:
            if found := self._poll(key, after, end, self._timeout_s):
                return found.entry(key, merge)
            # Also after a response that came a moment early.
            if time.monotonic() + WAIT_MIN_S >= end:
                return None

    def follow(
        self,
        key: str,
        merge: Merge[Any] | None = None,
        *,
        after: str = "",
        on_error: Callable[[Exception], object] | None = None,
    ) -> Iterator[Entry | None]:
        """Yields the state of a key now and after each change, forever: an entry, or `None` if it
        has no value. With the context `after`, it begins with the next change.

        It outlasts outages, and reports each `Unavailable` to `on_error`. That also gets a
        `Conflict` or an error of `merge`, which is raised without it. `Refused` is always raised.
        """
        _arguments.merge(merge)
        if on_error is not None:
            _arguments.function("on_error", on_error)
        has_begun = bool(after)
        while True:
            try:
                if has_begun:
                    found = self._poll(key, after, math.inf, self._timeout_s)
                else:
                    found = self._read(key, self._deadline(), after)
            except Unavailable as error:
                # It comes after the whole timeout, so this does not spin.
                if on_error:
                    on_error(error)
                continue
            if found is None:
                continue
            # The context of a tombstone cannot be covered once that is collected.
            has_begun, after = True, found.context if found.values else ""
            try:
                entry = found.entry(key, merge) if found.values else None
            except Exception as error:
                if not on_error:
                    raise
                on_error(error)
            else:
                yield entry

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
        another value than the one that was read with `context`. Without a context it prolongs
        whatever is there, so renew a lease with `compare_and_prolong`.
        """
        _arguments.context("context", context)
        query = {**self._parameters("w", "sloppy"), "ttl": str(_arguments.ttl(ttl))}
        # Without a context, a second request could reach a value that was written after the first.
        names_value = bool(context) and context.strip() not in ("", "*")
        request = Request("PATCH", self._path_of(key), query, context, may_repeat=names_value)
        answer = self._ask(request, self._deadline())
        if answer.status == 404:
            raise not_found(key, answer.context)
        return answer.context

    def delete(self, key: str, context: str = "") -> None:
        """Deletes what was read with `context`, or without one what is there."""
        _arguments.context("context", context)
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
        _arguments.text("prefix", prefix)
        _arguments.merge(merge)
        _arguments.text("start_after", start_after)
        if on_error is not None:
            _arguments.function("on_error", on_error)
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

    def _prolong_if(self, key: str, etag: str, ttl: int, deadline: float) -> str | None:
        request = Request("PATCH", self._path_of(key), {"ttl": str(ttl)})
        # A key without a value gets 404, which has no ETag.
        return self._write_if(etag, request, deadline) or None

    def _delete_if(self, key: str, etag: str, deadline: float) -> bool:
        return self._write_if(etag, Request("DELETE", self._path_of(key)), deadline) is not None

    def _poll(
        self, key: str, after: str, end: float, timeout_s: float, prefer: str = ""
    ) -> Found | None:
        """Makes one long poll, which ends by `end`. `None`: there is no news."""
        # No longer than the timeout of a write, which the node must allow anyway.
        until = min(end, time.monotonic() + min(self._timeout_s * 0.9, _POLL_MAX_S))
        condition = {"Prefer": prefer} if prefer else {}
        request = replace(self._get(key, after), wait_until=until, condition=condition)
        answer = self._ask(request, max(until, time.monotonic() + WAIT_MIN_S) + timeout_s)
        return None if has_no_news(request, answer.status) else Found.of_answer(answer)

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
        """Returns how many siblings the key has now, or 0 if it must be read and merged again."""
        expires_at = found.expires_at if ttl is None else None
        request = self._put(key, value, found.context, ttl, expires_at)
        if found.is_linearizable and not found.values:
            # The condition "no value" can hold twice, with a delete in between.
            request = replace(request, may_repeat=False)
        try:
            answer = self._ask(request, deadline)
        except Refused as error:
            if error.status == 413:
                advice = "a linearizable bucket needs no merge, so its values need not grow"
                raise Refused(f"{error}; {advice}", error.status, error.kind) from error
            if error.status not in (409, 412):
                raise
            return 0
        siblings: int = answer.body["siblings"]
        return siblings

    def _get(self, key: str, after: str) -> Request:
        _arguments.context("after", after)
        query = {**self._parameters("r", "sloppy"), **_query(after=after)}
        return Request("GET", self._path_of(key), query)

    def _put(
        self, key: str, value: Any, context: str, ttl: int | None, expires_at: datetime | None
    ) -> Request:
        _arguments.context("context", context)
        _arguments.time("expires_at", expires_at)
        header = None
        if expires_at:
            # Older nodes ignore `Expires-At` and use the TTL.
            ttl = min(max(round(expires_at.timestamp() - time.time()), 1), _arguments.TTL_MAX_S)
            in_utc = expires_at.astimezone(timezone.utc).isoformat(timespec="milliseconds")
            header = in_utc.replace("+00:00", "Z")
        query = {**self._parameters("w", "sloppy"), **_query(ttl=_arguments.optional_ttl(ttl))}
        body = dumps(value).encode()
        return Request("PUT", self._path_of(key), query, context, body, expires_at=header)

    def _parameters(self, *names: str) -> dict[str, str]:
        return {name: self._quorum[name] for name in names if name in self._quorum}

    def _ask(self, request: Request, deadline: float) -> Answer:
        return self._nodes.ask(request, self._timeout_s, deadline)

    def _path_of(self, *key: str) -> str:
        """Returns the path of the bucket, or of a key in it."""
        for name in key:
            _arguments.name("key", name)
        names = [self._name, *key]
        if "" in names:
            raise Refused("the name of a bucket or key cannot be empty", 400, "bad-key")
        return "/v1/kv/" + "/".join(quote(name, safe="") for name in names)

    def _deadline(self) -> float:
        return time.monotonic() + self._timeout_s


def _query(**parameters: object) -> dict[str, str]:
    """Returns the parameters that are set, as text."""
    given = {name: value for name, value in parameters.items() if value not in (None, "")}
    return {name: _text(value) for name, value in given.items()}


def _text(value: object) -> str:
    if isinstance(value, float) and value.is_integer():
        return str(int(value))
    return str(value).lower() if isinstance(value, bool) else str(value)

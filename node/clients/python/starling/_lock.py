"""A lock: a lease in a linearizable bucket that renews itself.

All clients and `starling lock` follow one protocol, which node/docs/locks.md describes.
"""

from __future__ import annotations

import math
import os
import secrets
import threading
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from . import _arguments
from ._entry import Found
from .errors import Locked, LockLost, Refused, StarlingError, Unavailable

if TYPE_CHECKING:
    from .client import Bucket

TTL_MAX_S = 24 * 3600
"""Longest lease. A holder that dies blocks the others for so long."""

RENEW_AT = 1 / 4
"""Part of the TTL after which a lease is renewed."""

LOST_AT = 3 / 4
"""Part of the TTL after which a lease counts as lost. The rest is for clock skew, and to stop."""

REQUEST_TIME = 1 / 5
"""Part of the TTL that one request may take, so that a renewal outlasts a node that hangs."""

REQUEST_MIN_S = 1.0
"""The least time for a request, however little of the wait is left."""

PAUSE_S = 0.05
"""Pause after a request that failed."""

TAKEN_AWAY = "its key was deleted or replaced"


class Lock:
    """A lock that this process has acquired: see `Bucket.lock`. Threads may share it.

    Leaving a `with` block releases it, and raises `LockLost` if it was lost before.
    """

    def __init__(self, lease: _Lease, etag: str, sent_at: float) -> None:
        self.token = int(etag)
        """The fencing token. It is above that of every earlier holder, and never changes."""
        self.lost = threading.Event()
        """Set when the lock is lost, which is before another client can acquire it."""
        self._lease = lease
        self._etag = etag
        self._pid = os.getpid()
        self._mutex = threading.Lock()
        self._releasing = threading.Lock()
        self._lost_at = sent_at + lease.ttl * LOST_AT
        self._cause = "no renewal succeeded in time"
        self._has_ended = threading.Event()
        # A request can block beyond its deadline, as in a name lookup. So the timer has a thread.
        threading.Thread(target=self._expire, daemon=True).start()
        threading.Thread(target=self._renew, args=(sent_at,), daemon=True).start()

    @property
    def held(self) -> bool:
        """True until the lock is lost or released. It reads the clock, so it is right even just
        after a pause. A forked child does not hold its parent's lock."""
        if os.getpid() != self._pid:
            return False
        with self._mutex:
            return self._is_held()

    def check(self) -> None:
        """Raises `LockLost` unless the lock is held."""
        if not self.held:
            cause = self._cause if self.lost.is_set() else "this process does not hold it"
            raise LockLost(f"the lock {self._lease.key} is lost: {cause}")

    def release(self) -> bool:
        """Releases the lock. True if it was held until now. If the store is unavailable, the lease
        is left to expire."""
        if os.getpid() != self._pid:
            return False
        # A second thread's delete would look like another client's.
        with self._releasing:
            with self._mutex:
                was_held = self._is_held()
                self._has_ended.set()
            was_there = self._lease.remove(self._etag)
        if was_held and not was_there:
            self._cause = TAKEN_AWAY
            self.lost.set()
        return was_held and was_there

    def __enter__(self) -> Lock:
        return self

    def __exit__(self, raised: object, *_: object) -> None:
        self.release()
        if raised is None and self.lost.is_set():
            self.check()

    def _is_held(self) -> bool:
        """Needs the mutex. Once this is false it stays so, whatever a late response says."""
        if not self._has_ended.is_set() and time.monotonic() >= self._lost_at:
            self.lost.set()
            self._has_ended.set()
        return not self._has_ended.is_set()

    def _expire(self) -> None:
        while self.held:
            self._has_ended.wait(self._lost_at - time.monotonic())

    def _renew(self, sent_at: float) -> None:
        lease = self._lease
        due = sent_at + lease.ttl * RENEW_AT
        while not self._has_ended.wait(due - time.monotonic()) and self.held:
            sent_at = time.monotonic()
            try:
                renewed = lease.prolong(self._etag)
                # An earlier renewal, whose response was lost, may have changed the ETag.
                etag = renewed or lease.own_etag(lease.read())
            except StarlingError as error:
                self._cause = f"no renewal succeeded in time: {error}"
                due = time.monotonic() + PAUSE_S
                continue
            with self._mutex:
                if not self._is_held():
                    return
                if not etag:
                    self._cause, self._lost_at = TAKEN_AWAY, sent_at
                    self._is_held()
                    return
                self._etag = etag
                if renewed:
                    self._cause = "no renewal succeeded in time"
                    self._lost_at = sent_at + lease.ttl * LOST_AT
                    due = sent_at + lease.ttl * RENEW_AT


def acquire(bucket: Bucket, key: str, ttl: int, wait: float, owner: str) -> Lock:
    """See `Bucket.lock`."""
    ttl = _arguments.ttl(ttl)
    if ttl > TTL_MAX_S:
        cause = f"ttl={ttl} is too long for a lock, which renews itself: give at most {TTL_MAX_S}"
        raise Refused(cause, 400, "bad-parameter")
    lease = _Lease(bucket, key, ttl, owner)
    end = time.monotonic() + wait
    # Without a wait for other holders, a failover gets the time of any other call.
    lease.give_up_at = time.monotonic() + (max(wait, REQUEST_MIN_S) if wait else bucket._timeout_s)
    # One node that hangs must not use up the wait.
    may_fail_over = bucket._nodes.are_several
    # What the key holds; `None`: that is unknown. The first guess is that it is free.
    # A short wait reads first, since it can give a read up at once.
    found: Found | None = None if 0 < wait < bucket._timeout_s else Found([], "")
    while True:
        try:
            found = found or lease.read()
            own = lease.own_etag(found)
            if found.values and not own:
                lease.check_expires(found)
                if time.monotonic() >= end:
                    raise Locked(f"another client holds the lock {key}")
                found = lease.next_after(found, end)
                continue
            # If a create has worked unnoticed, a renewal gives the lease a known start.
            sent_at, found = time.monotonic(), None
            etag = lease.prolong(own) if own else lease.create()
            if etag and time.monotonic() < sent_at + ttl * RENEW_AT:
                lease.give_up_at = math.inf
                return Lock(lease, etag, sent_at)
        except Unavailable as error:
            if error.outcome_unknown:
                # To give up now could leave the lock taken by nobody.
                settled_at = min(time.monotonic(), end) + bucket._timeout_s
                lease.give_up_at = max(lease.give_up_at, settled_at)
            if time.monotonic() >= lease.give_up_at and not may_fail_over:
                raise
            found, may_fail_over = None, False
            time.sleep(PAUSE_S)


class _Lease:
    """The requests for the key of a lock. A random id tells this holder's value from all others."""

    def __init__(self, bucket: Bucket, key: str, ttl: int, owner: str) -> None:
        self.key = key
        self.ttl = ttl
        self.give_up_at = math.inf
        self._bucket = bucket
        self._value = {"lock": secrets.token_hex(16), "owner": owner}
        self._request_s = min(ttl * REQUEST_TIME, bucket._timeout_s)

    def create(self) -> str | None:
        request = self._bucket._put(self.key, self._value, "", self.ttl, None)
        etag = self._bucket._write_if(None, request, self._deadline())
        if etag == "":
            cause = "a lock needs a linearizable bucket, but the response has no ETag"
            raise Refused(cause, 501, "no-conditions")
        return etag

    def prolong(self, etag: str) -> str | None:
        return self._bucket._prolong_if(self.key, etag, self.ttl, self._deadline())

    def read(self) -> Found:
        return self._bucket._read(self.key, self._deadline())

    def next_after(self, found: Found, end: float) -> Found:
        """Waits a while for its turn, and returns what the key holds then."""
        timeout_s = self._time_from(self._bucket._deadline())
        return self._bucket._poll(self.key, found.context, end, timeout_s, "turn") or found

    def own_etag(self, found: Found) -> str | None:
        value = found.values[0] if found.values else None
        is_own = isinstance(value, dict) and value.get("lock") == self._value["lock"]
        return found.etag if is_own else None

    def check_expires(self, found: Found) -> None:
        if found.etag is None:
            cause = f"a lock needs a linearizable bucket, but {self.key} has no ETag"
            raise Refused(cause, 501, "no-conditions")
        if found.expires_at is None:
            cause = f"{self.key} has a value that never expires: delete it, or lock another key"
            raise Refused(cause, 400, "not-a-lock")

    def remove(self, etag: str | None) -> bool:
        """Deletes the key if it has this holder's value. False: that was gone already."""
        may_have_deleted = False
        give_up_at = min(self._bucket._deadline(), time.monotonic() + self.ttl)
        with suppress(Refused):
            while etag and time.monotonic() < give_up_at:
                try:
                    if self._bucket._delete_if(self.key, etag, self._deadline()):
                        return True
                    etag = self.own_etag(self.read())
                except Unavailable as error:
                    may_have_deleted |= error.outcome_unknown
                    time.sleep(PAUSE_S)
        return bool(etag) or may_have_deleted

    def _deadline(self) -> float:
        return time.monotonic() + self._time_from(time.monotonic())

    def _time_from(self, start: float) -> float:
        return min(self._request_s, max(self.give_up_at - start, REQUEST_MIN_S))

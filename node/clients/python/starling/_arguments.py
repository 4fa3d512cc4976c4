"""Checks of arguments, before anything is sent.

A wrong type raises `TypeError`, which names the type and never the value: that may be a token.
A value that a node would refuse is `Refused` here too, with the cause that only the client knows.
"""

from __future__ import annotations

import math
import re
from datetime import datetime
from numbers import Number, Real
from typing import Any

from .errors import Refused

TTL_MAX_S = 100 * 365 * 24 * 3600
"""Longest TTL that a node accepts."""

TIMEOUT_MAX_S = 2_000_000
"""Longest timeout: 23 days. The TypeScript client has the same bound, which timers set."""

_ETAG = re.compile(r'(W/)?"?[0-9]+"?')
"""No context looks like this: each begins with a letter."""


def wrong_type(name: str, value: object, wanted: str) -> TypeError:
    """Makes the error for an argument of another type, which is often in the wrong place."""
    return TypeError(f"{name} must be {wanted}, not {type(value).__name__}")


def name(what: str, value: object) -> None:
    """Checks the name of a bucket or key."""
    if not isinstance(value, (str, bytes, bytearray)):
        raise wrong_type(what, value, "a str")


def text(what: str, value: object) -> None:
    """Checks an optional string."""
    if value is not None and not isinstance(value, str):
        raise wrong_type(what, value, "a str")


def function(what: str, value: object) -> None:
    """Checks a callback."""
    if not callable(value):
        raise wrong_type(what, value, "a function")


def merge(value: object) -> None:
    """Checks an optional merge."""
    if value is not None and not (hasattr(value, "merge") and hasattr(value, "read")):
        raise wrong_type("merge", value, "one of `merges`, or merges.custom(function)")


def time(what: str, value: object) -> None:
    """Checks an optional point in time."""
    if value is not None and not isinstance(value, datetime):
        raise wrong_type(what, value, "a datetime")


def wait(value: Any) -> None:
    """Checks a time to wait, which may be infinite."""
    if isinstance(value, bool) or not isinstance(value, Real):
        raise wrong_type("wait", value, "a number of seconds")
    if not float(value) >= 0:
        raise ValueError(f"wait is {value}: give a number of seconds, at least 0")


def timeout(value: Any) -> None:
    """Checks the time for each call."""
    if isinstance(value, bool) or not isinstance(value, Real):
        raise wrong_type("timeout", value, "a number of seconds")
    if not 0 < float(value) <= TIMEOUT_MAX_S:
        raise ValueError(f"timeout is {value}: give seconds, above 0 and at most {TIMEOUT_MAX_S}")


def ttl(value: object) -> int:
    """Returns a TTL as a whole number. It may come as `60.0` or `"60"`."""
    if isinstance(value, bool) or not isinstance(value, (Number, str)):
        raise wrong_type("ttl", value, "a number of seconds")
    try:
        seconds = float(str(value))
    except ValueError:
        seconds = math.nan
    if math.isnan(seconds):
        raise _refused(f"ttl={value!r:.40} is not a number of seconds")
    if seconds > TTL_MAX_S:
        cause = "is more than 100 years: give seconds from now, not a point in time"
    elif seconds < 1:
        cause = "is too short: give at least 1 second"
    elif not seconds.is_integer():
        cause = "has a fraction: give whole seconds"
    else:
        return int(seconds)
    raise _refused(f"ttl={value} {cause}")


def optional_ttl(value: object) -> int | None:
    """Like `ttl`, but `None` stands for no TTL."""
    return None if value is None else ttl(value)


def context(what: str, value: object) -> None:
    """Checks an optional causal context. Only a node can tell whether it belongs to the key."""
    if value is None:
        return
    if not isinstance(value, str):
        raise wrong_type(what, value, "the context of an entry or a write")
    if _ETAG.fullmatch(value):
        advice = "pass entry.context, or use compare_and_set, compare_and_prolong or "
        cause = f"{what} is an ETag, not a causal context: {advice}compare_and_delete"
        raise Refused(cause, 400, "bad-context")
    if not re.fullmatch("[ -~]*", value):
        raise Refused(f"{what} has characters that no causal context has", 400, "bad-context")


def etag(value: object) -> str:
    """Returns the ETag of a conditional call. Nothing stands for "no condition" there."""
    if value is None:
        cause = "the write that returned it did not apply, or the bucket is not linearizable"
        raise _refused(f"the ETag is None: {cause}")
    if not isinstance(value, str):
        raise _refused(f"the ETag must be a str of digits, not {type(value).__name__}")
    if not (value.isascii() and value.isdigit() and len(value) <= 20 and int(value) < 2**64):
        advice = "pass the digits of entry.etag, not a context or a value"
        raise _refused(f"{value!r:.40} is no ETag of a linearizable bucket: {advice}")
    return value


def _refused(cause: str) -> Refused:
    return Refused(cause, 400, "bad-parameter")

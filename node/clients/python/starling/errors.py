"""What can go wrong.

`Refused` says what is wrong with the request, and nothing was written. After `Unavailable` a write
may have taken effect if `outcome_unknown` is true: read the key before you do it again.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any


class StarlingError(Exception):
    """Any error of this client."""

    def __reduce__(self) -> tuple[Any, ...]:
        # Process pools pickle errors. The default would call `__init__` with the text alone.
        return _restore, (type(self), *self.args), self.__dict__


class NotFound(StarlingError):
    """The key has no value."""

    context = ""
    """A `delete` with this context removes nothing that was written after the read."""


class Conflict(StarlingError):
    """The key has several values, and the caller gave no merge."""

    def __init__(self, text: str, values: Sequence[Any], context: str) -> None:
        super().__init__(text)
        self.values = values
        """All of them."""
        self.context = context
        """A `put` with this context replaces them."""


class Refused(StarlingError):
    """The store does not accept the request, such as one without the right token. The text is the
    store's own, and says what to do. The client itself refuses with status 400."""

    def __init__(self, text: str, status: int, kind: str) -> None:
        super().__init__(text)
        self.status = status
        """HTTP status."""
        self.kind = kind
        """What is wrong in one word, such as `no-right`."""


class Unavailable(StarlingError):
    """Too few nodes answered in time."""

    def __init__(self, text: str, outcome_unknown: bool) -> None:
        super().__init__(text)
        self.outcome_unknown = outcome_unknown
        """True if a write may have taken effect, or may still do so. False: it never will."""


class Locked(StarlingError):
    """Another client held the lock until the time to wait was over."""


class LockLost(StarlingError):
    """The lock is no longer held. Another client may have it."""


def _restore(kind: type[StarlingError], *args: Any) -> StarlingError:
    return kind.__new__(kind, *args)

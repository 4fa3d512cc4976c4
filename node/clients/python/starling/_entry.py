"""What a read returns. Single reads, listings, watches and batches all show a key this way."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any

from .errors import Conflict, NotFound
from .merges import Merge
from .nodes import Answer


@dataclass(frozen=True)
class Entry:
    """A key with its value."""

    key: str
    value: Any
    context: str
    """Stands for what was read. A `put` or `delete` with it replaces exactly that."""
    expires_at: datetime | None = field(default=None, compare=False)
    """When the value expires, in UTC. `None`: never. Merged siblings have the latest expiry."""
    etag: str | None = field(default=None, compare=False)
    """In a linearizable bucket: digits that rise with each write, for `compare_and_set`."""


@dataclass(frozen=True)
class Found:
    """All values of a key, before a merge."""

    values: Sequence[Any]
    context: str
    expires_at: datetime | None = None
    is_lww: bool = False
    etag: str | None = None
    is_linearizable: bool = False

    @staticmethod
    def of_answer(answer: Answer) -> Found:
        """Takes apart the response to a read of one key."""
        one = {"value": answer.body, "expires_at": answer.expires_at, "etag": answer.etag}
        item = one if answer.status == 200 else answer.body
        found = Found.of_item({**item, "context": answer.context}, answer.is_lww)
        return replace(found, is_linearizable=answer.is_linearizable)

    @staticmethod
    def of_item(item: Mapping[str, Any], is_lww: bool = False) -> Found:
        """Takes apart an item of a listing or a batch. Deleted siblings have no value."""
        siblings = [sibling for sibling in item.get("siblings", [item]) if "value" in sibling]
        times = [sibling.get("expires_at") for sibling in siblings]
        expires_at = None
        if times and all(times):
            # These times sort as text.
            expires_at = datetime.fromisoformat(max(times).replace("Z", "+00:00"))
        values = [sibling["value"] for sibling in siblings]
        return Found(values, item.get("context", ""), expires_at, is_lww, item.get("etag"))

    def entry(self, key: str, merge: Merge[Any] | None) -> Entry:
        """Returns one value. Raises `NotFound`, `Conflict`, or what `merge` raises."""
        if not self.values:
            raise not_found(key, self.context)
        if not merge and len(self.values) > 1:
            count = f"{key} has {len(self.values)} values"
            text = f"{count}: give a merge, or write one with their context"
            raise Conflict(text, self.values, self.context)
        value = merge.read(merge.merge(self.values)) if merge else self.values[0]
        return Entry(key, value, self.context, self.expires_at, self.etag)


def not_found(key: str, context: str) -> NotFound:
    """Makes the error for a key without a value."""
    error = NotFound(f"there is no value under {key}")
    error.context = context
    return error

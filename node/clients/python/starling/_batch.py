"""Batches: many operations in few requests, each with a result of its own.

Each operation is retried like a single request. A read goes to the next node after any failure that
may pass. A write does so only if it surely had no effect. One that has a result is not sent again.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Union

from . import _arguments
from ._entry import Entry, Found
from ._json import dumps
from .errors import Refused, StarlingError, Unavailable
from .merges import Merge
from .nodes import Nodes, Request, attempt_time, error_of

OPERATIONS_MAX = 1000
"""Most operations that a node accepts in one request."""

BYTES_MAX = 8 * 1024 * 1024 - len('{"ops":[]}')
"""Most bytes of operations that a node accepts in one request."""


@dataclass(frozen=True)
class Get:
    """A read in a batch. See `Bucket.get`."""

    bucket: str
    key: str
    merge: Merge[Any] | None = None
    after: str = ""


@dataclass(frozen=True)
class Put:
    """A write in a batch. See `Bucket.put`."""

    bucket: str
    key: str
    value: Any
    context: str = ""
    ttl: int | None = None


@dataclass(frozen=True)
class Delete:
    """A delete in a batch. See `Bucket.delete`."""

    bucket: str
    key: str
    context: str = ""


Operation = Union[Get, Put, Delete]
Result = Union[Entry, str, Exception]


class _Task:
    """An operation with its latest outcome: an item of a response, or an error."""

    def __init__(self, operation: Operation) -> None:
        self.operation = operation
        self.is_write = not isinstance(operation, Get)
        self.text = b""
        self.outcome: Mapping[str, Any] | StarlingError = Unavailable(
            "this operation was not sent, since the store is unavailable", False
        )
        try:
            self.text = _encode(operation)
        except Refused as error:
            self.outcome = error

    def may_retry(self) -> bool:
        return isinstance(self.outcome, Unavailable) and not self.outcome.outcome_unknown

    def was_left_out(self) -> bool:
        """True for a read that did not fit in the response."""
        is_full = isinstance(self.outcome, Refused) and self.outcome.kind == "batch-too-large"
        return is_full and not self.is_write

    def result(self) -> Result:
        if isinstance(self.outcome, StarlingError):
            return self.outcome
        if not isinstance(self.operation, Get):
            return str(self.outcome["context"])
        try:
            return Found.of_item(self.outcome).entry(self.operation.key, self.operation.merge)
        except Exception as error:  # noqa: BLE001 - a custom merge may raise anything
            return error


def run(
    nodes: Nodes, operations: Iterable[Operation], query: Mapping[str, str], timeout_s: float
) -> list[Result]:
    """Runs a batch. See `Store.batch`."""
    tasks = [_Task(operation) for operation in operations]
    waiting = deque(task for task in tasks if task.may_retry())
    while waiting:
        part = _take_part(waiting)
        _send(nodes, part, query, timeout_s)
        if all(isinstance(task.outcome, Unavailable) for task in part):
            # Each further part would wait for its own timeout.
            break
        left_out = [task for task in part if task.was_left_out()]
        if len(left_out) < len(part):
            waiting.extend(left_out)
    return [task.result() for task in tasks]


def _take_part(waiting: deque[_Task]) -> list[_Task]:
    """Removes as many operations as fit in one request, and at least one."""
    part = [waiting.popleft()]
    size = len(part[0].text)
    while waiting and len(part) < OPERATIONS_MAX:
        size += len(waiting[0].text) + 1
        if size > BYTES_MAX:
            break
        part.append(waiting.popleft())
    return part


def _send(nodes: Nodes, tasks: Sequence[_Task], query: Mapping[str, str], timeout_s: float) -> None:
    """Sends one part to one node after the other, until nothing is left to retry."""
    deadline = time.monotonic() + timeout_s
    for node in nodes.in_turn(deadline):
        only_reads = not any(task.is_write for task in tasks)
        body = b'{"ops":[' + b",".join(task.text for task in tasks) + b"]}"
        request = Request("POST", "/v1/batch", query, value=body, may_repeat=only_reads)
        try:
            answer = node.ask(request, attempt_time(request, timeout_s, deadline))
            for task, item in zip(tasks, _items(answer.body, len(tasks))):
                task.outcome = error_of(item["status"], item, task.is_write) or item
        except Unavailable as error:
            for task in tasks:
                task.outcome = Unavailable(str(error), error.outcome_unknown and task.is_write)
        except Refused as error:
            for task in tasks:
                task.outcome = error
        tasks = [task for task in tasks if task.may_retry()]
        if not tasks:
            return
        node.rest()


def _items(body: Any, count: int) -> list[Any]:
    items = body.get("results") if isinstance(body, dict) else None
    if not isinstance(items, list) or len(items) != count:
        raise Unavailable("the response does not have one result for each operation", True)
    return items


def _encode(operation: Operation) -> bytes:
    if not isinstance(operation, (Get, Put, Delete)):
        raise TypeError(f"a batch takes Get, Put and Delete, not {type(operation).__name__}")
    _arguments.name("bucket", operation.bucket)
    _arguments.name("key", operation.key)
    fields: dict[str, Any]
    if isinstance(operation, Get):
        _arguments.merge(operation.merge)
        _arguments.context("after", operation.after)
        kind, fields = "get", {"after": operation.after or None}
    else:
        _arguments.context("context", operation.context)
        kind, fields = "delete", {"context": operation.context or None}
        if isinstance(operation, Put):
            kind, fields["ttl"] = "put", _arguments.optional_ttl(operation.ttl)
    fields = {name: field for name, field in fields.items() if field is not None}
    if isinstance(operation, Put):
        fields["value"] = operation.value
    return dumps({kind: {"bucket": operation.bucket, "key": operation.key, **fields}}).encode()

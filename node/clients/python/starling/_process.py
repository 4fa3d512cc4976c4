"""State that a forked child does not inherit."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Generic, TypeVar

T = TypeVar("T")

_forks = 0


def _count_fork() -> None:
    global _forks
    _forks += 1


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_count_fork)


class PerProcess(Generic[T]):
    """One value for each process. It has no lock, since a fork could copy a held one."""

    def __init__(self, create: Callable[[], T]) -> None:
        self._create = create
        self._values: dict[tuple[int, int], T] = {}

    def get(self) -> T:
        """Returns the value of this process, and creates it on first use."""
        # The process id reveals a fork in C code, which runs no hooks. The count reveals a
        # descendant that got the id of a dead ancestor.
        process = (os.getpid(), _forks)
        if process not in self._values:
            self._values.setdefault(process, self._create())
            for ancestor in self._values.copy().keys() - {process}:
                self._values.pop(ancestor, None)
        return self._values[process]

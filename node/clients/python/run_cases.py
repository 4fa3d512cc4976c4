"""Plays the table of cases against a real cluster: `run_cases.py cases.json cluster.json`."""

from __future__ import annotations

import itertools
import json
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from starling import Conflict, Delete, Entry, Get, Put, StarlingError, Store, Unavailable, merges

CALLS = ("get", "expiry", "watch", "put", "prolong", "delete")
LIST_OPTIONS = ("reverse", "start_after", "page_size")


def plain(value: Any) -> Any:
    """Returns what the application sees as JSON."""
    return sorted(value) if isinstance(value, set) else value


def changed(value: Any, change: Any) -> Any:
    """Returns `value` with a change of the table."""
    if isinstance(value, int):
        return value + change
    removed = {name for name, new in change.items() if new is None}
    if isinstance(value, set):
        return (value | change.keys()) - removed
    return {name: new for name, new in {**value, **change}.items() if name not in removed}


def check(expected: Any, found: Any) -> None:
    if expected != found:
        raise AssertionError(f"expected {expected}, found {found}")


def merge_case(case: dict[str, Any]) -> None:
    merge = getattr(merges, case["merge"])
    for values in itertools.permutations(case["values"]):
        try:
            merged = merge.merge(values * 2)
        except ValueError as error:
            assert case["fails"] in str(error)
            continue
        check(case["gives"], merged)
        check(case["reads"], plain(merge.read(merged)))


class Player:
    """Plays the steps of one case."""

    def __init__(self, case: dict[str, Any], cluster: dict[str, Any]) -> None:
        nodes = case.get("nodes", ["first", "second", "third"])
        token = case.get("token", "all")
        self.store = Store(
            [cluster["nodes"][name] for name in nodes],
            token=cluster["tokens"].get(token, token),
            authority=cluster["authority"],
            timeout=case.get("timeout", 10),
        )
        self.name = case.get("bucket", "python")
        self.quorum = case.get("quorum", {})
        self.bucket = self.store.bucket(self.name, **self.quorum)
        self.case = case
        self.contexts: dict[str, str] = {}
        self.last: Any = None

    def play(self, step: dict[str, Any]) -> None:
        self.expect(step, lambda: self.call(step))

    def expect(self, step: dict[str, Any], call: Callable[[], Any]) -> None:
        try:
            found = call()
        except StarlingError as error:
            expected = step.get("fails", {})
            check(expected.get("error"), type(error).__name__)
            assert expected.get("says", "") in str(error), error
            if isinstance(error, Unavailable):
                check(expected["outcome_unknown"], error.outcome_unknown)
            if isinstance(error, Conflict):
                check(expected["values"], sorted(error.values))
                self.remember(step, error.context)
            return
        assert "fails" not in step, f"it gives {found}"
        check(step.get("gives"), plain(found))

    def call(self, step: dict[str, Any]) -> Any:
        merge: Any = getattr(merges, step["merge"]) if "merge" in step else None
        if "update" in step:
            first = iter(step.get("first", []))

            def change(value: Any) -> Any:
                for other in step.get("meanwhile", first):
                    self.play(other)
                return changed(value, step["change"])

            return self.bucket.update(self.key(step["update"]), change, merge)
        if "batch" in step:
            results = self.store.batch(map(self.operation, step["batch"]), **self.quorum)
            check(len(step["batch"]), len(results))
            for one, result in zip(step["batch"], results):
                self.expect(one, partial(self.show, one, result))
            return None
        if "list" in step or "keys" in step:
            options = {name: step[name] for name in LIST_OPTIONS if name in step}
            prefix = step.get("list", step.get("keys"))
            entries = self.bucket.list(*([prefix] if prefix else []), **options)
            if "keys" in step:
                return [entry.key for entry in entries]
            return {entry.key: entry.value for entry in entries}
        key, context = self.key_of(step), self.context_of(step)
        if "watch" in step:
            with ThreadPoolExecutor() as pool:
                wait = step.get("wait", 60)
                watch = pool.submit(self.bucket.watch, key, merge, after=context, wait=wait)
                for other in step.get("meanwhile", []):
                    self.play(other)
                entry = watch.result()
            return self.show(step, entry) if entry else "no news"
        if "put" in step:
            expiry = {"expires_at": self.last.expires_at} if "expires" in step else {}
            written = self.bucket.put(key, step["value"], context, ttl=step.get("ttl"), **expiry)
            return self.show(step, written)
        if "prolong" in step:
            return self.show(step, self.bucket.prolong(key, step["ttl"], context))
        if "delete" in step:
            return self.bucket.delete(key, context)
        return self.show(step, self.bucket.get(key, merge, after=context))

    def operation(self, step: dict[str, Any]) -> Get | Put | Delete:
        key, context = self.key_of(step), self.context_of(step)
        if "put" in step:
            return Put(self.name, key, step["value"], context, step.get("ttl"))
        if "delete" in step:
            return Delete(self.name, key, context)
        return Get(self.name, key, getattr(merges, step.get("merge", ""), None), context)

    def show(self, step: dict[str, Any], result: Entry | str | Exception) -> Any:
        """Returns a result as the table has it."""
        if isinstance(result, Exception):
            raise result
        if isinstance(result, str):
            return self.remember(step, result)
        check(self.key_of(step), result.key)
        self.remember(step, result.context)
        self.last = result
        if "expiry" in step:
            return result.expires_at and round((result.expires_at.timestamp() - time.time()) / 3600)
        return result.value

    def remember(self, step: dict[str, Any], context: str) -> None:
        self.contexts[step.get("as", "of the last step")] = context
        self.contexts["of the last step"] = context

    def context_of(self, step: dict[str, Any]) -> str:
        name = step.get("context", step.get("after", ""))
        return self.contexts.get(name, name)

    def key_of(self, step: dict[str, Any]) -> str:
        return self.key(next(step[call] for call in CALLS if call in step))

    def key(self, name: str) -> str:
        """Each case has keys of its own."""
        is_whole = name.startswith("{") or "bucket" in self.case
        return name if is_whole else f"{self.case['case']}/{name}"


def count_together(together: dict[str, Any], cluster: dict[str, Any]) -> None:
    """Counts one key up, as the clients for other languages do now."""

    def write(_: int) -> None:
        store = Store(
            [cluster["nodes"][name] for name in ("first", "second", "third")],
            token=cluster["tokens"]["all"],
            authority=cluster["authority"],
            timeout=60,
        )
        for _ in range(together["times"]):
            store.bucket("shared").update("count", lambda count: count + 1, merges.counter)

    with ThreadPoolExecutor(together["writers"]) as pool:
        list(pool.map(write, range(together["writers"])))


def main() -> None:
    table, cluster = (json.loads(Path(file).read_text("utf-8")) for file in sys.argv[1:])
    for case in table["merges"]:
        merge_case(case)
    for case in table["cases"]:
        player = Player(case, cluster)
        for step in case["steps"]:
            try:
                player.play(step)
            except Exception as error:
                raise AssertionError(f"{case['case']}: {json.dumps(step):.500}") from error
    count_together(table["together"], cluster)


main()

"""Tests against the node at `NODE_URL`, which has the buckets `lww` and `cas` (linearizable)."""

from __future__ import annotations

import copy
import http.client
import json
import multiprocessing
import os
import pickle
import socket
import threading
import unittest
from contextlib import closing
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any
from unittest import mock
from uuid import uuid4

from starling import (
    Delete,
    Entry,
    Get,
    Locked,
    LockLost,
    NotFound,
    Put,
    Refused,
    Store,
    Unavailable,
    merges,
)

URL = os.environ["NODE_URL"]


class ClientTest(unittest.TestCase):
    def setUp(self) -> None:
        self.name = uuid4().hex
        self.store = Store([URL], timeout=90)
        self.bucket = self.store.bucket(self.name)

    def raw(self, method: str, key: str, text: str = "") -> tuple[str, str | None]:
        """Returns the body and the expiry of a response, without the client."""
        with closing(http.client.HTTPConnection(URL.removeprefix("http://"))) as connection:
            connection.request(method, f"/v1/kv/{self.name}/{key}", text.encode())
            response = connection.getresponse()
            self.assertEqual(response.status, 200)
            return response.read().decode(), response.getheader("Expires-At")

    def count(self, ttl: int | None = None) -> str | None:
        self.bucket.update("n", lambda n: n + 1, merges.counter, ttl=ttl)
        return self.raw("GET", "n")[1]

    def test_forked_workers_read_their_own_keys_and_all_count(self) -> None:
        fork = multiprocessing.get_context("fork")
        all_have_read = fork.Barrier(4, timeout=60)

        def add(count: int) -> int:
            all_have_read.wait()
            return count + 1

        def work(key: str) -> None:
            found = {self.bucket.get(key).value for _ in range(25)}
            self.bucket.update("n", add, merges.counter)
            self.assertEqual(found, {key})

        for key in "abcd":
            self.bucket.put(key, key)
        self.count()
        workers = [fork.Process(target=work, args=(key,)) for key in "abcd"]
        for worker in workers:
            worker.start()
        for worker in workers:
            worker.join()
        self.assertEqual([worker.exitcode for worker in workers], [0] * 4)
        self.assertEqual(self.bucket.get("n", merges.counter).value, 5)

    def test_update_keeps_other_fields(self) -> None:
        table = json.loads((Path(__file__).parents[1] / "values.json").read_text("utf-8"))
        more = ["-0", "7" * 5000, "[" * 4000 + '{"a":1e400,"b":"]"}' + "]" * 4000]
        texts = table["everywhere"] + table["beyond_serde_json"] + more
        for index, text in enumerate(texts):
            key = f"{{t}}{index}"
            field = f'"odd":{{"value":{text},"version":[1,"a"]}}'
            self.raw("PUT", key, f"{{{field}}}")
            self.bucket.update(key, lambda fields: {**fields, "other": 1}, merges.map)
            self.assertIn(field, self.raw("GET", key)[0])
        self.assertEqual(len(list(self.bucket.list("{t}", merges.map))), len(texts))
        entries = self.store.batch(Get(self.name, f"{{t}}{index}") for index in range(len(texts)))
        values = [entry.value for entry in entries if isinstance(entry, Entry)]
        self.store.batch(Put(self.name, str(index), value) for index, value in enumerate(values))
        for index, text in enumerate(texts):
            self.assertIn(f'"value":{text},', self.raw("GET", str(index))[0])

    def test_copied_numbers_keep_their_digits(self) -> None:
        self.raw("PUT", "k", "[0.1234567890123456789012]")
        self.bucket.put("k", copy.deepcopy(self.bucket.get("k").value), "*")
        self.assertEqual(self.raw("GET", "k")[0], "[0.1234567890123456789012]")

    def test_what_cannot_be_read_again_is_not_stored(self) -> None:
        cycle: list[Any] = []
        cycle.append(cycle)
        for value in [float("nan"), [float("inf")], {1: "a", "1": "b"}, cycle]:
            self.assertRaises(ValueError, self.bucket.put, "{t}", value)
        self.assertRaises(TypeError, self.bucket.update, "{t}", lambda _: {1}, merges.set)
        cart = {"milk": float("nan")}
        self.assertRaises(ValueError, self.bucket.update, "{t}", lambda _: cart, merges.cart)
        puts = [Put(self.name, "{t}", 1), Put(self.name, "{t}", cart)]
        self.assertRaises(ValueError, self.store.batch, puts)
        self.assertEqual(list(self.bucket.list("{t}")), [])

    def test_batch_of_over_8_mib_is_split(self) -> None:
        # The node refuses each value, and not the request.
        results = self.store.batch([Put(self.name, "k", "ü" * (2 << 20))] * 2)
        self.assertEqual([getattr(one, "kind", one) for one in results], ["pair-too-large"] * 2)

    def test_expiry_may_be_in_any_time_zone(self) -> None:
        end = datetime(2090, 1, 31, 12, 0, 0, 5000, timezone(timedelta(hours=2)))
        self.bucket.put("k", 1, expires_at=end)
        self.assertEqual(self.raw("GET", "k")[1], "2090-01-31T10:00:00.005Z")
        self.assertEqual([entry.expires_at for entry in self.bucket.list()], [end])

    def test_listing_goes_on_after_an_odd_key(self) -> None:
        self.bucket.put("{t}a", "no counter")
        self.bucket.put("{t}b", {"a": 2})
        listing = self.bucket.list("{t}", merges.counter)
        self.assertEqual(next(listing).value, 2)
        self.assertRaises(ValueError, next, listing)
        failed: dict[str, Exception] = {}
        listing = self.bucket.list("{t}", merges.counter, on_error=failed.setdefault)
        self.assertEqual([entry.key for entry in listing], ["{t}b"])
        self.assertEqual(list(failed), ["{t}a"])

    def test_update_keeps_the_latest_expiry(self) -> None:
        expires_at = self.count(ttl=9000)
        self.assertEqual(self.count(), expires_at)
        self.bucket.put("n", {"a": 1}, ttl=5000)
        self.assertEqual(self.count(), expires_at)
        self.assertNotIn(self.count(ttl=20_000), [expires_at, None])
        self.bucket.put("n", {"b": 1})
        self.assertIsNone(self.count())

    def test_update_refuses_an_lww_bucket(self) -> None:
        with self.assertRaisesRegex(Refused, "last-write-wins") as refused:
            self.store.bucket("lww").update(self.name, lambda n: n + 1, merges.counter)
        from_worker = pickle.loads(pickle.dumps(refused.exception))
        self.assertEqual(from_worker.kind, "lww-bucket")
        self.assertEqual(str(from_worker), str(refused.exception))

    def test_context_of_a_missing_key_deletes_nothing_later(self) -> None:
        self.bucket.delete("k", self.bucket.put("k", 1))
        with self.assertRaises(NotFound) as missing:
            self.bucket.get("k")
        self.bucket.put("k", 2)
        self.bucket.delete("k", missing.exception.context)
        self.assertEqual(self.bucket.get("k").value, 2)

    def test_token_is_trimmed_and_in_no_error(self) -> None:
        Store([URL], token="hunter2\r\n", timeout=90).bucket(self.name).put("k", 1)
        for url, token in [(URL, "hunter2\nx"), (URL, "hunter2…"), ("starling_access_hunter2", "")]:
            with self.assertRaises(ValueError) as refused:
                Store([url], token=token).bucket(self.name).get("k")
            self.assertNotIn("hunter2", repr(refused.exception))

    def test_token_goes_to_no_other_machine_in_plaintext(self) -> None:
        for url in ["http://localhost:1", "http://[::1]:1", "https://kv.example"]:
            Store([url], token="hunter2")
        for url in ["http://kv.example:1", "http://127.0.0.1.example:1"]:
            with self.assertRaisesRegex(ValueError, "plaintext"):
                Store([URL, url], token="hunter2")
            Store([url])
            with mock.patch.dict("os.environ", STARLING_SECURITY__TLS="none"):
                Store([url], token="hunter2")

    def test_misplaced_arguments_raise_and_write_nothing(self) -> None:
        keys: Any = self.bucket
        store: Any = self.store
        context = keys.put("k", 1)
        for call in [
            lambda: keys.put("k", 2, 30),
            lambda: keys.put("k", 2, expires_at=0),
            lambda: keys.put("k", 2, ttl=timedelta(seconds=30)),
            lambda: keys.put(None, 2),
            lambda: keys.get("k", context),
            lambda: keys.watch("k", context),
            lambda: next(keys.follow("k", context)),
            lambda: next(keys.list("", max)),
            lambda: next(keys.list(merges.counter)),
            lambda: keys.update("k", merges.counter, abs),
            lambda: keys.update("k", abs, 0),
            lambda: keys.prolong("k", context, 30),
            lambda: keys.delete("k", 0),
            lambda: keys.lock("k", wait=None),
            lambda: store.batch([Delete(self.name, "k"), Put(self.name, "k", 2, 30)]),
            lambda: store.batch([Get(self.name, "k", context)]),
            lambda: Store([URL], timeout=None),
        ]:
            self.assertRaises(TypeError, call)
        self.assertEqual(keys.get("k"), Entry("k", 1, context))

    def test_refusals_name_their_cause(self) -> None:
        for ttl in [60.0, "60"]:
            self.bucket.put("k", 1, "*", ttl=ttl)
            self.assertIsNotNone(self.bucket.get("k").expires_at)
        for ttl, cause in [(1.5, "fraction"), ("", "not a number"), (-1, "at least 1")]:
            self.assertRaisesRegex(Refused, cause, self.bucket.put, "k", 1, ttl=ttl)
        keys = self.store.bucket("cas")
        for etag, cause in [(None, "is None"), ("", "no ETag"), ("*", "no ETag"), (7, "not int")]:
            self.assertRaisesRegex(Refused, cause, keys.compare_and_set, self.name, etag, 1)
            self.assertRaisesRegex(Refused, cause, keys.compare_and_prolong, self.name, etag, 1)
            self.assertRaisesRegex(Refused, cause, keys.compare_and_delete, self.name, etag)

    def test_lock_excludes_and_reports_its_loss(self) -> None:
        locks = self.store.bucket("cas")
        self.assertRaisesRegex(Refused, "linearizable", self.bucket.lock, "k")
        with self.assertRaisesRegex(LockLost, "deleted"), locks.lock(self.name, ttl=4) as lock:
            self.assertRaises(Locked, locks.lock, self.name, wait=0)
            self.assertRaises(Locked, locks.lock, self.name, wait=0.2)
            child = multiprocessing.get_context("fork").Process(target=lock.release)
            child.start()
            child.join()
            self.assertEqual(set(locks.get(self.name).value), {"lock", "owner"})
            locks.put(self.name, "another")
            self.assertTrue(lock.lost.wait(60))
        self.assertRaisesRegex(Refused, "never expires", locks.lock, self.name)

    def test_release_finds_that_another_has_taken_the_lock(self) -> None:
        locks = self.store.bucket("cas")
        with self.assertRaisesRegex(LockLost, "deleted"), locks.lock(self.name, ttl=600) as lock:
            locks.delete(self.name)
            successor = locks.lock(self.name, ttl=600)
            self.assertFalse(lock.release())
        self.assertTrue(successor.release())

    def test_follow_goes_on_after_a_conflict(self) -> None:
        self.bucket.put("k", 1)
        self.bucket.put("k", 2)
        states = self.bucket.follow("k", on_error=lambda e: self.bucket.put("k", 3, e.context))
        self.assertEqual(next(states).value, 3)

    def test_truncated_response_is_no_value(self) -> None:
        def respond(server: socket.socket) -> None:
            with server.accept()[0] as connection:
                connection.recv(4096)
                connection.sendall(b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\n12")

        with socket.create_server(("127.0.0.1", 0)) as server:
            threading.Thread(target=respond, args=(server,), daemon=True).start()
            store = Store([f"http://127.0.0.1:{server.getsockname()[1]}"], timeout=0.9)
            self.assertRaises(Unavailable, store.bucket("b").get, "k")


if __name__ == "__main__":
    unittest.main()

"""Both sides of each exemption."""

import unittest
from unittest.mock import patch

import ledger

KEY = ("b", "k")
WRITE = {"bucket": "b", "key": "k", "began": 10, "at": 11, "acks": 2, "ttl": None}


def replaced(node, at=20, snapshot_at=0):
    return {"node": node, "at": at, "snapshot_at": snapshot_at}


def verdict(values, *replacement, quarantined=(), **more):
    """What a read from 50 s to 51 s counts as."""
    entries = {"write": [WRITE], "replacement": replacement, **more}
    with patch("ledger.entries", lambda kind: entries.get(kind, [])):
        fields = ledger.judge({KEY: values}, 50, 51, set(quarantined))
    return next(iter(fields["exempt"]), "ok" if fields["condition"] else "wrong")


class Exemptions(unittest.TestCase):
    def test_a_write_is_lost_only_with_all_its_acked_copies(self):
        one = replaced("a")
        for other, expected in [
            (replaced("b"), "copies-lost"),
            (replaced("a", at=30), "wrong"),
            (replaced("b", at=10), "wrong"),
            (replaced("b", at=51), "wrong"),
            (replaced("b", snapshot_at=10), "copies-lost"),
            (replaced("b", snapshot_at=11), "wrong"),
        ]:
            self.assertEqual(verdict({}, one, other), expected, other)
        self.assertEqual(verdict({"invented": None}, one, replaced("b")), "wrong")
        later = replaced("b", snapshot_at=11)
        self.assertEqual(verdict({}, one, later, ring=[{"at": 19}]), "copies-lost")
        self.assertEqual(verdict({}, one, later, ring=[{"at": 20}]), "wrong")

    def test_the_quarantine_must_have_that_key(self):
        self.assertEqual(verdict({}, quarantined=[KEY]), "quarantined")
        self.assertEqual(verdict({}, quarantined=[("b", "other")]), "wrong")

    def test_only_a_replaced_directory_undoes_a_delete(self):
        deleted = {"deleting": [WRITE], "deleted": [WRITE]}
        self.assertEqual(verdict({}, **deleted), "ok")
        self.assertEqual(verdict({"k": None}, replaced("a", at=10), **deleted), "wrong")
        self.assertEqual(verdict({"k": None}, replaced("a"), **deleted), "restored-after-delete")

    def test_a_lifetime_is_not_shortened_or_dropped(self):
        write = [{**WRITE, "ttl": 3650}]
        self.assertEqual(verdict({"k": "1970-01-01T01:00:01Z"}, write=write), "ok")
        self.assertEqual(verdict({"k": "1970-01-01T01:00:00Z"}, write=write), "wrong")
        self.assertEqual(verdict({"k": None}, write=write), "wrong")


if __name__ == "__main__":
    unittest.main()

"""Both sides of each exemption."""

import unittest
from unittest.mock import patch

import ledger

KEY = ("b", "k")
WRITE = {"bucket": "b", "key": "k", "began": 10, "at": 11, "acks": 2, "ttl": None}


def replaced(node, at=20, snapshot_at=0):
    return {"node": node, "at": at, "snapshot_at": snapshot_at, "snapshot_end": snapshot_at}


def well(at, ring=1):
    return {"at": at, "ring": ring}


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

    def test_a_copy_that_was_rebuilt_counts_again(self):
        both = replaced("a"), replaced("b", at=30)
        for at, expected in [(19, "copies-lost"), (25, "wrong"), (31, "copies-lost")]:
            self.assertEqual(verdict({}, *both, well=[well(at)]), expected, at)
        during_rebuild = replaced("a", at=31, snapshot_at=21)
        self.assertEqual(verdict({}, *both, during_rebuild, well=[well(25)]), "copies-lost")

    def test_a_ring_change_that_has_ended_moves_no_later_write(self):
        both = replaced("a"), replaced("b", snapshot_at=11)
        for first, expected in [
            (well(9, 3), "wrong"),
            (well(10, 3), "copies-lost"),
            (well(9, None), "copies-lost"),
            (well(9, 1), "copies-lost"),
        ]:
            wells = [first, well(50, 3)]
            self.assertEqual(verdict({}, *both, ring=[{"at": 5}], well=wells), expected, first)

    def test_a_delete_is_undone_only_without_an_intact_replica(self):
        delete = {**WRITE, "began": 14, "at": 15}
        deleted = {"deleting": [delete], "deleted": [delete]}
        self.assertEqual(verdict({}, **deleted), "ok")
        old, new = replaced("a", snapshot_at=12), replaced("b", at=30, snapshot_at=16)
        for replacements, wells, expected in [
            ([old], [], "wrong"),
            ([old, replaced("a", at=30)], [], "wrong"),
            ([old, new], [], "restored-after-delete"),
            ([old, new], [well(25)], "wrong"),
            ([replaced("b", at=13), old], [], "restored-after-delete"),
            ([replaced("b", at=13), replaced("a", snapshot_at=10)], [], "wrong"),
            ([replaced("a", at=13, snapshot_at=12), replaced("b")], [], "wrong"),
            ([replaced("a"), replaced("b")], [], "copies-lost"),
        ]:
            got = verdict({"k": None}, *replacements, well=wells, **deleted)
            self.assertEqual(got, expected, replacements)
        self.assertEqual(verdict({"invented": None}, old, new, **deleted), "wrong")

    def test_a_lifetime_is_not_shortened_or_dropped(self):
        write = [{**WRITE, "ttl": 3650}]
        self.assertEqual(verdict({"k": "1970-01-01T01:00:01Z"}, write=write), "ok")
        self.assertEqual(verdict({"k": "1970-01-01T01:00:00Z"}, write=write), "wrong")
        self.assertEqual(verdict({"k": None}, write=write), "wrong")


if __name__ == "__main__":
    unittest.main()

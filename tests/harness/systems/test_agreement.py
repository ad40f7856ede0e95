"""The comparison behind the built-in assertion `replicas agree`."""

from __future__ import annotations

import pytest

from rashomon.systems import agreement
from rashomon.systems.agreement import ReplicaDigest, find_difference

CURRENT = ReplicaDigest("index 9", {"hash": 1})
DIVERGED = ReplicaDigest("index 9", {"hash": 2})
BEHIND = ReplicaDigest("index 8", {"hash": 3})


@pytest.mark.parametrize(
    ("responses", "differs"),
    [
        ([CURRENT], False),
        ([DIVERGED], True),
        ([BEHIND, DIVERGED], True),
        ([DIVERGED, CURRENT], False),
        ([ReplicaDigest("index 9", {"another hash": 2})], False),
    ],
)
def test_only_a_lasting_difference_at_the_same_position_counts(monkeypatch, responses, differs):
    monkeypatch.setattr(agreement, "CATCH_UP_SECONDS", 60 if differs else 0)
    monkeypatch.setattr(agreement, "CONFIRMATION_SECONDS", 0)
    monkeypatch.setattr(agreement, "POLL_SECONDS", 0)
    remaining = iter(responses)

    def read(host):
        if host == "n3":
            raise ConnectionRefusedError
        return CURRENT if host == "n1" else next(remaining, responses[-1])

    assert find_difference(read, ["n1", "n2", "n3"]) == "at index 9, the hash is 1 on n1 and 2 on n2" * differs


def test_replicas_at_different_positions_prove_nothing(monkeypatch):
    monkeypatch.setattr(agreement, "CATCH_UP_SECONDS", 0)
    with pytest.raises(RuntimeError, match="no two replicas"):
        find_difference({"n1": CURRENT, "n2": BEHIND}.get, ["n1", "n2"])


def test_a_single_response_proves_nothing():
    with pytest.raises(RuntimeError, match="no two replicas"):
        find_difference({"n1": CURRENT}.__getitem__, ["n1", "n2"])

"""The replica monitor keeps track of an external system's leaders for the clients."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest

from rashomon.harness.engine.monitor import Leaders, monitor_replicas, simultaneous_leaders
from tests.support.fake_cluster import FakeCluster


class SilentHistory:
    def now(self) -> int:
        return 0


def reject(samples: Sequence[Any]) -> None:
    raise OSError("the disk is full")


def test_leaders_are_known_before_the_first_sample_and_followed_on_a_full_disk() -> None:
    cluster = FakeCluster(3, leader="n2")
    cluster.deaths = list  # type: ignore[attr-defined]
    leaders = Leaders(cluster)
    assert leaders() == ["n2"]
    monitoring = monitor_replicas(cluster, SilentHistory(), reject, leaders=leaders)  # type: ignore[arg-type]
    next(monitoring)
    cluster.roles.update(n1="leader", n2="follower")
    monitoring.send(False)
    assert (leaders(), leaders.possible_hidden_leader()) == (["n1"], None)
    cluster.kill("n1")
    monitoring.send(False)
    assert (leaders(), leaders.possible_hidden_leader()) == ([], "n1")


@pytest.mark.parametrize(
    ("rounds", "term", "leaders"),
    [
        (["n1 n2 n3"] * 3, None, ["n1", "n2", "n3"]),
        (["n1 n3", "n3", "n1 n3", "n1 n3"], None, ["n1", "n3"]),
        (["n1 n2 n3", *["n3 -n1 -n2"] * 9], None, ["n1", "n2", "n3"]),
        (["n1", "n1", "n1 n2", "n2", "n2"], None, []),
        (["n1 n2 n3"] * 3, "3.n1", []),
        ([""] * 3, None, []),
        ([], None, []),
    ],
    ids=[
        "all",
        "two, for most of the time",
        "all, but mostly down",
        "one after the other",
        "with terms",
        "none",
        "no samples",
    ],
)
def test_several_leaders_are_noted_unless_one_replaces_the_other(
    rounds: Sequence[str], term: str | None, leaders: list[str]
) -> None:
    samples = [
        {
            "replica": replica,
            "role": None if f"-{replica}" in leading else "one",
            "leader": replica if replica in leading.split() else None,
            "term": term,
        }
        for leading in rounds
        for replica in ("n1", "n2", "n3")
    ]
    assert simultaneous_leaders(samples) == leaders

"""Majorities of members, compared with every subset."""

from __future__ import annotations

import itertools
import random

from rashomon.node.members import Members


def subsets(names):
    return [set(some) for size in range(len(names) + 1) for some in itertools.combinations(names, size)]


def test_any_two_majorities_share_a_member():
    for size in range(1, 6):
        names = [f"n{number}" for number in range(1, size + 1)]
        members = Members(names)
        agreeing = [some for some in subsets(names) if members.agree(some)]
        assert min(map(len, agreeing)) == members.majority
        assert all(majority & other for majority in agreeing for other in agreeing)


def test_two_groups_agree_only_together():
    old, new = ["n1", "n2", "n3"], ["n3", "n4", "n5", "n6"]
    both = Members(old, new)
    for some in subsets(sorted({*old, *new})):
        assert both.agree(some) == (Members(old).agree(some) and Members(new).agree(some))
    assert list(both) == ["n1", "n2", "n3", "n4", "n5", "n6"]
    assert "n5" in both
    assert "n7" not in both


def test_the_value_that_a_majority_has_reached():
    rng = random.Random(1)
    names = [f"n{number}" for number in range(1, 7)]
    for _ in range(2_000):
        groups = [rng.sample(names, rng.randint(1, 6)) for _ in range(rng.randint(1, 2))]
        members, values = Members(*groups), {name: rng.randint(0, 5) for name in names}
        reached = [value for value in range(6) if members.agree({name for name in names if values[name] >= value})]
        assert members.reached(values) == max(reached), (groups, values)


def test_members_are_sorted_by_number():
    assert list(Members(["n10", "n2", "n1"])) == ["n1", "n2", "n10"]
    assert Members(["n1", "n2"]) == Members(["n2", "n1"])
    assert len({Members(["n1", "n2"]), Members(["n2", "n1"])}) == 1

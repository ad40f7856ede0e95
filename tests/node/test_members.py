"""Majorities of members, compared with every subset."""

from __future__ import annotations

import itertools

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


def test_members_are_sorted_by_number():
    assert list(Members(["n10", "n2", "n1"])) == ["n1", "n2", "n10"]
    assert Members(["n1", "n2"]) == Members(["n2", "n1"])
    assert len({Members(["n1", "n2"]), Members(["n2", "n1"])}) == 1

"""The invariants of two-phase commit across groups, each with a log entry or message that violates it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import pytest

from rashomon.harness.invariants.invariants import InvariantsContext
from rashomon.harness.invariants.partitioned import (
    ALL_YES,
    DECIDED_FIRST,
    LOCKS_KEPT,
    ONCE,
    ONE_DECISION,
    ONE_GROUP,
    PartitionedInvariants,
)
from rashomon.node.machines.transactions import Transactions
from rashomon.node.protocols.partitioned.placement import share_of
from rashomon.node.protocols.partitioned.protocol import Partitioned, PartitionedOptions

GROUPS = {"map": ["n1"], "group 1": ["n2"], "group 2": ["n3"]}
GROUP_1_KEY, GROUP_2_KEY = "a", "b"
"""A key of group 1 and a key of group 2."""
NAME = "c/1 of group 1"
STEPS = [["w", GROUP_1_KEY, 1], ["w", GROUP_2_KEY, 1]]
REQUEST = {"client": "c", "sequence": 1}


class Entries:
    """Builds entries of the groups' logs, in the form in which the invariants receive them."""

    def __init__(self) -> None:
        self.violated: list[str] = []
        replicas = ("n1", "n2", "n3")
        context = InvariantsContext(
            Partitioned,
            Transactions,
            PartitionedOptions(),
            replicas,
            replicas,
            lambda invariant, sentence, *replicas: self.violated.append(invariant),
            lambda replica, state: None,
        )
        self.invariants = PartitionedInvariants(context)
        self.invariants.on_start("n1", [{"type": "started", "number": 1, "groups": GROUPS}])

    def add(self, group: str, f: str, result: Any, **value: Any) -> Entries:
        self.invariants.on_entry(group, f, value, result, is_new=True)
        return self

    def begin(self) -> Entries:
        parts = {"group 1": [0], "group 2": [1]}
        return self.add("group 1", "begin", ["begun"], **REQUEST, steps=STEPS, parts=parts)

    def lock(self) -> Entries:
        return self.add("group 2", "lock", ["yes", [STEPS[1]]], transaction=NAME, **REQUEST, steps=[STEPS[1]])

    def decide(self, commit: bool = True) -> Entries:
        outcome = ["ok", STEPS] if commit else ["fail", "a reason"]
        result = ["decided", commit, outcome]
        return self.add("group 1", "decide", result, transaction=NAME, commit=commit, outcome=outcome)

    def finish(self, commit: bool = True) -> Entries:
        return self.add("group 2", "finish", ["finished"], transaction=NAME, **REQUEST, commit=commit, outcome=None)

    def run(self, group: str, steps: Sequence[Any], client: str = "d") -> Entries:
        return self.add(group, "run", ["ok", steps], client=client, sequence=1, steps=steps)

    def broadcast_decision(self, commit: bool) -> Entries:
        message: Mapping[str, Any] = {"type": "finish", "value": {"transaction": NAME, "commit": commit}}
        self.invariants.on_message("n2", "n3", "finish", dict(message))
        return self


def test_a_transaction_over_two_groups_keeps_all_invariants() -> None:
    entries = (
        Entries().begin().lock().decide().broadcast_decision(True).finish().run("group 2", [["r", GROUP_2_KEY, 1]])
    )
    entries.add("group 2", "give", ["given", {}], number=1, shares=[share_of(GROUP_2_KEY)])
    entries.add("group 1", "take", ["taken"], number=1, shares=[share_of(GROUP_2_KEY)]).run(
        "group 1", [["r", GROUP_2_KEY, 1]], "e"
    )
    assert entries.violated == []


@pytest.mark.parametrize(
    ("entries", "violated"),
    [
        (Entries().begin().lock().decide().finish(False), ONE_DECISION),
        (Entries().begin().lock().decide().decide(False), ONE_DECISION),
        (Entries().begin().lock().broadcast_decision(True), DECIDED_FIRST),
        (Entries().begin().decide(), ALL_YES),
        (Entries().begin().lock().run("group 2", [["r", GROUP_2_KEY, None]]), LOCKS_KEPT),
        (Entries().begin().lock().decide().run("group 2", [["w", GROUP_2_KEY, 2]]), LOCKS_KEPT),
        (Entries().begin().add("group 1", "give", ["given", {}], number=1, shares=[share_of(GROUP_1_KEY)]), LOCKS_KEPT),
        (Entries().run("group 1", [["r", GROUP_2_KEY, None]]), ONE_GROUP),
        (Entries().add("group 1", "take", ["taken"], number=1, shares=[share_of(GROUP_2_KEY)]), ONE_GROUP),
        (Entries().begin().lock().decide().run("group 1", [["w", GROUP_1_KEY, 1]], "c"), ONCE),
    ],
)
def test_entries_that_violate_an_invariant(entries: Entries, violated: str) -> None:
    assert entries.violated == [violated]

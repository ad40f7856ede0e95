"""The invariant checker: the allowed sequences of each kind of observation, and the message for each violation."""

from __future__ import annotations

import pytest
from inline_snapshot import snapshot

from rashomon.harness.invariants.observations import InvariantChecker, InvariantViolation
from rashomon.node.observations import (
    Agreed,
    BecomesLeader,
    Excludes,
    Exclusive,
    IsMember,
    NeverDecreases,
    Observation,
)
from rashomon.node.protocol import Request
from tests.support.snapshots import wording

INVARIANT = "an invariant"


def observe_all(checker: InvariantChecker, *observations: tuple[str, Observation]) -> InvariantChecker:
    for time_ns, (replica, claim) in enumerate(observations):
        checker.observe(time_ns, replica, [claim])
    return checker


def acknowledge(checker: InvariantChecker, replica: str, client: str, sequence: int, f: str = "write") -> None:
    checker.acknowledged(replica, Request(client, sequence, {"f": f, "key": "x", "value": 1}, token=0))


def sentences(checker: InvariantChecker) -> list[str]:
    return [broken.sentence for broken in checker.violations]


def test_an_agreed_value_never_changes() -> None:
    checker = observe_all(
        InvariantChecker(), ("n1", Agreed(INVARIANT, "slot 7", ["a"])), ("n2", Agreed(INVARIANT, "slot 7", ["a"]))
    )
    assert not checker.violations
    observe_all(checker, ("n1", Agreed(INVARIANT, "slot 8", ["b"])), ("n3", Agreed(INVARIANT, "slot 7", ["b"])))
    assert checker.violations == [
        InvariantViolation(
            INVARIANT, "n1 and n3 had different values for slot 7.\nn1 had a.\nn3 had b.", 1, ("n1", "n3")
        )
    ]


def test_a_replica_that_contradicts_itself_is_named_only_once() -> None:
    checker = observe_all(
        InvariantChecker(), ("n1", Agreed(INVARIANT, "slot 7", 1)), ("n1", Agreed(INVARIANT, "slot 7", 2))
    )
    assert checker.violations == [
        InvariantViolation(
            INVARIANT, "n1 reported two different values for slot 7.\nFirst it had 1.\nLater it had 2.", 1, ("n1",)
        )
    ]


def test_different_invariants_do_not_share_their_state() -> None:
    assert not observe_all(
        InvariantChecker(), ("n1", Agreed("one invariant", 7, 1)), ("n1", Agreed("another", 7, 2))
    ).violations


def test_only_the_first_violation_of_each_invariant_is_kept() -> None:
    claims = [
        ("n1", Agreed(invariant, place, value)) for invariant in ("one", "two") for place in (7, 8) for value in (1, 2)
    ]
    assert [broken.invariant for broken in observe_all(InvariantChecker(), *claims).violations] == ["one", "two"]


def test_long_values_are_abbreviated_in_the_middle() -> None:
    checker = observe_all(
        InvariantChecker(), ("n1", Agreed(INVARIANT, "slot 7", "x" * 5_000)), ("n2", Agreed(INVARIANT, "slot 7", "y"))
    )
    assert " ... " in checker.violations[0].sentence and len(checker.violations[0].sentence) < 250


def test_a_value_that_never_decreases_survives_a_kill() -> None:
    checker = observe_all(
        InvariantChecker(),
        ("n1", NeverDecreases(INVARIANT, (3, 1))),
        ("n2", NeverDecreases(INVARIANT, (2, 2))),
        ("n1", NeverDecreases(INVARIANT, (3, 2), "ballot")),
    )
    checker.killed("n1")
    assert not checker.violations
    observe_all(checker, ("n1", NeverDecreases(INVARIANT, (3, 1), "ballot")))
    assert sentences(checker) == [snapshot("n1 went back from ballot 3.2 to ballot 3.1.")]


def test_a_token_belongs_to_one_replica() -> None:
    checker = observe_all(
        InvariantChecker(), ("n1", Exclusive(INVARIANT, "ballot 3")), ("n1", Exclusive(INVARIANT, "ballot 3"))
    )
    assert not checker.violations
    observe_all(checker, ("n2", Exclusive(INVARIANT, "ballot 3")))
    assert sentences(checker) == [snapshot("n1 and n2 both used ballot 3.")]


def test_a_token_belongs_to_one_incarnation_of_a_replica() -> None:
    checker = observe_all(InvariantChecker(), ("n1", Exclusive(INVARIANT, "ballot 3")))
    checker.killed("n1")
    observe_all(checker, ("n1", Exclusive(INVARIANT, "ballot 3")))
    assert sentences(checker) == [snapshot("n1 reused ballot 3 after a restart.")]
    assert [violation.invariant for violation in checker.violations] == [INVARIANT]


def test_a_new_leader_knows_all_requests_acknowledged_before_its_candidacy() -> None:
    checker = InvariantChecker(lambda operation: operation["f"] == "read")
    acknowledge(checker, "n1", "c", 4)
    acknowledge(checker, "n1", "d", 9, f="read")
    observe_all(checker, ("n2", Exclusive(INVARIANT, "ballot 3")))
    acknowledge(checker, "n3", "c", 5)  # by a faster leader with a higher ballot
    observe_all(checker, ("n2", BecomesLeader(INVARIANT, "ballot 3", {"c": 4})))
    assert not checker.violations
    observe_all(checker, ("n2", BecomesLeader(INVARIANT, "ballot 3", {"c": 3})))
    assert sentences(checker) == [
        snapshot(
            """\
n2 became the leader although it lacked an acknowledged request.
n1 had acknowledged request 4 of c.
n2 took over with ballot 3, and knew this client's requests only up to request 3.\
"""
        )
    ]


def test_a_new_leader_knows_all_clients() -> None:
    checker = InvariantChecker()
    acknowledge(checker, "n1", "c", 4)
    observe_all(checker, ("n2", Exclusive(INVARIANT, "ballot 3")), ("n2", BecomesLeader(INVARIANT, "ballot 3", {})))
    assert wording(sentences(checker)[0]).endswith(snapshot("knew no request of this client."))
    assert [violation.invariant for violation in checker.violations] == [INVARIANT]


@pytest.mark.parametrize("first", ["the belief", "the other's word"])
def test_a_wrong_failure_detector_disables_the_invariants_that_rely_on_it(first: str) -> None:
    observations: list[tuple[str, Observation]] = [
        ("n1", IsMember(True)),
        ("n1", Excludes(("n2",))),
        ("n2", IsMember(True)),
    ]
    checker = observe_all(InvariantChecker(), *(observations if first == "the belief" else reversed(observations)))
    assert checker.detector_wrong == snapshot("n1 wrongly suspected at 0.000 s that n2 was dead")
    acknowledge(checker, "n1", "c", 4)
    observe_all(
        checker,
        ("n2", Exclusive(INVARIANT, "reign")),
        ("n2", BecomesLeader(INVARIANT, "reign", {}, assumes_detector=True)),
    )
    assert not checker.violations
    observe_all(checker, ("n2", BecomesLeader(INVARIANT, "reign", {})))
    assert checker.violations, "another invariant does not assume a correct detector"


def test_excluding_a_dead_replica_or_a_non_member_is_correct() -> None:
    checker = observe_all(InvariantChecker(), ("n1", IsMember(True)), ("n2", IsMember(True)), ("n3", IsMember(True)))
    checker.killed("n2")
    observe_all(checker, ("n3", IsMember(False)), ("n1", Excludes(("n2", "n3"))))
    assert checker.detector_wrong is None
    observe_all(checker, ("n1", Excludes(())), ("n2", IsMember(True)), ("n3", IsMember(True)))
    assert checker.detector_wrong is None, "the replica was readmitted before it reported being a member"
    acknowledge(checker, "n1", "c", 4)
    observe_all(
        checker,
        ("n2", Exclusive(INVARIANT, "reign")),
        ("n2", BecomesLeader(INVARIANT, "reign", {}, assumes_detector=True)),
    )
    assert checker.violations


def test_the_suspicions_of_a_dead_replica_do_not_count() -> None:
    checker = observe_all(InvariantChecker(), ("n1", IsMember(True)), ("n1", Excludes(("n2",))))
    checker.killed("n1")
    observe_all(checker, ("n2", IsMember(True)), ("n1", IsMember(True)))
    assert checker.detector_wrong is None


def test_after_a_lost_disk_no_invariant_is_checked() -> None:
    checker = observe_all(InvariantChecker(), ("n1", NeverDecreases(INVARIANT, 3)))
    checker.wiped(2_500_000_000, "n1")
    observe_all(checker, ("n1", NeverDecreases(INVARIANT, 1)))
    assert not checker.violations and checker.void_reason == snapshot("n1 lost its disk at 2.500 s")

"""Tests the findings of a violation: one history per anomaly, minimal proofs, and shortest prefixes."""

from __future__ import annotations

import random
import statistics

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.models.register import Register
from rashomon.checking.checkers.models.register import fast as near_linear
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.history.operations import HistoryOperation, PairedOperations, set_positions_by_time
from tests.support.brute import linearizable, linearizable_register_history, make_invalid, operation
from tests.support.snapshots import wording
from tests.support.tiers import first_is_fast

MODEL = Register()


def run_check(history: list[HistoryOperation], failed: list[HistoryOperation] | None = None) -> CheckResult:
    return Linearizable().check_record(PairedOperations(history, failed or []), MODEL, Limits())


def at(process: int, f: str, value: object, result: object, call: float, returned: float | None) -> HistoryOperation:
    """One operation on n<process>, by seconds."""
    return operation(
        process,
        f,
        value,
        result,
        round(call * 1e9),
        None if returned is None else round(returned * 1e9),
        "x",
        f"n{process}",
    )


def only_finding(*history: HistoryOperation, failed: list[HistoryOperation] | None = None) -> Finding:
    result = run_check(set_positions_by_time(list(history)), failed)
    assert result.verdict == "violation"
    (finding,) = result.findings
    return finding


def processes(finding: Finding) -> list[object]:
    return [shown["process"] for shown in finding.operations]


@pytest.mark.slow
def test_stale_read() -> None:
    finding = only_finding(
        at(1, "write", 17, None, 1, 1.5),
        at(2, "write", 18, None, 11, 11.9),
        at(4, "read", None, 18, 12, 12.02),
        at(7, "read", None, 17, 12.41, 12.5),
        at(5, "read", None, 18, 13, 13.1),
    )
    assert finding.anomaly == "stale read"
    assert finding.sentence == (
        snapshot(
            "A read returned a value that had already been overwritten.\n"
            "p1's write of 17 (n1) was acknowledged at 1.500 s.\n"
            "p2's write of 18 (n2) was acknowledged at 11.900 s.\n"
            "p4 read 18 (n4) between 12.000 s and 12.020 s.\n"
            "p7 read 17 (n7) between 12.410 s and 12.500 s."
        )
    )
    assert processes(finding) == [1, 2, 7]
    assert finding.prefix_end == 12_500_000_000
    assert finding.operations[2] == {
        "process": 7,
        "f": "read",
        "key": "x",
        "value": None,
        "result": 17,
        "type": "ok",
        "replica": "n7",
        "call": 12_410_000_000,
        "return": 12_500_000_000,
        "index": 6,
    }


@pytest.mark.slow
def test_lost_write() -> None:
    finding = only_finding(
        at(1, "write", 17, None, 1, 2),
        at(2, "write", 18, None, 3, 4),
        at(3, "read", None, 17, 5, 6),
        at(4, "read", None, 17, 7, 8),
    )
    assert finding.anomaly == "lost write"
    assert finding.sentence == (
        snapshot(
            "An acknowledged write was lost.\n"
            "p1's write of 17 (n1) was acknowledged at 2.000 s.\n"
            "p2's write of 18 (n2) was acknowledged at 4.000 s.\n"
            "p3 read 17 (n3) between 5.000 s and 6.000 s.\n"
            "No client ever saw 18."
        )
    )


@pytest.mark.slow
def test_lost_write_that_was_seen_before() -> None:
    finding = only_finding(
        at(1, "write", 17, None, 1, 2),
        at(2, "write", 18, None, 3, 4),
        at(3, "read", None, 18, 5, 6),
        at(4, "read", None, 17, 7, 8),
        at(5, "read", None, 17, 9, 10),
    )
    assert finding.anomaly == "lost write"
    assert wording(finding.sentence).endswith(snapshot("\nNo client saw 18 again."))


@pytest.mark.slow
def test_value_from_nowhere() -> None:
    finding = only_finding(at(1, "write", 17, None, 1, 2), at(2, "read", None, 99, 3, 4))
    assert finding.anomaly == snapshot("value from nowhere")
    assert finding.sentence == snapshot(
        "A read returned a value that was never written.\np2 read 99 (n2) between 3.000 s and 4.000 s."
    )
    assert processes(finding) == [2]


def test_a_value_of_new_keys_is_explained_for_files_and_for_runs() -> None:
    finding = only_finding(at(1, "read", None, 0, 1, 2), at(2, "write", 17, None, 3, 4))
    hint = (
        "If new keys start with this value, use `rashomon check --initial 0`.\n"
        "In a run, make the client return null for new keys instead."
    )
    assert finding.sentence.endswith(f"never written.\np1 read 0 (n1) between 1.000 s and 2.000 s.\n{hint}")


@pytest.mark.slow
def test_a_write_that_failed_must_not_be_seen() -> None:
    rejected = at(1, "write", 99, None, 1, 2)
    rejected.type = "fail"
    finding = only_finding(at(2, "read", None, 99, 3, 4), failed=[rejected])
    assert finding.anomaly == "failed write seen"
    assert snapshot("p1's write of 99 (n1) began at 1.000 s and failed, so it must not take effect.") in wording(
        finding.sentence
    )


def test_value_from_the_future() -> None:
    finding = only_finding(at(1, "read", None, 5, 1, 2), at(2, "write", 5, None, 3, 4))
    assert finding.anomaly == "value from the future"
    assert finding.sentence == snapshot(
        "A read returned a value before it was written.\n"
        "p1 read 5 (n1) between 1.000 s and 2.000 s.\n"
        "p2's write of 5 (n2) did not begin until 3.000 s."
    )


@pytest.mark.slow
def test_two_cas_from_one_value() -> None:
    finding = only_finding(
        at(1, "write", 5, None, 1, 2), at(2, "cas", [5, 6], True, 3, 5), at(3, "cas", [5, 7], True, 4, 6)
    )
    assert finding.anomaly == "two CAS from one value"
    assert finding.sentence == (
        snapshot(
            "Two compare-and-sets both replaced the same value.\n"
            "p2 replaced 5 -> 6 by cas (n2) between 3.000 s and 5.000 s.\n"
            "p3 replaced 5 -> 7 by cas (n3) between 4.000 s and 6.000 s.\n"
            "Both directly followed the value 5, which was present only once."
        )
    )


def test_two_cas_from_one_value_of_unknown_outcome() -> None:
    finding = only_finding(
        at(1, "cas", [None, 6], None, 1, None), at(2, "cas", [None, 7], True, 1, 2), at(3, "read", None, 6, 3, 4)
    )
    assert finding.anomaly == "two CAS from one value"
    assert snapshot(
        "Two compare-and-sets both replaced the same value.\n"
        "p1's cas null -> 6 (n1) began at 1.000 s, with unknown outcome.\n"
        "That operation took effect, because p3 read 6 (n3) between 3.000 s and 4.000 s.\n"
        "p2 replaced null -> 7 by cas (n2) between 1.000 s and 2.000 s.\n"
        "Both directly followed the value null, which was present only once."
    ) in wording(finding.sentence)


@pytest.mark.slow
def test_cas_on_a_stale_value() -> None:
    finding = only_finding(
        at(1, "write", 5, None, 1, 2), at(2, "write", 6, None, 3, 4), at(3, "cas", [5, 7], True, 5, 6)
    )
    assert finding.anomaly == "cas on a stale value"
    assert wording(finding.sentence).startswith(
        snapshot(
            "A compare-and-set succeeded on a value that had already been overwritten.\n"
            "p1's write of 5 (n1) was acknowledged at 2.000 s.\n"
            "p2's write of 6 (n2) was acknowledged at 4.000 s.\n"
            "p3 replaced 5 -> 7 by cas (n3) between 5.000 s and 6.000 s."
        )
    )


@pytest.mark.slow
def test_the_second_violation_of_a_chain_is_proved_without_the_first() -> None:
    """The cas 1 -> 3, which is wrong by itself, was taken for a write after that, and its own value forgotten."""
    history = [
        at(1, "write", 1, None, 0, 1),
        at(2, "write", 2, None, 2, 3),
        at(1, "cas", [1, 3], True, 4, 5),
        at(1, "cas", [3, 4], True, 6, 7),
        at(2, "cas", [2, 5], True, 8, 9),
    ]
    found = [
        (finding.anomaly, len(finding.operations)) for finding in run_check(set_positions_by_time(history)).findings
    ]
    assert found == [("cas on a stale value", 3), ("cas on a stale value", 4)]


@pytest.mark.slow
def test_a_rejected_cas_shows_the_read_that_contradicts_it() -> None:
    finding = only_finding(
        at(1, "write", 5, None, 1, 2),
        at(3, "write", 7, None, 1, 2),
        at(2, "cas", [5, 6], False, 3, 4),
        at(4, "read", None, 5, 5, 6),
    )
    assert finding.anomaly == "cas refused wrongly"
    assert "p4 read 5 (n4) between 5.000 s and 6.000 s." in finding.sentence


@pytest.mark.slow
def test_cas_rejected_wrongly() -> None:
    finding = only_finding(at(1, "write", 5, None, 1, 2), at(2, "cas", [5, 6], False, 3, 4))
    assert finding.anomaly == snapshot("cas refused wrongly")
    assert finding.sentence == (
        snapshot(
            "A compare-and-set was rejected although the expected value was present.\n"
            "p1 wrote 5 (n1) between 1.000 s and 2.000 s.\n"
            "p2's cas 5 -> 6 (n2) was rejected between 3.000 s and 4.000 s.\n"
            "The value cannot have been anything other than 5 during that interval."
        )
    )
    assert processes(finding) == [1, 2]


@pytest.mark.slow
def test_order_reversed() -> None:
    finding = only_finding(
        at(1, "write", 5, None, 1, 9),
        at(2, "write", 6, None, 1.1, 9.1),
        at(3, "read", None, 5, 2, 3),
        at(3, "read", None, 6, 4, 5),
        at(4, "read", None, 5, 6, 7),
    )
    assert finding.anomaly == "order reversed"
    assert finding.sentence == (
        snapshot(
            "Clients observed two values in contradictory orders.\n"
            "p3 read 5 (n3) between 2.000 s and 3.000 s.\n"
            "p3 read 6 (n3) between 4.000 s and 5.000 s.\n"
            "p4 read 5 (n4) between 6.000 s and 7.000 s.\n"
            "This requires 5 to come both before and after 6."
        )
    )


def test_cas_operations_that_form_a_cycle() -> None:
    finding = only_finding(at(1, "cas", [5, 6], True, 1, 5), at(2, "cas", [6, 5], True, 1, 5))
    assert finding.anomaly == "cas in a circle"


def test_a_value_derived_from_an_overwritten_value() -> None:
    finding = only_finding(
        at(1, "cas", [None, 2], True, 1, 4), at(2, "write", 3, None, 2, 5), at(3, "read", None, 2, 6, 7)
    )
    assert finding.anomaly == "stale read"
    assert snapshot(
        "A read returned a value that had already been overwritten.\n"
        "p2's write of 3 (n2) was acknowledged at 5.000 s.\n"
        "p3 read 2 (n3) between 6.000 s and 7.000 s.\n"
        "The value 2 was derived from null, which is older than 3."
    ) in wording(finding.sentence)


@pytest.mark.slow
def test_every_key_that_fails_has_a_finding_and_there_are_not_too_many() -> None:
    history = []
    for number in range(30):
        for turn in range(4):
            operation = at(number, "read", None, f"nowhere {number} {turn}", 10 * turn + 1, 10 * turn + 2)
            operation.key = f"k{number}"
            history.append(operation)
    result = run_check(set_positions_by_time(history))
    assert len(result.findings) == 30
    assert {finding.key for finding in result.findings} == {f"k{number}" for number in range(30)}
    few = run_check(set_positions_by_time([operation for operation in history if operation.key in ("k1", "k2")]))
    assert len(few.findings) == 8


@pytest.mark.long
def test_a_finding_shows_the_first_violation_with_few_operations() -> None:
    seed = 30
    chance = random.Random(seed)
    sizes = []
    for number in range(60):
        history = linearizable_register_history(chance, 200, chance.choice([3, 6]), chance.choice([0, 0.05]))
        how, history = make_invalid(chance, history)
        where = f"seed {seed}, history {number}: {how}"
        finding = run_check(history).findings[0]
        proof = [
            operation for operation in history if operation.index in {entry["index"] for entry in finding.operations}
        ]
        assert not linearizable(proof, MODEL), where
        assert finding.minimal, where
        before = [operation for operation in history if operation.ended is None or operation.ended < finding.prefix_end]
        assert near_linear.decide(before, None, Budget(Limits())).linearizable is not False, where
        sizes.append(len(proof))
    assert statistics.median(sizes) <= 4, sizes
    assert max(sizes) <= 8, sizes


@pytest.mark.slow
@pytest.mark.parametrize("values", first_is_fast([None, 3]))
def test_every_reported_proof_is_valid(values: int | None) -> None:
    """Findings of random corruptions: one response replaced by another value that was written."""
    seed = 31
    chance = random.Random(seed)
    found = 0
    for number in range(40):
        history = linearizable_register_history(chance, 40, 3, 0.02, values)
        reads = [operation for operation in history if operation.f == "read" and operation.type == "ok"]
        chance.choice(reads).result = chance.choice(reads).result
        result = run_check(history)
        assert (result.verdict == "valid") is linearizable(history, MODEL), f"seed {seed}, history {number}"
        for finding in result.findings:
            found += 1
            proof = [
                operation
                for operation in history
                if operation.index in {entry["index"] for entry in finding.operations}
            ]
            assert not linearizable(proof, MODEL), f"seed {seed}, history {number}: {finding.sentence}"
    assert found > 10


def test_a_failed_assertion_shows_the_operations_as_bars() -> None:
    history = [at(1, "write", 17, None, 1, 2), at(2, "write", 18, None, 3, 4), at(3, "read", None, 17, 5, 6)]
    with pytest.raises(AssertionError) as raised:
        run_check(set_positions_by_time(history)).assert_valid()
    sentence, *lines = str(raised.value).splitlines()
    facts, bars = lines[:3], lines[3:]
    assert facts[-1].strip() == "p3 read 17 (n3) between 5.000 s and 6.000 s."
    assert wording(sentence).startswith(
        snapshot("stale read: A read returned a value that had already been overwritten.")
    )
    assert [bar.split("|")[0].strip() for bar in bars] == ["p1 write x 17", "p2 write x 18", "p3 read x -> 17"]
    assert all("|-----|" in bar for bar in bars)

"""Tests the text of findings with one history per anomaly and model, and their size on random corrupted histories."""

from __future__ import annotations

import random
import statistics
from collections.abc import Sequence
from itertools import islice

import pytest
from inline_snapshot import snapshot
from msgspec.structs import replace

from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.limits import EXTRA_TIME_SHARE, MAX_EXTRA_SECONDS, Budget
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.linearizable.algorithms import decide
from rashomon.checking.checkers.linearizable.explain import counterexample
from rashomon.checking.checkers.linearizable.explain.core import is_contradiction
from rashomon.checking.checkers.linearizable.explain.counterexample import find_counterexamples
from rashomon.checking.checkers.linearizable.explain.explainer import explainer_of
from rashomon.checking.checkers.models.counter import Counter
from rashomon.checking.checkers.models.kv import KeyValue
from rashomon.checking.checkers.models.lock import Lock
from rashomon.checking.checkers.models.log import Log
from rashomon.checking.checkers.models.mailbox import Mailbox
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.queue import Queue
from rashomon.checking.checkers.models.register import Register
from rashomon.checking.checkers.models.set import Set
from rashomon.checking.checkers.models.stack.model import Stack
from rashomon.checking.checkers.models.write_once.model import WriteOnce
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.history.operations import HistoryOperation, PairedOperations, set_positions_by_time
from tests.support.brute import linearizable, operation
from tests.support.histories import MAKERS, history_with_single_anomaly, linearizable_history
from tests.support.snapshots import wording
from tests.support.soundness import REQUESTED_COUNT, history_count, report
from tests.support.tiers import first_is_fast


def at(process: int, f: str, value: object, result: object, call: float, returned: float | None) -> HistoryOperation:
    """One operation on n<process>, by seconds."""
    end = None if returned is None else round(returned * 1e9)
    return operation(process, f, value, result, round(call * 1e9), end, "x", f"n{process}")


def run_check(model: Model, history: Sequence[HistoryOperation], limits: Limits | None = None) -> CheckResult:
    return Linearizable().check_record(PairedOperations(list(history)), model, limits or Limits())


def finding_of(model: Model, *history: HistoryOperation) -> Finding:
    result = run_check(model, set_positions_by_time(list(history)))
    assert result.verdict == "violation"
    assert result.findings[0].minimal
    return result.findings[0]


W2, W1 = at(1, "write", 2, None, 1, 2), at(2, "write", 1, None, 3, 4)
ADD = at(1, "add", 5, None, 1, 2)

ANOMALIES: dict[str, tuple[Model, list[HistoryOperation], str, int, str]] = {
    "a missing value": (
        Register(),
        [W1, at(3, "read", None, None, 5, 6), at(4, "read", None, 1, 7, 8)],
        "stale read",
        2,
        snapshot(
            "A read found no value, although one had already been written.\n"
            "p2's write of 1 (n2) was acknowledged at 4.000 s.\n"
            "p3 read null (n3) between 5.000 s and 6.000 s."
        ),
    ),
    "repeated values": (
        Register(),
        [at(5, "write", 2, None, 0, 0.5), W2, W1, at(3, "read", None, 2, 5, 6)],
        "stale read",
        3,
        snapshot(
            "A read returned a value that had already been overwritten.\n"
            "p1's write of 2 (n1) was acknowledged at 2.000 s.\n"
            "p2's write of 1 (n2) was acknowledged at 4.000 s.\n"
            "p3 read 2 (n3) between 5.000 s and 6.000 s.\n"
            "No other write of 2 can have taken effect in between."
        ),
    ),
    "a first value that isn't null": (
        Register(0),
        [W1, at(3, "read", None, 0, 5, 6), at(4, "read", None, 0, 7, 8)],
        "lost write",
        2,
        snapshot(
            "An acknowledged write was lost.\n"
            "p2's write of 1 (n2) was acknowledged at 4.000 s.\n"
            "p3 read 0 (n3) between 5.000 s and 6.000 s.\n"
            "No client ever saw 1."
        ),
    ),
    "lost append": (
        KeyValue(),
        [
            at(1, "append", "a.", None, 1, 2),
            at(2, "append", "b.", None, 3, 4),
            at(3, "get", None, "a.", 5, 6),
            at(4, "get", None, "a.", 7, 8),
        ],
        "lost write",
        3,
        snapshot(
            "A read missed an acknowledged append.\n"
            'p2\'s append of "b." (n2) was acknowledged at 4.000 s.\n'
            'p3 read "a." (n3) between 5.000 s and 6.000 s, which lacks "b.".'
        ),
    ),
    "append skipped": (
        KeyValue(),
        [
            at(1, "append", "a.", None, 1, 2),
            at(2, "append", "b.", None, 3, 4),
            at(3, "get", None, "b.", 0, 6),
        ],
        "lost write",
        3,
        snapshot(
            "A read missed an acknowledged write, but contained a later append.\n"
            'p1\'s append of "a." (n1) was acknowledged at 2.000 s.\n'
            'p2\'s append of "b." (n2) began at 3.000 s.\n'
            'p3 read "b." (n3) between 0.000 s and 6.000 s, which lacks "a.".'
        ),
    ),
    "append with equal values": (
        KeyValue(),
        [
            at(1, "append", "a", None, 1, 2),
            at(2, "append", "a", None, 3, 4),
            at(4, "get", None, "aa", 5, 6),
            at(3, "get", None, "a", 7, 8),
        ],
        "stale read",
        3,
        snapshot(
            "A read returned a stale value.\n"
            'p4 read "aa" (n4) between 5.000 s and 6.000 s.\n'
            'p3 read "a" (n3) between 7.000 s and 8.000 s.\n'
            "No other operation can explain the difference."
        ),
    ),
    "key deleted": (
        KeyValue(),
        [at(1, "put", "a", None, 1, 2), at(2, "delete", None, None, 3, 4), at(3, "get", None, "a", 5, 6)],
        "stale read",
        3,
        snapshot(
            "A read returned a value that had already been deleted.\n"
            'p1\'s put of "a" (n1) was acknowledged at 2.000 s.\n'
            "p2's delete (n2) was acknowledged at 4.000 s.\n"
            'p3 read "a" (n3) between 5.000 s and 6.000 s.'
        ),
    ),
    "written twice": (
        WriteOnce(),
        [at(1, "write", 1, True, 1, 2), at(2, "write", 2, True, 3, 4)],
        "written twice",
        2,
        "",
    ),
    "set: lost": (
        Set(),
        [ADD, at(3, "contains", 5, False, 5, 6), at(4, "remove", 5, False, 7, 8)],
        "lost element",
        2,
        snapshot(
            "An element was missing from the set.\n"
            "p1's add of 5 (n1) was acknowledged at 2.000 s.\n"
            "p3 did not find 5 (n3) between 5.000 s and 6.000 s."
        ),
    ),
    "set: removed": (
        Set(),
        [ADD, at(2, "remove", 5, True, 3, 4), at(3, "contains", 5, True, 5, 6)],
        "resurrected element",
        3,
        snapshot(
            "An element reappeared in the set after it was removed.\n"
            "p2 removed 5, which returned true (n2) between 3.000 s and 4.000 s.\n"
            "p3 found 5 (n3) between 5.000 s and 6.000 s.\n"
            "No operation can have added it in between."
        ),
    ),
    "set: from nowhere": (
        Set(),
        [at(3, "contains", 5, True, 5, 6)],
        snapshot("value from nowhere"),
        1,
        snapshot("No client added 5."),
    ),
    "queue: equal values, taken too often": (
        Queue(),
        [
            at(1, "enqueue", 5, None, 1, 2),
            at(1, "enqueue", 5, None, 3, 4),
            *(at(process, "dequeue", None, 5, 5 + process, 5.5 + process) for process in (2, 3, 4)),
        ],
        "dequeued twice",
        4,
        snapshot(
            "A value was dequeued more often than it was enqueued.\n"
            "p2 dequeued 5 (n2) between 7.000 s and 7.500 s.\n"
            "p3 dequeued 5 (n3) between 8.000 s and 8.500 s.\n"
            "p4 dequeued 5 (n4) between 9.000 s and 9.500 s.\n"
            "The value was enqueued only 2 times."
        ),
    ),
    "queue: out of order": (
        Queue(),
        [
            at(1, "enqueue", 5, None, 0, 0.5),
            at(1, "enqueue", 5, None, 1, 2),
            at(1, "enqueue", 6, None, 3, 4),
            at(2, "dequeue", None, 6, 5, 6),
            at(2, "dequeue", None, 5, 7, 8),
            at(2, "dequeue", None, 5, 9, 10),
        ],
        snapshot("out of order"),
        3,
        snapshot(
            "A dequeue skipped a value that was enqueued earlier.\n"
            "p1 enqueued 5 (n1) between 1.000 s and 2.000 s.\n"
            "p2 dequeued 6 (n2) between 5.000 s and 6.000 s.\n"
            "The value 5 was ahead of 6 in the queue.\n"
            "No client can have removed 5 by then."
        ),
    ),
    "stack: out of order": (
        Stack(),
        [
            at(1, "push", 5, None, 0, 0.5),
            at(1, "push", 5, None, 1, 2),
            at(1, "push", 6, None, 3, 4),
            at(2, "pop", None, 5, 5, 6),
            at(2, "pop", None, 6, 7, 8),
        ],
        snapshot("out of order"),
        3,
        snapshot(
            "A pop skipped a value that was pushed later.\n"
            "p1 pushed 6 (n1) between 3.000 s and 4.000 s.\n"
            "p2 popped 5 (n2) between 5.000 s and 6.000 s.\n"
            "The value 6 was above 5 on the stack.\n"
            "No client can have removed 6 by then."
        ),
    ),
    "stack: equal values, empty": (
        Stack(),
        [
            at(1, "push", 5, None, 0, 1),
            at(1, "push", 5, None, 2, 3),
            at(2, "pop", None, None, 5, 6),
            at(2, "pop", None, None, 7, 8),
        ],
        "lost element",
        2,
        snapshot("p2 found the stack empty (n2) between 5.000 s and 6.000 s."),
    ),
    "stack: equal values, empty and then not": (
        Stack(),
        [
            at(1, "push", 5, None, 0, 1),
            at(1, "push", 5, None, 2, 3),
            at(2, "pop", None, None, 5, 6),
            at(2, "pop", None, 5, 7, 8),
        ],
        snapshot("empty although it was not"),
        2,
        snapshot("p2 found the stack empty (n2) between 5.000 s and 6.000 s."),
    ),
    "set: stale": (
        Set(),
        [ADD, at(3, "contains", 5, False, 5, 6), at(3, "contains", 5, True, 7, 8)],
        "stale read",
        2,
        snapshot(
            "An element was missing from the set.\n"
            "p1's add of 5 (n1) was acknowledged at 2.000 s.\n"
            "p3 did not find 5 (n3) between 5.000 s and 6.000 s."
        ),
    ),
    "set: from the future": (
        Set(),
        [at(3, "contains", 5, True, 0, 0.5), ADD],
        snapshot("value from the future"),
        2,
        snapshot("p1's add of 5 (n1) did not begin until 1.000 s."),
    ),
    "set: phantom": (
        Set(),
        [
            at(1, "add", 5, None, 0, 9),
            at(1, "remove", 5, True, 0, 9),
            at(2, "contains", 5, True, 1, 2),
            at(2, "contains", 5, False, 3, 4),
            at(3, "contains", 5, True, 5, 6),
        ],
        "phantom element",
        4,
        "",
    ),
    "log: lost, equal values": (
        Log(),
        [
            at(1, "append", 5, None, 1, 2),
            at(1, "append", 5, None, 3, 4),
            at(2, "read", None, [], 5, 6),
            at(3, "read", None, [], 7, 8),
        ],
        "lost entry",
        2,
        "",
    ),
    "log: stale, equal values": (
        Log(),
        [
            at(1, "append", 5, None, 1, 2),
            at(1, "append", 5, None, 3, 4),
            at(2, "read", None, [], 5, 6),
            at(2, "read", None, [5, 5], 7, 8),
        ],
        "stale read",
        2,
        "",
    ),
    "log: no such place": (
        Log(),
        [at(1, "append", 5, None, 1, 2), at(1, "append", 5, 7, 3, 4)],
        snapshot("no such place"),
        1,
        snapshot(
            "An append returned an impossible position in the log.\n"
            "p1 appended 5 at position 7 (n1) between 3.000 s and 4.000 s.\n"
            "Only 1 other append had begun by then."
        ),
    ),
    "log: a value that is called like a state of the search": (
        Log(),
        [
            at(1, "append", "other", None, 1, 2),
            at(1, "append", "other", None, 3, 4),
            at(2, "read", None, ["other"], 5, 6),
            at(2, "read", None, ["other"], 7, 8),
        ],
        "lost entry",
        3,
        snapshot(
            "The log was too short to contain all previously acknowledged appends.\n"
            'p1\'s append of "other" (n1) was acknowledged at 2.000 s.\n'
            'p1\'s append of "other" (n1) was acknowledged at 4.000 s.\n'
            'p2 read ["other"] (n2) between 5.000 s and 6.000 s.'
        ),
    ),
    "mail: lost": (
        Mailbox(),
        [at(1, "send", "m", None, 1, 2), at(2, "list", None, [], 5, 6), at(2, "mark", "m", False, 7, 8)],
        "lost mail",
        2,
        snapshot(
            "A message was missing from the mailbox.\n"
            'p1\'s send of "m" (n1) was acknowledged at 2.000 s.\n'
            'p2 did not find "m" (n2) between 5.000 s and 6.000 s.'
        ),
    ),
    "mail: late": (
        Mailbox(),
        [at(1, "send", "m", None, 1, 2), at(2, "list", None, [], 5, 6), at(2, "list", None, [["m", True]], 7, 8)],
        "stale read",
        2,
        "",
    ),
    "mail: gone again": (
        Mailbox(),
        [
            at(1, "send", "m", None, 1, None),
            at(2, "mark", "m", True, 2, 3),
            at(2, "list", None, [], 5, 6),
            at(2, "list", None, [], 7, 8),
        ],
        "lost mail",
        3,
        snapshot(
            "A message was missing from the mailbox.\n"
            'p2\'s mark found "m" (n2) between 2.000 s and 3.000 s.\n'
            'p2 did not find "m" (n2) between 5.000 s and 6.000 s.'
        ),
    ),
    "mail: a missing message, revealed by a send that the proof does not need": (
        Mailbox(),
        [
            at(1, "send", "m", None, 1, 2),
            *(at(4, "send", f"x{number}", None, 2.5 + number / 10, 2.55 + number / 10) for number in range(4)),
            at(2, "list", None, [["m", True], *([f"x{number}", False] for number in range(4))], 4, 5),
            at(3, "list", None, [], 3, 6),
        ],
        "stale read",
        2,
        snapshot("was acknowledged at"),
    ),
    "mail: skipped": (
        Mailbox(),
        [at(1, "send", "a", None, 1, 3), at(2, "send", "b", None, 4, 5), at(3, "list", None, [["b", False]], 2, 6)],
        "lost mail",
        3,
        snapshot(
            "A read of the mailbox lacked a message, but had one that was written later.\n"
            'p1\'s send of "a" (n1) was acknowledged at 3.000 s.\n'
            'p2\'s send of "b" (n2) began at 4.000 s.\n'
            'p3 found "b" but not "a" (n3) between 2.000 s and 6.000 s.'
        ),
    ),
    "mail: from nowhere": (
        Mailbox(),
        [at(2, "list", None, [["m", False]], 5, 6)],
        snapshot("value from nowhere"),
        1,
        snapshot('p2 found "m" (n2) by 6.000 s.\nNo client sent "m".'),
    ),
    "mail: from the future": (
        Mailbox(),
        [at(2, "mark", "m", True, 1, 2), at(1, "send", "m", None, 3, 4)],
        snapshot("value from the future"),
        2,
        snapshot('p2 found "m" (n2) by 2.000 s.\np1\'s send of "m" (n1) did not begin until 3.000 s.'),
    ),
    "mail: in two orders": (
        Mailbox(),
        [
            at(1, "send", "a", None, 1, 9),
            at(2, "send", "b", None, 1, 9),
            at(3, "list", None, [["a", False], ["b", False]], 2, 3),
            at(4, "list", None, [["b", False], ["a", False]], 2, 4),
        ],
        "order reversed",
        2,
        snapshot(
            "Two reads found different values at the same position in the mailbox.\n"
            'p3 read "a" at position 0 (n3) between 2.000 s and 3.000 s.\n'
            'p4 read "b" at position 0 (n4) between 2.000 s and 4.000 s.'
        ),
    ),
    "counter: too few adds by far": (
        Counter(),
        [at(1, "add", 2, None, 1, 2), at(2, "read", None, 8, 3, 4)],
        snapshot("counter too high"),
        1,
        snapshot(
            "The counter returned a sum that was too high.\n"
            "p2 read 8 (n2) between 3.000 s and 4.000 s.\n"
            "Only 1 add can have increased the sum by then.\n"
            "The sum can have been at most 2 by then."
        ),
    ),
    "counter: adds that returned greater sums": (
        Counter(),
        [at(1, "add", 2, 6, 1, 3), at(2, "add", 2, 8, 1, 3), at(3, "add", 2, None, 1, 3), at(4, "read", None, 4, 5, 6)],
        snapshot("counter too high"),
        1,
        snapshot(
            "The counter returned a sum that was too high.\n"
            "p1 added 2 and got the sum 6 (n1) between 1.000 s and 3.000 s.\n"
            "Only 1 other add can have increased the sum by then, as the sums returned by the other adds show.\n"
            "The sum can have been at most 4 by then."
        ),
    ),
    "counter: adds that returned other sums": (
        Counter(),
        [
            at(1, "add", 2, 8, 1, 5),
            at(2, "add", 2, 10, 1, 5),
            at(3, "add", 2, None, 1, 5),
            at(4, "read", None, 6, 2, 3),
        ],
        snapshot("counter too high"),
        1,
        snapshot(
            "The counter returned a sum that was too high.\n"
            "p4 read 6 (n4) between 2.000 s and 3.000 s.\n"
            "Only 1 add can have increased the sum by then, as the sums returned by the other adds show.\n"
            "The sum can have been at most 2 by then."
        ),
    ),
    "counter too low": (
        Counter(),
        [at(1, "add", 1, None, 1, 2), at(2, "add", 3, None, 3, 4), at(3, "read", None, 1, 5, 6)],
        snapshot("counter too low"),
        2,
        snapshot(
            "The counter returned a sum that was too low.\n"
            "p2 added 3 (n2) between 3.000 s and 4.000 s.\n"
            "p3 read 1 (n3) between 5.000 s and 6.000 s.\n"
            "The sum must have been at least 3 by then."
        ),
    ),
    "counter too high": (
        Counter(),
        [at(1, "add", 1, None, 1, 2), at(2, "add", 3, None, 1, None), at(3, "read", None, 5, 5, 6)],
        snapshot("counter too high"),
        1,
        snapshot(
            "The counter returned a sum that was too high.\n"
            "p3 read 5 (n3) between 5.000 s and 6.000 s.\n"
            "Only 2 adds can have increased the sum by then.\n"
            "The sum can have been at most 4 by then."
        ),
    ),
}
"""Maps a case name to the model, the history, the expected anomaly, the number of operations shown, and expected text."""


@pytest.mark.parametrize("name", ANOMALIES)
def test_an_anomaly_has_its_name(name: str) -> None:
    model, history, anomaly, shown, words = ANOMALIES[name]
    finding = finding_of(model, *history)
    assert finding.anomaly == anomaly, finding.sentence
    assert words in wording(finding.sentence), finding.sentence
    assert len(finding.operations) == shown, finding.operations


@pytest.mark.parametrize(
    ("anomaly", "history"),
    [
        ("two holders", [at(1, "acquire", "a", True, 1, 2), at(2, "acquire", "b", True, 3, 4)]),
        (
            "went back",
            [
                at(1, "acquire", "a", 5, 1, 2),
                at(1, "release", "a", True, 3, 4),
                at(2, "acquire", "b", 4, 5, 6),
            ],
        ),
        ("refused", [at(1, "acquire", "a", False, 1, 2)]),
        ("released", [at(1, "release", "a", True, 1, 2)]),
    ],
)
def test_anomalies_of_a_lock(anomaly: str, history: list[HistoryOperation]) -> None:
    finding = finding_of(Lock(), *history)
    assert anomaly in finding.anomaly


def holds_in_turn(count: int) -> list[HistoryOperation]:
    """Processes 0 to 2 hold a lock, one after the other, without naming an owner. Acquires wait for the release before."""
    holds = []
    for number in range(count):
        process, start = number % 3, 10 * number
        holds.append(at(process, "acquire", None, None, max(0, start - 7), start + 3))
        holds.append(at(process, "release", None, None, start + 8, start + 14))
    return holds


@pytest.mark.slow
def test_a_long_history_of_a_lock_without_owners_assumes_that_holders_release_it() -> None:
    twice = at(9, "acquire", None, None, 102, 107)
    finding = finding_of(Lock(), *holds_in_turn(12), twice)
    assert finding.anomaly == "two holders"
    assert wording(finding.sentence).endswith(
        snapshot("This assumes that each process releases only a lock that it acquired.")
    )
    assert len(finding.operations) == 2


@pytest.mark.slow
def test_a_lock_released_by_other_processes_is_explained_without_that_assumption() -> None:
    holds = [replace(operation, process=number) for number, operation in enumerate(holds_in_turn(12))]
    for history in (holds, holds_in_turn(3)):
        finding = finding_of(Lock(), *history, at(99, "release", None, None, 500, 501))
        assert "This assumes" not in finding.sentence
        assert snapshot("A release succeeded although the lock was free.") in wording(finding.sentence)


class Ticket(Model):
    """A user's own: numbers are given once, and upwards."""

    name = "ticket"
    functions = {"take": "the result is a number greater than all before"}

    def initial(self) -> int:
        return 0

    def step(self, state: object, operation: HistoryOperation) -> list[int] | str:
        assert isinstance(state, int)
        if operation.type == "info":
            return [state + 1]
        if operation.result == state + 1:
            return [state + 1]
        return f"the next number is {state + 1}"


def test_a_users_own_model_has_small_findings_with_its_own_reasons() -> None:
    takes = [at(1, "take", None, number, number, number + 0.5) for number in range(1, 21)]
    finding = finding_of(Ticket(), *takes, at(2, "take", None, 20, 30, 31))
    assert [shown["result"] for shown in finding.operations] == [20, 20]
    assert finding.sentence == (
        snapshot(
            "The results of 2 operations contradict each other.\n"
            "p1 received 20 in response to take (n1) (20.000 s to 20.500 s).\n"
            "p2 received 20 in response to take (n2) (30.000 s to 31.000 s).\n"
            "The model rejects p2's take (n2): the next number is 21."
        )
    )


@pytest.mark.slow
@pytest.mark.parametrize("name", MAKERS)
def test_the_search_for_cores_agrees_with_brute_force(name: str) -> None:
    seed, explained = 60, 0
    chance, model = random.Random(seed), MAKERS[name].model
    wanted = history_count(20)
    for number in range(wanted):
        history = history_with_single_anomaly(name, chance, chance.randint(2, 7))
        budget = Budget(Limits())
        proof = [operation for operation in history if operation.type == "ok"]
        where = f"{name}, seed {seed}, history {number}"
        truth = linearizable(history, model)
        explained += truth
        assert is_contradiction(proof, history, model, budget) is not truth, where
    report(f"{name}, proofs", wanted, explained)


def may_have_happened(
    operations: Sequence[HistoryOperation], certain: Sequence[HistoryOperation], model: Model
) -> bool:
    """Whether an order explains the certain operations together with some of the others: every choice of them is tried."""
    others = [operation for operation in operations if operation not in certain]
    return any(
        linearizable(
            [operation for operation in operations if operation in certain or choice >> others.index(operation) & 1],
            model,
        )
        for choice in range(2 ** len(others))
    )


def is_needed(
    operation: HistoryOperation, proof: Sequence[HistoryOperation], history: Sequence[HistoryOperation], model: Model
) -> bool:
    """Whether the rest of the proof needs this operation: it wrote what the rest saw, or the rest could be explained without it
    if the outcomes of all other operations weren't known."""
    rest = [other for other in proof if other is not operation]
    written = operation.value[1] if operation.f == "cas" else operation.value
    if written is not None and any(repr(written) in repr((other.result, other.value)) for other in rest):
        return True
    unknown = [
        other if other in rest else replace(other, type="info", result=None, return_ns=None, ended=None)
        for other in history
    ]
    return linearizable(unknown, model)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "in_parts"),
    [(name, False) for name in MAKERS] + [(name, True) for name in ("lock", "register", "queue", "stack")],
)
def test_a_proof_has_no_linearization_regardless_of_other_operations(
    name: str, in_parts: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`in_parts`: these histories are searched like long ones."""
    if in_parts:
        monkeypatch.setattr(counterexample, "_MAX_UNSPLIT_OPERATIONS", 0)
    seed, wanted, found = 61, history_count(30), 0
    chance, model = random.Random(seed), MAKERS[name].model
    for number in range(wanted):
        size = chance.randint(2, 7)
        if number % 2:
            history = history_with_single_anomaly(name, chance, size)
        else:  # several violations, some of which depend on others
            history = linearizable_history(name, chance, size, copies=2)
        budget = Budget(Limits())
        result = decide(history, model, budget)
        for violation in islice(find_counterexamples(history, model, result, budget), 5):
            found += 1
            proof = [operation for operation in violation.proof.core if operation.type == "ok"]
            where = f"{name}, seed {seed}, history {number}: {proof}"
            assert proof and violation.proof.is_minimal, where
            assert not may_have_happened(history, proof, model), where
            assert all(is_needed(operation, proof, history, model) for operation in proof), where
    report(f"{name}, proofs of findings", wanted, found)


@pytest.mark.slow
@pytest.mark.parametrize("name", first_is_fast(["lock", "register", "queue", "stack"]))
def test_a_part_of_a_linearizable_history_is_linearizable(name: str) -> None:
    """Findings of long histories are looked for in such parts."""
    seed, wanted = 64, history_count(200)
    chance, model = random.Random(seed), MAKERS[name].model
    for number in range(wanted):
        history = linearizable_history(name, chance, chance.randint(4, 20), crashed=0.1)
        done = [operation for operation in history if operation.type == "ok"]
        named = chance.sample(done, min(2, len(done)))
        if named:
            part = explainer_of(model).operations_around(named, history)
            assert decide(part, model, Budget(Limits())).linearizable, f"{name}, seed {seed}, history {number}: {part}"
    report(f"{name}, parts", wanted, wanted)


COSTLY = ("queue, few values", "stack, few values")
"""The proof of one finding in 100 operations can take a minute for these histories."""
LONG = ("counter, amounts", "kv, few values", "mailbox", *COSTLY)


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=pytest.mark.long) if name in LONG else name for name in MAKERS]
)
def test_findings_are_small(name: str) -> None:
    """Findings on random corrupted histories have a median of at most 4 operations and a maximum of 8.

    Setting `RASHOMON_SOUNDNESS` raises the number of histories to 200, or to 10 for the costly kinds, and gives all of them
    100 operations.
    """
    seed, wanted = 62, history_count(4, at_most=10 if name in COSTLY else 200)
    length = 50 if name in COSTLY and REQUESTED_COUNT is None else 100
    chance, model = random.Random(seed), MAKERS[name].model
    sizes: list[int] = []
    unverified = 0
    while len(sizes) < wanted:
        history = history_with_single_anomaly(name, chance, length)
        # A long limit: a busy machine takes longer than the usual minute, and would leave the finding unverified.
        for finding in run_check(model, history, Limits(time_seconds=250)).findings[:1]:
            sizes.append(len(finding.operations))
            unverified += not finding.minimal
    print(f"soundness: {name}: {wanted} findings, median {statistics.median(sizes)}, largest {max(sizes)}")
    assert statistics.median(sizes) <= 4, f"seed {seed}: {sizes}"
    assert max(sizes) <= 8, f"seed {seed}: {sizes}"
    assert unverified == 0, f"seed {seed}"


@pytest.mark.slow
def test_an_unverified_finding_is_marked() -> None:
    chance = random.Random(63)
    history = linearizable_history("register, few values", chance, 3000, 8)
    last = history[-1].began + 1000
    history.append(operation(99, "read", None, 77, last, last + 1))
    history[-1].began, history[-1].ended, history[-1].index = last, last + 1, last
    calls = iter(range(10**9))
    limits = Limits(time_seconds=20, cancelled=lambda: next(calls) > 60)
    result = run_check(Register(), history, limits)
    if result.verdict == "violation":
        assert result.findings
        assert all(finding.sentence for finding in result.findings)
        assert any(not finding.minimal for finding in result.findings) or len(result.findings[0].operations) == 1


def test_findings_end_soon_after_the_limit() -> None:
    """The documentation allows explanations to exceed the time limit by a tenth, and by at most 5 seconds."""
    assert (EXTRA_TIME_SHARE, MAX_EXTRA_SECONDS) == (0.1, 5.0)


def test_findings_about_log_positions() -> None:
    finding = finding_of(Log(), at(1, "append", "a", 0, 1, 2), at(2, "append", "b", 0, 3, 4))
    assert len(finding.operations) == 2


@pytest.mark.slow
@pytest.mark.parametrize("model", [Register(), KeyValue()])
def test_an_observed_effect_of_a_rejected_cas_is_reported(model: Model) -> None:
    """The cas was applied and then retried. The retry was rejected."""
    write, read = ("write", "read") if isinstance(model, Register) else ("put", "get")
    history = [
        at(1, write, 1, None, 1, 3.5),
        at(2, "cas", [1, 5], False, 3, 4),
        at(3, read, None, 5, 5, 6),
        at(4, "cas", [1, 5], False, 7, 8),
    ]
    expected = snapshot(
        "A read returned a value whose write had been rejected.\n"
        "p2's cas 1 -> 5 (n2) was rejected between 3.000 s and 4.000 s, so it must not take effect.\n"
        "p3 read 5 (n3) between 5.000 s and 6.000 s."
    )
    finding = finding_of(model, *history)
    assert finding.anomaly == snapshot("failed write seen")
    assert finding.sentence == expected


@pytest.mark.slow
@pytest.mark.parametrize("name", ["queue", "stack"])
def test_later_findings_do_not_deny_a_removal_that_happened(name: str) -> None:
    """The last operation of the first finding is removed from the history. Later findings must still take it into account."""
    put, take = ("enqueue", "dequeue") if name == "queue" else ("push", "pop")
    values, then, lost = ((7, 12, 18), 18, 7) if name == "queue" else ((18, 12, 7), 7, 18)
    puts = [at(1, put, value, None, place, place + 0.5) for place, value in enumerate(values)]
    takes = [at(2, take, None, value, 5 + 2 * place, 6 + 2 * place) for place, value in enumerate((12, then, None))]
    result = run_check(MAKERS[name].model, set_positions_by_time([*puts, *takes]))
    assert len(result.findings) > 1
    for finding in result.findings:
        for value in (12, then):
            assert f"No client is known to have removed {value}" not in finding.sentence
            assert f"No client ever removed {value}" not in finding.sentence
    expected = f"p1 {put}{'d' if name == 'queue' else 'ed'} {lost} (n1) between 0.000 s and 0.500 s."
    never_removed = f"No client ever removed {lost}."
    assert any(expected in finding.sentence and never_removed in finding.sentence for finding in result.findings)


def test_a_set_read_concurrent_with_a_missing_add_says_what_it_found() -> None:
    history = [
        at(1, "add", 5, None, 1, 3),
        at(2, "add", 6, None, 4, 5),
        at(3, "read", None, [6], 2, 7),
    ]
    finding = finding_of(Set(), *history)
    assert finding.sentence == (
        snapshot(
            "A read of the set lacked an element, but had one that was written later.\n"
            "p1's add of 5 (n1) was acknowledged at 3.000 s.\n"
            "p2's add of 6 (n2) began at 4.000 s.\n"
            "p3 found 6 but not 5 (n3) between 2.000 s and 7.000 s."
        )
    )


@pytest.mark.slow
def test_the_add_that_returned_true_dates_an_element_that_was_added_twice() -> None:
    adds = at(1, "add", 5, True, 1, 8), at(2, "add", 0, True, 2, 4), at(3, "add", 5, True, 5, 6)
    history = set_positions_by_time([*adds, at(4, "read", None, [5], 3, 9)])
    assert {finding.anomaly for finding in run_check(Set(), history).findings} <= {"stale read", "lost element"}


@pytest.mark.slow
def test_two_set_reads_in_the_wrong_order_name_the_element_that_the_second_lacks() -> None:
    adds = [at(1, "add", 5, None, 1, 9), at(2, "add", 6, None, 1, 9)]
    finding = finding_of(Set(), *adds, at(3, "read", None, [5, 6], 2, 3), at(4, "read", None, [6], 4, 5))
    assert finding.anomaly == "stale read"
    assert finding.sentence == (
        snapshot(
            "An element was missing from the set.\n"
            "p3 found 5 (n3) between 2.000 s and 3.000 s.\n"
            "p4 did not find 5 (n4) between 4.000 s and 5.000 s."
        )
    )


def test_two_appends_at_the_same_position_need_no_reader() -> None:
    history = [at(1, "append", "a", 0, 1, 2), at(2, "append", "b", 0, 3, 4), at(3, "read", None, ["a"], 1, 2)]
    finding = finding_of(Log(), *history)
    assert finding.anomaly == snapshot("log position taken twice")
    assert len(finding.operations) == 2


def test_the_right_operation_is_reported_when_two_found_nothing() -> None:
    history = [
        at(3, "push", 1, None, 1, 10),
        at(1, "push", 2, None, 2, 5),
        at(4, "pop", None, 6, 6, 21),
        at(2, "pop", None, None, 7, 9),
        at(1, "pop", None, 2, 11, 16),
        at(2, "push", 6, None, 13, 15),
        at(5, "pop", None, None, 25, 27),
    ]
    expected = snapshot(
        "A client found the stack empty although it held a value.\n"
        "p3 pushed 1 (n3) between 1.000 s and 10.000 s.\n"
        "p5 found the stack empty (n5) between 25.000 s and 27.000 s.\n"
        "No client ever removed 1."
    )
    findings = run_check(Stack(), set_positions_by_time(history)).findings
    assert expected in wording([finding.sentence for finding in findings])
    for finding in findings:
        assert not (finding.anomaly == "lost element" and "(7.000 s" in finding.sentence)


@pytest.mark.long
def test_results_that_came_later_make_a_finding_smaller() -> None:
    """An open pop may have taken out what is in the way. Its result, which comes after the violation, shows that it didn't."""
    pushes = [
        (0, 4, 33), (2, 3, 26), (6, 8, 22), (7, 9, 47), (10, 16, 21), (11, 17, 2), (12, 13, 16), (14, 15, 40), (18, 19, 29),
        (20, 21, 45), (23, 24, 26), (25, 28, 22), (26, 27, 33), (30, 32, 30), (33, 38, 22),
    ]  # fmt: skip
    pops = [(1, 5, 26), (22, None, None), (29, 35, 22), (31, 42, 30), (34, 40, 22), (36, 37, 22), (39, 41, 26)]
    history = [at(call, "push", value, None, call, end) for call, end, value in pushes]
    history += [at(call, "pop", None, value, call, end) for call, end, value in pops]
    finding = finding_of(Stack(), *history)
    assert len(finding.operations) == 6, finding.sentence


def test_overlapping_acquires_with_reversed_tokens_are_not_two_holders() -> None:
    history = [at(0, "acquire", "a", 99, 0, 3), at(1, "acquire", "b", 2, 1, 9), at(0, "release", "a", True, 4, 6)]
    set_positions_by_time(history)
    (finding,) = Linearizable().check_record(PairedOperations(history), Lock(), Limits()).findings
    assert finding.anomaly == "fencing token went back"
    assert "The acquire with token 2 was the later one" in finding.sentence

"""The fast algorithms against brute force, and the anomalies that they find."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.linearizable.algorithms import decide, decide_fast
from rashomon.checking.checkers.models.counter import Counter as Counting
from rashomon.checking.checkers.models.kv import KeyValue
from rashomon.checking.checkers.models.lock import Lock
from rashomon.checking.checkers.models.log import Log
from rashomon.checking.checkers.models.mailbox import Mailbox
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.queue import Queue
from rashomon.checking.checkers.models.set import Set
from rashomon.checking.checkers.models.stack.model import Stack
from rashomon.checking.checkers.models.write_once.model import WriteOnce
from rashomon.checking.checkers.result import Finding
from rashomon.checking.history.operations import HistoryOperation, PairedOperations, set_positions_by_time
from tests.support.brute import linearizable, operation
from tests.support.soundness import history_count, report
from tests.support.tiers import first_is_fast

Make = Callable[[random.Random, int], list[HistoryOperation]]


def times(rng: random.Random, operations: int, crashed: float) -> tuple[int, int | None]:
    span = 3 * operations
    call = rng.randrange(span)
    return call, None if rng.random() < crashed else call + rng.randint(0, max(1, span // 3))


def appends(rng: random.Random, operations: int) -> list[HistoryOperation]:
    """Make appends of strings or arrays, and reads that mostly show them in some order."""
    crashed, puts, arrays = rng.choice([0, 0.2, 0.5]), rng.choice([0, 0.15, 0.5]), rng.random() < 0.3
    made, parts = [], []
    names = [
        1,
        2,
        12,
        21,
        121,
        212,
        3,
        13,
    ]  # with a dot behind, 2. is the end of 12. but no beginning; with one before, .1 is
    form = rng.choice(["{}.", ".{}"])
    for number in range(operations):
        call, returned = times(rng, operations, crashed)
        part = [number] if arrays else form.format(names[number])
        roll = rng.random()
        if roll < 0.5:
            made.append(operation(number, "put" if rng.random() < puts else "append", part, None, call, returned))
            parts.append(part)
        else:
            made.append(operation(number, "get", None, None, call, returned))
    order = rng.sample(parts, len(parts))
    for op in made:
        if op.f == "get" and op.type == "ok":
            seen = list(order[rng.randint(0, 1) : rng.randint(0, len(order))])
            if rng.random() < 0.1:
                rng.shuffle(seen)
            if rng.random() < 0.05:
                seen.append([99] if arrays else "99.")
            op.result = None if not seen else [item for part in seen for item in part] if arrays else "".join(seen)  # type: ignore[arg-type]
    return set_positions_by_time(made)


def puts(rng: random.Random, operations: int) -> list[HistoryOperation]:
    made: list[HistoryOperation] = []
    for number in range(operations):
        call, returned = times(rng, operations, 0.2)
        f = rng.choice(["get", "put", "put", "cas"])
        value: object = None if f == "get" else number if f == "put" else [rng.randrange(operations), number]
        result = None if returned is None or f == "put" else rng.choice([None, *range(operations)])
        made.append(
            operation(number, f, value, bool(result) if f == "cas" and returned is not None else result, call, returned)
        )
    return set_positions_by_time(made)


def queued(rng: random.Random, operations: int) -> list[HistoryOperation]:
    crashed, empty = rng.choice([0, 0.2, 0.4]), rng.choice([0, 0.3])
    made, put = [], []
    for number in range(operations):
        call, returned = times(rng, operations, crashed)
        if rng.random() < 0.5:
            made.append(operation(number, "enqueue", number, None, call, returned))
            put.append(number)
        else:
            made.append(operation(number, "dequeue", None, None, call, returned))
    order = rng.sample(put, len(put)) if rng.random() < 0.5 else put
    left = list(order)
    for op in sorted(made, key=lambda operation: operation.call_ns):
        if op.f == "dequeue" and op.type == "ok" and left and rng.random() >= empty:
            op.result = left.pop(0) if rng.random() < 0.95 else rng.choice([*put, 99])
    return set_positions_by_time(made)


def stacked(rng: random.Random, operations: int) -> list[HistoryOperation]:
    """Make a stack. Popped values mostly lie on top in some order of the operations, or come in any order."""
    crashed, empty = rng.choice([0, 0.2, 0.4]), rng.choice([0, 0.1, 0.3])
    wrong = rng.choice([0, 0.1, 1])
    made: list[HistoryOperation] = []
    for number in range(operations):
        call, returned = times(rng, operations, crashed)
        f = "push" if rng.random() < 0.5 else "pop"
        made.append(operation(number, f, number if f == "push" else None, None, call, returned))
    inside: list[int] = []
    pushed = [operation.value for operation in made if operation.f == "push"]
    for op in sorted(made, key=lambda operation: operation.call_ns + rng.randint(0, operations)):
        if op.f == "push":
            inside.append(op.value)
        elif op.type == "info":
            if inside and rng.random() < 0.5:
                inside.pop()
        elif inside and rng.random() >= empty:
            op.result = inside.pop(-1 if rng.random() >= wrong else rng.randrange(len(inside)))
            if rng.random() < 0.03:
                op.result = rng.choice([*pushed, 99])
    return set_positions_by_time(made)


def nested(rng: random.Random, operations: int) -> list[HistoryOperation]:
    """Push and pop every value at random times: the history is linearizable if the values can be nested."""
    made = []
    for number in range(operations // 2 + 2):
        push, pop = sorted(rng.randrange(2 * operations) for _ in range(2))
        long = rng.choice([1, operations // 2])
        made.append(operation(2 * number, "push", number, None, push, push + rng.randint(0, long)))
        made.append(operation(2 * number + 1, "pop", None, number, pop, pop + rng.randint(0, long)))
    return set_positions_by_time(made)


def counted(rng: random.Random, operations: int) -> list[HistoryOperation]:
    """Make a counter whose sums mostly fit some order of the operations."""
    crashed, results = rng.choice([0, 0.2, 0.4]), rng.choice([0, 0.5, 1])
    amounts = rng.choice([[1], [1], [-2], [0, 3], [1, 2, 4, 8], [1, -1]])
    made, total = [], 0
    for number in range(operations):
        call, returned = times(rng, operations, crashed)
        if rng.random() < 0.6:
            made.append(operation(number, "add", rng.choice(amounts), None, call, returned))
        else:
            made.append(operation(number, "read", None, None, call, returned))
    wrong = rng.choice([0, 0.1, 0.3])
    for op in sorted(made, key=lambda operation: operation.call_ns + rng.randint(0, operations)):
        if op.f == "add" and (op.type == "ok" or rng.random() < 0.5):
            total += op.value
        if op.type == "ok" and (op.f == "read" or rng.random() < results):
            op.result = total + (rng.choice([-1, 1, 2]) if rng.random() < wrong else 0)
    return set_positions_by_time(made)


def logged(rng: random.Random, operations: int) -> list[HistoryOperation]:
    """Make a log whose reads and places mostly fit some order of the operations."""
    crashed, places = rng.choice([0, 0.2, 0.4]), rng.choice([0, 0.5, 1])
    made: list[HistoryOperation] = []
    for number in range(operations):
        call, returned = times(rng, operations, crashed)
        f = "append" if rng.random() < 0.6 else "read"
        made.append(operation(number, f, number if f == "append" else None, None, call, returned))
    wrong = rng.choice([0, 0.1, 0.2])
    log: list[object] = []
    for op in sorted(made, key=lambda operation: operation.call_ns + rng.randint(0, operations)):
        if op.f == "append" and (op.type == "ok" or rng.random() < 0.5):
            log.append(op.value)
        if op.type == "ok" and op.f == "read":
            op.result = log[: len(log) - (rng.random() < wrong)]
            if rng.random() < wrong / 2:
                rng.shuffle(op.result)
        elif op.type == "ok" and rng.random() < places:
            op.result = len(log) - 1 + (rng.choice([-1, 1]) if rng.random() < wrong else 0)
    return set_positions_by_time(made)


def mailed(rng: random.Random, operations: int) -> list[HistoryOperation]:
    """Make a mailbox from a log, in which some reads become marks."""
    made = logged(rng, operations)
    for op in made:
        if op.f == "append":
            op.f, op.result = "send", None
        elif rng.random() < 0.5:
            op.f, op.value = "mark", rng.randrange(operations)
            op.result = op.value in op.result if op.type == "ok" else None
        else:
            op.f = "list"
            op.result = [[message, False] for message in op.result] if op.type == "ok" else None
    return made


def held(rng: random.Random, operations: int) -> list[HistoryOperation]:
    """Make overlapping holds of a lock, most of which end with a release of unknown outcome."""
    made = []
    for owner in range((operations + 1) // 2):
        call = rng.randrange(2 * operations)
        returned = call + rng.randint(0, operations)
        made.append(operation(owner, "acquire", owner, True, call, returned))
        if rng.random() < 0.8:
            call = returned + rng.randint(-2, 3)
            is_acknowledged = rng.random() < 0.3
            outcome = (True, call, call + 1) if is_acknowledged else (None, call)
            made.append(operation(-1, "release", owner, *outcome))
    return set_positions_by_time(made)


def locked(rng: random.Random, operations: int) -> list[HistoryOperation]:
    """Make a lock. Owners mostly have one operation at a time, and results mostly fit some order of the operations."""
    crashed, tokens = rng.choice([0, 0.15, 0.3]), rng.random() < 0.5
    wrong, shared = rng.choice([0, 0.1, 0.3]), rng.random() < 0.2
    made: list[HistoryOperation] = []
    clocks = {f"p{number}": 0 for number in range(rng.randint(1, 3))}
    for number in range(operations):
        owner = rng.choice(list(clocks))
        call = clocks[owner] + rng.randint(1, 4)
        returned = None if rng.random() < crashed else call + rng.randint(0, 4)
        f = rng.choice(["acquire", "release"])
        made.append(operation(owner, f, owner, None, call, returned))
        clocks[owner] = call if shared and rng.random() < 0.3 else (returned or call)
        if returned is None and rng.random() < 0.7:
            clocks[f"q{number}"] = clocks.pop(owner)
    holder, token = None, 0
    for op in sorted(made, key=lambda operation: operation.call_ns + rng.randint(0, 3)):
        done = holder is None if op.f == "acquire" else holder == op.value
        if op.type == "ok":
            done = done if rng.random() >= wrong else not done
            op.result = done
        elif rng.random() < 0.5:
            done = False
        if done and op.f == "acquire":
            holder, token = op.value, token + (1 if rng.random() >= wrong else -1)
            op.result = token if tokens and op.type == "ok" else op.result
        elif done:
            holder = None
    return set_positions_by_time(made)


def once(rng: random.Random, operations: int) -> list[HistoryOperation]:
    made = []
    values = [1, 1, 2] if rng.random() < 0.5 else [1]
    rejection_rate, nothing = rng.choice([0.3, 1]), rng.choice([0.2, 0.6])
    for number in range(operations):
        call, returned = times(rng, operations, rng.choice([0, 0.5]))
        f, value = rng.choice(["read", "read", "write"]), rng.choice(values)
        result: object = None
        if returned is not None:
            result = (
                rng.choice([*[None] * int(10 * nothing), *values]) if f == "read" else rng.random() >= rejection_rate
            )
        made.append(operation(number, f, value if f == "write" else None, result, call, returned))
    return set_positions_by_time(made)


def elements(rng: random.Random, operations: int) -> list[HistoryOperation]:
    made = []
    for number in range(operations):
        call, returned = times(rng, operations, rng.choice([0, 0.3]))
        f, element = rng.choice(["add", "add", "remove", "contains"]), rng.randint(1, 3)
        result: object = None
        if returned is not None:
            result = rng.random() < 0.6 if f == "contains" else rng.choice([True, True, False, None])
        made.append(operation(number, f, element, result, call, returned))
    return set_positions_by_time(made)


def growing(rng: random.Random, operations: int) -> list[HistoryOperation]:
    made, added = [], []
    for number in range(operations):
        call, returned = times(rng, operations, rng.choice([0, 0.3]))
        if rng.random() < 0.5:
            made.append(operation(number, "add", number, None, call, returned))
            added.append(number)
        else:
            made.append(operation(number, "read", None, None, call, returned))
    order = sorted(added, key=lambda number: made[number].call_ns + rng.randint(0, operations))
    for op in made:
        if op.f == "read" and op.type == "ok":
            op.result = order[: rng.randint(0, len(order))]
            if rng.random() < 0.1:
                op.result = [*op.result, rng.choice([*added, 99])]
    return set_positions_by_time(made)


CASES: dict[str, tuple[Model, Make, float]] = {
    "appends": (KeyValue(), appends, 0.0),
    "puts": (KeyValue(), puts, 0.05),
    "queue": (Queue(), queued, 0.01),
    "stack": (Stack(), stacked, 0.01),
    "stack, all popped": (Stack(), nested, 0.0),
    "counter": (Counting(), counted, 0.25),
    "lock": (Lock(), locked, 0.15),
    "lock, releases time out": (Lock(), held, 0.4),
    "log": (Log(), logged, 0.0),
    "mailbox": (Mailbox(), mailed, 0.0),
    "write-once": (WriteOnce(), once, 0.0),
    "set by element": (Set(), elements, 1.0),
    "growing set": (Set(), growing, 0.0),
}
"""The model, a maker of histories, and the greatest share of them that the fast algorithm may leave undecided."""


def budget() -> Budget:
    return Budget(Limits(time_seconds=60, memory_mb=512))


def compare_with_brute_force(case: str, seed: int, wanted: int) -> None:
    model, make, may_be_left = CASES[case]
    rng = random.Random(seed)
    outcomes: Counter[tuple[bool, bool]] = Counter()
    for number in range(wanted):
        history = make(rng, rng.randint(1, 8))
        where = f"{case}, seed {seed}, history {number}:\n" + "\n".join(map(str, history))
        truth = linearizable(history, model)
        fast = decide_fast(history, model, budget())
        assert decide(history, model, budget()).linearizable is truth, where
        if fast is not None:
            assert fast.linearizable is truth, where
            if fast.proof:
                assert not linearizable(fast.proof, model), f"proves nothing: {fast.proof}, {where}"
        outcomes[truth, fast is not None] += 1
    left = outcomes[True, False] + outcomes[False, False]
    assert left <= may_be_left * wanted, outcomes
    for truth in (True, False):
        assert outcomes[truth, True] + outcomes[truth, False] > wanted / 20, outcomes
    report(case, wanted, outcomes[True, True] + outcomes[True, False])


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES)
def test_small_histories_agree_with_brute_force(case: str) -> None:
    compare_with_brute_force(case, 40, 400)


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES)
def test_many_small_histories_agree_with_brute_force(case: str) -> None:
    compare_with_brute_force(case, 41, history_count(300))


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES)
def test_findings_prove_what_they_say(case: str) -> None:
    model, make, _ = CASES[case]
    seed, found = 42, 0
    rng = random.Random(seed)
    for number in range(60):
        history = make(rng, 8)
        for finding in Linearizable().check_record(PairedOperations(history), model, Limits()).findings:
            found += 1
            indexes = {shown["index"] for shown in finding.operations}
            proof = [operation for operation in history if operation.index in indexes]
            assert finding.sentence, number
            if finding.anomaly != "no order":
                assert not linearizable(proof, model), f"seed {seed}, history {number}: {finding.sentence}"
    assert found > 10


def test_overlapping_acquires_whose_releases_time_out_need_no_search() -> None:
    history = [
        at(0, "acquire", "ann", True, 0, 2),
        at(1, "acquire", "bob", True, 1, 5),
        at(0, "release", "ann", None, 3, None),
        at(1, "release", "bob", None, 6, None),
    ]
    result = decide_fast(set_positions_by_time(history), Lock(), budget())
    assert result is not None and result.linearizable


def only_finding(model: Model, *history: HistoryOperation) -> Finding:
    result = Linearizable().check_record(PairedOperations(set_positions_by_time(list(history))), model, Limits())
    assert result.verdict == "violation"
    return result.findings[0]


def at(process: int, f: str, value: object, result: object, call: int, returned: int | None) -> HistoryOperation:
    return operation(process, f, value, result, call * 10**9, None if returned is None else returned * 10**9)


ENQUEUE_1, ENQUEUE_2 = at(1, "enqueue", 1, None, 1, 2), at(1, "enqueue", 2, None, 3, 4)


@pytest.mark.parametrize(
    ("anomaly", "history"),
    [
        (snapshot("value from nowhere"), [at(2, "dequeue", None, 9, 5, 6)]),
        ("dequeued twice", [ENQUEUE_1, at(2, "dequeue", None, 1, 5, 6), at(3, "dequeue", None, 1, 5, 7)]),
        (snapshot("value from the future"), [at(2, "dequeue", None, 1, 0, 1), at(1, "enqueue", 1, None, 2, 3)]),
        (
            snapshot("out of order"),
            [ENQUEUE_1, ENQUEUE_2, at(2, "dequeue", None, 2, 5, 6), at(2, "dequeue", None, 1, 7, 8)],
        ),
        (snapshot("out of order"), [ENQUEUE_1, ENQUEUE_2, at(2, "dequeue", None, 2, 5, 6)]),
        (snapshot("empty although it was not"), [ENQUEUE_1, at(2, "dequeue", None, None, 5, 6)]),
        (
            snapshot("empty although it was not"),
            [ENQUEUE_1, at(2, "dequeue", None, None, 5, 6), at(2, "dequeue", None, 1, 7, 8)],
        ),
    ],
)
def test_anomalies_of_a_queue(anomaly: str, history: list[HistoryOperation]) -> None:
    assert only_finding(Queue(), *history).anomaly == anomaly


@pytest.mark.slow
@pytest.mark.parametrize(
    ("anomaly", "history"),
    [
        ("stale read", [at(1, "put", "a", None, 1, 2), at(1, "put", "b", None, 3, 4), at(2, "get", None, "a", 5, 6)]),
        (snapshot("value from nowhere"), [at(1, "put", "a", None, 1, 2), at(2, "get", None, "ax", 5, 6)]),
        (
            "appended twice",
            [at(1, "append", "a", None, 1, 2), at(1, "append", "b", None, 1, 4), at(2, "get", None, "aba", 5, 6)],
        ),
        (
            snapshot("value from nowhere"),
            [at(1, "append", "a", None, 1, 2), at(1, "put", "b", None, 1, 4), at(2, "get", None, "ab", 5, 6)],
        ),
    ],
)
def test_anomalies_of_a_key(anomaly: str, history: list[HistoryOperation]) -> None:
    assert only_finding(KeyValue(), *history).anomaly == anomaly


@pytest.mark.parametrize(
    ("anomaly", "history"),
    [
        (snapshot("value from nowhere"), [at(2, "read", None, [3], 5, 6)]),
        ("stale read", [at(1, "add", 1, None, 1, 2), at(2, "read", None, [], 5, 6)]),
        (
            "stale read",
            [at(1, "add", 1, None, 1, 2), at(2, "read", None, [], 5, 6), at(2, "read", None, [1], 7, 8)],
        ),
        (snapshot("value from the future"), [at(2, "read", None, [1], 1, 2), at(1, "add", 1, None, 3, 4)]),
        (
            "order reversed",
            [
                at(1, "add", 1, None, 1, 9),
                at(2, "add", 2, None, 1, 9),
                at(3, "read", None, [1], 1, 9),
                at(4, "read", None, [2], 1, 9),
            ],
        ),
    ],
)
def test_anomalies_of_a_set(anomaly: str, history: list[HistoryOperation]) -> None:
    finding = only_finding(Set(), *history)
    assert finding.anomaly == anomaly


PUSH_1, PUSH_2 = at(1, "push", 1, None, 1, 2), at(1, "push", 2, None, 3, 4)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("anomaly", "history"),
    [
        (snapshot("value from nowhere"), [at(2, "pop", None, 9, 5, 6)]),
        ("popped twice", [PUSH_1, at(2, "pop", None, 1, 5, 6), at(3, "pop", None, 1, 5, 7)]),
        (snapshot("value from the future"), [at(2, "pop", None, 1, 0, 1), at(1, "push", 1, None, 2, 3)]),
        (snapshot("out of order"), [PUSH_1, PUSH_2, at(2, "pop", None, 1, 5, 6), at(2, "pop", None, 2, 7, 8)]),
        (snapshot("out of order"), [PUSH_1, PUSH_2, at(2, "pop", None, 1, 5, 6)]),
        (snapshot("empty although it was not"), [PUSH_1, at(2, "pop", None, None, 5, 6)]),
        (snapshot("empty although it was not"), [PUSH_1, at(2, "pop", None, None, 5, 6), at(2, "pop", None, 1, 7, 8)]),
    ],
)
def test_anomalies_of_a_stack(anomaly: str, history: list[HistoryOperation]) -> None:
    assert only_finding(Stack(), *history).anomaly == anomaly


@pytest.mark.slow
@pytest.mark.parametrize(
    ("anomaly", "history"),
    [
        (snapshot("no such sum"), [at(1, "add", 2, None, 1, 2), at(2, "read", None, 3, 3, 4)]),
        (snapshot("counter too high"), [at(1, "add", 2, None, 1, 2), at(2, "read", None, 4, 3, 4)]),
        (snapshot("counter too low"), [at(1, "add", 2, None, 1, 2), at(2, "read", None, 0, 3, 4)]),
        (snapshot("counter too low"), [at(1, "add", 2, 2, 1, 3), at(2, "add", 2, 2, 2, 4)]),
        (
            snapshot("counter too low"),
            [at(1, "add", 2, None, 1, 9), at(2, "read", None, 2, 3, 4), at(2, "read", None, 0, 5, 6)],
        ),
        (snapshot("counter too high"), [at(2, "read", None, 2, 1, 2), at(1, "add", 2, 2, 3, 4)]),
        (snapshot("counter too high"), [at(1, "add", 1, None, 1, 2), at(2, "read", None, 10**15, 3, 4)]),
    ],
)
def test_anomalies_of_a_counter(anomaly: str, history: list[HistoryOperation]) -> None:
    assert only_finding(Counting(), *history).anomaly == anomaly


@pytest.mark.slow
@pytest.mark.parametrize(
    ("anomaly", "history"),
    [
        ("two holders", [at(1, "acquire", "a", 1, 1, 2), at(2, "acquire", "b", 2, 3, 4)]),
        (snapshot("released without holding"), [at(1, "release", "a", True, 1, 2)]),
        (snapshot("acquire refused wrongly"), [at(1, "acquire", "a", False, 1, 2)]),
        (snapshot("release refused wrongly"), [at(1, "acquire", "a", 1, 1, 2), at(1, "release", "a", False, 3, 4)]),
        (
            snapshot("fencing token went back"),
            [at(1, "acquire", "a", 2, 1, 2), at(1, "release", "a", True, 3, 4), at(2, "acquire", "b", 1, 5, 6)],
        ),
        (
            snapshot("fencing token given twice"),
            [at(1, "acquire", "a", 2, 1, 2), at(1, "release", "a", True, 3, 4), at(2, "acquire", "b", 2, 5, 6)],
        ),
    ],
)
def test_anomalies_of_a_lock(anomaly: str, history: list[HistoryOperation]) -> None:
    assert only_finding(Lock(), *history).anomaly == anomaly


@pytest.mark.slow
@pytest.mark.parametrize(
    ("anomaly", "history"),
    [
        (snapshot("value from nowhere"), [at(2, "read", None, [3], 5, 6)]),
        ("appended twice", [at(1, "append", 1, None, 1, 2), at(2, "read", None, [1, 1], 5, 6)]),
        ("stale read", [at(1, "append", 1, None, 1, 2), at(2, "read", None, [], 5, 6)]),
        (
            "stale read",
            [at(1, "append", 1, None, 1, 2), at(2, "read", None, [], 5, 6), at(2, "read", None, [1], 7, 8)],
        ),
        (snapshot("no such place"), [at(1, "append", 1, 3, 1, 2)]),
        (
            "logs differ",
            [at(1, "append", 1, 1, 1, 2), at(2, "append", 2, None, 1, 2), at(3, "read", None, [1, 2], 3, 4)],
        ),
        (
            "logs differ",
            [
                at(1, "append", 1, None, 1, 9),
                at(2, "append", 2, None, 1, 9),
                at(3, "read", None, [1], 2, 3),
                at(3, "read", None, [2, 1], 4, 5),
            ],
        ),
        (snapshot("no such place"), [at(1, "append", 1, 1, 1, 2), at(2, "append", 2, 0, 3, 4)]),
        (
            snapshot("out of order"),
            [at(3, "append", 3, None, 1, None), at(1, "append", 1, 1, 1, 2), at(2, "append", 2, 0, 3, 4)],
        ),
        (snapshot("log position taken twice"), [at(1, "append", 1, 0, 1, 3), at(2, "append", 2, 0, 1, 4)]),
        (
            "stale read",
            [
                at(1, "append", 1, None, 1, 9),
                at(2, "read", None, [1], 3, 4),
                at(2, "read", None, [], 5, 6),
                at(2, "read", None, [1], 7, 8),
            ],
        ),
    ],
)
def test_anomalies_of_a_log(anomaly: str, history: list[HistoryOperation]) -> None:
    assert only_finding(Log(), *history).anomaly == anomaly


@pytest.mark.slow
@pytest.mark.parametrize(
    ("anomaly", "history"),
    [
        ("written twice", [at(1, "write", 1, True, 1, 2), at(2, "write", 2, True, 3, 4)]),
        (snapshot("write refused wrongly"), [at(1, "write", 1, False, 1, 2)]),
        ("write refused wrongly", [at(1, "write", 1, False, 3, 4), at(2, "write", 2, True, 5, 6)]),
        (
            "written twice",
            [at(3, "write", 3, None, 1, None), at(1, "write", 1, False, 3, 4), at(2, "write", 2, True, 5, 6)],
        ),
        (snapshot("value from nowhere"), [at(1, "read", None, 1, 1, 2)]),
        (
            "value changed",
            [at(1, "write", 1, True, 1, 2), at(3, "write", 2, None, 1, None), at(2, "read", None, 2, 3, 4)],
        ),
        (snapshot("value from nowhere"), [at(1, "write", 1, True, 1, 2), at(2, "read", None, 2, 3, 4)]),
        ("stale read", [at(1, "write", 1, True, 1, 2), at(2, "read", None, None, 3, 4)]),
        (snapshot("value from the future"), [at(2, "read", None, 1, 1, 2), at(1, "write", 1, True, 3, 4)]),
    ],
)
def test_anomalies_of_a_write_once_register(anomaly: str, history: list[HistoryOperation]) -> None:
    assert only_finding(WriteOnce(), *history).anomaly == anomaly


@pytest.mark.slow
@pytest.mark.parametrize("crashed", first_is_fast([0.0, 0.02]))
def test_large_stacks_are_decided_without_a_search(crashed: float) -> None:
    """Busy clients push and pop. Then the two values on top are popped in the wrong order."""
    seed = 43
    rng = random.Random(seed)
    inside: list[int] = []
    made: list[HistoryOperation] = []
    for number in range(3000):
        call, instant = 10 * number - rng.randint(1, 80), 10 * number
        returned = None if rng.random() < crashed else instant + rng.randint(1, 80)
        push = rng.random() < 0.5
        result = None if push or not inside else inside.pop()
        if push:
            inside.append(number)
        made.append(operation(number, "push" if push else "pop", number if push else None, result, call, returned))
        if returned is None:
            made[-1].result = None
    history = set_positions_by_time(made)
    response = decide_fast(history, Stack(), budget())
    assert response is not None and response.linearizable, f"seed {seed}"
    end = 100_000
    wrong = [
        operation("a", "push", "below", None, end, end + 1),
        operation("a", "push", "above", None, end + 2, end + 3),
        operation("a", "pop", None, "below", end + 4, end + 5),
        operation("a", "pop", None, "above", end + 6, end + 7),
    ]
    response = decide_fast(set_positions_by_time([*made, *wrong]), Stack(), budget())
    assert response is not None and not response.linearizable, f"seed {seed}"
    assert len(response.proof) == 4

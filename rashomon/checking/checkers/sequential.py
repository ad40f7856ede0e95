"""The `sequential` checker: is there a single order of all operations that respects the order of each process?

Suppose client a executes the operations a1, a2, a3, and client b executes b1, b2, b3. The history is sequentially
consistent if some interleaving, such as a1, b1, b2, a2, ..., would give the same results on a single server. Only the
order within each client must be preserved, not the real-time order between clients (Lamport, "How to make a
multiprocessor computer that correctly executes multiprocess programs", 1979).

    p1  |write x=1|                                          not linearizable, but sequential: p2's read comes first
    p2                |read x: nothing|

    p1  |write x=1|  |read y: nothing|                       not sequential, although each key alone is
    p2  |write y=1|  |read x: nothing|

As the second example shows, keys cannot be checked separately. The problem is NP-complete, so the checker uses a
search, and returns `unknown` if the history is too long or the search takes too many steps.

An operation with an unknown outcome may take effect at any point after the earlier operations of its process, or never.
Each final read of a run counts as a separate process, because the final reads deliberately query all replicas.

Statistics: `operations`, `ok`, and `steps` (the number of model steps needed to reach the verdict).
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Collection, Hashable, Iterator, Sequence
from contextlib import suppress
from itertools import combinations_with_replacement
from typing import NamedTuple

from msgspec import structs

from rashomon.checking.checkers.checker import Checker, CheckerTraits, CheckOptions, Limits
from rashomon.checking.checkers.limits import Budget, Stopped
from rashomon.checking.checkers.models.model import Model, State
from rashomon.checking.checkers.models.rule_model import RuleModel, describe_missing_specification
from rashomon.checking.checkers.models.user_model import guard_model
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.run.final_reads import final_reads_position
from rashomon.checking.checkers.text.describe import did, who
from rashomon.checking.checkers.written_values import canonical_written
from rashomon.checking.history.events import BadHistory, Event
from rashomon.checking.history.functions import READS
from rashomon.checking.history.operations import (
    NEVER,
    HistoryOperation,
    PairedOperations,
    calls_of,
    grouped,
    pair_events,
    proof_as_json,
    successes_of,
)
from rashomon.checking.history.values import canonical, single_line

MAX_OPERATIONS = 300
# This many model steps take a few seconds. The limit applies separately to checking all keys, checking pairs of keys,
# and minimizing a proof.
MAX_STEPS = 100_000
_MAX_DESCRIBED_OPERATIONS = 12

_States = tuple[State, ...]
"""The model state of each partition, which is usually one key."""


class _Position(NamedTuple):
    """A node of the search: the operations that have been ordered so far, and the resulting states."""

    done: int
    states: _States
    part: int | None
    """The partition of the most recently ordered operation if that operation is treated as indeterminate, and otherwise
    None.

    The next operation must be in the same partition. Otherwise the indeterminate operation could just as well be
    ordered later.
    """


class OperationsChecker(Checker):
    """The base class of checkers that check operations against a model, both in runs and in files read by `check`."""

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        if options.model is None:
            return self._unknown("the workload has no model of single operations: remove this checker")
        if isinstance(options.model, RuleModel):
            sentence = f"{describe_missing_specification(options.model)}: remove this checker"
            return self._unknown(sentence)
        try:
            record = pair_events(history)
        except BadHistory as error:
            return self._unknown(f"the history is malformed: {error}")
        model = guard_model(options.model)
        if problem := next(filter(None, map(model.problem, record.operations)), None):
            return self._unknown(f"the history does not match the model: {problem}")
        return self.check_validated_record(record, model, options.limits, final_reads_position(history))

    @abstractmethod
    def check_validated_record(
        self, record: PairedOperations, model: Model, limits: Limits, final_from: float = NEVER
    ) -> CheckResult:
        """Check operations that were validated with `model.problem`. The final reads begin at the position `final_from`."""


class Sequential(OperationsChecker):
    """Checks for sequential consistency: a single order of all operations must explain every result and preserve each
    process's order.

    Keys cannot be checked separately, so only short histories can be checked. The verdict is `unknown` if the history
    has more than 300 operations, or if the search takes more than 100,000 steps.
    """

    name = "sequential"
    question = (
        "Is there a single order of all operations that explains every result and preserves each process's order?"
    )
    traits = CheckerTraits(needs_sequential_model=True)

    def check_validated_record(
        self, record: PairedOperations, model: Model, limits: Limits, final_from: float = NEVER
    ) -> CheckResult:
        operations = record.operations
        completed = successes_of(operations)
        statistics = {"operations": len(operations), "ok": len(completed)}
        if len(operations) > MAX_OPERATIONS:
            sentence = f"{len(operations):,} operations are too many: shorten the history to at most {MAX_OPERATIONS}"
            return self._unknown(sentence, statistics)
        search = _SequentialSearch(operations, model, Budget(limits), final_from)
        try:
            without_order = _find_without_order(search, completed)
        except Stopped as stopped:
            return self._unknown(stopped.explanation, statistics)
        statistics["steps"] = search.steps
        if without_order is None:
            sentence = f"all {len(completed)} operations are sequentially consistent"
            return CheckResult(self.name, "valid", sentence, statistics=statistics)
        sentence = "the history is not sequentially consistent"
        return CheckResult(self.name, "violation", sentence, [self._explain(search, without_order)], statistics)

    def _explain(self, search: _SequentialSearch, needed: list[HistoryOperation]) -> Finding:
        """Reduce a violation to a few operations that are not sequentially consistent, regardless of all other operations."""
        search.steps = 0
        is_minimal = False
        with suppress(Stopped):
            for key in dict.fromkeys(
                operation.key for operation in needed
            ):  # drop whole keys first, to keep later searches small
                fewer = [operation for operation in needed if operation.key != key]
                if not search.has_order(fewer):
                    needed = fewer
            size = len(needed)
            while size > 1:
                size = (size + 1) // 2
                for end in range(len(needed), 0, -size):
                    fewer = needed[: max(0, end - size)] + needed[end:]
                    if not search.has_order(fewer):
                        needed = fewer
            is_minimal = True
        read = {(operation.key, canonical(operation.result)) for operation in calls_of(needed, *READS)}
        shown = [
            operation
            for operation in search.operations
            if operation in needed or (operation.key, canonical_written(operation)) in read
        ]
        lines = [
            "No order of the operations gives these results and preserves each process's order.",
            *_describe(shown),
        ]
        if not is_minimal:
            lines.append(
                "The checker reached a limit while reducing this proof, so some of its operations may be irrelevant."
            )
        keys = {operation.key for operation in shown}
        end_ns = max(operation.return_ns or 0 for operation in needed)
        proof = proof_as_json(shown)
        return Finding(
            self.name, "no order", "\n".join(lines), keys.pop() if len(keys) == 1 else None, proof, end_ns, is_minimal
        )


def _find_without_order(search: _SequentialSearch, completed: list[HistoryOperation]) -> list[HistoryOperation] | None:
    """Return operations that are not sequentially consistent, or None if the whole history is. May raise `Stopped`.

    If the search over all keys reaches its limit, this tries single keys and pairs of keys, which may still prove a
    violation.
    """
    try:
        return None if search.has_order(completed) else completed
    except Stopped:
        search.steps = 0
        for keys in combinations_with_replacement(dict.fromkeys(operation.key for operation in completed), 2):
            few = [operation for operation in completed if operation.key in keys]
            if not search.has_order(few):
                return few
        raise


class _SequentialSearch:
    """A depth-first search for a sequential order. Sets of operations are bit masks, where bit i is `operations[i]`."""

    def __init__(self, operations: Sequence[HistoryOperation], model: Model, budget: Budget, final_from: float) -> None:
        self.operations = operations
        self.steps = 0
        self._model = model
        self._budget = budget
        parts: dict[str, int] = {}
        self._part = [parts.setdefault(model.partition(operation), len(parts)) for operation in operations]
        self._initial = (model.initial(),) * len(parts)
        self._as_indeterminate = [structs.replace(operation, type="info", result=None) for operation in operations]
        self._earlier = [
            sum(1 << i for i, other in enumerate(operations) if _is_earlier(other, operation))
            if operation.began < final_from
            else 0
            for operation in operations
        ]
        """For each operation, a bit mask of the earlier operations of the same process."""

    def has_order(self, completed: Collection[HistoryOperation]) -> bool:
        """Return whether the `completed` operations have a sequentially consistent order.

        All other operations are treated as having an unknown outcome. Raises `Stopped` if a limit is reached.
        """
        chosen = set(completed)
        required = [i for i, operation in enumerate(self.operations) if operation in chosen]
        parts = {self._part[i] for i in required}
        optional = [
            i
            for i, operation in enumerate(self._as_indeterminate)
            if self.operations[i] not in chosen and self._part[i] in parts and not self._model.pure(operation)
        ]
        all_required = sum(1 << i for i in required)
        visited: dict[Hashable, list[int]] = {}
        stack = [_Position(0, self._initial, None)]
        while stack:
            position = stack.pop()
            left = all_required & ~position.done
            if not left:
                return True
            for following in reversed(self._next(required, optional, position, left)):
                # Skip this position if the same state was reached with a subset of its optional operations.
                known = visited.setdefault((following.done & all_required, following.states, following.part), [])
                if all(other & ~following.done for other in known):
                    known.append(following.done)
                    stack.append(following)
        return False

    def _next(
        self, required: Sequence[int], optional: Sequence[int], position: _Position, left: int
    ) -> list[_Position]:
        """Return the search nodes that result from ordering one more operation. Acknowledged operations come first, in
        call order.
        """
        self._budget.check()
        if self.steps > MAX_STEPS:
            raise Stopped("steps", f"no verdict after {MAX_STEPS:,} steps", "use fewer processes or operations")
        done, states, part = position
        successors = []
        for candidates, operations in ((required, self.operations), (optional, self._as_indeterminate)):
            for i in candidates:
                if done >> i & 1 or self._earlier[i] & left or part not in (None, self._part[i]):
                    continue
                next_part = None if candidates is required else self._part[i]
                following = [
                    _Position(done | 1 << i, after, next_part) for after in self._step(states, i, operations[i])
                ]
                if following and candidates is required and self._model.pure(operations[i]):
                    return following  # a read-only operation gains nothing from being ordered later
                successors += following
        return successors

    def _step(self, states: _States, i: int, operation: HistoryOperation) -> Iterator[_States]:
        self.steps += 1
        part = self._part[i]
        after = self._model.step(states[part], operation)
        for state in () if isinstance(after, str) else after:
            yield (*states[:part], state, *states[part + 1 :])


def _is_earlier(first: HistoryOperation, second: HistoryOperation) -> bool:
    """Return whether the same process ran `first` before `second`.

    The return time of `first` may equal the call time of `second`, as happens in CSV files.
    """
    if first.process != second.process or first.return_ns is None:
        return False
    return first.began < second.began and first.return_ns <= second.call_ns


def _describe(operations: Sequence[HistoryOperation]) -> list[str]:
    """Describe the operations with one sentence per process, such as `p1 wrote 1 (n1) in x, then read null (n1) in y.`"""
    if len(operations) > _MAX_DESCRIBED_OPERATIONS:
        return [f"The proof has {len(operations)} operations."]
    return [f"{process} {', then '.join(map(_action, own))}." for process, own in grouped(operations, who).items()]


def _action(operation: HistoryOperation) -> str:
    action = did(operation).removeprefix(f"{who(operation)} ")
    return f"{action} in {single_line(operation.key)}" if operation.key else action

"""Proofs: the few operations that show that a history is not linearizable, whatever else happened.

Many algorithms name them. Otherwise the core is found (`core`), where possible in a small part of the history that isn't
linearizable by itself:

- what was done with a few values of a queue, stack, set, log or mailbox (`values`);
- the last operations of a register: before these it may have held any value that was written by then.

The writes of the values that the core saw are shown with it: a read of 17 without the write of 17 would look like a value from
nowhere.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Mapping, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from rashomon.harness.checkers.limits import Budget, Stopped
from rashomon.harness.checkers.linearizable.decide import PartitionResult, decide
from rashomon.harness.checkers.linearizable.explain.core import Core, find_core, find_smallest
from rashomon.harness.checkers.linearizable.explain.values import (
    project,
    values_of,
    with_all_writers,
    with_possible_writers,
    with_writers,
)
from rashomon.harness.checkers.models.counter import Counter
from rashomon.harness.checkers.models.kv import KeyValue
from rashomon.harness.checkers.models.kv.merged_states import NEVER_READ, with_values_read
from rashomon.harness.checkers.models.lock import Lock
from rashomon.harness.checkers.models.log import Log
from rashomon.harness.checkers.models.model import Model, State
from rashomon.harness.checkers.models.queue import Queue, Stack
from rashomon.harness.checkers.models.register import Register
from rashomon.harness.checkers.models.register.clusters import (
    is_failed_cas,
    is_writer,
    observed_values,
    written_value,
)
from rashomon.harness.history.operations import HistoryOperation, end_of, precedes

_MAX_SMALL_PROOF = 5
"""A proof of more operations is made smaller, even if each of them is needed."""
_NAMES_ALL = (KeyValue, Queue, Register, Stack)
"""For these, the algorithms name all operations on which a contradiction depends."""
_MAX_NAMED = 30
"""The core is looked for among so many operations that an algorithm named; if it named more, in the whole history."""
_MAX_WITHOUT_OWNERS = 16
"""A lock whose owners have no names is explained without any assumption if it has no more operations than this."""
_FIRST_WIDTH = 200
"""Of a register, the core is looked for among the last so many operations first, then among ten times as many."""


@dataclass
class Proof:
    """A few operations that can't be explained."""

    shown: list[HistoryOperation]
    """In order of invocation. If nothing was proved in time: the operations concurrent with the failing one."""
    is_minimal: bool
    """Whether `core` was proved to have no order whatever else happened, and to need each operation for that."""
    core: list[HistoryOperation] = field(default_factory=list)
    """`shown` without the operations that only wrote what the others saw. Empty if nothing was proved."""
    all_writers: list[HistoryOperation] = field(default_factory=list)
    """`shown` with all compare-and-sets that led to the values seen, if that makes a difference."""
    assumes_owners: bool = False
    """Whether the proof holds only if each process releases only a lock that it acquired itself."""
    possible_states: list[State] = field(default_factory=list)
    """The model's states that are possible when the last operation returns; empty if they aren't known."""


def prove(
    operations: Sequence[HistoryOperation],
    result: PartitionResult,
    failing: HistoryOperation,
    recorded: Mapping[int, HistoryOperation],
    model: Model,
    budget: Budget,
) -> Proof:
    """Return a small proof that these operations, of which `result` is the verdict, can't be explained.

    `failing`: the operation whose return shows that. `recorded`: by index, the operations that were weakened after earlier
    findings, as they were recorded. When the budget is spent, the proof is not minimal.
    """
    named = result.proof
    if result.is_minimal and result.failing_operation is not None and not any(one.index in recorded for one in named):
        return Proof(with_writers(named, operations, model), True, named)
    if result.is_minimal and _is_small(named, operations, recorded, model):
        alone = [one for one in named if _saw_too_many(one, operations, model)]
        return Proof(alone[:1] or named, True, alone[:1] or [one for one in named if one.type == "ok"])
    end = max(map(return_of, [failing, *([] if result.failing_operation else named)]))

    def as_recorded(part: Sequence[HistoryOperation]) -> list[HistoryOperation]:
        return [recorded.get(one.index, one) for one in part if one.began < end]

    history = as_recorded(operations)
    core, assumes_owners = None, False
    is_named = type(model) in _NAMES_ALL and 0 < len(named) <= _MAX_NAMED and not any(map(is_failed_cas, named))
    try:
        if is_named:
            history = as_recorded(named)
            if any(one.index in recorded for one in named):
                # As it was recorded, one may need others: a cas that counted as a write needs the value that it replaced.
                history = with_possible_writers(history, as_recorded(operations), model)
        elif values_of(operations[:1], model) is not None:
            for part in [operations] if type(model) is Log else [named, operations]:
                values = _few_values(prefix_until(part, end + 1, model), model, budget)
                if values:  # there are none if the places in a log contradict each other: projections forget them
                    history = project(as_recorded(part), model, values)
                    break
        candidates = as_recorded(named) if is_named else history
        certain = [one for one in candidates if one.type == "ok" and end_of(one) <= end and one.index not in recorded]
        if is_named and type(model) is Register:
            # The first write that replaced a value is the plainest, and needs no other operation to be understood.
            certain.sort(key=lambda one: (one is not failing, bool(observed_values(one)), end_of(one)))
        else:
            certain.sort(key=lambda one: (one is not failing, not precedes(one, failing), -one.began))
        core, assumes_owners = _find_core(history, certain, end, model, budget)
    except Stopped:
        pass
    if core is None:
        concurrent = [one for one in history if end_of(one) > failing.began and end_of(failing) > one.began]
        return Proof(concurrent, is_minimal=False)
    shown = with_writers(core.operations, history, model)
    all_writers = with_all_writers(core.operations, history, model) if is_named else []
    return Proof(shown, core.is_minimal, core.operations, all_writers, assumes_owners, core.possible_states)


def _is_small(
    named: Sequence[HistoryOperation], operations: Sequence[HistoryOperation], recorded: Collection[int], model: Model
) -> bool:
    """Whether the contradiction that an algorithm named is as small a proof as can be had."""
    if type(model) is not Log and len(named) > 2 and len(operations) <= _MAX_NAMED:
        return False  # fewer of them may be enough; of a log, the append of what is missing is shown too
    if type(model) in _NAMES_ALL and any(one.index in recorded for one in named):
        return False
    return type(model) is not KeyValue and len(named) <= _MAX_SMALL_PROOF


def _saw_too_many(one: HistoryOperation, operations: Sequence[HistoryOperation], model: Model) -> bool:
    """Whether this operation of a counter or log saw more than can have been added or appended by then."""
    if one.type != "ok" or one.result is None or type(model) not in (Counter, Log):
        return False
    writers = [other for other in operations if other.f == "append" or (other.f == "add" and other.value)]
    if type(model) is Log:
        seen = one.result if one.f == "append" else len(one.result)
    else:
        seen = one.result // (writers[0].value if writers else 1) - (one in writers)
    return bool(seen > sum(other.began < end_of(one) for other in writers if other is not one))


def _few_values(operations: Sequence[HistoryOperation], model: Model, budget: Budget) -> set[Hashable]:
    """Return a few values of a container such that what was done with them can't be explained; none if all can."""

    def fails(kept: Sequence[Hashable]) -> bool:
        return not decide(project(operations, model, set(kept)), model, budget).linearizable

    found = find_smallest((values_of(operations, model) or [])[::-1], fails)
    return set(found) if fails(found) else set()


def _find_core(
    operations: Sequence[HistoryOperation], certain: Sequence[HistoryOperation], end: int, model: Model, budget: Budget
) -> tuple[Core | None, bool]:
    """Return the core, and whether it assumes that each process releases only a lock that it acquired itself.

    A lock whose owners have no names may have been released by anybody, so that a proof may need a hundred operations. A long
    history is explained with the assumption, if the assumption explains everything before the failing return.
    """
    if type(model) is Register and len(certain) > _FIRST_WIDTH:
        return _find_core_of_register(operations, certain, model, budget), False
    if type(model) is Lock and len(operations) > _MAX_WITHOUT_OWNERS and all(one.value is None for one in operations):
        owned = {one: replace(one, value=one.process) for one in operations}
        before, after = (prefix_until(list(owned.values()), moment, model) for moment in (end, end + 1))
        if decide(before, model, budget).linearizable and not decide(after, model, budget).linearizable:
            core = find_core(list(owned.values()), [owned[one] for one in certain], model, budget)
            if core is not None and core.is_minimal:
                return core, True
    return find_core(operations, certain, with_values_read(model, operations), budget), False


class _AbstractRegister(Register):
    """A register for which all values that are not `mentioned` are one state."""

    def __init__(self, mentioned: Collection[Hashable]) -> None:
        super().__init__()
        self._mentioned = mentioned

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        answer = super().step(state, operation)
        if isinstance(answer, str):
            return answer
        return [after if after in self._mentioned else NEVER_READ for after in answer]


def _find_core_of_register(
    operations: Sequence[HistoryOperation], certain: Sequence[HistoryOperation], model: Model, budget: Budget
) -> Core | None:
    """Look for the core among the last operations. Before these, the register may hold any value that was written by then."""
    width = _FIRST_WIDTH
    calls = sorted(one.began for one in certain)
    while True:
        since = calls[-width] if width < len(calls) else 0
        recent = [one for one in operations if end_of(one) > since]
        mentioned = {value for one in recent for value in observed_values(one)}
        earlier = {model.initial(), *(written_value(one) for one in operations if one.began < since and is_writer(one))}
        before = [*(earlier & mentioned), *([] if earlier <= mentioned else [NEVER_READ])]
        last = [one for one in certain if one.began >= since]
        core = find_core(recent, last, _AbstractRegister(mentioned), budget, before)
        if core is not None or not since:
            return core
        width *= 10


def prefix_until(operations: Sequence[HistoryOperation], end: int, model: Model) -> list[HistoryOperation]:
    """Return the operations that were called before `end`. Those that returned later have no outcome yet."""
    known = [
        one if end_of(one) < end or one.ended is None else unfinished(one) for one in operations if one.began < end
    ]
    return [one for one in known if one.type == "ok" or not model.pure(one)]


def unfinished(operation: HistoryOperation) -> HistoryOperation:
    return replace(operation, type="info", result=None, return_ns=None, ended=None)


def return_of(operation: HistoryOperation) -> int:
    return -1 if operation.ended is None else operation.ended

"""Checks a write-once register in O(n), for any values and with indeterminate writes.

At most one write takes effect, and the history determines which:

- If a write was acknowledged, it is that write.
- Otherwise, if a value was read, it is an indeterminate write of that value.
- Otherwise, if a write was rejected, it is any indeterminate write.

Among several indeterminate writes, the first invoked is the best choice, because none of them returned. The chosen
write must take effect after the invocation of every operation that found the register empty, and before the return of
every operation that found a value.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.algorithms import FastAlgorithm, ModelAlgorithms
from rashomon.checking.checkers.linearizable.decision import Contradiction
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.history.operations import HistoryOperation, begin_of, calls_of, end_of, successes_of, unrejected
from rashomon.checking.history.values import canonical


def linearize(operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
    """Return a linearization of the operations. May raise `Contradiction` or `Stopped`."""
    budget.check()
    found_nothing = [operation for operation in successes_of(operations, "read") if operation.result is None]
    found_value = [operation for operation in successes_of(operations) if _found_value(operation)]
    writes = unrejected(operations, "write")
    reads = calls_of(found_value, "read")
    write = _effective_write(writes, found_value)
    written = {canonical(write.value) for write in writes}
    for operation in reads:
        if canonical(operation.result) not in written:
            raise Contradiction("a value was read that was never written", [operation])
    if write is None:
        if found_value:
            raise Contradiction("a write was rejected although no other write took effect", found_value[:1])
        return found_nothing
    value = canonical(write.value)
    for operation in reads:
        if canonical(operation.result) != value:
            proof = [operation, *_with_evidence(write, reads)]
            raise Contradiction("another value was written", proof)
    first_return = min((write, *found_value), key=end_of)
    last_call = max((write, *found_nothing), key=begin_of)
    if end_of(first_return) < last_call.began:
        proof = [first_return, last_call, *_with_evidence(write, reads)]
        raise Contradiction("the register was empty after it had been written", proof)
    return [*found_nothing, write, *found_value]


def _found_value(operation: HistoryOperation) -> bool:
    return operation.result is False if operation.f == "write" else operation.result is not None


def _effective_write(
    writes: Sequence[HistoryOperation], found_value: Sequence[HistoryOperation]
) -> HistoryOperation | None:
    """Return the write that took effect, or None if no write needs to have taken effect or none fits the reads.

    Raises `Contradiction` if two writes were acknowledged.
    """
    acknowledged = successes_of(writes)
    if len(acknowledged) > 1:
        raise Contradiction("two writes were acknowledged", acknowledged[:2])
    if acknowledged:
        return acknowledged[0]
    read: set[Hashable] = {canonical(operation.result) for operation in calls_of(found_value, "read")}
    for write in writes:
        if found_value and (not read or canonical(write.value) in read):
            return write
    return None


def _with_evidence(write: HistoryOperation, reads: Sequence[HistoryOperation]) -> list[HistoryOperation]:
    """Return a list with the write that took effect and, if it was not acknowledged, a read that returned its value."""
    if write.type == "ok":
        return [write]
    return [write, *[read for read in reads if canonical(read.result) == canonical(write.value)][:1]]


class WriteOnceAlgorithms(ModelAlgorithms[Model]):
    fast = FastAlgorithm(linearize)

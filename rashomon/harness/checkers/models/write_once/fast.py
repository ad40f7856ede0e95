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

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.decision import Contradiction, Decision, to_decision
from rashomon.harness.history.operations import HistoryOperation, end_of
from rashomon.harness.history.values import canonical


def decide(operations: Sequence[HistoryOperation], budget: Budget) -> Decision:
    """Check a write-once register that is initially empty. May raise `Stopped`."""
    return to_decision(lambda: linearize(operations, budget))


def linearize(operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
    """Return a linearization of the operations. May raise `Contradiction` or `Stopped`."""
    budget.check()
    found_nothing = [one for one in operations if one.type == "ok" and one.f == "read" and one.result is None]
    found_value = [one for one in operations if one.type == "ok" and _found_value(one)]
    writes = [one for one in operations if one.f == "write" and one.result is not False]
    reads = [one for one in found_value if one.f == "read"]
    write = _effective_write(writes, found_value)
    written = {canonical(one.value) for one in writes}
    for one in reads:
        if canonical(one.result) not in written:
            raise Contradiction("a value was read that was never written", [one], is_minimal=True)
    if write is None:
        if found_value:
            raise Contradiction(
                "a write was rejected although no other write took effect", found_value[:1], is_minimal=True
            )
        return found_nothing
    value = canonical(write.value)
    for one in reads:
        if canonical(one.result) != value:
            proof = [one, *_with_evidence(write, reads)]
            raise Contradiction("another value was written", proof, is_minimal=True)
    first_return = min((one for one in (write, *found_value)), key=end_of)
    last_call = max((one for one in (write, *found_nothing)), key=lambda one: one.began)
    if end_of(first_return) < last_call.began:
        proof = [first_return, last_call, *_with_evidence(write, reads)]
        raise Contradiction("the register was empty after it had been written", proof, is_minimal=True)
    return [*found_nothing, write, *found_value]


def _found_value(operation: HistoryOperation) -> bool:
    return operation.result is False if operation.f == "write" else operation.result is not None


def _effective_write(
    writes: Sequence[HistoryOperation], found_value: Sequence[HistoryOperation]
) -> HistoryOperation | None:
    """Return the write that took effect. Raises `Contradiction` if two writes were acknowledged."""
    acknowledged = [one for one in writes if one.type == "ok"]
    if len(acknowledged) > 1:
        raise Contradiction("two writes were acknowledged", acknowledged[:2], is_minimal=True)
    if acknowledged:
        return acknowledged[0]
    read: set[Hashable] = {canonical(one.result) for one in found_value if one.f == "read"}
    for write in writes:
        if found_value and (not read or canonical(write.value) in read):
            return write
    return None


def _with_evidence(write: HistoryOperation, reads: Sequence[HistoryOperation]) -> list[HistoryOperation]:
    """Return a list with the write that took effect and, if it was not acknowledged, a read that returned its value."""
    if write.type == "ok":
        return [write]
    return [write, *[one for one in reads if canonical(one.result) == canonical(write.value)][:1]]

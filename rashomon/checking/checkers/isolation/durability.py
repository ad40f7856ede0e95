"""Compares the acknowledged writes of a run's transactions with its final reads.

A read **misses** an append if its list lacks the element. A read misses a write to a register if it returns one of
these:

- the initial value,
- a value whose writer returned before that write was called, or
- the value that the writing transaction read before it overwrote the register.

For each key, only the latest final read on each replica counts.

While a write is missing, the harness repeats the final reads for up to `recovery_seconds`. It then records the event
`LAST_ROUND` and reads once more. A write is **lost** if every replica that responded misses it, and its key was read in
the last round. Keys that were not read are not checked.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from itertools import takewhile
from typing import Any, NamedTuple

from rashomon.checking.checkers.run.final_reads import LAST_ROUND, client_bugs_by_key, final_reads_begin, harness_events
from rashomon.checking.history.events import Event
from rashomon.checking.history.operations import TRANSACTION, HistoryOperation, pair_events, precedes, successes_of
from rashomon.checking.history.values import canonical


class FinalRead(NamedTuple):
    transaction: HistoryOperation
    result: Any


class MissingWrite(NamedTuple):
    """An acknowledged write that the latest final read of at least one replica misses."""

    transaction: HistoryOperation
    f: str
    key: str
    value: Any
    reads: Sequence[FinalRead]
    """The latest final read of the key on each replica."""
    older_writers: Sequence[HistoryOperation]
    """For a register, the transactions that wrote the values that the final reads returned."""
    missed_by: Sequence[FinalRead]
    last_round: Sequence[FinalRead]
    """The final reads of the key that were sent in the last round."""
    client_bug: str | None
    """The error in the client's own code that prevented a replica's response from being read, if any."""

    @property
    def is_missing_everywhere(self) -> bool:
        return len(self.missed_by) == len(self.reads)

    @property
    def is_lost(self) -> bool:
        return self.is_missing_everywhere and bool(self.last_round) and not self.client_bug

    @property
    def may_be_lost(self) -> bool:
        """Whether the write is on no replica, or only on replicas that did not respond in the last round."""
        return self.is_missing_everywhere or (
            bool(self.last_round) and all(read in self.missed_by for read in self.last_round)
        )


def find_missing_writes(history: Sequence[Event]) -> list[MissingWrite]:
    """Return the writes that final reads miss, in the order of their calls. Raises `BadHistory` for a malformed history."""
    begin = final_reads_begin(history)
    if begin is None:
        return []
    last_round = harness_events(history, begin).get(LAST_ROUND, len(history))
    keys = {step[1] for event in history[begin:] if _is_acknowledged(event) for step in event["value"]}

    def is_relevant(operation: HistoryOperation) -> bool:
        is_final = operation.began > begin
        return operation.f == TRANSACTION and any(
            key in keys and (is_final or f != "r") for f, key, _ in operation.value
        )

    transactions = successes_of(pair_events(history, is_relevant).operations)
    latest_reads: dict[str, dict[str | None, FinalRead]] = {}
    writers: dict[str, dict[Hashable, HistoryOperation]] = {}
    for transaction in transactions:
        for f, key, value in transaction.result if transaction.began > begin else transaction.value:
            if f == "r" and transaction.began > begin:
                latest_reads.setdefault(key, {})[transaction.replica] = FinalRead(transaction, value)
            elif f == "w":
                writers.setdefault(key, {})[canonical(value)] = transaction
    states = {key: _FinalState(list(reads.values()), writers.get(key, {})) for key, reads in latest_reads.items()}

    missing = []
    client_bugs = client_bugs_by_key(history, begin)
    for transaction in transactions:
        if transaction.ended is None or transaction.ended > begin:
            continue
        for f, key, value in _effective_writes(transaction.value):
            state = states.get(key)
            if state is not None and (misses := state.misses(transaction, f, key, value)):
                last_reads = [read for read in state.reads if read.transaction.began > last_round]
                missing.append(
                    MissingWrite(
                        transaction,
                        f,
                        key,
                        value,
                        state.reads,
                        state.writers,
                        misses,
                        last_reads,
                        client_bugs.get(key),
                    )
                )
    return missing


def find_first_miss(history: Sequence[Event], write: MissingWrite) -> FinalRead | None:
    """Return the earliest read before the final reads that shows that the writer's replica had lost an append for good.

    append 1   read -> []   append 2   read -> [2]   (kill)   final read -> [2]

    The first read may only be stale. The second has a later append, so the loss precedes the kill.
    """
    first = None
    later_elements = set()
    earlier_events = history[: final_reads_begin(history)]
    for transaction in pair_events(earlier_events, lambda other: precedes(write.transaction, other)).operations:
        for f, key, value in transaction.result if transaction.type == "ok" and transaction.f == TRANSACTION else ():
            if key != write.key:
                continue
            if f == "append":
                later_elements.add(canonical(value))
            elif canonical(write.value) in _elements(value):
                first = None
            elif transaction.replica == write.transaction.replica and later_elements & _elements(value):
                first = first or FinalRead(transaction, value)
    return first


def keys_with_unseen_appends(history: Iterable[Event]) -> list[str]:
    """Return the keys with an acknowledged append that a later read lacked, and that no read has returned since."""
    unseen: dict[str, dict[Hashable, bool]] = {}
    """For each key, the acknowledged appends that no read has returned yet, each with a flag that says whether a read
    missed it.
    """
    for event in filter(_is_acknowledged, history):
        for f, key, value in event["result"]:
            if f == "append":
                unseen.setdefault(key, {})[canonical(value)] = False
            elif f == "r" and unseen.get(key):
                elements = _elements(value)
                unseen[key] = {element: True for element in unseen[key] if element not in elements}
    return [key for key, appends in unseen.items() if any(appends.values())]


class _FinalState:
    """The last result that each replica returned for one key."""

    def __init__(self, reads: Sequence[FinalRead], writers_by_value: dict[Hashable, HistoryOperation]) -> None:
        self.reads = reads
        self._elements = [_elements(read.result) for read in reads]
        self._writers = [writers_by_value.get(canonical(read.result)) for read in reads]
        self.writers = [writer for writer in dict.fromkeys(self._writers) if writer is not None]

    def misses(self, transaction: HistoryOperation, f: str, key: str, value: Any) -> list[FinalRead]:
        """Return the reads that miss a write of the transaction."""
        if f == "append":
            element = canonical(value)
            return [read for read, elements in zip(self.reads, self._elements, strict=True) if element not in elements]
        before_write = takewhile(lambda step: (step[0], step[1]) != ("w", key), transaction.result)
        replaced = {canonical(step[2]) for step in before_write if (step[0], step[1]) == ("r", key)}
        replaced.discard(canonical(value))
        return [
            read
            for read, writer in zip(self.reads, self._writers, strict=True)
            if (read.result is None and value is not None)
            or canonical(read.result) in replaced
            or (writer is not None and precedes(writer, transaction))
        ]


def _effective_writes(steps: Sequence[Sequence[Any]]) -> list[Sequence[Any]]:
    """Return all appends of a transaction, and its last write to each register."""
    last_writes = {step[1]: step for step in steps if step[0] == "w"}
    return [*(step for step in steps if step[0] == "append"), *last_writes.values()]


def _elements(result: Any) -> frozenset[Hashable]:
    return frozenset(map(canonical, result)) if isinstance(result, list) else frozenset()


def _is_acknowledged(event: Event) -> bool:
    return event.get("type") == "ok" and event.get("f") == TRANSACTION

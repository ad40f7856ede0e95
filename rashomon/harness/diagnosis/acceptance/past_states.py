"""Decides whether the sets or lists that an operation has read can be a past state, so that they are at worst stale."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, Sequence

from rashomon.harness.diagnosis.acceptance.misses import steps_of
from rashomon.harness.history.operations import HistoryOperation, end_of
from rashomon.harness.history.values import canonical


class PastStates:
    def __init__(self, operations: Sequence[HistoryOperation], last_reads: Iterable[HistoryOperation]) -> None:
        self._first_writers = {added: writer for writer in reversed(operations) for added in _additions(writer)}
        lists = {key for operation in operations for f, key, *_ in steps_of(operation) if f == "append"}
        at_end = sorted((read for last in last_reads for read in _reads(last)), key=lambda read: len(read[1]))
        self._final_lists = {key: elements for key, elements in at_end if key in lists}

    def has_only_written_elements(self, operation: HistoryOperation) -> bool:
        return all(writer and writer.began < end_of(operation) for writer in self._writers_seen_by(operation))

    def explain(self, operation: HistoryOperation) -> bool:
        """Return whether each list is a prefix of the final one, and each transaction is seen entirely or not at all."""
        reads = list(_reads(operation))
        for key, elements in reads:
            final = self._final_lists.get(key, [])
            kept = list(filter(set(final).__contains__, elements))
            if len({*elements}) < len(elements) or kept != final[: len(kept)]:
                return False
        writers = filter(None, self._writers_seen_by(operation))
        due = {added for writer in writers for added in _additions(writer)}
        is_whole = all({element for own, element in due if own == key} <= {*elements} for key, elements in reads)
        return is_whole and self.has_only_written_elements(operation)

    def _writers_seen_by(self, operation: HistoryOperation) -> set[HistoryOperation | None]:
        return {self._first_writers.get((key, element)) for key, elements in _reads(operation) for element in elements}


def _additions(operation: HistoryOperation) -> Iterator[tuple[str, Hashable]]:
    return ((key, canonical(value)) for f, key, value, *_ in steps_of(operation) if f in ("add", "append"))


def _reads(operation: HistoryOperation) -> Iterator[tuple[str, list[Hashable]]]:
    return ((key, list(map(canonical, value or ()))) for f, key, value, *_ in steps_of(operation) if f == "r")

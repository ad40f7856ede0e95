"""Finds the write that each read of a register observed. The `versions` module derives the order of the writes from this."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise

import numpy as np

from rashomon.checking.checkers.isolation.contradictions import ContradictingSteps, first_of_each, latest_in_group
from rashomon.checking.checkers.isolation.edges import Edges, make_edges
from rashomon.checking.checkers.isolation.models import WR, WW
from rashomon.checking.checkers.isolation.transactions import (
    FAIL,
    NOWHERE,
    OK,
    READ_NULL,
    READ_VALUE,
    WRITE,
    Flags,
    Numbers,
    TransactionHistory,
)
from rashomon.checking.checkers.isolation.writers import Writers
from rashomon.checking.history.events import BadHistory
from rashomon.checking.history.values import show


class Registers:
    """The reads and writes of all registers."""

    def __init__(self, history: TransactionHistory, writers: Writers) -> None:
        self.history = history
        self.reads = np.flatnonzero(history.has_kind(READ_VALUE, READ_NULL))
        self.source = writers.find(history.step_key[self.reads], history.step_value[self.reads])
        """For each read, the write step that it observed. `NOWHERE` if it read the initial value or a value that was
        never written.
        """
        self.source[history.step_kind[self.reads] == READ_NULL] = NOWHERE
        self.is_last_write = history.last_steps(WRITE)
        self.version_by_write = self._find_versions()
        """Maps each write step to the version number that the database reported for its value."""

    def _find_versions(self) -> dict[int, int]:
        """Return the reported version of each write. Raises `BadHistory` if one value has two different versions."""
        history = self.history
        source = dict(zip(self.reads.tolist(), self.source.tolist(), strict=True)) if history.step_version else {}
        versions: dict[int, int] = {}
        for step, version in history.step_version.items():
            write = source.get(step, step if history.step_kind[step] == WRITE else NOWHERE)
            if write != NOWHERE and versions.setdefault(write, version) != version:
                _, key, value = history.as_written(write)
                raise BadHistory(
                    f"the value {show(value)} of {show(key)} has the versions {versions[write]} and {version}"
                )
        return versions

    def known_orders(self, happened: Flags) -> Edges:
        """Return the ww edges between writes whose version numbers are known."""
        history = self.history
        writes = [
            write
            for write in self.version_by_write
            if self.is_last_write[write] and happened[history.step_transaction[write]]
        ]
        writes.sort(key=lambda write: (history.step_key[write], self.version_by_write[write]))
        pairs = [
            (first, second) for first, second in pairwise(writes) if history.step_key[first] == history.step_key[second]
        ]
        earlier, later = np.array(pairs, np.int64).reshape(-1, 2).T
        return make_edges(history.step_transaction[earlier], history.step_transaction[later], WW, later)

    def contradictions(self) -> Iterator[ContradictingSteps]:
        """Yield the first occurrence of each register anomaly that is not a dependency cycle, such as an aborted read."""
        history = self.history
        reads = self.reads
        source = self.source
        has_source = source != NOWHERE
        reader = history.step_transaction[reads]
        writer = np.where(has_source, history.step_transaction[source], NOWHERE)
        is_own = reader == writer
        for kind, index in first_of_each(
            {
                "value from nowhere": ~has_source & (history.step_kind[reads] == READ_VALUE),
                "aborted read": has_source & ~is_own & (history.outcome[writer] == FAIL),
                "future read": is_own & (source > reads),
                "intermediate read": has_source & ~is_own & ~self.is_last_write[source],
            }
        ):
            read = int(reads[index])
            yield ContradictingSteps(kind, (read, int(source[index])) if has_source[index] else (read,))
        yield from self._within_transactions()

    def _steps_by_transaction_and_key(self) -> tuple[Numbers, Numbers]:
        """Return the register steps of committed transactions, grouped by transaction and key, and the group of each."""
        history = self.history
        is_ok = history.has_outcome(OK)
        return history.by_transaction_and_key(is_ok & history.has_kind(WRITE, READ_VALUE, READ_NULL))

    def _within_transactions(self) -> Iterator[ContradictingSteps]:
        """Yield reads that contradict an earlier step of the same transaction on the same key."""
        history = self.history
        steps, groups = self._steps_by_transaction_and_key()
        is_write = history.step_kind[steps] == WRITE
        is_null = history.step_kind[steps] == READ_NULL
        values = history.step_value[steps]
        latest = latest_in_group(groups, is_write)
        if (missed := np.flatnonzero((latest != NOWHERE) & (is_null | (values != values[latest])))).size:
            yield ContradictingSteps("own write missed", (int(steps[missed[0]]), int(steps[latest[missed[0]]])))
        is_reread = (groups[1:] == groups[:-1]) & ~is_write[1:] & ~is_write[:-1]
        differs = (values[1:] != values[:-1]) | (is_null[1:] != is_null[:-1])
        if (changed := np.flatnonzero(is_reread & differs)).size:
            yield ContradictingSteps("read changed", (int(steps[changed[0]]), int(steps[changed[0] + 1])))

    def observed_overwrites(self, happened: Flags) -> Edges:
        """Return the ww edges from each transaction that wrote a key and then read another transaction's value there.

        That value must have replaced the transaction's own write. Only read uncommitted allows such a read, and at that level
        it is the only evidence for the order of a register's writes.
        """
        history = self.history
        steps, groups = self._steps_by_transaction_and_key()
        kinds = history.step_kind[steps]
        reads = steps[(kinds == READ_VALUE) & (latest_in_group(groups, kinds == WRITE) != NOWHERE)]
        writes = self.sources_of(reads)
        edges = make_edges(history.step_transaction[reads], history.step_transaction[writes], WW, writes)
        return edges.where((writes != NOWHERE) & happened[edges.target] & (edges.source != edges.target))

    def read_edges(self, happened: Flags) -> Edges:
        """Return the wr edges whose source is a committed transaction."""
        history = self.history
        has_source = self.source != NOWHERE
        reads, source = self.reads[has_source], self.source[has_source]
        edges = make_edges(history.step_transaction[source], history.step_transaction[reads], WR, source)
        return edges.where(happened[edges.source] & (edges.source != edges.target))

    def sources_of(self, reads: Numbers) -> Numbers:
        """Return the write that each of these reads of registers saw, or `NOWHERE`."""
        sources: Numbers = self.source[np.searchsorted(self.reads, reads)]
        return sources

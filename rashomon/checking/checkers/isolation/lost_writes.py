"""Finds lost writes in a history of transactions, regardless of which isolation level the history satisfies.

Isolation levels without real-time order say nothing about durability, because a read that misses an acknowledged write
can always be ordered before that write. However, a lagging replica cannot explain these two patterns:

- **A skipped append.** A list contains element B but not element A, although A was acknowledged before B's append was
  called.
- **An own write that stays missing.** A process misses its own acknowledged write, and no later read finds that write
  or a value that could have overwritten it. A value that was written or read before the write cannot have overwritten
  it.

A read that merely misses the write of another process is a stale read. The second pattern requires a complete history,
so runs use their final reads instead (see `durability`).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Literal, NamedTuple

import numpy as np

from rashomon.checking.checkers.isolation.lists import Lists
from rashomon.checking.checkers.isolation.transactions import (
    APPEND,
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
from rashomon.checking.checkers.limits import Budget

_NEVER = np.iinfo(np.int64).max


class LostWrite(NamedTuple):
    """The steps that prove that a write was lost."""

    pattern: Literal["skipped append", "own write"]
    write: int
    read: int
    """The read step that misses the write."""
    other_write: int = NOWHERE
    """For a skipped append, the later append that the list contains. For a missed own write, the older write that was
    read.
    """
    earlier_read: int = NOWHERE
    """A read that proves that the returned value is older than the lost write.

    It is `NOWHERE` if no such read is needed, for example because the older write returned before the lost write was
    called.
    """


class _Order(NamedTuple):
    """A partial order of transactions: A precedes B if both have the same `domain` and A ended before B began.

    For session order, the domain is the process. For real-time order, all transactions have the same domain.
    """

    domain: Numbers
    begin: Numbers
    end: Numbers


class _EarliestReads:
    """The earliest reads of each value of a register. A value that was read before a write is older than that write."""

    def __init__(self, history: TransactionHistory, orders: Sequence[_Order], reads: Numbers, source: Numbers) -> None:
        """`source` is indexed by step, and gives the write that each of the `reads` observed."""
        transaction_by_step = history.step_transaction
        steps = np.arange(len(history.step_kind))
        self._orders = [_Order(*(column[transaction_by_step] for column in order)) for order in orders]
        """The partial orders, converted from transactions to their steps."""
        self._orders.append(_Order(transaction_by_step, steps, steps))
        self._domains = len(history)
        self._earliest: list[tuple[Numbers, Numbers]] = []
        """For each partial order, two parallel arrays: sorted integers that encode (write, `_Order.domain`) pairs, and
        the earliest read for each pair.
        """
        for order in self._orders:
            by_end = reads[np.argsort(order.end[reads], kind="stable")]
            codes, first = np.unique(source[by_end] * self._domains + order.domain[by_end], return_index=True)
            self._earliest.append((codes, by_end[first]))

    def before(self, older_writes: Numbers, writes: Numbers | int) -> Numbers:
        """For each pair of an older write and a write, return a read that saw the older write and precedes the write.

        The result is `NOWHERE` for a pair without such a read.
        """
        result = np.full(len(older_writes), NOWHERE)
        for order, (codes, reads) in zip(self._orders, self._earliest, strict=True):
            if len(codes):
                wanted = older_writes * self._domains + order.domain[writes]
                position = np.minimum(np.searchsorted(codes, wanted), len(codes) - 1)
                is_earlier = (codes[position] == wanted) & (order.end[reads[position]] < order.begin[writes])
                result = np.where(is_earlier, reads[position], result)
        return result


class LostWrites:
    """Searches one history for lost writes."""

    def __init__(self, history: TransactionHistory, budget: Budget) -> None:
        self._history = history
        self._budget = budget
        self._writers = Writers(history)
        self._lists = Lists(history, self._writers)
        self._is_acknowledged = history.has_outcome(OK)
        """For each step, whether its transaction was acknowledged."""
        is_ok = history.outcome == OK
        self._rank = np.argsort(np.argsort(history.called, kind="stable"))
        """The position of each transaction in the order of calls."""
        self._orders = [_Order(history.process, self._rank, np.where(is_ok, self._rank, _NEVER))]
        if history.has_times:
            # Ranks instead of times, which may be too large to be combined with other numbers.
            calls = np.sort(history.called)
            begin = np.searchsorted(calls, history.called)
            end = np.where(is_ok, np.searchsorted(calls, history.returned, side="right") - 1, _NEVER)
            self._orders.append(_Order(np.zeros(len(history), np.int64), begin, end))

    def skipped_append(self) -> LostWrite | None:
        """Find an acknowledged append that is missing from a list that contains a later append. Returns None if there
        is none.

        An append that no list contains is preferred. Raises `Stopped` if a limit is reached.
        """
        candidates = [lost for order in self._orders if (lost := self._skipped_in(order)) is not None]
        return min(candidates, key=lambda lost: self._lists.element_of[lost.write] != NOWHERE, default=None)

    def missing_own_write(self) -> LostWrite | None:
        """Return a write that its own process misses and that never reappears. Raises `Stopped` if a limit is reached."""
        return self._missing_own_append() or self._missing_own_value()

    def _skipped_in(self, order: _Order) -> LostWrite | None:
        self._budget.check()
        history = self._history
        lists = self._lists
        elements = np.flatnonzero((lists.writer != NOWHERE) & (history.outcome[lists.writer] != FAIL))
        appends = np.flatnonzero((history.step_kind == APPEND) & self._is_acknowledged)
        reads = np.flatnonzero(lists.is_read)
        if not (len(elements) and len(appends)):
            return None
        # For each append, the longest read of its key that ends before it. Reads are identified by where they end.
        keys, appenders = history.step_key[appends], history.step_transaction[appends]
        ends = np.unique(np.concatenate([[0], lists.end_of_reads(reads)]))
        limit = np.where(lists.element_of[appends] == NOWHERE, lists.first[keys + 1], lists.element_of[appends])
        read_end = ends[np.searchsorted(ends, limit, side="right") - 1]

        # The elements of each key and domain form a group. Find the latest call among those of the group that the read saw.
        domains = int(order.domain.max()) + 1
        group_codes = [lists.key[elements] * domains + order.domain[lists.writer[elements]]]
        group_codes.append(keys * domains + order.domain[appenders])
        element_group, append_group = np.split(
            np.unique(np.concatenate(group_codes), return_inverse=True)[1], [len(elements)]
        )
        by_group = np.argsort(element_group, kind="stable")
        elements, element_group = elements[by_group], element_group[by_group]
        begins = order.begin[lists.writer[elements]]
        offset = element_group * len(history)
        latest_begin = np.maximum.accumulate(offset + begins) - offset
        size = len(lists.key) + 1
        last_seen = np.searchsorted(element_group * size + elements, append_group * size + read_end) - 1
        is_skipped = (last_seen >= 0) & (element_group[last_seen] == append_group)
        skipped = np.flatnonzero(is_skipped & (latest_begin[last_seen] > order.end[appenders]))
        if not len(skipped):
            return None

        first = skipped[np.argmax(lists.element_of[appends[skipped]] == NOWHERE)]
        is_later = (element_group == append_group[first]) & (begins > order.end[appenders[first]])
        later = elements[np.argmax(is_later)]
        reads = reads[history.step_key[reads] == keys[first]]
        read_ends = lists.end_of_reads(reads)
        read = reads[np.argmin(np.where(read_ends > later, read_ends, _NEVER))]
        return LostWrite("skipped append", int(appends[first]), int(read), int(lists.step[later]))

    def _missing_own_append(self) -> LostWrite | None:
        history = self._history
        lists = self._lists
        # If a key's lists contradict each other, which is already a violation, their lengths do not identify their
        # contents.
        is_contradicted = np.isin(history.step_key, lists.contradictory_keys)
        reads = np.flatnonzero(lists.is_read & self._is_acknowledged & ~is_contradicted)
        appends, last_reads = self._with_last_own_read(APPEND, reads)
        element = np.where(lists.element_of[appends] == NOWHERE, _NEVER, lists.element_of[appends])
        missed = np.flatnonzero(element >= lists.end_of_reads(last_reads))
        missed = missed[np.argsort(element[missed], kind="stable")]
        for append, read, later_reads in self._suspects(appends[missed], last_reads[missed], reads):
            position = lists.element_of[append]
            if position == NOWHERE or position >= lists.end_of_reads(later_reads).max():
                return LostWrite("own write", append, read)
        return None

    def _missing_own_value(self) -> LostWrite | None:
        history = self._history
        reads = np.flatnonzero(history.has_kind(READ_VALUE, READ_NULL) & self._is_acknowledged)
        source = np.full(len(history.step_kind), NOWHERE)
        """For each step that read a register, the write step that it observed."""
        values = reads[history.step_kind[reads] == READ_VALUE]
        source[values] = self._writers.find(history.step_key[values], history.step_value[values])

        earliest_reads = _EarliestReads(history, self._orders, values[source[values] != NOWHERE], source)

        def was_written_before(steps: Numbers, writes: Numbers | int) -> Flags:
            return self._precedes(history.step_transaction[source[steps]], history.step_transaction[writes])

        def saw_older_value(steps: Numbers, writes: Numbers | int) -> Flags:
            was_read_before = (earliest_reads.before(source[steps], writes) != NOWHERE) & (source[steps] != writes)
            is_older = was_written_before(steps, writes) | was_read_before
            result: Flags = (history.step_kind[steps] == READ_NULL) | ((source[steps] != NOWHERE) & is_older)
            return result

        writes, last_reads = self._with_last_own_read(WRITE, reads)
        missed = np.flatnonzero(saw_older_value(last_reads, writes))
        missed = missed[np.argsort(self._rank[history.step_transaction[writes[missed]]], kind="stable")]
        for write, read, later_reads in self._suspects(writes[missed], last_reads[missed], reads):
            if saw_older_value(later_reads, write).all():
                steps = np.array([read])
                is_evident = source[read] == NOWHERE or was_written_before(steps, write)[0]
                earlier_read = NOWHERE if is_evident else int(earliest_reads.before(source[steps], write)[0])
                return LostWrite("own write", write, read, int(source[read]), earlier_read)
        return None

    def _with_last_own_read(self, kind: int, reads: Numbers) -> tuple[Numbers, Numbers]:
        """Return the acknowledged writes whose process later reads the same key, and the last such read for each write.

        Checking the last read is enough. If a write is missed and never reappears, the last read misses it too.
        """
        history = self._history
        writes = np.flatnonzero((history.step_kind == kind) & self._is_acknowledged)
        if not len(reads):
            return reads, reads

        def session(steps: Numbers) -> Numbers:
            return (
                history.step_key[steps] * len(history.process_names) + history.process[history.step_transaction[steps]]
            )

        reads = reads[np.lexsort((self._rank[history.step_transaction[reads]], session(reads)))]
        last = reads[np.searchsorted(session(reads), session(writes), side="right") - 1]
        is_later = self._rank[history.step_transaction[last]] > self._rank[history.step_transaction[writes]]
        has_later_read = (session(last) == session(writes)) & is_later
        return writes[has_later_read], last[has_later_read]

    def _suspects(self, writes: Numbers, misses: Numbers, reads: Numbers) -> Iterator[tuple[int, int, Numbers]]:
        """Yield the candidates for a lost write, one for each distinct read in `misses`.

        Each is a tuple of the newest write that the read missed, the read itself, and all reads of the key that do not
        precede that read.

        `writes` must be sorted from oldest to newest. A read that finds the newest write shows that the older writes
        survived too.
        """
        history = self._history
        reads = reads[np.argsort(history.step_key[reads], kind="stable")]
        keys = history.step_key[reads]
        for read, write in dict(zip(misses.tolist(), writes.tolist(), strict=True)).items():
            self._budget.check()
            key = history.step_key[read]
            reads_of_key = reads[np.searchsorted(keys, key) : np.searchsorted(keys, key, side="right")]
            yield (
                write,
                read,
                reads_of_key[~self._precedes(history.step_transaction[reads_of_key], history.step_transaction[read])],
            )

    def _precedes(self, first: Numbers, second: Numbers) -> Flags:
        """Return for each pair of transactions whether the first was acknowledged before the second was called."""
        result = np.zeros(len(first), np.bool_)
        for order in self._orders:
            result |= (order.domain[first] == order.domain[second]) & (order.end[first] < order.begin[second])
        return result

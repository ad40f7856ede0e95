"""Registers: which version each read saw, and what that says of the order of the writes.

A read shows who wrote the value, but not what was written before and after that. Where a transaction reads a version and then
writes the next one, nothing can have come between: such versions form a chain. Of two chains, either may come first, unless one
begins with the initial value. That is a choice, and the arrows of both orders are returned with its number.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise

import numpy as np

from rashomon.harness.checkers.isolation.arrows import Arrows, join, make_arrows
from rashomon.harness.checkers.isolation.contradictions import Found, previous_writes
from rashomon.harness.checkers.isolation.models import RW, WR, WW, Contradiction
from rashomon.harness.checkers.isolation.transactions import (
    FAIL,
    NOWHERE,
    OK,
    READ_NULL,
    READ_VALUE,
    WRITE,
    Flags,
    Numbers,
    Transactions,
)
from rashomon.harness.checkers.isolation.writers import Writers
from rashomon.harness.history.events import BadHistory
from rashomon.harness.history.values import show

_INITIAL = -1
"""In place of the transaction that wrote a version: nobody did."""
_MOST_ARROWS = 1_000_000
"""For all choices. A million transactions that write without reading would have far too many."""


class Registers:
    """The reads and writes of all registers."""

    def __init__(self, history: Transactions, writers: Writers) -> None:
        self.history = history
        self.reads = np.flatnonzero(np.isin(history.step_kind, (READ_VALUE, READ_NULL)))
        self.source = writers.find(history.step_key[self.reads], history.step_value[self.reads])
        """For each of the reads, the write that it saw. `NOWHERE`: it saw the initial value, or one that nobody wrote."""
        self.source[history.step_kind[self.reads] == READ_NULL] = NOWHERE
        self.is_last_write = self._last_writes()
        self._version = self._find_versions()
        """By write, the store's own number of its value."""

    def _find_versions(self) -> dict[int, int]:
        """Raises `BadHistory` if a value has two versions."""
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

    def known_orders(self, happened: Flags) -> Arrows:
        """Return the ww arrows between writes whose versions are known."""
        history = self.history
        writes = [one for one in self._version if self.is_last_write[one] and happened[history.step_transaction[one]]]
        writes.sort(key=lambda one: (history.step_key[one], self._version[one]))
        pairs = [(one, other) for one, other in pairwise(writes) if history.step_key[one] == history.step_key[other]]
        one, other = np.array(pairs, np.int64).reshape(-1, 2).T
        return make_arrows(history.step_transaction[one], history.step_transaction[other], WW, other)

    def _last_writes(self) -> Flags:
        """Return by step whether it is the last write of its transaction to its key."""
        history = self.history
        writes = np.flatnonzero(history.step_kind == WRITE)
        codes = history.step_transaction[writes] * len(history.key_names) + history.step_key[writes]
        is_last = np.zeros(len(history.step_kind), np.bool_)
        places: Numbers = np.unique(codes[::-1], return_index=True)[1]
        is_last[writes[len(writes) - 1 - places]] = True
        return is_last

    def seen(self) -> Numbers:
        """Return the transactions of which somebody saw a write."""
        transactions: Numbers = self.history.step_transaction[self.source[self.source != NOWHERE]]
        return transactions

    def contradictions(self) -> Iterator[Found]:
        """Yield the first contradiction of each kind, if there is one."""
        history, reads, source = self.history, self.reads, self.source
        has_source = source != NOWHERE
        reader, writer = (
            history.step_transaction[reads],
            np.where(has_source, history.step_transaction[source], NOWHERE),
        )
        is_own = reader == writer
        kinds: tuple[tuple[Contradiction, Flags], ...] = (
            ("value from nowhere", ~has_source & (history.step_kind[reads] == READ_VALUE)),
            ("aborted read", has_source & ~is_own & (history.outcome[writer] == FAIL)),
            ("future read", is_own & (source > reads)),
            ("intermediate read", has_source & ~is_own & ~self.is_last_write[source]),
        )
        for kind, wrong in kinds:
            if wrong.any():
                place = int(np.flatnonzero(wrong)[0])
                yield Found(
                    kind, (int(reads[place]), int(source[place])) if has_source[place] else (int(reads[place]),)
                )
        yield from self._within_transactions()

    def _within_transactions(self) -> Iterator[Found]:
        """Yield reads that contradict an earlier step of the same transaction on the same key."""
        history = self.history
        is_ok = history.outcome[history.step_transaction] == OK
        steps = np.flatnonzero(is_ok & np.isin(history.step_kind, (WRITE, READ_VALUE, READ_NULL)))
        groups = history.step_transaction[steps] * len(history.key_names) + history.step_key[steps]
        order = np.argsort(groups, kind="stable")
        steps, groups = steps[order], groups[order]
        is_write, is_null = history.step_kind[steps] == WRITE, history.step_kind[steps] == READ_NULL
        values = history.step_value[steps]
        latest = previous_writes(groups, is_write)
        if (missed := np.flatnonzero((latest != NOWHERE) & (is_null | (values != values[latest])))).size:
            yield Found("own write missed", (int(steps[missed[0]]), int(steps[latest[missed[0]]])))
        is_reread = (groups[1:] == groups[:-1]) & ~is_write[1:] & ~is_write[:-1]
        differs = (values[1:] != values[:-1]) | (is_null[1:] != is_null[:-1])
        if (changed := np.flatnonzero(is_reread & differs)).size:
            yield Found("read changed", (int(steps[changed[0]]), int(steps[changed[0] + 1])))

    def arrows(self, happened: Flags, with_orders: bool) -> tuple[Arrows, bool]:
        """Return the arrows between transactions that happened, and whether these are all.

        `with_orders`: also those that follow from an order of the writes, if no update may be lost. If these are too many,
        some are left out.
        """
        history = self.history
        reader = history.step_transaction[self.reads]
        writer = np.where(self.source == NOWHERE, _INITIAL, history.step_transaction[self.source])
        is_foreign = (self.source != NOWHERE) & happened[writer] & (writer != reader)
        parts = [make_arrows(writer[is_foreign], reader[is_foreign], WR, self.source[is_foreign])]
        if not with_orders:
            return join(parts), True
        is_external = is_foreign | (history.step_kind[self.reads] == READ_NULL)
        readers: dict[int, dict[int, dict[int, None]]] = {}
        """By key and the transaction that wrote a version, who read it."""
        for key, one, other in zip(
            history.step_key[self.reads[is_external]].tolist(),
            writer[is_external].tolist(),
            reader[is_external].tolist(),
            strict=True,
        ):
            readers.setdefault(key, {}).setdefault(one, {})[other] = None
        writes = np.flatnonzero(self.is_last_write)
        writes = writes[happened[history.step_transaction[writes]]]
        step_of: dict[int, dict[int, int]] = {}
        """By key and transaction, its last write."""
        for key, one, step in zip(
            history.step_key[writes].tolist(), history.step_transaction[writes].tolist(), writes.tolist(), strict=True
        ):
            step_of.setdefault(key, {})[one] = step
        orders = _Orders()
        for key, steps in step_of.items():
            numbered = sorted((self._version[step], one) for one, step in steps.items() if step in self._version)
            orders.add(steps, readers.get(key, {}), [one for _, one in numbered])
        return join([*parts, orders.arrows()]), orders.are_complete


class _Orders:
    """Collects what is known of the order of versions, key by key."""

    def __init__(self) -> None:
        self.are_complete = True
        self._rows: list[tuple[int, int, int, int]] = []
        self._undecided: list[Arrows] = []
        self._size = 0
        self._choices = 0

    def arrows(self) -> Arrows:
        source, target, kind, step = np.array(self._rows, np.int64).reshape(-1, 4).T
        return join([Arrows(source, target, kind, step, np.zeros(len(source), np.int64)), *self._undecided])

    def add(self, step_of: dict[int, int], readers: dict[int, dict[int, None]], numbered: list[int]) -> None:
        """Add a key. `step_of`: by transaction its last write; `readers`: by the transaction that wrote a version.

        `numbered` are the versions whose order the store itself tells.
        """
        following: dict[int, int] = {}
        """By version, that of a transaction which read it and then wrote."""
        rivals: list[tuple[int, int]] = []
        """A version, and another transaction that read it and then wrote: one of the two updates was lost."""
        for version, who in readers.items():
            for reader in who:
                if reader in step_of and reader != version and following.setdefault(version, reader) != reader:
                    rivals.append((version, reader))
        followers = set(following.values())
        last_of: dict[int, int] = {}
        """By the first version of each chain, the last one."""
        first_of: dict[int, int] = {}
        """By version, the first one of its chain."""
        for first in (_INITIAL, *(version for version in step_of if version not in followers)):
            last = first_of[first] = first
            while last in following:
                self._follow(last, following[last], step_of, readers)
                last = following[last]
                first_of[last] = first
            last_of[first] = last
        known = {(first_of[version], rival) for version, rival in rivals if version in first_of and rival in last_of}
        known |= {(_INITIAL, first) for first in last_of if first != _INITIAL}
        for one, other in pairwise(numbered):
            self._follow(one, other, step_of, readers)
        in_order = dict.fromkeys(first_of[version] for version in numbered if version in first_of)
        known.update(pair for pair in pairwise(in_order) if pair[1] != _INITIAL)
        for one, other in known:
            self._follow(last_of[one], other, step_of, readers)
        self._size += len(last_of) * len(last_of)
        if self._size + len(self._rows) > _MOST_ARROWS:
            self.are_complete = False
            return
        chains = list(last_of)
        place = {first: number for number, first in enumerate(chains)}
        is_open = np.triu(np.ones((len(chains), len(chains)), np.bool_), 1)
        told = [place[one] for one in in_order if one in place]
        is_open[np.ix_(told, told)] = False
        for one, other in known:
            if one in place and other in place:
                is_open[place[one], place[other]] = is_open[place[other], place[one]] = False
        one_place, other_place = np.nonzero(is_open)
        self._leave_open(one_place, other_place, chains, last_of, step_of, readers)

    def _follow(self, version: int, later: int, step_of: dict[int, int], readers: dict[int, dict[int, None]]) -> None:
        """Add the arrows that one version comes before a later one."""
        step = step_of[later]
        if version != _INITIAL:
            self._rows.append((version, later, WW, step))
        self._rows += [(reader, later, RW, step) for reader in readers.get(version, ())]

    def _leave_open(
        self,
        one: Numbers,
        other: Numbers,
        chains: list[int],
        last_of: dict[int, int],
        step_of: dict[int, int],
        readers: dict[int, dict[int, None]],
    ) -> None:
        """Add the arrows of both orders of each two chains, which are given by their places in `chains`.

        None begins with the initial value: that one comes first.
        """
        sources = [(last_of[first], *readers.get(last_of[first], ())) for first in chains]
        """By chain, who must come before the next one: who wrote its last version, and who read that."""
        source = np.array([transaction for group in sources for transaction in group], np.int64)
        count = np.array([len(group) for group in sources], np.int64)
        begin = np.cumsum(count) - count
        steps = np.array([step_of.get(first, NOWHERE) for first in chains], np.int64)
        choice = self._choices + np.arange(1, len(one) + 1)
        self._choices += len(one)
        for before, after, side in ((one, other, choice), (other, one, -choice)):
            times = count[before]
            offset = np.arange(times.sum()) - np.repeat(np.cumsum(times) - times, times)
            target, step, sides = (
                np.repeat(column, times) for column in (np.array(chains, np.int64)[after], steps[after], side)
            )
            kind = np.where(offset == 0, WW, RW)
            self._undecided.append(Arrows(source[np.repeat(begin[before], times) + offset], target, kind, step, sides))

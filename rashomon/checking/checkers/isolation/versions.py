"""Determines what is known about the version order of each register, and which orders remain undecided.

A read shows which transaction wrote a value, but not which values came before and after it. Suppose that a transaction
reads a version and then writes the key. If lost updates are forbidden, no other write can come between the two
versions. Such versions form a *chain*. Two chains can be in either order, unless one of them starts with the initial
value. This decision is a *choice*, and the edges of both orders are labeled with its number.

For models with real-time order, the times decide most choices. If a transaction that wrote or read a version of chain A
returned before a transaction that wrote or read a version of chain B was called, then A comes first. The other order
would create a cycle with at most one rw edge. (These are the zones of Gibbons and Korach, "Testing shared memories",
1997.) Only chains that overlap in time remain as choices.
"""

from __future__ import annotations

from itertools import pairwise
from typing import NamedTuple

import numpy as np

from rashomon.checking.checkers.isolation.edges import Edges, Times, expand_ranges, join, reserve_choices
from rashomon.checking.checkers.isolation.models import ONWARD, RW, WW
from rashomon.checking.checkers.isolation.registers import Registers
from rashomon.checking.checkers.isolation.transactions import NOWHERE, READ_NULL, Flags, Numbers
from rashomon.checking.checkers.limits import Budget

_INITIAL = -1
"""A transaction index that stands for the writer of the initial value."""
_MAX_DIRECT_EDGES = 64
"""The maximum number of direct edges from a version's readers to its successors. Above it, a helper node is used."""
_BYTES_PER_STEP = 400


class _Chain(NamedTuple):
    """Consecutive versions of one key. A version is identified by the transaction that wrote it."""

    key: int
    first_writer: int
    first_step: int
    is_numbered: bool
    """Whether the store reported a version number for one of its writes."""
    predecessors: list[int]
    """The transactions that must precede the next chain: the last writer, followed by its readers."""
    members: list[int]
    """All transactions that wrote or read a version of the chain."""


class VersionOrders:
    """The version orders of all registers, for the isolation levels that forbid lost updates."""

    def __init__(self, registers: Registers, happened: Flags, budget: Budget) -> None:
        history = registers.history
        self._budget = budget
        self.nodes = len(history)
        """The number of transactions and helper nodes."""
        self.unordered_pairs = 0
        """The number of pairs of version chains whose order is unknown if real time is ignored."""
        self._rows: list[tuple[int, int, int, int]] = []
        self._chains: list[_Chain] = []
        """The version chains of all keys whose version order is not fully known, sorted by key."""
        writes = np.flatnonzero(registers.is_last_write)
        writes = writes[happened[history.step_transaction[writes]]]
        budget.reserve((len(writes) + len(registers.reads)) * _BYTES_PER_STEP)
        steps_by_key: dict[int, dict[int, int]] = {}
        columns = history.step_key[writes].tolist(), history.step_transaction[writes].tolist(), writes.tolist()
        for key, writer, step in zip(*columns, strict=True):
            steps_by_key.setdefault(key, {})[writer] = step
        readers_by_key = _readers_by_key(registers, happened)
        for key, step_by_writer in sorted(steps_by_key.items()):
            numbered = sorted(
                (registers.version_by_write[step], writer)
                for writer, step in step_by_writer.items()
                if step in registers.version_by_write
            )
            self._add_key(key, step_by_writer, readers_by_key.get(key, {}), [writer for _, writer in numbered])
        source, target, kind, steps = np.array(self._rows, np.int64).reshape(-1, 4).T
        self.known = join([Edges(source, target, kind, steps, np.zeros(len(source), np.int64))])
        """The ww and rw edges that exist in every order of the writes."""
        self._rows = []

    def _add_key(
        self, key: int, step_by_writer: dict[int, int], readers: dict[int, dict[int, None]], numbered: list[int]
    ) -> None:
        """Add the edges and chains of a key. `numbered` lists the versions whose order the store reported."""

        def precede(version: int, successors: list[int]) -> None:
            if version != _INITIAL:
                self._rows += [(version, later, WW, step_by_writer[later]) for later in successors]
            sources = readers.get(version, {})
            if len(successors) > 1 and len(sources) * len(successors) > _MAX_DIRECT_EDGES:
                self._rows += [(reader, self.nodes, RW, NOWHERE) for reader in sources]
                self._rows += [(self.nodes, later, ONWARD, step_by_writer[later]) for later in successors]
                self.nodes += 1
            else:
                self._rows += [(reader, later, RW, step_by_writer[later]) for later in successors for reader in sources]

        next_version: dict[int, int] = {}
        for version, version_readers in readers.items():
            for reader in version_readers:
                if reader in step_by_writer and next_version.setdefault(version, reader) != reader:
                    # A lost update: this edge closes a cycle with the reader's rw edge to the next version.
                    self._rows.append((next_version[version], reader, WW, step_by_writer[reader]))
        followers = set(next_version.values())
        chains: dict[int, list[int]] = {}
        for first in (_INITIAL, *(version for version in step_by_writer if version not in followers)):
            chain = chains[first] = [first]
            while chain[-1] in next_version:
                chain.append(next_version[chain[-1]])
                precede(chain[-2], chain[-1:])
        first_by_version = {version: first for first, chain in chains.items() for version in chain}
        for earlier, later in pairwise(numbered):
            precede(earlier, [later])
        numbered_chains = dict.fromkeys(
            first_by_version[version] for version in numbered if version in first_by_version
        )
        for earlier, later in pairwise(numbered_chains):
            if later != _INITIAL:
                precede(chains[earlier][-1], [later])
        initial_chain = chains.pop(_INITIAL)
        precede(initial_chain[-1], list(chains))
        ordered = sum(first in numbered_chains for first in chains)
        if pairs := (len(chains) * (len(chains) - 1) - ordered * (ordered - 1)) // 2:
            self.unordered_pairs += pairs
            for first, chain in chains.items():
                predecessors = [chain[-1], *readers.get(chain[-1], ())]
                members = [*chain, *(reader for version in chain for reader in readers.get(version, ()))]
                is_numbered = first in numbered_chains
                self._chains.append(_Chain(key, first, step_by_writer[first], is_numbered, predecessors, members))

    def chain_members(self, transactions: set[int]) -> set[int]:
        """Return the writers and readers of all unordered chains that one of the transactions wrote or read."""
        return {
            member for chain in self._chains if not transactions.isdisjoint(chain.members) for member in chain.members
        }

    def choices(self, times: Times | None) -> Edges:
        """Return the edges that order the version chains of each key.

        A pair of chains gets edges for both orders, unless `times` allow only one order. There must be at least one
        unordered pair. Raises `Stopped` if the edges would exceed the memory limit.
        """
        keys = np.array([chain.key for chain in self._chains], np.int64)
        is_numbered = np.array([chain.is_numbered for chain in self._chains], np.bool_)
        if times is None:
            order = np.lexsort((is_numbered, keys))
            following = np.arange(1, len(keys) + 1)
            ends = np.where(is_numbered[order], following, np.searchsorted(keys, keys, side="right"))
            reserve_choices(self._budget, self.unordered_pairs, 2 * self.unordered_pairs)
            first, second = (order[indexes] for indexes in expand_ranges(following, ends))
            earlier = later = first[:0]
        else:
            first, second, earlier, later = self._order_by_time(keys, times)
            is_open = ~(is_numbered[first] & is_numbered[second])
            first, second = first[is_open], second[is_open]
        choice = np.arange(1, len(first) + 1)
        return self._edges(
            np.concatenate([earlier, first, second]),
            np.concatenate([later, second, first]),
            np.concatenate([np.zeros(len(earlier), np.int64), choice, -choice]),
        )

    def _order_by_time(self, keys: Numbers, times: Times) -> tuple[Numbers, Numbers, Numbers, Numbers]:
        """Compare the version chains of each key by time. Returns four arrays of chain indexes.

        The first two hold the pairs that overlap in time. The last two hold (earlier, later) pairs, from which the
        order of all other pairs follows by transitivity.
        """
        called, returned = times.ranks()
        span = 2 * len(called) + 1
        members = np.array([member for chain in self._chains for member in chain.members], np.int64)
        sizes = np.array([len(chain.members) for chain in self._chains], np.int64)
        starts = np.cumsum(sizes) - sizes
        # The offset keeps the keys apart, so that all of them are handled in one sorted array.
        last_call = keys * span + np.maximum.reduceat(called[members], starts)
        first_return = keys * span + np.minimum.reduceat(np.where(returned < 0, span - 1, returned)[members], starts)
        order = np.argsort(last_call, kind="stable")
        last_call, first_return = last_call[order], first_return[order]
        following = np.arange(1, len(keys) + 1)
        # A chain precedes all chains of its key from index `after` on. Edges to chains from index `implied` on follow
        # by transitivity.
        after = np.maximum(following, np.searchsorted(last_call, first_return, side="right"))
        key_end = np.searchsorted(keys, keys, side="right")
        implied = np.minimum(key_end, np.append(np.minimum.accumulate(after[::-1])[::-1], len(keys))[after])
        overlapping = int((after - following).sum())
        reserve_choices(self._budget, overlapping, overlapping + int((implied - after).sum()))
        first, second = expand_ranges(following, after)
        earlier, later = expand_ranges(after, implied)
        is_reversed = first_return[second] < last_call[first]
        earlier, later = np.concatenate([earlier, second[is_reversed]]), np.concatenate([later, first[is_reversed]])
        return order[first[~is_reversed]], order[second[~is_reversed]], order[earlier], order[later]

    def _edges(self, earlier: Numbers, later: Numbers, choice: Numbers) -> Edges:
        """Return the edges that put each of the `earlier` chains before the corresponding `later` chain."""
        sources = np.array([source for chain in self._chains for source in chain.predecessors], np.int64)
        sizes = np.array([len(chain.predecessors) for chain in self._chains], np.int64)
        reserve_choices(self._budget, int(choice.max(initial=0)), int(sizes[earlier].sum()))
        starts = (np.cumsum(sizes) - sizes)[earlier]
        pair, index = expand_ranges(starts, starts + sizes[earlier])
        targets, steps = np.array([(chain.first_writer, chain.first_step) for chain in self._chains], np.int64).T
        kind = np.where(index == starts[pair], WW, RW)
        return Edges(sources[index], targets[later[pair]], kind, steps[later[pair]], choice[pair])


def _readers_by_key(registers: Registers, happened: Flags) -> dict[int, dict[int, dict[int, None]]]:
    """Return the transactions that read each version of each key, excluding the version's own writer."""
    history = registers.history
    reader = history.step_transaction[registers.reads]
    writer = np.where(registers.source == NOWHERE, _INITIAL, history.step_transaction[registers.source])
    is_external = (registers.source != NOWHERE) & happened[writer] & (writer != reader)
    is_external |= history.step_kind[registers.reads] == READ_NULL
    readers: dict[int, dict[int, dict[int, None]]] = {}
    columns = (column[is_external].tolist() for column in (history.step_key[registers.reads], writer, reader))
    for key, version, transaction in zip(*columns, strict=True):
        readers.setdefault(key, {}).setdefault(version, {})[transaction] = None
    return readers

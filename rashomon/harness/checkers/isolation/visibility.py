"""Judges `read-atomic` and `causal`: who saw a transaction must not miss what it wrote.

A transaction sees those from which it read, and those that come before it in the order that the model keeps. For `causal` it
also sees all that these saw. If it read a version of x while it saw another writer of x, that one came first. So it is wrong if

- the version that it read is known to be the earlier one, or
- all that came first in this way, together with what must come before what, goes in a circle.

(Biswas and Enea, "On the complexity of checking transactional consistency", 2019.)

Of the writers that a transaction sees, only the latest ones need an edge: the others already precede one of those. Sets of
transactions are the bits of Python integers. To bound the memory, each pass over the graph handles one block of writers.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

import numpy as np

from rashomon.harness.checkers.isolation.arrows import Arrows, join, make_arrows
from rashomon.harness.checkers.isolation.components import has_cycle
from rashomon.harness.checkers.isolation.cycles import CycleEdge, without_helpers
from rashomon.harness.checkers.isolation.graphs import Graph
from rashomon.harness.checkers.isolation.lists import Lists
from rashomon.harness.checkers.isolation.models import ONWARD, RW, WITHOUT_RW, WR, WW
from rashomon.harness.checkers.isolation.proofs import IsolationProof, Lemma
from rashomon.harness.checkers.isolation.registers import Registers
from rashomon.harness.checkers.isolation.transactions import APPEND, NOWHERE, READ_NULL, WRITE, Flags, Numbers
from rashomon.harness.checkers.limits import Budget

_INITIAL = -1
"""In place of the transaction that wrote a version: nobody did."""
_OUTSIDE = -2
"""The same, if it is no part of cycles."""
_BLOCK_SIZE = 16_384
"""How many writers one pass handles, if the memory limit allows it."""
_MIN_BLOCK_SIZE = 256
_BYTES_PER_ROW = 250
"""An edge, a read or a write as a Python tuple."""
_UNREAD = 1 << 62
"""In place of an element: behind all that were read."""

_Read = tuple[int, int, int, int]
"""A row of `Reads`."""
_Writes = dict[int, dict[int, tuple[int, int]]]
"""By key and transaction, its last write, and the element that it appended."""


class Reads(NamedTuple):
    """What transactions read that they had not written themselves."""

    reader: Numbers
    key: Numbers
    writer: Numbers
    """Who wrote the version, or `_INITIAL`."""
    end: Numbers
    """Of a list, the element behind the last one that was read; of a register -1."""

    def of(self, transactions: Numbers) -> Reads:
        """Return those of some transactions."""
        chosen = np.isin(self.reader, transactions)
        return Reads(*(column[chosen] for column in self))


def find_reads(lists: Lists, registers: Registers, happened: Flags) -> Reads:
    """Return the reads of all lists and registers."""
    history = lists.history
    steps = np.flatnonzero(lists.is_read)
    known = np.flatnonzero((lists.writer != NOWHERE) & happened[lists.writer])
    end, key = lists.end_of_reads(steps), history.step_key[steps]
    last = np.searchsorted(known, end) - 1
    has_one = last >= 0
    has_one[has_one] = lists.key[known[last[has_one]]] == key[has_one]
    writer = np.full(len(steps), _INITIAL)
    writer[has_one] = lists.writer[known[last[has_one]]]
    is_known = (registers.source != NOWHERE) | (history.step_kind[registers.reads] == READ_NULL)
    of_registers, source = registers.reads[is_known], registers.source[is_known]
    columns = (
        np.concatenate([history.step_transaction[steps], history.step_transaction[of_registers]]),
        np.concatenate([key, history.step_key[of_registers]]),
        np.concatenate([writer, np.where(source == NOWHERE, _INITIAL, history.step_transaction[source])]),
        np.concatenate([end, np.full(len(of_registers), -1)]),
    )
    is_foreign = columns[0] != columns[2]
    return Reads(*(column[is_foreign] for column in columns))


def arrows_of_registers(registers: Registers, reads: Reads, happened: Flags, nodes: int) -> tuple[Arrows, int]:
    """Return arrows that join all who wrote or read a register, since any order of its writes may be right.

    Also returns the number of all nodes: each key has one.
    """
    history = registers.history
    writes = np.flatnonzero((history.step_kind == WRITE) & happened[history.step_transaction])
    writer, key = history.step_transaction[writes], nodes + history.step_key[writes]
    is_of_register = reads.end < 0
    reader, read = reads.reader[is_of_register], nodes + reads.key[is_of_register]
    parts = [make_arrows(writer, key, RW), make_arrows(key, writer, RW), make_arrows(reader, read, RW)]
    return join(parts), nodes + len(history.key_names)


class Visibility:
    """Who sees whom, among the transactions of a graph. Its edges, apart from rw edges, must have no cycle."""

    def __init__(self, graph: Graph, lists: Lists, reads: Reads, budget: Budget) -> None:
        self._graph, self._lists, self._budget = graph, lists, budget
        self._arrows = graph.arrows.where((graph.arrows.kind != RW) & (graph.arrows.kind != ONWARD))
        members = graph.nodes[: graph.transactions]
        reads = reads.of(members)
        writer = np.where(np.isin(reads.writer, members), np.searchsorted(members, reads.writer), _OUTSIDE)
        writer[reads.writer == _INITIAL] = _INITIAL
        self._reads = reads._replace(reader=np.searchsorted(members, reads.reader), writer=writer)

    def find_conflict(self, is_causal: bool) -> Callable[[], IsolationProof] | None:
        """Return a function that proves that a transaction missed a write which it should have seen, or None if none did.

        Raises `Stopped` if a limit was reached.
        """
        if not len(self._reads.reader):
            return None
        writes = self._last_writes()
        self._budget.reserve(len(self._reads.reader) * _BYTES_PER_ROW)
        reads = list(zip(*(column.tolist() for column in self._reads), strict=True))
        if (proof := self._prove_directly(reads, writes)) is not None:
            return partial(proof.renumbered, self._graph.nodes)
        sight = _Sight(self._arrows, len(self._graph.nodes), self._graph.transactions, is_causal, self._budget)
        forced: dict[tuple[int, int], tuple[int, int, int]] = {}
        """By two writers that must be in this order: who saw the first and read from the second, and their two writes."""
        for (reader, key, writer, end), other in sight.latest_writers(reads, writes):
            step, element = writes[key][other]
            if writer == _INITIAL or 0 <= end <= element:
                cycle = without_helpers(
                    [CycleEdge(reader, other, RW, step, 0), *sight.way(other, reader)], sight.transactions
                )
                return partial(IsolationProof(cycle=cycle).renumbered, self._graph.nodes)
            if end < 0 and writer != _OUTSIDE:
                forced.setdefault((other, writer), (reader, step, writes[key][writer][0]))
        self._budget.reserve((len(forced) + len(self._arrows.source)) * _BYTES_PER_ROW)
        rows = np.array([(*pair, *reason) for pair, reason in forced.items()], np.int64).reshape(-1, 5)
        first, second, readers, missed_steps, steps = rows.T
        arrows = join([self._arrows, make_arrows(first, second, WW, steps, np.arange(1, len(rows) + 1))])
        if not has_cycle(arrows, len(self._graph.nodes), WITHOUT_RW, self._budget):
            return None
        return partial(self._prove_cycle, arrows, readers, missed_steps, is_causal)

    def _prove_cycle(self, arrows: Arrows, readers: Numbers, missed_steps: Numbers, is_causal: bool) -> IsolationProof:
        """Return a cycle with the reason for each forced order on it. The `choice` of such an edge counts them from 1."""
        cycle = self._graph.find_cycle(arrows, WITHOUT_RW)
        sight = _Sight(self._arrows, len(self._graph.nodes), self._graph.transactions, is_causal, self._budget)
        lemmas = []
        for link in cycle:
            if link.choice:
                reader, step = int(readers[link.choice - 1]), int(missed_steps[link.choice - 1])
                why = [CycleEdge(reader, link.source, RW, step, link.choice), *sight.way(link.source, reader)]
                reversed_order = CycleEdge(link.target, link.source, WW, step, link.choice)
                lemmas.append(Lemma(reversed_order, without_helpers(why, sight.transactions)))
        return IsolationProof(cycle=cycle, lemmas=lemmas).renumbered(self._graph.nodes)

    def _last_writes(self) -> _Writes:
        history, members = self._graph.history, self._graph.nodes[: self._graph.transactions]
        steps = np.flatnonzero(np.isin(history.step_kind, (APPEND, WRITE)) & np.isin(history.step_transaction, members))
        self._budget.reserve(len(steps) * _BYTES_PER_ROW)
        elements = np.where(self._lists.element_of[steps] == NOWHERE, _UNREAD, self._lists.element_of[steps])
        columns = history.step_key[steps], np.searchsorted(members, history.step_transaction[steps]), steps, elements
        writes: _Writes = {}
        for key, writer, step, element in zip(*(column.tolist() for column in columns), strict=True):
            writes.setdefault(key, {})[writer] = step, element
        return writes

    def _prove_directly(self, reads: list[_Read], writes_by_key: _Writes) -> IsolationProof | None:
        """Return a proof with two transactions, if one read from the other and missed another write of it."""
        sources: dict[int, set[int]] = {}
        for reader, _, writer, _ in self._budget.checking(reads):
            if writer >= 0:
                sources.setdefault(reader, set()).add(writer)
        for reader, key, writer, end in self._budget.checking(reads):
            writes = writes_by_key.get(key, {})
            for other in sources.get(reader, ()):
                if other != writer and other in writes and (writer == _INITIAL or 0 <= end <= writes[other][1]):
                    is_seen = (
                        (self._arrows.source == other) & (self._arrows.target == reader) & (self._arrows.kind == WR)
                    )
                    step = int(self._arrows.step[np.flatnonzero(is_seen)[0]])
                    missed = CycleEdge(reader, other, RW, writes[other][0], 0)
                    return IsolationProof(cycle=[missed, CycleEdge(other, reader, WR, step, 0)])
        return None


class _Sight:
    """Who sees whom by some arrows, which have no cycle."""

    def __init__(self, arrows: Arrows, nodes: int, transactions: int, is_causal: bool, budget: Budget) -> None:
        """Nodes from `transactions` on only save arrows. `is_causal`: who sees a transaction sees also what that one saw."""
        self.transactions = transactions
        self._is_causal, self._budget = is_causal, budget
        arrows = arrows.where(arrows.kind != WW)
        budget.reserve((len(arrows.source) + nodes) * _BYTES_PER_ROW)
        self._before: list[list[CycleEdge]] = [[] for _ in range(nodes)]
        """By node, the arrows that lead there."""
        after: list[list[int]] = [[] for _ in range(nodes)]
        for link in budget.checking(map(CycleEdge, *(column.tolist() for column in arrows))):
            self._before[link.target].append(link)
            after[link.source].append(link.target)
        waiting = list(map(len, self._before))
        self._order = [node for node, count in enumerate(waiting) if not count]
        """All nodes in topological order."""
        for node in self._order:  # grows
            for target in after[node]:
                waiting[target] -= 1
                if not waiting[target]:
                    self._order.append(target)

    def latest_writers(self, reads: list[_Read], writes: _Writes) -> Iterator[tuple[_Read, int]]:
        """Yield each read with the other writers of its key that the reader sees.

        A writer may be omitted if it is known to precede the version that was read, or another writer that is yielded.
        """
        keys_by_writer: dict[int, list[int]] = {}
        for key, writers in writes.items():
            for writer in writers:
                keys_by_writer.setdefault(writer, []).append(key)
        all_writers = [node for node in self._order if node in keys_by_writer]
        size, sets = min(_BLOCK_SIZE, len(all_writers)) or 1, len(self._order) + len(writes) + _BLOCK_SIZE // 2
        while size > _MIN_BLOCK_SIZE and not self._budget.has_room(2 * sets * size // 7):
            size //= 2
        self._budget.reserve(sets * size // 7)
        for start in range(0, len(all_writers), size):
            yield from self._latest_in_block(all_writers[start : start + size], keys_by_writer, reads)

    def _latest_in_block(
        self, block: list[int], keys_by_writer: dict[int, list[int]], reads: list[_Read]
    ) -> Iterator[tuple[_Read, int]]:
        """Do the work of `latest_writers` for a block of writers, which are in topological order."""
        bit_by_writer = {writer: 1 << place for place, writer in enumerate(block)}
        writers_by_key: dict[int, int] = {}
        for writer, bit in bit_by_writer.items():
            for key in keys_by_writer[writer]:
                writers_by_key[key] = writers_by_key.get(key, 0) | bit
        past = [0] * len(self._order)
        """By node, the node itself and the writers that it sees by transitive edges."""
        for node in self._budget.checking(self._order[self._order.index(block[0]) :]):
            seen = bit_by_writer.get(node, 0)
            for link in self._before[node]:
                if self._is_causal or link.kind != WR:
                    seen |= past[link.source]
            past[node] = seen
        last_reader, seen = NOWHERE, 0
        for read in self._budget.checking(reads):
            reader, key, writer, _ = read
            if key not in writers_by_key:
                continue
            if reader != last_reader:
                last_reader, seen = reader, past[reader] ^ bit_by_writer.get(reader, 0)
                for link in () if self._is_causal else self._before[reader]:
                    seen |= bit_by_writer.get(link.source, 0)
            others = seen & writers_by_key[key]
            if writer >= 0:
                others ^= others & past[writer]
            while others:
                latest = block[others.bit_length() - 1]
                yield read, latest
                others ^= others & past[latest]

    def way(self, first: int, last: int) -> list[CycleEdge]:
        """Return the way from a node to one that sees it which has the fewest transactions."""
        direct = next((link for link in self._before[last] if link.source == first), None)
        if direct is not None:
            return [direct]
        came_by: dict[int, CycleEdge] = {}
        distance, queue, done = {last: 0}, deque([last]), set()
        while queue:
            node = queue.popleft()
            if node == first:
                break
            if node in done:
                continue
            done.add(node)
            for link in self._before[node]:
                length = distance[node] + (link.source < self.transactions)
                if (self._is_causal or link.kind != WR) and length < distance.get(link.source, length + 1):
                    distance[link.source] = length
                    came_by[link.source] = link
                    if link.source < self.transactions:
                        queue.append(link.source)
                    else:
                        queue.appendleft(link.source)
        links = [came_by[first]]
        while links[-1].target != last:
            links.append(came_by[links[-1].target])
        return links

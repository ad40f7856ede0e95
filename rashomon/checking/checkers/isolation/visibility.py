"""Checks `read-atomic` and `causal`: a transaction that sees another transaction must not miss any of its writes.

A transaction sees the transactions that it read from, and those that precede it in session or real-time order if the
model includes that order. Under `causal`, visibility is also transitive. If a transaction read one version of x while
it saw another writer of x, that other write must be the older one. The level is therefore violated if:

- the version that was read is known to be older than the other write, or
- the write orders inferred in this way form a cycle with the other dependencies.

This follows Biswas and Enea, "On the complexity of checking transactional consistency", 2019.

Only the latest writers that a transaction sees need an edge, because the others already precede one of them. Sets of
transactions are stored as bit masks. To bound memory use, each pass over the graph handles one block of writers.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

import numpy as np

from rashomon.checking.checkers.isolation.components import has_cycle, topological_order
from rashomon.checking.checkers.isolation.cycles import CycleEdge, find_path, without_helpers
from rashomon.checking.checkers.isolation.edges import Edges, join, make_edges, same_key
from rashomon.checking.checkers.isolation.graphs import Graph
from rashomon.checking.checkers.isolation.lists import Lists
from rashomon.checking.checkers.isolation.models import ONWARD, RW, WITHOUT_RW, WR, WW
from rashomon.checking.checkers.isolation.proofs import ExcludedOrder, IsolationProof
from rashomon.checking.checkers.isolation.registers import Registers
from rashomon.checking.checkers.isolation.transactions import APPEND, NOWHERE, READ_NULL, WRITE, Flags, Numbers
from rashomon.checking.checkers.limits import Budget

_INITIAL = -1
"""A transaction index that stands for the writer of the initial value."""
_OUTSIDE = -2
"""A transaction index that stands for a writer outside the graph, because it lies on no cycle."""
_BLOCK_SIZE = 16_384
"""How many writers one pass handles, if the memory limit allows it."""
_MIN_BLOCK_SIZE = 256
_BYTES_PER_ROW = 250
"""The estimated memory use of an edge, a read or a write that is stored as a Python tuple."""
_UNREAD = 1 << 62
"""The element index for an append that was never read. It sorts after all elements that were read."""

_Read = tuple[int, int, int, int]
"""A row of `Reads`."""
_Writes = dict[int, dict[int, tuple[int, int]]]
"""Maps a key and a transaction to a pair: the transaction's last write step on the key, and the index of the appended
element.
"""


class Reads(NamedTuple):
    """The external reads of transactions: reads of versions that the reading transaction did not write itself."""

    reader: Numbers
    key: Numbers
    writer: Numbers
    """For each read, the transaction that wrote the version, or `_INITIAL`."""
    end: Numbers
    """For each read of a list, the index just past the last element that it saw. -1 for a read of a register."""

    def by_readers(self, transactions: Numbers) -> Reads:
        """Return only the reads made by the given transactions."""
        chosen = np.isin(self.reader, transactions)
        return Reads(*(column[chosen] for column in self))


def find_reads(lists: Lists, registers: Registers, happened: Flags) -> Reads:
    """Return the external reads of all lists and registers, that is, the reads of versions that the reader did not write."""
    history = lists.history
    steps = np.flatnonzero(lists.is_read)
    known = np.flatnonzero((lists.writer != NOWHERE) & happened[lists.writer])
    end, key = lists.end_of_reads(steps), history.step_key[steps]
    last = np.searchsorted(known, end) - 1
    has_writer = same_key(lists.key[known], last, key)
    writer = np.full(len(steps), _INITIAL)
    writer[has_writer] = lists.writer[known[last[has_writer]]]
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


def register_edges(registers: Registers, reads: Reads, happened: Flags, nodes: int) -> tuple[Edges, int]:
    """Return edges that connect all writers and readers of each register, since its writes could be in any order.

    Each key gets one helper node. Also returns the new number of nodes.
    """
    history = registers.history
    writes = np.flatnonzero((history.step_kind == WRITE) & happened[history.step_transaction])
    writer, key = history.step_transaction[writes], nodes + history.step_key[writes]
    is_of_register = reads.end < 0
    reader, read = reads.reader[is_of_register], nodes + reads.key[is_of_register]
    parts = [make_edges(writer, key, RW), make_edges(key, writer, RW), make_edges(reader, read, RW)]
    return join(parts), nodes + len(history.key_names)


class Visibility:
    """Checks visibility among the transactions of a graph. Without its rw edges, the graph must be acyclic."""

    def __init__(self, graph: Graph, lists: Lists, reads: Reads, budget: Budget) -> None:
        self._graph = graph
        self._lists = lists
        self._budget = budget
        self._edges = graph.edges.where((graph.edges.kind != RW) & (graph.edges.kind != ONWARD))
        members = graph.nodes[: graph.transactions]
        reads = reads.by_readers(members)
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
        visibility_graph = _VisibilityGraph(self._graph, self._edges, is_causal)
        forced: dict[tuple[int, int], tuple[int, int, int]] = {}
        """The write orders that reads force.

        Maps each pair (earlier writer, later writer) to the reader that forces this order, and to the two write steps.
        """
        for (reader, key, writer, end), other in visibility_graph.latest_writers(reads, writes):
            step, element = writes[key][other]
            if writer == _INITIAL or 0 <= end <= element:
                cycle = without_helpers(
                    [CycleEdge(reader, other, RW, step, 0), *visibility_graph.shortest_path(other, reader)],
                    visibility_graph.transactions,
                )
                return partial(IsolationProof(cycle=cycle).renumbered, self._graph.nodes)
            if end < 0 and writer != _OUTSIDE:
                forced.setdefault((other, writer), (reader, step, writes[key][writer][0]))
        self._budget.reserve((len(forced) + len(self._edges.source)) * _BYTES_PER_ROW)
        rows = np.array([(*pair, *reason) for pair, reason in forced.items()], np.int64).reshape(-1, 5)
        first, second, readers, missed_steps, steps = rows.T
        edges = join([self._edges, make_edges(first, second, WW, steps, np.arange(1, len(rows) + 1))])
        if not has_cycle(edges, len(self._graph.nodes), WITHOUT_RW, self._budget):
            return None
        return partial(self._prove_cycle, edges, readers, missed_steps, is_causal)

    def _prove_cycle(self, edges: Edges, readers: Numbers, missed_steps: Numbers, is_causal: bool) -> IsolationProof:
        """Return a cycle, with the reason for each forced write order on it. `choice` numbers the forced orders from 1."""
        cycle = self._graph.find_cycle(edges, WITHOUT_RW)
        visibility_graph = _VisibilityGraph(self._graph, self._edges, is_causal)
        excluded_orders = []
        for edge in cycle:
            if edge.choice:
                reader, step = int(readers[edge.choice - 1]), int(missed_steps[edge.choice - 1])
                reason = [
                    CycleEdge(reader, edge.source, RW, step, edge.choice),
                    *visibility_graph.shortest_path(edge.source, reader),
                ]
                reversed_order = CycleEdge(edge.target, edge.source, WW, step, edge.choice)
                excluded_orders.append(
                    ExcludedOrder(reversed_order, without_helpers(reason, visibility_graph.transactions))
                )
        return IsolationProof(cycle=cycle, excluded_orders=excluded_orders).renumbered(self._graph.nodes)

    def _last_writes(self) -> _Writes:
        history = self._graph.history
        members = self._graph.nodes[: self._graph.transactions]
        steps = np.flatnonzero(history.has_kind(APPEND, WRITE) & np.isin(history.step_transaction, members))
        self._budget.reserve(len(steps) * _BYTES_PER_ROW)
        elements = np.where(self._lists.element_of[steps] == NOWHERE, _UNREAD, self._lists.element_of[steps])
        columns = history.step_key[steps], np.searchsorted(members, history.step_transaction[steps]), steps, elements
        writes: _Writes = {}
        for key, writer, step, element in zip(*(column.tolist() for column in columns), strict=True):
            writes.setdefault(key, {})[writer] = step, element
        return writes

    def _prove_directly(self, reads: list[_Read], writes_by_key: _Writes) -> IsolationProof | None:
        """Look for a fractured read: a transaction reads one write of another transaction, but misses another of its
        writes.

        Returns a proof with these two transactions, or None if none was found.
        """
        sources: dict[int, set[int]] = {}
        for reader, _, writer, _ in self._budget.checking(reads):
            if writer >= 0:
                sources.setdefault(reader, set()).add(writer)
        for reader, key, writer, end in self._budget.checking(reads):
            writes = writes_by_key.get(key, {})
            for other in sources.get(reader, ()):
                if other != writer and other in writes and (writer == _INITIAL or 0 <= end <= writes[other][1]):
                    is_seen = (self._edges.source == other) & (self._edges.target == reader) & (self._edges.kind == WR)
                    step = int(self._edges.step[np.flatnonzero(is_seen)[0]])
                    missed = CycleEdge(reader, other, RW, writes[other][0], 0)
                    return IsolationProof(cycle=[missed, CycleEdge(other, reader, WR, step, 0)])
        return None


class _VisibilityGraph:
    """Computes which transactions see which others, from an acyclic set of dependency edges."""

    def __init__(self, graph: Graph, edges: Edges, is_causal: bool) -> None:
        """Nodes with an index of `transactions` or higher are helper nodes. If `is_causal` is true, visibility is
        transitive.
        """
        nodes = len(graph.nodes)
        budget = graph.budget
        self.transactions = graph.transactions
        self._is_causal = is_causal
        self._budget = budget
        edges = edges.where(edges.kind != WW)
        budget.reserve((len(edges.source) + nodes) * _BYTES_PER_ROW)
        self._before: list[list[CycleEdge]] = [[] for _ in range(nodes)]
        """The incoming edges of each node."""
        for edge in budget.checking(map(CycleEdge, *(column.tolist() for column in edges))):
            self._before[edge.target].append(edge)
        self._order = topological_order(edges.successors(nodes))

    def latest_writers(self, reads: list[_Read], writes: _Writes) -> Iterator[tuple[_Read, int]]:
        """Yield each read with the other writers of its key that the reader sees.

        A writer may be omitted if it is known to precede the version that was read, or another writer that is yielded.
        """
        keys_by_writer: dict[int, list[int]] = {}
        for key, writers in writes.items():
            for writer in writers:
                keys_by_writer.setdefault(writer, []).append(key)
        all_writers = [node for node in self._order if node in keys_by_writer]
        size = min(_BLOCK_SIZE, len(all_writers)) or 1
        sets = len(self._order) + len(writes) + _BLOCK_SIZE // 2
        while size > _MIN_BLOCK_SIZE and not self._budget.has_room(2 * sets * size // 7):
            size //= 2
        self._budget.reserve(sets * size // 7)
        for start in range(0, len(all_writers), size):
            yield from self._latest_in_block(all_writers[start : start + size], keys_by_writer, reads)

    def _latest_in_block(
        self, block: list[int], keys_by_writer: dict[int, list[int]], reads: list[_Read]
    ) -> Iterator[tuple[_Read, int]]:
        """Do the work of `latest_writers` for a block of writers, which are in topological order."""
        bit_by_writer = {writer: 1 << index for index, writer in enumerate(block)}
        writers_by_key: dict[int, int] = {}
        for writer, bit in bit_by_writer.items():
            for key in keys_by_writer[writer]:
                writers_by_key[key] = writers_by_key.get(key, 0) | bit
        past = [0] * len(self._order)
        """For each node, a bit mask of the writers in this block that it sees transitively, including the node itself."""
        for node in self._budget.checking(self._order[self._order.index(block[0]) :]):
            seen = bit_by_writer.get(node, 0)
            for edge in self._before[node]:
                if self._is_causal or edge.kind != WR:
                    seen |= past[edge.source]
            past[node] = seen
        last_reader = NOWHERE
        seen = 0
        for read in self._budget.checking(reads):
            reader, key, writer, _ = read
            if key not in writers_by_key:
                continue
            if reader != last_reader:
                last_reader, seen = reader, past[reader] ^ bit_by_writer.get(reader, 0)
                for edge in () if self._is_causal else self._before[reader]:
                    seen |= bit_by_writer.get(edge.source, 0)
            others = seen & writers_by_key[key]
            if writer >= 0:
                others ^= others & past[writer]
            while others:
                latest = block[others.bit_length() - 1]
                yield read, latest
                others ^= others & past[latest]

    def shortest_path(self, first: int, last: int) -> list[CycleEdge]:
        """Return the path with the fewest transactions from the node `first` to the node `last`. `first` must be
        visible to `last`.
        """
        direct = next((edge for edge in self._before[last] if edge.source == first), None)
        if direct is not None:
            return [direct]

        def before(node: int) -> list[tuple[int, CycleEdge]]:
            return [(edge.source, edge) for edge in self._before[node] if self._is_causal or edge.kind != WR]

        path, _ = find_path(last, first, before, self.transactions)
        return path[::-1]

"""Constraint propagation for write orders. It fixes the order of two writes if the opposite order would create a
forbidden cycle.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import count
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from rashomon.checking.checkers.isolation.components import BYTES_PER_PYTHON_EDGE, topological_order, unfold
from rashomon.checking.checkers.isolation.edges import Edges
from rashomon.checking.checkers.isolation.models import Shape
from rashomon.checking.checkers.isolation.transactions import Flags, Numbers
from rashomon.checking.checkers.limits import Budget

_MAX_COMPARED_EDGES = 3000
"""The maximum number of edges that are compared pairwise to find conflicting choices."""
_MAX_CONFLICTS = 500_000
_ROWS_PER_COPY = 1024


class PropagationResult(NamedTuple):
    made: dict[int, int]
    """Maps each forced write order, written as an `Edges.choice`, to the round of propagation in which it was forced.

    A forced order follows from the fixed edges and from the orders that were forced in earlier rounds.
    """
    may_be_satisfiable: bool
    """Whether a valid order of the writes may still exist. If not, the fixed and forced edges form a forbidden cycle."""
    conflicts: Numbers = np.zeros((0, 2), np.int64)
    """Pairs of undecided write orders (`Edges.choice`) that would form a cycle together. Truncated if there are many."""


def propagation_bytes(edges: Edges, nodes: int, shape: Shape) -> int:
    """Return an estimate of the memory that `propagate` needs."""
    states = len(shape.next_state)
    compared = min(_MAX_COMPARED_EDGES, int(np.count_nonzero(edges.choice)) * states)
    comparison = compared * (nodes * states * 9 // 8 + 5 * compared)
    return _closure_bytes(nodes * states) + comparison + len(edges.source) * states * BYTES_PER_PYTHON_EDGE


def _closure_bytes(nodes: int) -> int:
    """Return the size of a transitive closure, which is held twice: in Python integers and in an array."""
    return nodes * nodes * 2 // 7


def propagate(edges: Edges, nodes: int, shape: Shape, budget: Budget, with_conflicts: bool = True) -> PropagationResult:
    """Fix all write orders that follow from the fixed edges, repeating until no more are forced."""
    graph = TransitiveClosure(nodes * len(shape.next_state), len(shape.next_state), shape.last_state, budget)
    certain = unfold(edges.where(edges.choice == 0), shape, budget)
    graph.add(certain.source, certain.target)
    left = unfold(edges.where(edges.choice != 0), shape, budget)
    choices = np.arange(1, edges.choice_count + 1)
    made: dict[int, int] = {}
    for round_number in count(1):
        if not graph.close():
            return PropagationResult(made, False)
        is_impossible = edges.flags_of_sides(left.choice[graph.closes(left.source, left.target)])
        if (both := choices[is_impossible[choices] & is_impossible[-choices]]).size:
            return PropagationResult({**made, int(both[0]): round_number}, False)
        forced = np.concatenate([-choices[is_impossible[choices]], choices[is_impossible[-choices]]])
        if not forced.size:
            break
        made.update(dict.fromkeys(forced.tolist(), round_number))
        is_forced = edges.flags_of_sides(forced)
        chosen = left.where(is_forced[left.choice])
        graph.add(chosen.source, chosen.target)
        left = left.where(~is_forced[left.choice] & ~is_forced[-left.choice])
    return PropagationResult(made, True, _conflicts(graph, left)) if with_conflicts else PropagationResult(made, True)


def _conflicts(graph: TransitiveClosure, edges: Edges) -> Numbers:
    """Return the pairs of write orders (`Edges.choice`) that would form a cycle together, with one edge from each
    order.

    For a large graph, only some of the pairs are returned.
    """
    compared = edges.where(np.arange(len(edges.source)) < _MAX_COMPARED_EDGES)
    first, second = np.nonzero(np.triu(graph.close_together(compared.source, compared.target)))
    pairs: Numbers = np.stack([compared.choice[first], compared.choice[second]], axis=1)
    are_distinct: Flags = np.abs(pairs[:, 0]) != np.abs(pairs[:, 1])
    conflicts: Numbers = pairs[are_distinct]
    return conflicts[:_MAX_CONFLICTS]


def with_choices(edges: Edges, made: Iterable[int]) -> Edges:
    """Apply the write orders in `made`: their edges become fixed, and the edges of the opposite orders are removed."""
    is_made = edges.flags_of_sides(list(made))
    kept = edges.where(~is_made[-edges.choice])
    return kept._replace(choice=np.where(is_made[kept.choice], 0, kept.choice))


class TransitiveClosure:
    """A graph together with its transitive closure, for fast reachability queries.

    Its nodes are those of the product of the dependency graph and the automaton of a `Shape` (see `unfold`).
    """

    def __init__(self, nodes: int, states: int, last_state: int, budget: Budget) -> None:
        budget.reserve(_closure_bytes(nodes))
        self._budget = budget
        self._states = states
        self._last_state = last_state
        self._after: list[set[int]] = [set() for _ in range(nodes)]
        self._reached: NDArray[np.uint8] | None = None
        """A bit matrix with one row per node, which marks all nodes that are reachable from it, including the node itself."""

    def add(self, source: Numbers, target: Numbers) -> None:
        """Add edges, skipping those that the current transitive closure already implies."""
        if self._reached is not None:
            is_new = ~self.reaches(source, target)
            source, target = source[is_new], target[is_new]
        self._budget.reserve(len(source) * BYTES_PER_PYTHON_EDGE)
        for source_node, target_node in zip(source.tolist(), target.tolist(), strict=True):
            self._after[source_node].add(target_node)

    def close(self) -> bool:
        """Recompute the transitive closure. Returns False if the graph has a cycle of the shape."""
        order = topological_order(self._after)
        if len(order) < len(self._after):
            return False
        reached = [0] * len(self._after)
        for node in self._budget.checking(reversed(order)):
            bits = 1 << node
            for target in self._after[node]:
                bits |= reached[target]
            reached[node] = bits
        width = len(reached) // 8 + 1
        if self._reached is None:
            self._reached = np.empty((len(reached), width), np.uint8)
        for start in range(0, len(reached), _ROWS_PER_COPY):
            packed = b"".join(bits.to_bytes(width, "little") for bits in reached[start : start + _ROWS_PER_COPY])
            self._reached[start : start + _ROWS_PER_COPY] = np.frombuffer(packed, np.uint8).reshape(-1, width)
        if not self._last_state:
            return True
        first = np.arange(0, len(reached), self._states)
        return not self.reaches(first, first + self._last_state).any()

    def reaches(self, source: Numbers, target: Numbers) -> Flags:
        """Return, for each pair of nodes, whether the target is reachable from the source."""
        assert self._reached is not None
        result: Flags = (self._reached[source, target >> 3] >> (target & 7) & 1).astype(np.bool_)
        return result

    def closes(self, source: Numbers, target: Numbers) -> Flags:
        """Return, for each edge, whether adding it would create a cycle of the shape."""
        if not self._last_state:
            return self.reaches(target, source)
        # A cycle can start at any of its transactions, so start it at the edge's source, in state 0.
        is_first = source % self._states == 0
        result: Flags = is_first & (self.reaches(target, source) | self.reaches(target, source + self._last_state))
        return result

    def close_together(self, source: Numbers, target: Numbers) -> Flags:
        """Return a matrix that says, for each pair of edges, whether adding both would create a cycle of the shape."""
        assert self._reached is not None
        rows = np.unpackbits(self._reached[target], axis=1, bitorder="little").view(np.bool_)
        leads_to: Flags = np.take(rows, source, axis=1)
        """For each pair of edges, whether a path leads from the target of the first edge to the source of the second."""
        if not self._last_state:
            return leads_to & leads_to.T
        # Start the cycle at the source of the first edge.
        leads_back = (leads_to | np.take(rows, source + self._last_state, axis=1, mode="clip")).T
        result: Flags = leads_to & leads_back & (source % self._states == 0)[:, None]
        return result | result.T

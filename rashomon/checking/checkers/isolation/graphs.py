"""The dependency graph of a history, reduced to its strongly connected components: every cycle lies inside one of them."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

import numpy as np

from rashomon.checking.checkers.isolation.components import has_cycle, inside_components, renumber, split_components
from rashomon.checking.checkers.isolation.cycles import CycleEdge, shortest_cycle, without_helpers
from rashomon.checking.checkers.isolation.edges import Edges
from rashomon.checking.checkers.isolation.models import ORDER_KINDS, SESSION, TIME, WITHOUT_RW, Shape
from rashomon.checking.checkers.isolation.proofs import IsolationProof
from rashomon.checking.checkers.isolation.transactions import Flags, Numbers, TransactionHistory
from rashomon.checking.checkers.limits import Budget

BYTES_PER_COPIED_EDGE = 80
"""The peak memory use per edge while edges are copied and their strongly connected components are computed."""
_BYTES_PER_EDGE = 130
"""The peak memory use per edge while edges are copied and renumbered."""


@dataclass(frozen=True)
class Graph:
    """The part of a dependency graph that lies on cycles, with its nodes renumbered from 0."""

    history: TransactionHistory
    budget: Budget
    edges: Edges
    nodes: Numbers
    """The original index of each node, in ascending order. Helper nodes come after all transactions."""

    @classmethod
    def from_edges(cls, history: TransactionHistory, budget: Budget, edges: Edges, nodes: int) -> Graph:
        """Build a graph from the edges that lie on cycles. `nodes` is the total number of transactions and helper nodes."""
        is_inside = inside_components(edges.source, edges.target, nodes)
        budget.reserve(int(is_inside.sum()) * _BYTES_PER_EDGE)
        return cls(history, budget, *renumber(edges.where(is_inside)))

    @property
    def transactions(self) -> int:
        """The number of nodes that are transactions."""
        return int(np.searchsorted(self.nodes, len(self.history)))

    def where(self, is_kept: Flags) -> Graph:
        """Return the graph of the kept edges that still lie on cycles."""
        self.budget.reserve(int(is_kept.sum()) * BYTES_PER_COPIED_EDGE)
        part = Graph.from_edges(self.history, self.budget, self.edges.where(is_kept), len(self.nodes))
        return replace(part, nodes=self.nodes[part.nodes])

    def certain(self) -> Graph:
        """Return the subgraph of the edges that exist in every order of the writes."""
        return self.where(self.edges.choice == 0)

    def with_order(self, order: int) -> Graph:
        """Return the graph without the session and real-time edges that a variant of an isolation level ignores.

        `order` is the index of the variant in `ORDERS`.
        """
        ignored = [kind for kind in (SESSION, TIME) if kind not in ORDER_KINDS[order]]
        return self.where(~np.isin(self.edges.kind, ignored)) if ignored else self

    def split(self, size: int) -> Iterator[Graph]:
        """Yield subgraphs of about `size` nodes that consist of whole strongly connected components.

        A larger component is yielded on its own.
        """
        self.budget.reserve(len(self.edges.source) * _BYTES_PER_EDGE)
        for edges, nodes in split_components(self.edges, len(self.nodes), size):
            yield replace(self, edges=edges, nodes=self.nodes[nodes])

    def has_cycle(self, shape: Shape) -> bool:
        """Whether the edges form a cycle of the shape."""
        return has_cycle(self.edges, len(self.nodes), shape, self.budget)

    def find_cycle(self, edges: Edges, shape: Shape, through: int = 0) -> list[CycleEdge]:
        """Return a short forbidden cycle in `edges`, which must contain one.

        If every cycle is known to depend on one order of two writes, `through` is the `Edges.choice` of that order.
        Otherwise it is 0.
        """
        called = self.history.called[self.nodes[: self.transactions]]
        cycle = shortest_cycle(edges, self.transactions, called, shape, self.budget, through)
        # A cycle without rw edges is always forbidden, too.
        cycle = cycle or shortest_cycle(edges, self.transactions, called, WITHOUT_RW, self.budget, through)
        return without_helpers(cycle, self.transactions)

    def prove_cycle(self, shape: Shape) -> IsolationProof:
        """Return the proof that consists of a short cycle of the shape. There must be such a cycle."""
        return IsolationProof(cycle=self.find_cycle(self.edges, shape)).renumbered(self.nodes)

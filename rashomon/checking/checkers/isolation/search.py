"""Searches for an order of the writes under which the dependency graph has no forbidden cycle.

Strongly connected components are independent of each other, so they are searched in small batches. In each batch,
constraint propagation first fixes the write orders that are forced, and the SAT solver in `orders` decides the rest.
Propagation needs memory quadratic in the number of nodes. A large component is therefore first processed in overlapping
windows, which usually splits it into smaller components.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from itertools import islice

import numpy as np

from rashomon.checking.checkers.isolation.components import renumber
from rashomon.checking.checkers.isolation.edges import Edges
from rashomon.checking.checkers.isolation.graphs import Graph
from rashomon.checking.checkers.isolation.models import Shape
from rashomon.checking.checkers.isolation.orders import order_without_cycle, topological_positions
from rashomon.checking.checkers.isolation.proofs import IsolationProof, prove_by_cycles
from rashomon.checking.checkers.isolation.propagation import propagate, propagation_bytes, with_choices
from rashomon.checking.checkers.isolation.transactions import Numbers

_MAX_CONFLICTS = 64
_BATCH_NODES = 1000
_WINDOW_NODES = 2000
_MAX_NODES_TO_SETTLE = 20_000

Conflict = Callable[[], IsolationProof]
"""A subgraph that has a forbidden cycle in every order of its writes, represented by a function that computes the proof."""


def find_conflicts(graph: Graph, shape: Shape) -> list[Conflict]:
    """Return up to `_MAX_CONFLICTS` subgraphs that have a cycle of the shape in every order of their writes.

    Returns an empty list if some order of the writes avoids all such cycles. Raises `Stopped` if a limit was reached.
    """
    if conflicts := _certain_conflicts(graph, shape):
        return conflicts
    for batch in graph.split(_BATCH_NODES):
        if len(batch.nodes) > 2 * _WINDOW_NODES and batch.edges.choice.any():
            conflicts = _search_large_component(batch, shape)
        else:
            conflicts = _search(batch, shape)
        if conflicts:
            return conflicts
    return []


def _certain_conflicts(graph: Graph, shape: Shape) -> list[Conflict]:
    """Return a conflict for each component that has a forbidden cycle consisting only of fixed edges."""
    batches = (batch for batch in graph.certain().split(_BATCH_NODES) if batch.has_cycle(shape))
    parts = (part for batch in batches for part in batch.split(1) if part.has_cycle(shape))
    return [partial(part.prove_cycle, shape) for part in islice(parts, _MAX_CONFLICTS)]


def _search_large_component(graph: Graph, shape: Shape) -> list[Conflict]:
    """Fix the write orders that are forced within windows of neighboring nodes, and then search the remaining graph."""
    made: dict[int, int] = {}
    for window in _windows(graph):
        edges, choices = _renumber_choices(window.edges)
        propagated = propagate(edges, len(window.nodes), shape, graph.budget, with_conflicts=False)
        if not propagated.may_be_satisfiable:
            return [partial(_prove_settled, replace(window, edges=edges), propagated.made, shape)]
        for side in propagated.made:
            original = int(choices[abs(side)]) * (1 if side > 0 else -1)
            # If two windows force opposite sides, the first side closes a cycle in the second window, which is found below.
            made.setdefault(abs(original), original)
    graph = replace(graph, edges=with_choices(graph.edges, made.values()))
    if conflicts := _certain_conflicts(graph, shape):
        return conflicts
    return next(filter(None, (_search(batch, shape) for batch in graph.split(_BATCH_NODES))), [])


def _windows(graph: Graph) -> Iterator[Graph]:
    """Yield windows of the graph: subgraphs whose nodes form overlapping ranges of a topological order.

    Windows without unordered writes are skipped.
    """
    position = topological_positions(graph.edges, len(graph.nodes), graph.transactions, graph.budget)
    source, target = position[graph.edges.source], position[graph.edges.target]
    lower, upper = np.minimum(source, target), np.maximum(source, target)
    for start in range(0, len(graph.nodes), _WINDOW_NODES - _WINDOW_NODES // 4):
        edges, nodes = renumber(graph.edges.where((lower >= start) & (upper < start + _WINDOW_NODES)))
        if edges.choice.any():
            yield replace(graph, edges=edges, nodes=graph.nodes[nodes])


def _search(graph: Graph, shape: Shape) -> list[Conflict]:
    """Search for an order of the writes that has no forbidden cycle. The graph's fixed edges must have no such cycle.

    Returns an empty list if such an order exists, and otherwise the conflicts that rule it out.
    """
    if not graph.edges.choice.any():
        return []
    graph = replace(graph, edges=_renumber_choices(graph.edges)[0])
    edges = graph.edges
    nodes = len(graph.nodes)
    exclusions = np.zeros((0, 2), np.int64)
    if nodes <= _MAX_NODES_TO_SETTLE and graph.budget.has_room(propagation_bytes(edges, nodes, shape)):
        made, may_fit, exclusions = propagate(edges, nodes, shape, graph.budget)
        if not may_fit:
            return [partial(_prove_settled, graph, made, shape)]
        edges = with_choices(edges, made)
    has_order, is_chosen = order_without_cycle(edges, nodes, graph.transactions, shape, exclusions, graph.budget)
    if has_order:
        return []
    if len(parts := list(graph.split(1))) > 1:  # find the component that causes the conflict
        return next(filter(None, (_search(part, shape) for part in parts)))
    return [partial(_prove_exhausted, graph, edges.where(is_chosen), shape)]


def _renumber_choices(edges: Edges) -> tuple[Edges, Numbers]:
    """Return the edges with choices that are numbered from 1 without gaps, and the old number of each choice."""
    choices = np.union1d([0], np.abs(edges.choice))
    return edges._replace(choice=np.searchsorted(choices, np.abs(edges.choice)) * np.sign(edges.choice)), choices


def _prove_settled(graph: Graph, made: dict[int, int], shape: Shape) -> IsolationProof:
    proof = prove_by_cycles(graph.edges, made, lambda edges, through: graph.find_cycle(edges, shape, through))
    return proof.renumbered(graph.nodes)


def _prove_exhausted(graph: Graph, last_attempt: Edges, shape: Shape) -> IsolationProof:
    return IsolationProof(cycle=graph.find_cycle(last_attempt, shape), is_example=True).renumbered(graph.nodes)

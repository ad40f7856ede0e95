"""Finds a shortest cycle of a given shape in the dependency graph, so that a proof has as few transactions as possible."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Iterable
from typing import NamedTuple, TypeVar

import numpy as np

from rashomon.checking.checkers.isolation.components import BYTES_PER_PYTHON_EDGE, inside_components, unfold
from rashomon.checking.checkers.isolation.edges import Edges
from rashomon.checking.checkers.isolation.models import ONWARD, RW, Shape
from rashomon.checking.checkers.isolation.transactions import Numbers
from rashomon.checking.checkers.limits import Budget, Stopped

_MAX_VISITS = 3_000_000
"""The number of edge visits after which the search settles for the shortest cycle found so far."""


_Edge = TypeVar("_Edge")


class CycleEdge(NamedTuple):
    """One edge of a dependency cycle."""

    source: int
    target: int
    kind: int
    step: int
    choice: int


def shortest_cycle(
    edges: Edges, transactions: int, called: Numbers, shape: Shape, budget: Budget, through: int = 0
) -> list[CycleEdge]:
    """Return the shortest cycle of the shape that a bounded search finds, or an empty list if there is no such cycle.

    Nodes with an index of `transactions` or higher are helper nodes, and do not count toward the length. `called` gives
    the call time of each transaction. If every cycle is known to depend on one order of two writes, `through` is the
    `Edges.choice` of that order. Otherwise it is 0.
    """
    states = len(shape.next_state)
    unfolded = unfold(edges, shape, budget)
    if not shape.last_state:
        size = states * (1 + int(max(edges.source.max(), edges.target.max())))
        unfolded = unfolded.where(inside_components(unfolded.source, unfolded.target, size))
    if pair := _find_two_edge_cycle(unfolded, transactions * states, states, shape.last_state):
        return _as_cycle_edges(unfolded, pair, states)
    budget.reserve(len(unfolded.source) * 2 * BYTES_PER_PYTHON_EDGE)
    after: dict[int, list[tuple[int, int]]] = defaultdict(list)
    """The outgoing edges of each node of the product graph, as pairs of target and edge index."""
    for edge_index, (source, target) in enumerate(zip(unfolded.source.tolist(), unfolded.target.tolist(), strict=True)):
        after[source].append((target, edge_index))
    best: list[int] = []
    best_length = np.inf
    visits = 0
    try:
        for start in _starts(unfolded, transactions, called, states, not shape.last_state, through):
            path, followed = find_path(
                start, start + shape.last_state, after.__getitem__, transactions * states, best_length
            )
            visits += followed
            if path:
                best = path
                best_length = _length(unfolded, best, transactions * states)
                if best_length == 2:
                    break
            if visits > _MAX_VISITS and best:
                break
            budget.check()
    except Stopped:
        if not best:
            raise
    return _as_cycle_edges(unfolded, best, states)


def _find_two_edge_cycle(edges: Edges, end: int, states: int, last_state: int) -> list[int]:
    """Return the indexes of two edges that form a cycle between two transactions, or an empty list if there are none."""
    size = max(end, int(edges.source.max(initial=0)), int(edges.target.max(initial=0))) + states
    codes = edges.source * size + edges.target
    back = edges.target * size + edges.source + last_state
    can_begin = (edges.source < end) & (edges.target < end) & ((last_state == 0) | (edges.source % states == 0))
    matches = np.flatnonzero(can_begin & np.isin(back, codes))
    if not matches.size:
        return []
    first = int(matches[np.argmin(edges.source[matches])])
    return [first, int(np.flatnonzero(codes == back[first])[0])]


def _length(edges: Edges, path: list[int], end: int) -> int:
    return sum(int(edges.target[edge_index]) < end for edge_index in path)


def _starts(
    unfolded: Edges, transactions: int, called: Numbers, states: int, is_closed: bool, through: int
) -> list[int]:
    """Return the nodes of the product graph from which to search for cycles.

    Every cycle has an edge to a transaction that was called no later than the edge's source, or an rw edge to a helper
    node. So it is enough to start at the sources of these edges.
    """
    source, target = unfolded.source // states, unfolded.target // states
    is_plain = (source < transactions) & (target < transactions)
    when = np.append(called, 0)
    is_back = is_plain & (when[np.minimum(source, transactions)] >= when[np.minimum(target, transactions)])
    is_back |= ~is_plain & (source < transactions) & (unfolded.kind == RW)
    if through:
        is_back = unfolded.choice == through
    starts: list[int] = np.unique(unfolded.source[is_back] if is_closed else source[is_back] * states).tolist()
    return starts


def find_path(
    start: int, goal: int, after: Callable[[int], Iterable[tuple[int, _Edge]]], end: int, limit: float = np.inf
) -> tuple[list[_Edge], int]:
    """Return the edges of a shortest path, or none if it is not shorter than `limit`, and the number of edges followed.

    `after` returns the successors of a node, each with its edge. Only the nodes below `end` count toward the length.
    """
    parents: dict[int, tuple[int, _Edge]] = {}
    distance = {start: 0}
    queue = deque([start])
    visits = 0
    while queue:
        node = queue.popleft()
        here = distance[node]
        for target, edge in after(node):
            visits += 1
            length = here + (target < end)
            if length >= limit:
                continue
            if target == goal:
                path = [edge]
                while node != start:
                    node, edge = parents[node]
                    path.append(edge)
                return path[::-1], visits
            if length < distance.get(target, limit):
                distance[target] = length
                parents[target] = node, edge
                if target < end:
                    queue.append(target)
                else:
                    queue.appendleft(target)
    return [], visits


def _as_cycle_edges(edges: Edges, path: list[int], states: int) -> list[CycleEdge]:
    rows = np.transpose([column[path] for column in edges]).tolist()
    return [CycleEdge(source // states, target // states, *rest) for source, target, *rest in rows]


def without_helpers(cycle_edges: list[CycleEdge], transactions: int) -> list[CycleEdge]:
    """Remove the helper nodes from a cycle, by merging each path through helper nodes into one edge between transactions."""
    first = next(index for index, edge in enumerate(cycle_edges) if edge.source < transactions)
    joined: list[CycleEdge] = []
    for edge in cycle_edges[first:] + cycle_edges[:first]:
        if edge.source < transactions:
            joined.append(edge)
        else:
            before = joined[-1]
            joined[-1] = before._replace(target=edge.target, step=edge.step if edge.kind == ONWARD else before.step)
    return joined

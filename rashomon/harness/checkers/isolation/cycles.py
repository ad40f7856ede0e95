"""Finds a shortest cycle of a given shape in the dependency graph, so that a proof has as few transactions as possible."""

from __future__ import annotations

from collections import deque
from typing import NamedTuple

import numpy as np

from rashomon.harness.checkers.isolation.arrows import Arrows
from rashomon.harness.checkers.isolation.components import BYTES_PER_PYTHON_EDGE, inside_components, unfold
from rashomon.harness.checkers.isolation.models import ONWARD, RW, Shape
from rashomon.harness.checkers.isolation.transactions import Numbers
from rashomon.harness.checkers.limits import Budget, Stopped

_MOST_VISITS = 3_000_000
"""The number of edge visits after which the search settles for the shortest cycle found so far."""


class CycleEdge(NamedTuple):
    """One edge of a dependency cycle."""

    source: int
    target: int
    kind: int
    step: int
    choice: int


def shortest_cycle(
    arrows: Arrows, transactions: int, called: Numbers, shape: Shape, budget: Budget, through: int = 0
) -> list[CycleEdge]:
    """Return the shortest cycle that a bounded search finds, or an empty list if there is no cycle.

    Nodes with an index of `transactions` or higher are helper nodes, and do not count toward the length. `called` gives
    the call time of each transaction. `through` is a choice that every cycle is known to use, or 0.
    """
    states = len(shape.next_state)
    unfolded = unfold(arrows, shape, budget)
    if not shape.last_state:
        size = states * (1 + int(max(arrows.source.max(), arrows.target.max())))
        unfolded = unfolded.where(inside_components(unfolded.source, unfolded.target, size))
    if pair := _two_arrows(unfolded, transactions * states, states, shape.last_state):
        return _links(unfolded, pair, states)
    budget.reserve(len(unfolded.source) * 2 * BYTES_PER_PYTHON_EDGE)
    after: dict[int, list[tuple[int, int]]] = {}
    """The outgoing edges of each node of the product graph, as pairs of target and edge index."""
    for number, (source, target) in enumerate(zip(unfolded.source.tolist(), unfolded.target.tolist(), strict=True)):
        after.setdefault(source, []).append((target, number))
    best: list[int] = []
    best_length, visits = np.inf, 0
    try:
        for start in _starts(unfolded, transactions, called, states, not shape.last_state, through):
            found, followed = _shortest_from(start, shape.last_state, after, transactions * states, states, best_length)
            visits += followed
            if found:
                best = found
                best_length = _length(unfolded, best, transactions * states)
                if best_length == 2:
                    break
            if visits > _MOST_VISITS and best:
                break
            budget.check()
    except Stopped:
        if not best:
            raise
    return _links(unfolded, best, states)


def _two_arrows(arrows: Arrows, end: int, states: int, last_state: int) -> list[int]:
    """Return the indexes of two edges that form a cycle between two transactions, or an empty list if there are none."""
    size = max(end, int(arrows.source.max(initial=0)), int(arrows.target.max(initial=0))) + states
    codes = arrows.source * size + arrows.target
    back = arrows.target * size + arrows.source + last_state
    can_begin = (arrows.source < end) & (arrows.target < end) & ((last_state == 0) | (arrows.source % states == 0))
    found = np.flatnonzero(can_begin & np.isin(back, codes))
    if not found.size:
        return []
    first = int(found[np.argmin(arrows.source[found])])
    return [first, int(np.flatnonzero(codes == back[first])[0])]


def _length(arrows: Arrows, path: list[int], end: int) -> int:
    return sum(int(arrows.target[number]) < end for number in path)


def _starts(
    unfolded: Arrows, transactions: int, called: Numbers, states: int, is_closed: bool, through: int
) -> list[int]:
    """Return the nodes of the product graph from which to search for cycles.

    It is enough to start at certain edges. Every cycle has an edge to a transaction that was called no later than the
    edge's source, or an edge to a helper node.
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


def _shortest_from(
    start: int, last_state: int, after: dict[int, list[tuple[int, int]]], end: int, states: int, limit: float
) -> tuple[list[int], int]:
    """Return the edge indexes of the shortest cycle through `start` that is shorter than `limit`, and the number of
    visits.
    """
    goal = start + last_state
    came_by: dict[int, tuple[int, int]] = {}
    distance = {start: 0}
    queue = deque([start])
    visits = 0
    while queue:
        node = queue.popleft()
        here = distance[node]
        for target, number in after.get(node, ()):
            visits += 1
            length = here + (target < end)
            if length >= limit:
                continue
            if target == goal:
                path = [number]
                while node != start:
                    node, number = came_by[node]
                    path.append(number)
                return path[::-1], visits
            if length < distance.get(target, limit):
                distance[target] = length
                came_by[target] = node, number
                if target < end:
                    queue.append(target)
                else:
                    queue.appendleft(target)
    return [], visits


def _links(arrows: Arrows, path: list[int], states: int) -> list[CycleEdge]:
    return [
        CycleEdge(
            int(arrows.source[number]) // states,
            int(arrows.target[number]) // states,
            int(arrows.kind[number]),
            int(arrows.step[number]),
            int(arrows.choice[number]),
        )
        for number in path
    ]


def without_helpers(links: list[CycleEdge], transactions: int) -> list[CycleEdge]:
    """Remove the helper nodes from a cycle, by merging each path through helper nodes into one edge between transactions."""
    first = next(place for place, link in enumerate(links) if link.source < transactions)
    joined: list[CycleEdge] = []
    for link in links[first:] + links[:first]:
        if link.source < transactions:
            joined.append(link)
        else:
            before = joined[-1]
            joined[-1] = before._replace(target=link.target, step=link.step if link.kind == ONWARD else before.step)
    return joined

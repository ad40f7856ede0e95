"""Finds the shortest cycle of a shape: the fewest transactions that prove a violation."""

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
"""How many arrows are followed. Then the shortest cycle so far has to do."""


class CycleEdge(NamedTuple):
    """One arrow of a cycle."""

    source: int
    target: int
    kind: int
    step: int
    choice: int


def shortest_cycle(
    arrows: Arrows, transactions: int, called: Numbers, shape: Shape, budget: Budget, through: int = 0
) -> list[CycleEdge]:
    """Return the shortest cycle that is found with bounded effort. It is empty if there is no cycle.

    Nodes from `transactions` on only save arrows, and don't count. `called` says when each transaction was called. `through`:
    a choice that is known to be part of every cycle.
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
    """By node and state, where an arrow leads to, and its number."""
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
    """Return the numbers of two arrows that lead to a transaction and back, if there are any."""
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
    """Return the nodes, with their states, from which to search.

    Each cycle has an arrow to a transaction that was called before its source, or one to a node that only saves arrows.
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
    """Return the arrows of the shortest way from a node back to it, if it is below the limit, and how many were followed."""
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
    """Return the links between transactions: those that lead through nodes that only save arrows become one."""
    first = next(place for place, link in enumerate(links) if link.source < transactions)
    joined: list[CycleEdge] = []
    for link in links[first:] + links[:first]:
        if link.source < transactions:
            joined.append(link)
        else:
            before = joined[-1]
            joined[-1] = before._replace(target=link.target, step=link.step if link.kind == ONWARD else before.step)
    return joined

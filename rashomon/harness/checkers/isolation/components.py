"""Finds out whether there are cycles of a shape. Every cycle is inside of a strongly connected component."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np
from scipy.sparse import coo_matrix
from scipy.sparse.csgraph import connected_components

from rashomon.harness.checkers.isolation.arrows import Arrows
from rashomon.harness.checkers.isolation.models import RW, Shape
from rashomon.harness.checkers.isolation.transactions import Flags, Numbers
from rashomon.harness.checkers.limits import Budget

_BITS = 4096
"""How many searches run at once, as the bits of one number."""
_BYTES_PER_UNFOLDED_EDGE = 110
BYTES_PER_PYTHON_EDGE = 160
"""An edge in Python lists, sets or dictionaries."""


def components(source: Numbers, target: Numbers, nodes: int) -> Numbers:
    """Return by node the number of its strongly connected component."""
    graph = coo_matrix((np.ones(len(source), np.bool_), (source, target)), shape=(nodes, nodes))
    component: Numbers = connected_components(graph.tocsr(), directed=True, connection="strong")[1]
    return component


def inside_components(source: Numbers, target: Numbers, nodes: int) -> Flags:
    """Return for each arrow whether it is part of a cycle."""
    if not len(source):
        return np.zeros(0, np.bool_)
    component = components(source, target, nodes)
    is_inside: Flags = component[source] == component[target]
    return is_inside


def renumber(arrows: Arrows) -> tuple[Arrows, Numbers]:
    """Return the arrows between nodes that are numbered from 0, and the old numbers of these."""
    old, new = np.unique(np.concatenate([arrows.source, arrows.target]), return_inverse=True)
    return arrows._replace(source=new[: len(arrows.source)], target=new[len(arrows.source) :]), old


def split_components(arrows: Arrows, nodes: int, size: int) -> Iterator[tuple[Arrows, Numbers]]:
    """Yield the edges that lie on cycles, as `renumber` returns them, in batches of whole components.

    A batch has fewer than twice `size` nodes, unless it is a single component.
    """
    if not len(arrows.source):
        return
    component = components(arrows.source, arrows.target, nodes)
    sizes = np.bincount(component)
    batch_of_small = np.cumsum(np.where((sizes > 1) & (sizes < size), sizes, 0)) // size
    batch = np.where(sizes < size, batch_of_small, nodes + np.arange(len(sizes)))[component[arrows.source]]
    inside = np.flatnonzero(component[arrows.source] == component[arrows.target])
    inside = inside[np.argsort(batch[inside], kind="stable")]
    for edges in np.split(inside, np.flatnonzero(np.diff(batch[inside])) + 1):
        if len(edges):
            yield renumber(Arrows(*(column[edges] for column in arrows)))


def unfold(arrows: Arrows, shape: Shape, budget: Budget) -> Arrows:
    """Return arrows between pairs of a node and a state: `node * states + state`."""
    states = len(shape.next_state)
    budget.reserve(len(arrows.source) * states * _BYTES_PER_UNFOLDED_EDGE)
    parts = []
    for state, next_state in enumerate(shape.next_state):
        new = np.array(next_state)[arrows.kind]
        allowed = arrows.where(new >= 0)
        new = new[new >= 0]
        parts.append(allowed._replace(source=allowed.source * states + state, target=allowed.target * states + new))
    return Arrows(*(np.concatenate(columns) for columns in zip(*parts, strict=True)))


def has_cycle(arrows: Arrows, nodes: int, shape: Shape, budget: Budget) -> bool:
    """Whether the arrows have a cycle of the shape. A cycle may pass a transaction more than once."""
    if not shape.last_state:
        unfolded = unfold(arrows, shape, budget)
        return bool(inside_components(unfolded.source, unfolded.target, nodes * len(shape.next_state)).any())
    batches = split_components(arrows, nodes, _BITS)
    return any(_has_cycle_with_one_rw(batch, len(members), budget) for batch, members in batches)


def _has_cycle_with_one_rw(arrows: Arrows, nodes: int, budget: Budget) -> bool:
    """Whether one of the rw arrows leads to a node from which the others lead back to its source."""
    is_rw = arrows.kind == RW
    others = arrows.where(~is_rw)  # only rw edges lead to the source of an onward edge
    if inside_components(others.source, others.target, nodes).any():
        return True
    budget.reserve(len(arrows.source) * BYTES_PER_PYTHON_EDGE + nodes * min(nodes, _BITS) // 7)
    sources_of: dict[int, list[int]] = {}
    """By the head of rw arrows, where they begin."""
    for source, target in zip(arrows.source[is_rw].tolist(), arrows.target[is_rw].tolist(), strict=True):
        sources_of.setdefault(target, []).append(source)
    after: list[list[int]] = [[] for _ in range(nodes)]
    waiting = np.bincount(others.target, minlength=nodes).tolist()
    for source, target in zip(others.source.tolist(), others.target.tolist(), strict=True):
        after[source].append(target)
    order = [node for node in range(nodes) if not waiting[node]]
    for node in order:  # grows
        for target in after[node]:
            waiting[target] -= 1
            if not waiting[target]:
                order.append(target)
    heads = list(sources_of)
    for first in range(0, len(heads), _BITS):
        reached_by = [0] * nodes
        for bit, head in enumerate(heads[first : first + _BITS]):
            reached_by[head] |= 1 << bit
        for node in budget.checking(order):
            if bits := reached_by[node]:
                for target in after[node]:
                    reached_by[target] |= bits
        for bit, head in enumerate(heads[first : first + _BITS]):
            if any(reached_by[source] >> bit & 1 for source in sources_of[head]):
                return True
    return False

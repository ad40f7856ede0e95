"""Tests whether a dependency graph has a cycle of a given shape. Every cycle lies within a strongly connected component."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain

import numpy as np

from rashomon.checking.checkers.isolation.edges import Edges, concatenate
from rashomon.checking.checkers.isolation.models import RW, Shape
from rashomon.checking.checkers.isolation.transactions import Flags, Numbers
from rashomon.checking.checkers.limits import Budget

_BITS = 4096
"""The number of reachability searches that run at once, each in one bit of an integer."""
_BYTES_PER_UNFOLDED_EDGE = 110
BYTES_PER_PYTHON_EDGE = 160
"""The estimated memory use of an edge that is stored in Python lists, sets or dictionaries."""


def components(source: Numbers, target: Numbers, nodes: int) -> Numbers:
    """Return the index of the strongly connected component of each node. No edge leads to a higher index.

    This is Tarjan's algorithm, without recursion. The edges stay in arrays, because lists would take five times the memory.
    """
    successors = (np.sort(source.astype(np.int64, copy=False) * nodes + target) % nodes).data
    counts = np.bincount(source, minlength=nodes)
    last = np.cumsum(counts) - 1
    next_edge, end = last.data, (last - counts).data  # each node's successors are visited in descending order
    low = [0] * nodes
    """For each node: 0 before its visit, then the lowest height in `stack` that it reaches, and finally its component's
    `label`. Labels exceed all heights, so edges to finished components have no effect.
    """
    label = nodes + 1
    for root in range(nodes):
        if low[root]:
            continue
        path, stack, low[root] = [root], [root], 1
        while path:
            node = path[-1]
            lowest = low[node]
            for edge in range(next_edge[node], end[node], -1):
                if (reached := low[successors[edge]]) < lowest:
                    if not reached:  # visit the successor, and then look at this edge again
                        next_edge[node], low[node], successor = edge, lowest, successors[edge]
                        path.append(successor)
                        stack.append(successor)
                        low[successor] = len(stack)
                        break
                    lowest = reached
            else:
                low[path.pop()] = lowest
                if stack[lowest - 1] == node:
                    while len(stack) >= lowest:
                        low[stack.pop()] = label
                    label += 1
    return np.array(low, np.int64) - (nodes + 1)


def inside_components(source: Numbers, target: Numbers, nodes: int) -> Flags:
    """Return whether each edge lies on a cycle."""
    if not len(source):
        return np.zeros(0, np.bool_)
    component = components(source, target, nodes)
    is_inside: Flags = component[source] == component[target]
    return is_inside


def renumber(edges: Edges) -> tuple[Edges, Numbers]:
    """Renumber the nodes of the edges consecutively from 0. Returns the new edges and the old number of each node."""
    old, new = np.unique(np.concatenate([edges.source, edges.target]), return_inverse=True)
    return edges._replace(source=new[: len(edges.source)], target=new[len(edges.source) :]), old


def split_components(edges: Edges, nodes: int, size: int) -> Iterator[tuple[Edges, Numbers]]:
    """Yield the edges that lie on cycles, in batches of whole strongly connected components.

    Each batch is a result of `renumber`. It has fewer than twice `size` nodes, unless it is a single component.
    """
    if not len(edges.source):
        return
    component = components(edges.source, edges.target, nodes)
    sizes = np.bincount(component)
    batch_of_small = np.cumsum(np.where((sizes > 1) & (sizes < size), sizes, 0)) // size
    batch = np.where(sizes < size, batch_of_small, nodes + np.arange(len(sizes)))[component[edges.source]]
    inside = np.flatnonzero(component[edges.source] == component[edges.target])
    inside = inside[np.argsort(batch[inside], kind="stable")]
    for indexes in np.split(inside, np.flatnonzero(np.diff(batch[inside])) + 1):
        if len(indexes):
            yield renumber(edges.where(indexes))


def unfold(edges: Edges, shape: Shape, budget: Budget) -> Edges:
    """Return the product of the graph and the automaton of `shape`, in which cycles of that shape can be found by a
    plain search.

    The nodes of the product are numbered `node * states + state`.
    """
    states = len(shape.next_state)
    budget.reserve(len(edges.source) * states * _BYTES_PER_UNFOLDED_EDGE)
    parts = []
    for state, next_state in enumerate(shape.next_state):
        new = np.array(next_state)[edges.kind]
        allowed = edges.where(new >= 0)
        new = new[new >= 0]
        parts.append(allowed._replace(source=allowed.source * states + state, target=allowed.target * states + new))
    return concatenate(parts)


def has_cycle(edges: Edges, nodes: int, shape: Shape, budget: Budget) -> bool:
    """Return whether the edges contain a cycle of the given shape. The cycle may visit a transaction more than once."""
    if not shape.last_state:
        unfolded = unfold(edges, shape, budget)
        return bool(inside_components(unfolded.source, unfolded.target, nodes * len(shape.next_state)).any())
    batches = split_components(edges, nodes, _BITS)
    return any(_has_cycle_with_one_rw(batch, len(members), budget) for batch, members in batches)


def topological_order(after: Sequence[Iterable[int]]) -> list[int]:
    """Return the nodes in topological order, without those on or behind a cycle.

    `after` has the successors of each node.
    """
    waiting = np.bincount(np.fromiter(chain.from_iterable(after), np.int64), minlength=len(after)).tolist()
    order = [node for node, in_degree in enumerate(waiting) if not in_degree]
    for node in order:  # the list grows during the loop
        for target in after[node]:
            waiting[target] -= 1
            if not waiting[target]:
                order.append(target)
    return order


def _has_cycle_with_one_rw(edges: Edges, nodes: int, budget: Budget) -> bool:
    """Return whether the graph has a cycle with at most one rw edge.

    An rw edge lies on such a cycle if a path without rw edges leads from its target back to its source.
    """
    is_rw = edges.kind == RW
    others = edges.where(~is_rw)  # only rw edges lead to the source of an onward edge
    if inside_components(others.source, others.target, nodes).any():
        return True
    budget.reserve(len(edges.source) * BYTES_PER_PYTHON_EDGE + nodes * min(nodes, _BITS) // 7)
    sources_of: dict[int, list[int]] = {}
    """Maps the target of each rw edge to the sources of the rw edges that lead there."""
    for source, target in zip(edges.source[is_rw].tolist(), edges.target[is_rw].tolist(), strict=True):
        sources_of.setdefault(target, []).append(source)
    after = others.successors(nodes)
    order = topological_order(after)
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

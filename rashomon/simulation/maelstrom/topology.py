"""The topologies that the `broadcast` workload suggests to the nodes. They are only advice: any node may send to any other.

grid               line                 tree2
n0 - n1 - n2       n0 - n1 - n2              n0
|    |                                     n1    n2
n3 - n4                                  n3  n4
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial

from rashomon.node.registry import unknown_name


def _grid(index: int, count: int) -> Iterable[int]:
    width = math.isqrt(count - 1) + 1
    column = index % width
    in_row = [index + step for step in (1, -1) if 0 <= column + step < width]
    return [index + width, index - width, *in_row]


def _line(index: int, count: int) -> Iterable[int]:
    return [index - 1, index + 1]


def _total(index: int, count: int) -> Iterable[int]:
    return [other for other in range(count) if other != index]


def _tree(branches: int, index: int, count: int) -> Iterable[int]:
    first_child = index * branches + 1
    return [(index - 1) // branches, *range(first_child, first_child + branches)]


TOPOLOGIES: Mapping[str, Callable[[int, int], Iterable[int]]] = {
    "grid": _grid,
    "line": _line,
    "total": _total,
    "tree": partial(_tree, 2),
    "tree2": partial(_tree, 2),
    "tree3": partial(_tree, 3),
    "tree4": partial(_tree, 4),
}
"""Maps each name to a function from a node's index and the number of nodes to the indexes of the node's neighbors. Indexes
that are out of range are ignored.
"""


def neighbors(name: str, nodes: Sequence[str]) -> dict[str, list[str]]:
    """Return the neighbors of each node in the topology `name`. Raises `UnknownName`."""
    if name not in TOPOLOGIES:
        raise unknown_name("topology", name, TOPOLOGIES)
    count = len(nodes)
    return {
        node: [nodes[other] for other in TOPOLOGIES[name](index, count) if 0 <= other < count]
        for index, node in enumerate(nodes)
    }

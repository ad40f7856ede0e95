"""Uses a SAT solver to order the writes that the history leaves unordered.

The solver proposes an order, and each forbidden cycle in that order becomes a new clause. This repeats until an order
has no forbidden cycle or the clauses are unsatisfiable.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from heapq import heapify, heappop, heappush

import numpy as np

from rashomon.checking.checkers.isolation.components import BYTES_PER_PYTHON_EDGE, split_components, unfold
from rashomon.checking.checkers.isolation.edges import Edges
from rashomon.checking.checkers.isolation.models import ONWARD, RW, Shape
from rashomon.checking.checkers.isolation.propagation import TransitiveClosure, with_choices
from rashomon.checking.checkers.isolation.transactions import Flags, Numbers
from rashomon.checking.checkers.limits import Budget

_MAX_CYCLES = 200
"""The maximum number of cycles with one rw edge to extract from a batch of components in one proposed order."""
_BATCH_NODES = 1000
_CONFLICTS_PER_CHECK = 2000
"""The solver is interrupted after this many conflicts, so that the limits of time and memory apply to it."""
_BYTES_PER_CLAUSE = 300


def order_without_cycle(
    edges: Edges, nodes: int, transactions: int, shape: Shape, conflicts: Numbers, budget: Budget
) -> tuple[bool, Flags]:
    """Return whether some order of the writes avoids all cycles of the shape, and a mask of the edges in the last order
    tried.

    `conflicts` lists pairs of choices that are already known to form a cycle together.
    """
    from pysat.solvers import Solver  # slow to import

    probable = _probable_sides(edges, nodes, transactions, budget)
    is_made = edges.flags_of_sides(probable)
    is_made[0] = True
    variable_of: dict[int, int] = {}
    """The SAT variable for each pair of writes (choice) that occurs in a clause. True selects the pair's more probable
    order.
    """
    budget.reserve(len(conflicts) * _BYTES_PER_CLAUSE)
    clauses: list[list[int]] = (-conflicts).tolist()
    with Solver(name="cadical195") as solver:
        while cycles := _cycles(edges, is_made[edges.choice], nodes, shape, budget):
            clauses += [[-int(edges.choice[index]) for index in set(cycle) if edges.choice[index]] for cycle in cycles]
            known = len(variable_of)
            for clause in budget.checking(clauses):
                variables = [variable_of.setdefault(abs(side), len(variable_of) + 1) for side in clause]
                is_probable = [side == probable[abs(side) - 1] for side in clause]
                solver.add_clause(
                    [variable if agrees else -variable for variable, agrees in zip(variables, is_probable, strict=True)]
                )
            clauses = []
            with suppress(NotImplementedError):  # old versions of python-sat
                solver.set_phases(list(range(known + 1, len(variable_of) + 1)))
            is_satisfiable = None
            while is_satisfiable is None:
                budget.check()
                solver.conf_budget(_CONFLICTS_PER_CHECK)
                is_satisfiable = solver.solve_limited()
            if not is_satisfiable:
                return False, is_made[edges.choice]
            sides = probable[np.array(list(variable_of)) - 1] * np.sign(solver.get_model())
            is_made[-sides], is_made[sides] = False, True
            # Set the choices that are not in any clause yet to agree with the solver's assignment.
            others = _probable_sides(with_choices(edges, sides), nodes, transactions, budget)
            others = others[~np.isin(np.abs(others), np.abs(sides))]
            is_made[-others], is_made[others] = False, True
            probable[np.abs(others) - 1] = others
    return True, is_made[edges.choice]


def topological_positions(edges: Edges, nodes: int, transactions: int, budget: Budget) -> Numbers:
    """Return the position of each node in a topological order of the edges that exist in every order of the writes.

    If these edges have cycles, some edges point backwards. Ties favor transactions with low indexes, because they
    returned first.
    """
    certain = edges.where(edges.choice == 0)
    budget.reserve((len(certain.source) + nodes) * BYTES_PER_PYTHON_EDGE)
    after = certain.successors(nodes)
    waiting = np.bincount(certain.target, minlength=nodes).tolist()
    free = [(node < transactions, node) for node in range(nodes) if not waiting[node]]
    heapify(free)
    position = np.zeros(nodes, np.int64)
    left = dict.fromkeys(range(nodes))
    for number in range(nodes):
        while free and free[0][1] not in left:
            heappop(free)
        node = heappop(free)[1] if free else next(iter(left))  # levels below serializable allow some cycles
        del left[node]
        position[node] = number
        for target in after[node]:
            waiting[target] -= 1
            if not waiting[target]:
                heappush(free, (target < transactions, target))
    return position


def _probable_sides(edges: Edges, nodes: int, transactions: int, budget: Budget) -> Numbers:
    """Guess the order of each unordered pair of writes. Returns +n or -n for each choice n (see `Edges.choice`).

    The guess is the alternative that has fewer backward edges in a topological order of the graph.
    """
    position = topological_positions(edges, nodes, transactions, budget)
    is_back = position[edges.source] > position[edges.target]
    size = edges.choice_count
    positive, negative = (
        np.bincount(np.maximum(side, 0), is_back, size + 1)[1:] for side in (edges.choice, -edges.choice)
    )
    sides: Numbers = np.where(positive > negative, -1, 1) * np.arange(1, size + 1)
    return sides


def _cycles(edges: Edges, chosen: Flags, nodes: int, shape: Shape, budget: Budget) -> list[list[int]]:
    """Return some cycles of the shape among the chosen edges, each as a list of edge indexes. Empty if there is no cycle."""
    numbered = edges._replace(step=np.arange(len(edges.source))).where(chosen)
    if not shape.last_state:
        return _plain_cycles(unfold(numbered, shape, budget), nodes * len(shape.next_state), budget)
    others = numbered.where((numbered.kind != RW) & (numbered.kind != ONWARD))
    return _plain_cycles(others, nodes, budget) or [
        cycle
        for batch, members in split_components(numbered, nodes, _BATCH_NODES)
        for cycle in _cycles_with_one_rw(batch, len(members), budget)
    ]


def _plain_cycles(edges: Edges, nodes: int, budget: Budget) -> list[list[int]]:
    """Return a set of shortest cycles that together cover every node that lies on a cycle."""
    cycles = []
    for batch, _ in split_components(edges, nodes, _BATCH_NODES):
        paths = _PathFinder(batch, budget)
        passed = set[int]()
        source_of = dict(zip(batch.step.tolist(), batch.source.tolist(), strict=True))
        for node in paths.after:
            if node not in passed:
                budget.check()
                cycles.append(paths.shortest(node, node))
                passed.update(source_of[number] for number in cycles[-1])
    return cycles


def _cycles_with_one_rw(edges: Edges, nodes: int, budget: Budget) -> list[list[int]]:
    """Return some cycles with exactly one rw edge. The graph must have no cycle without an rw edge."""
    is_rw = edges.kind == RW
    rw_edges, others = edges.where(is_rw), edges.where(~is_rw)
    graph = TransitiveClosure(nodes, 1, 0, budget)
    graph.add(others.source, others.target)
    graph.close()
    rw_edges = rw_edges.where(graph.closes(rw_edges.source, rw_edges.target))
    paths = _PathFinder(others, budget)
    columns = (column[:_MAX_CYCLES].tolist() for column in (rw_edges.source, rw_edges.target, rw_edges.step))
    return [
        [number, *paths.shortest(target, source)]
        for source, target, number in budget.checking(zip(*columns, strict=True))
    ]


class _PathFinder:
    """Finds shortest paths. Sets of nodes are stored as bit masks, because the graph can be dense."""

    def __init__(self, edges: Edges, budget: Budget) -> None:
        """The `step` column of `edges` must hold the index of each edge."""
        self._nodes = 1 + int(max(edges.source.max(initial=0), edges.target.max(initial=0)))
        budget.reserve(self._nodes * self._nodes * 2 // 7 + len(edges.source) * 2 * BYTES_PER_PYTHON_EDGE)
        self.after = self._neighbors(edges.source, edges.target)
        self._before = self._neighbors(edges.target, edges.source)
        is_certain_last = np.argsort(edges.choice == 0, kind="stable")  # a fixed edge overrides parallel edges
        codes = (edges.source * self._nodes + edges.target)[is_certain_last]
        self._number = dict(zip(codes.tolist(), edges.step[is_certain_last].tolist(), strict=True))

    def _neighbors(self, nodes: Numbers, others: Numbers) -> dict[int, int]:
        """Return the bit mask of adjacent nodes for each node, given the edges as pairs from `nodes` and `others`."""
        by_node = np.argsort(nodes, kind="stable")
        names, starts = np.unique(nodes[by_node], return_index=True)
        masks = {}
        for node, group in zip(names.tolist(), np.split(others[by_node], starts[1:]), strict=False):
            is_joined = np.zeros(self._nodes, np.bool_)
            is_joined[group] = True
            masks[node] = int.from_bytes(np.packbits(is_joined, bitorder="little").tobytes(), "little")
        return masks

    def shortest(self, first: int, last: int) -> list[int]:
        """Return the edge indexes of a shortest path between two nodes. Such a path must exist."""
        reached = [1 << first]
        seen = 0
        while not reached[-1] & self._before[last]:
            frontier = 0
            for node in _bits(reached[-1]):
                frontier |= self.after.get(node, 0)
            reached.append(frontier & ~seen)
            seen |= frontier
        path = []
        node = last
        for nodes in reversed(reached):
            before = next(_bits(nodes & self._before[node]))
            path.append(self._number[before * self._nodes + node])
            node = before
        return path


def _bits(number: int) -> Iterator[int]:
    """Yield the positions of the bits that are set."""
    while number:
        lowest = number & -number
        yield lowest.bit_length() - 1
        number ^= lowest

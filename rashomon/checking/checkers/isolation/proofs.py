"""Proofs that a history violates an isolation level: a dependency cycle, and the reasons for the order of its writes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import numpy as np

from rashomon.checking.checkers.isolation.contradictions import ContradictingSteps
from rashomon.checking.checkers.isolation.cycles import CycleEdge
from rashomon.checking.checkers.isolation.edges import Edges
from rashomon.checking.checkers.isolation.models import WW
from rashomon.checking.checkers.isolation.transactions import NOWHERE, Numbers, TransactionHistory

_MAX_EXCLUDED_ORDERS = 8
_MAX_TRACED_CHOICES = 40
"""The maximum number of inferred write orders that are traced back to find the transactions that a proof depends on."""


class ExcludedOrder(NamedTuple):
    """An order of two writes that is impossible because it would create a forbidden cycle."""

    order: CycleEdge
    cycle: list[CycleEdge]
    """The forbidden cycle that this order would create."""


@dataclass
class IsolationProof:
    """A proof that a history violates an isolation level."""

    contradiction: ContradictingSteps | None = None
    """The steps that contradict each other, if the anomaly is not a cycle."""
    cycle: list[CycleEdge] = field(default_factory=list)
    excluded_orders: list[ExcludedOrder] = field(default_factory=list)
    """The arguments that rule out other orders of the writes on the cycle. Each argument may rely on earlier ones."""
    is_example: bool = False
    """Whether the cycle is just an example for one order of the writes. All other orders have cycles too, which are not
    listed.
    """
    witnesses: list[int] = field(default_factory=list)
    """Additional transactions, not on any cycle of the proof, that are needed for the violation."""
    other_writers: list[int] = field(default_factory=list)
    """Transactions that are shown only because they wrote a value that a shown transaction read."""
    is_minimal: bool = False
    """Whether the proof's transactions are known to violate the level on their own, and every one of them is needed for
    that.
    """

    def transactions(self, history: TransactionHistory) -> list[int]:
        """Return the transactions that the proof needs: those in its cycles or contradicting steps, followed by the
        witnesses.
        """
        steps = self.contradiction.steps if self.contradiction else ()
        cycles = [self.cycle, *(excluded.cycle for excluded in self.excluded_orders)]
        named = [history.transaction_of(step) for step in steps]
        named += [edge.source for cycle in cycles for edge in cycle]
        named += [
            member for excluded in self.excluded_orders for member in (excluded.order.source, excluded.order.target)
        ]
        return list(dict.fromkeys([*named, *self.witnesses]))

    def with_witnesses(self, history: TransactionHistory, members: Iterable[int]) -> IsolationProof:
        """Return a copy of the proof in which each of the `members` that it does not mention yet is added as a witness."""
        return replace(self, witnesses=[*self.witnesses, *sorted(set(members) - set(self.transactions(history)))])

    def renumbered(self, transactions: Numbers, steps: Numbers | None = None) -> IsolationProof:
        """Translate the proof's transaction indexes, and optionally its step indexes, to those of a larger history."""

        def renumber_step(step: int) -> int:
            return step if steps is None or step == NOWHERE else int(steps[step])

        def renumber(edge: CycleEdge) -> CycleEdge:
            source, target = int(transactions[edge.source]), int(transactions[edge.target])
            return edge._replace(source=source, target=target, step=renumber_step(edge.step))

        contradiction = self.contradiction
        return replace(
            self,
            contradiction=None
            if contradiction is None
            else ContradictingSteps(contradiction.kind, tuple(map(renumber_step, contradiction.steps))),
            cycle=list(map(renumber, self.cycle)),
            excluded_orders=[
                ExcludedOrder(renumber(order), list(map(renumber, cycle))) for order, cycle in self.excluded_orders
            ],
            witnesses=[int(transactions[witness]) for witness in self.witnesses],
        )


def prove_by_cycles(
    edges: Edges, made: Mapping[int, int], find_cycle: Callable[[Edges, int], list[CycleEdge]]
) -> IsolationProof:
    """Build a proof from the write orders that constraint propagation forced.

    `made` maps each forced write order, written as an `Edges.choice`, to the round of propagation that forced it.

    `find_cycle` must return a shortest cycle in the given edges. Its second argument is a choice that every cycle uses,
    or 0.
    """
    size = edges.choice_count
    round_of = np.full(2 * size + 1, np.iinfo(np.int64).max)
    round_of[0] = 0
    round_of[list(made)] = list(made.values())  # negative sides index from the end
    rounds = round_of[edges.choice]
    cycle = find_cycle(edges.where(rounds <= max(made.values(), default=0)), 0)
    reasons: dict[int, list[CycleEdge]] = {}
    waiting = {edge.choice for edge in cycle if edge.choice}
    while waiting and len(reasons) < _MAX_TRACED_CHOICES:
        side = max(waiting, key=made.__getitem__)
        waiting.remove(side)
        reasons[side] = find_cycle(edges.where((rounds < made[side]) | (edges.choice == -side)), -side)
        waiting |= {edge.choice for edge in reasons[side] if edge.choice not in (0, -side)} - reasons.keys()
    excluded_orders = []
    for side in sorted(reasons, key=made.__getitem__):
        # In a window of a larger graph, the ww edge of a choice may be missing.
        for index in np.flatnonzero((edges.choice == -side) & (edges.kind == WW))[:1]:
            excluded_orders.append(ExcludedOrder(CycleEdge(*(int(column[index]) for column in edges)), reasons[side]))
    if len(reasons) > _MAX_EXCLUDED_ORDERS or len(excluded_orders) < len(reasons):
        witnesses = {edge.source for reason in reasons.values() for edge in reason} - {edge.source for edge in cycle}
        return IsolationProof(cycle=cycle, is_example=True, witnesses=sorted(witnesses))
    return IsolationProof(cycle=cycle, excluded_orders=excluded_orders)

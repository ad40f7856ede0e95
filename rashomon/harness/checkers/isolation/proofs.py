"""Proves that a history doesn't fit a model: a cycle, and why the writes on it had no other order."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import numpy as np

from rashomon.harness.checkers.isolation.arrows import Arrows
from rashomon.harness.checkers.isolation.contradictions import Found
from rashomon.harness.checkers.isolation.cycles import CycleEdge
from rashomon.harness.checkers.isolation.models import WW
from rashomon.harness.checkers.isolation.transactions import NOWHERE, Numbers, TransactionHistory

_MOST_LEMMAS = 8
_MAX_TRACED_CHOICES = 40
"""How many forced choices are traced back to find the transactions that a proof depends on."""


class Lemma(NamedTuple):
    """An order of two writes that is impossible."""

    order: CycleEdge
    cycle: list[CycleEdge]
    """What it would lead to."""


@dataclass
class IsolationProof:
    """Why a history doesn't fit a model."""

    contradiction: Found | None = None
    """Steps that contradict each other; then there is no cycle."""
    cycle: list[CycleEdge] = field(default_factory=list)
    lemmas: list[Lemma] = field(default_factory=list)
    """They exclude the other orders of the writes on the cycle. Each may use those before it."""
    is_example: bool = False
    """Whether the cycle assumes one order of the writes. All other orders have cycles too, but the proof doesn't list them."""
    witnesses: list[int] = field(default_factory=list)
    """Further transactions without which those named above would not violate the model."""
    other_writers: list[int] = field(default_factory=list)
    """Transactions that are shown only because they wrote a value that a shown transaction read."""
    is_minimal: bool = False
    """Whether the named transactions and the witnesses are known to be a violation on their own, and all to be needed."""

    def transactions(self, history: TransactionHistory) -> list[int]:
        """Return the transactions that the proof needs: those that it names, then the witnesses."""
        steps = self.contradiction.steps if self.contradiction else ()
        cycles = [self.cycle, *(lemma.cycle for lemma in self.lemmas)]
        named = [int(history.step_transaction[step]) for step in steps]
        named += [link.source for cycle in cycles for link in cycle]
        named += [member for lemma in self.lemmas for member in (lemma.order.source, lemma.order.target)]
        return list(dict.fromkeys([*named, *self.witnesses]))

    def with_witnesses(self, history: TransactionHistory, members: Iterable[int]) -> IsolationProof:
        """Return the proof with those of `members` as further witnesses that it doesn't contain yet."""
        return replace(self, witnesses=[*self.witnesses, *sorted(set(members) - set(self.transactions(history)))])

    def renumbered(self, transactions: Numbers, steps: Numbers | None = None) -> IsolationProof:
        """Return the proof with the numbers that its transactions, and optionally its steps, have in a larger history."""

        def renumber_step(step: int) -> int:
            return step if steps is None or step == NOWHERE else int(steps[step])

        def renumber(link: CycleEdge) -> CycleEdge:
            source, target = int(transactions[link.source]), int(transactions[link.target])
            return link._replace(source=source, target=target, step=renumber_step(link.step))

        found = self.contradiction
        return replace(
            self,
            contradiction=None if found is None else Found(found.kind, tuple(map(renumber_step, found.steps))),
            cycle=list(map(renumber, self.cycle)),
            lemmas=[Lemma(renumber(order), list(map(renumber, cycle))) for order, cycle in self.lemmas],
            witnesses=[int(transactions[witness]) for witness in self.witnesses],
        )


def prove_by_cycles(
    arrows: Arrows, made: Mapping[int, int], find_cycle: Callable[[Arrows, int], list[CycleEdge]]
) -> IsolationProof:
    """Return the proof that follows from choices, as `settle` made them.

    `find_cycle` returns the shortest cycle. It gets a choice that every cycle has, or 0.
    """
    size = int(np.abs(arrows.choice).max(initial=0))
    round_of = np.full(2 * size + 1, np.iinfo(np.int64).max)
    round_of[0] = 0
    round_of[list(made)] = list(made.values())  # negative numbers count from the end
    rounds = round_of[arrows.choice]
    cycle = find_cycle(arrows.where(rounds <= max(made.values(), default=0)), 0)
    reasons: dict[int, list[CycleEdge]] = {}
    waiting = {link.choice for link in cycle if link.choice}
    while waiting and len(reasons) < _MAX_TRACED_CHOICES:
        side = max(waiting, key=made.__getitem__)
        waiting.remove(side)
        reasons[side] = find_cycle(arrows.where((rounds < made[side]) | (arrows.choice == -side)), -side)
        waiting |= {link.choice for link in reasons[side] if link.choice not in (0, -side)} - reasons.keys()
    lemmas = []
    for side in sorted(reasons, key=made.__getitem__):
        # In a window of a larger graph, the ww edge of a choice may be missing.
        for place in np.flatnonzero((arrows.choice == -side) & (arrows.kind == WW))[:1]:
            lemmas.append(Lemma(CycleEdge(*(int(column[place]) for column in arrows)), reasons[side]))
    if len(reasons) > _MOST_LEMMAS or len(lemmas) < len(reasons):
        witnesses = {link.source for reason in reasons.values() for link in reason} - {link.source for link in cycle}
        return IsolationProof(cycle=cycle, is_example=True, witnesses=sorted(witnesses))
    return IsolationProof(cycle=cycle, lemmas=lemmas)

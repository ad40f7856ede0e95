"""Decides which models a history fits, and finds the fewest transactions that show why not."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace

import numpy as np

from rashomon.harness.checkers.isolation.arrows import (
    Arrows,
    join,
    list_arrows,
    session_arrows,
    time_arrows,
    undecided_orders,
    without_other_lists,
)
from rashomon.harness.checkers.isolation.components import components, has_cycle, inside_components, renumber
from rashomon.harness.checkers.isolation.contradictions import Found, find_in_lists
from rashomon.harness.checkers.isolation.cycles import Link, shortest_cycle, without_helpers
from rashomon.harness.checkers.isolation.lists import Lists
from rashomon.harness.checkers.isolation.models import (
    CAUSAL,
    LEVELS,
    MODELS,
    ORDER_KINDS,
    READ_ATOMIC,
    SESSION,
    TIME,
    WITHOUT_RW,
    Model,
)
from rashomon.harness.checkers.isolation.orders import order_without_cycle
from rashomon.harness.checkers.isolation.proofs import Lemma, Proof, prove_by_cycles
from rashomon.harness.checkers.isolation.registers import Registers
from rashomon.harness.checkers.isolation.settle import settle, with_choices
from rashomon.harness.checkers.isolation.transactions import (
    INFO,
    OK,
    OTHER_LIST,
    READ_LIST,
    Flags,
    Numbers,
    Transactions,
)
from rashomon.harness.checkers.isolation.visibility import Visibility, arrows_of_registers, find_reads
from rashomon.harness.checkers.isolation.writers import Writers
from rashomon.harness.checkers.limits import Budget, Stopped

_FIRST_WITH_CHOICES = CAUSAL + 1
"""Weaker levels count no rw arrows. Then writes without a known order can always be put into one without a cycle."""
_MOST_TO_SETTLE = 20_000
"""Nodes. It takes memory in proportion to their square."""


class Judge:
    """Judges one history."""

    def __init__(self, history: Transactions, budget: Budget) -> None:
        """Raises `BadHistory` if the history can't be judged."""
        self.history = history
        self._budget = budget
        writers = Writers(history)
        self._lists, self._registers = Lists(history, writers), Registers(history, writers)
        self.contradictions = [*find_in_lists(self._lists, writers), *self._registers.contradictions()]
        without_other_lists(self._lists)
        is_other_list = (history.step_kind == READ_LIST) & (history.step_value == OTHER_LIST)
        self._unchecked_lists = int(is_other_list.sum()) - len(history.other_lists)
        """The number of contradictory lists whose elements were not kept. Only read uncommitted depends on them."""
        self._all_orders: dict[int, _Knot] = {}
        """By level."""
        self._knots: dict[tuple[int, int], _Knot] = {}
        """By level and order."""
        self._made: dict[Model, dict[int, int]] = {}
        """By model, what `settle` chose."""
        self._last_try: dict[Model, Arrows] = {}
        """By model, the arrows with the last order of the writes that was tried, if there were several left."""
        self.stopped: Stopped | None = None
        """Why some models are undecided."""

    def contradiction(self, model: Model) -> Found | None:
        """Return what the model forbids even without a cycle."""
        forbidden = [kind for level in LEVELS[: model.level + 1] for kind in level.contradictions]
        return next((one for one in self.contradictions if one.kind in forbidden), None)

    def fits(self, model: Model) -> bool:
        """Whether the history fits the model. Raises `Stopped` if a limit was reached."""
        if self.contradiction(model) is not None:
            return False
        if model.level in (READ_ATOMIC, CAUSAL):
            return self.fits(model._replace(level=READ_ATOMIC - 1)) and self._unseen(model) is None
        knot, shape = self._knot(model), LEVELS[model.level].cycles
        if has_cycle(knot.certain(), len(knot.nodes), shape, self._budget):
            return False
        if self._unchecked_lists:
            raise Stopped(
                "size",
                f"{self._unchecked_lists:,} of the lists that contradict other lists were not searched for unwritten values",
                "check a shorter history",
            )
        if not knot.arrows.choice.any() and knot.is_complete:
            return True
        if not knot.is_complete:
            raise Stopped("size", "too many writes have no known order", "read a key before you write it")
        arrows, conflicts = knot.arrows, np.zeros((0, 2), np.int64)
        if len(knot.nodes) <= _MOST_TO_SETTLE:
            self._made[model], may_fit, conflicts = settle(arrows, len(knot.nodes), shape, self._budget)
            if not may_fit:
                return False
            arrows = with_choices(arrows, self._made[model])
        found, chosen = order_without_cycle(arrows, len(knot.nodes), knot.transactions, shape, conflicts, self._budget)
        self._last_try[model] = arrows.where(chosen)
        return found

    def prove(self, model: Model) -> Proof:
        """Return a short proof that the history doesn't fit the model. `fits` must have said so.

        Raises `Stopped` if a limit was reached.
        """
        contradiction = self.contradiction(model)
        if contradiction is not None:
            return Proof(contradiction)
        if model.level in (READ_ATOMIC, CAUSAL):
            proof = self._unseen(model)
            return self.prove(model._replace(level=READ_ATOMIC - 1)) if proof is None else proof
        knot, shape = self._knot(model), LEVELS[model.level].cycles
        called = self.history.called[knot.nodes[: knot.transactions]]

        def find_cycle(arrows: Arrows, through: int = 0) -> tuple[list[Link], bool]:
            # A cycle without rw is always forbidden, too.
            for wanted in (shape, WITHOUT_RW):
                links, is_shortest = shortest_cycle(arrows, knot.transactions, called, wanted, self._budget, through)
                if links:
                    break
            return without_helpers(links, knot.transactions), is_shortest

        if model in self._last_try:
            cycle, _ = find_cycle(self._last_try[model])
            proof = Proof(cycle=cycle, is_shortest=False)
        else:
            proof = prove_by_cycles(knot.arrows, self._made.get(model, {}), find_cycle)
        return knot.original(proof)

    def _unseen(self, model: Model) -> Proof | None:
        """Return a proof that somebody missed what it should have seen, or None. Weaker levels must fit."""
        knot = self._knot(model)
        if not len(knot.nodes):
            return None
        if knot.sight is None:
            reads = find_reads(self._lists, self._registers, knot.happened)
            knot.sight = Visibility(knot.arrows, knot.nodes, knot.transactions, self._lists, reads, self._budget)
        proof = knot.sight.prove_unseen(model.level == CAUSAL)
        return None if proof is None else knot.original(proof)

    def _knot(self, model: Model) -> _Knot:
        """Return the arrows that are part of cycles, if those count that the model knows."""
        level = READ_ATOMIC if model.level == CAUSAL else min(model.level, _FIRST_WITH_CHOICES)
        if (level, model.order) not in self._knots:
            if level not in self._all_orders:
                self._all_orders[level] = self._find_knot(level, self._happened(level))
            self._knots[level, model.order] = self._all_orders[level].with_order(model.order)
        return self._knots[level, model.order]

    def _happened(self, level: int) -> Flags:
        """Return by transaction whether it took effect.

        One of unknown outcome did if somebody saw what it wrote, unless rolled back writes may be seen, too.
        """
        happened: Flags = self.history.outcome == OK
        if level:
            happened |= self._lists.happened()
            seen = self._registers.seen()
            happened[seen[self.history.outcome[seen] == INFO]] = True
        return happened

    def _find_knot(self, level: int, happened: Flags) -> _Knot:
        history = self.history
        arrows, nodes = list_arrows(self._lists, happened, len(history))
        parts, is_complete = [arrows, session_arrows(history, happened), self._registers.known_orders(happened)], True
        if level:
            arrows, is_complete = self._registers.arrows(happened, level == _FIRST_WITH_CHOICES)
            parts.append(arrows)
        if level == READ_ATOMIC:
            reads = find_reads(self._lists, self._registers, happened)
            arrows, nodes = arrows_of_registers(self._registers, reads, happened, nodes)
            parts.append(arrows)
        if history.has_times:
            arrows, nodes = time_arrows(history, happened, nodes)
            parts.append(arrows)
        arrows = join(parts)
        arrows, old = renumber(arrows.where(inside_components(arrows.source, arrows.target, nodes)))
        transactions = int(np.searchsorted(old, len(history)))
        if len(old) and level == _FIRST_WITH_CHOICES:
            component = components(arrows.source, arrows.target, len(old))
            arrows = join(
                [arrows, undecided_orders(self._lists, happened, old[:transactions], component, arrows.choice.max())]
            )
        return _Knot(arrows, old, transactions, is_complete, happened)


@dataclass
class _Knot:
    """The arrows that are part of cycles, between nodes that are numbered from 0."""

    arrows: Arrows
    nodes: Numbers
    """By number, the transaction. Those from `transactions` on only save arrows."""
    transactions: int
    is_complete: bool
    """Whether no choice was left out."""
    happened: Flags
    """By transaction of the whole history."""
    sight: Visibility | None = None

    def original(self, proof: Proof) -> Proof:
        """Return the proof with the numbers that the transactions have in the history."""

        def renumber(link: Link) -> Link:
            return link._replace(source=int(self.nodes[link.source]), target=int(self.nodes[link.target]))

        lemmas = [Lemma(renumber(order), list(map(renumber, cycle))) for order, cycle in proof.lemmas]
        return replace(proof, cycle=list(map(renumber, proof.cycle)), lemmas=lemmas)

    def certain(self) -> Arrows:
        """Return the arrows that depend on no choice."""
        return self.arrows.where(self.arrows.choice == 0)

    def with_order(self, order: int) -> _Knot:
        """Return the part that is left if only some orders have to be kept."""
        left_out = [kind for kind in (SESSION, TIME) if kind not in ORDER_KINDS[order]]
        arrows = self.arrows.where(~np.isin(self.arrows.kind, left_out))
        arrows, old = renumber(arrows.where(inside_components(arrows.source, arrows.target, len(self.nodes))))
        return replace(
            self, arrows=arrows, nodes=self.nodes[old], transactions=int(np.searchsorted(old, self.transactions))
        )


def judge_all(judge: Judge, models: Iterable[Model] = MODELS) -> dict[Model, bool | None]:
    """Return for each model whether the history fits it; None if a limit was reached before that was known."""
    verdicts: dict[Model, bool | None] = {}
    for model in sorted(models, reverse=True):
        if any(fits and other.implies(model) for other, fits in verdicts.items()):
            verdicts[model] = True
            continue
        try:
            verdicts[model] = judge.fits(model)
        except Stopped as stopped:
            verdicts[model], judge.stopped = None, stopped
    return verdicts

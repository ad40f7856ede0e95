"""Decides which isolation levels a history satisfies, and finds small proofs for the levels that it violates.

This module also extracts a few transactions from a history, so that they can be checked on their own.

An excerpt omits the register reads and list elements whose writers are not in the excerpt. If a history satisfies an
isolation level, so does each of its excerpts. A violation in an excerpt is therefore a violation of the whole history.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import NamedTuple

import numpy as np

from rashomon.checking.checkers.isolation.assumed_times import are_plausible, initial_times, relax, with_stale_reads
from rashomon.checking.checkers.isolation.contradictions import ContradictingSteps, find_in_lists
from rashomon.checking.checkers.isolation.dependencies import FIRST_WITH_CHOICES, Dependencies
from rashomon.checking.checkers.isolation.edges import Times, expand_ranges
from rashomon.checking.checkers.isolation.lists import Lists
from rashomon.checking.checkers.isolation.models import (
    CAUSAL,
    LEVELS,
    MODELS,
    ORDER_KINDS,
    READ_ATOMIC,
    TIME,
    IsolationModel,
    implied_verdict,
)
from rashomon.checking.checkers.isolation.proofs import IsolationProof
from rashomon.checking.checkers.isolation.registers import Registers
from rashomon.checking.checkers.isolation.search import Conflict, find_conflicts
from rashomon.checking.checkers.isolation.transactions import (
    NOWHERE,
    READ_LIST,
    READ_VALUE,
    Numbers,
    TransactionHistory,
)
from rashomon.checking.checkers.isolation.witnesses import Witnesses, minimize
from rashomon.checking.checkers.isolation.writers import Writers
from rashomon.checking.checkers.limits import Budget, Stopped

_STRONGEST = MODELS[-1]
_FEW_PAIRS = 5000
"""Above this number of unordered pairs of writes, stronger models are tried first, because real time prunes their search."""
_MANY_PAIRS = 500_000
"""With more unordered pairs of writes than this, the checker makes several cheap attempts before the complete search.

It searches small excerpts of the history for a violation. It also repeats its guess of the write order, each time with
wider time intervals for the transactions that contradicted the previous guess.
"""
_MAX_RELAXATIONS = 6
_EXCERPTS_PER_RELAXATION = 8
_MARGIN = 16
"""The initial number of neighboring transactions or events by which a conflict is widened when relaxing times or taking
excerpts.

It doubles on each attempt.
"""
_MAX_EXCERPT = 2000
"""The maximum number of transactions in an excerpt that is searched for a violation."""
_MAX_EXPLAINED = 200
"""The maximum number of transactions for which a proof explains the write orders that follow from real time.

It also limits the number of witnesses in a proof that could not be minimized.
"""
_MAX_PROOF_SECONDS = 10.0
_BYTES_PER_STEP = 90


class LevelChecker:
    """Checks one history against isolation models."""

    def __init__(self, history: TransactionHistory, budget: Budget, uses_heuristics: bool = True) -> None:
        """Raises `BadHistory` if the history cannot be checked, and `Stopped` if it is too large for the memory limit.

        If `uses_heuristics` is false, only the complete search is used.
        """
        self.history = history
        self.budget = budget
        self._uses_heuristics = uses_heuristics
        budget.reserve((len(history.step_kind) + len(history.element_value)) * _BYTES_PER_STEP)
        writers = Writers(history)
        self.lists = Lists(history, writers)
        self._registers = Registers(history, writers)
        self.contradictions = [*find_in_lists(self.lists, writers), *self._registers.contradictions()]
        self.lists.forget_contradictory_keys()
        self._unchecked_lists = len(self.lists.other_reads) - len(history.other_lists)
        """The number of list reads that contradict their key's longest list and whose elements were not stored.

        They affect only the verdict for read uncommitted, because contradictory lists already violate every stronger
        level.
        """
        self._dependencies = Dependencies(self.lists, self._registers, budget)
        self._witnesses = Witnesses(self.lists, self._registers, writers)
        self._conflicts_by_model: dict[IsolationModel, list[Conflict]] = {}
        self._undecided: set[IsolationModel] = set()
        self.stopped: Stopped | None = None
        """The limit that left some models undecided, if any."""

    def contradiction(self, model: IsolationModel) -> ContradictingSteps | None:
        """Return an anomaly that is not a cycle and that the model forbids, or None if the history has none."""
        forbidden = [kind for level in LEVELS[: model.level + 1] for kind in level.contradictions]
        return next((contradiction for contradiction in self.contradictions if contradiction.kind in forbidden), None)

    def satisfies(self, model: IsolationModel) -> bool:
        """Return whether the history satisfies the model. Raises `Stopped` if a limit is reached."""
        return self.contradiction(model) is None and not self._conflicts(model)

    def prove(self, model: IsolationModel) -> IsolationProof:
        """Return a short proof that the history violates the model. An earlier check must have found the violation.

        Raises `Stopped` if a limit is reached.
        """
        if (contradiction := self.contradiction(model)) is not None:
            proof = IsolationProof(contradiction, is_minimal=True).with_witnesses(
                self.history, self._witnesses.of_contradiction(contradiction)
            )
        else:
            weaker = (
                known for other, known in sorted(self._conflicts_by_model.items()) if known and model.implies(other)
            )
            conflicts = self._conflicts_by_model.get(model) or next(weaker, None) or self._conflicts(model)
            proof = conflicts[0]()
            with suppress(Stopped), self.budget.share(0.5, _MAX_PROOF_SECONDS):
                proof = self._complete(proof, model)
        return replace(proof, other_writers=self.other_writers(proof.transactions(self.history)))

    def other_writers(self, transactions: Iterable[int]) -> list[int]:
        """Return the writers of the values that these transactions read, for display in a finding. Empty if there are
        too many.
        """
        return self._witnesses.other_writers(transactions)

    def _conflicts(self, model: IsolationModel) -> list[Conflict]:
        """Return the subgraphs (`Conflict`) that violate the model, or an empty list if the model holds.

        The caller must first check that `contradiction(model)` is None.
        """
        if model not in self._conflicts_by_model:
            try:
                self._conflicts_by_model[model] = self._find_conflicts(model)
            except Stopped:
                self._undecided.add(model)
                raise
        return self._conflicts_by_model[model]

    def _find_conflicts(self, model: IsolationModel) -> list[Conflict]:
        if model.level in (READ_ATOMIC, CAUSAL):
            if conflicts := self._conflicts(model._replace(level=READ_ATOMIC - 1)):
                return conflicts
            conflict = self._dependencies.visibility(model).find_conflict(model.level == CAUSAL)
            return [] if conflict is None else [conflict]
        graph = self._dependencies.known(model)
        shape = LEVELS[model.level].cycles
        if graph.has_cycle(shape):
            return [partial(graph.prove_cycle, shape)]
        if self._unchecked_lists:
            raise Stopped(
                "size",
                f"{self._unchecked_lists:,} of the lists that contradict other lists were not searched for unwritten values",
                "check a shorter history",
            )
        if model.level < FIRST_WITH_CHOICES:
            return []
        is_timed = TIME in ORDER_KINDS[model.order]
        if self._uses_heuristics and self._dependencies.versions.unordered_pairs > _FEW_PAIRS:
            if model != _STRONGEST and self._satisfies_cheaply(_STRONGEST):
                return []
            if not is_timed:
                if self._satisfies_cheaply(model._replace(order=_STRONGEST.order)):
                    return []
                with suppress(Stopped), self.budget.share(0.5):
                    if (decided := self._decide_with_assumed_times(model)) is not None:
                        return decided
        return self._search(model, Times(self.history.called, self.history.returned) if is_timed else None)

    def _search(self, model: IsolationModel, times: Times | None, prunes: bool = True) -> list[Conflict]:
        graph = self._dependencies.with_choices(model, times, prunes)
        return find_conflicts(graph, LEVELS[model.level].cycles)

    def _satisfies_cheaply(self, model: IsolationModel) -> bool:
        """Return whether the history can be shown to satisfy a model with real-time order within a fraction of the time
        limit.
        """
        if self.history.has_times and model not in self._undecided:
            with suppress(Stopped), self.budget.share(0.7):
                return self.satisfies(model)
        return False

    def _decide_with_assumed_times(self, model: IsolationModel) -> list[Conflict] | None:
        """Try to decide a model that ignores real time, by assuming call and return times for the transactions.

        Returns an empty list if an order of the writes is valid under the assumed times, which proves that the model
        holds. Returns conflicts if an excerpt of the history or a weaker level is violated. Returns None if only the
        complete search can decide.
        """
        has_many_pairs = self._dependencies.versions.unordered_pairs > _MANY_PAIRS
        if has_many_pairs and (conflicts := self._conflicts(model._replace(level=CAUSAL))):
            return conflicts
        times = initial_times(self.history)
        if not are_plausible(times, self._registers):
            return None
        obstacles = self._conflicts_by_model.get(model._replace(order=_STRONGEST.order)) or self._search(model, times)
        for attempt in range(_MAX_RELAXATIONS if has_many_pairs else 0):
            if not obstacles:
                break
            suspects = [obstacle().transactions(self.history) for obstacle in obstacles]
            for members in suspects[:_EXCERPTS_PER_RELAXATION]:
                related = self._witnesses.with_related(set(members))
                nearby = self._witnesses.with_related(self._witnesses.with_neighbors(related, _MARGIN << attempt))
                if len(nearby) <= _MAX_EXCERPT and (conflicts := self._conflicts_in_excerpt(model, nearby)):
                    return conflicts
            if attempt:
                times = relax(self.history, times, suspects, _MARGIN << attempt)
            else:
                times = with_stale_reads(self.history, times)
            obstacles = self._search(model, times)
        return None if obstacles else []

    def _excerpt(self, model: IsolationModel, members: set[int]) -> tuple[LevelChecker, Excerpt]:
        self.budget.check()
        excerpt = make_excerpt(self.lists, self._registers, members, model.level)
        return LevelChecker(excerpt.history, self.budget, uses_heuristics=False), excerpt

    def _conflicts_in_excerpt(self, model: IsolationModel, members: set[int]) -> list[Conflict]:
        checker, excerpt = self._excerpt(model, members)
        if checker.satisfies(model):
            return []
        return [lambda: checker._explain(model).renumbered(excerpt.transactions, excerpt.steps)]

    def _explain(self, model: IsolationModel) -> IsolationProof:
        """Return a proof that the history violates the model, without minimizing it.

        In a small history, the proof also explains the write orders that follow from real time.
        """
        if (contradiction := self.contradiction(model)) is not None:
            return IsolationProof(contradiction)
        is_timed_search = model.level >= FIRST_WITH_CHOICES and TIME in ORDER_KINDS[model.order]
        if is_timed_search and len(self.history) <= _MAX_EXPLAINED:
            times = Times(self.history.called, self.history.returned)
            return self._search(model, times, prunes=False)[0]()
        return self._conflicts(model)[0]()

    def _complete(self, proof: IsolationProof, model: IsolationModel) -> IsolationProof:
        """Extend and minimize a proof, so that its transactions violate the model without the rest of the history.

        Returns the original proof if no such set of transactions is found in time.
        """

        def violates(members: set[int]) -> bool:
            return not self._excerpt(model, members)[0].satisfies(model)

        def chain_members(members: set[int]) -> set[int]:
            return self._dependencies.versions.chain_members(members) if model.level >= FIRST_WITH_CHOICES else set()

        named = set(proof.transactions(self.history))
        members = next(filter(violates, self._witnesses.candidates(named, chain_members)), None)
        if members is None:
            return proof
        members, is_minimal = minimize(members, named, violates)
        if not is_minimal:
            return proof.with_witnesses(self.history, members) if len(members) <= _MAX_EXPLAINED else proof
        checker, excerpt = self._excerpt(model, members)
        proof = checker._explain(model).renumbered(excerpt.transactions, excerpt.steps)
        return replace(proof, witnesses=[], is_minimal=True).with_witnesses(self.history, members)


def check_all_models(
    checker: LevelChecker, models: Iterable[IsolationModel] = MODELS
) -> dict[IsolationModel, bool | None]:
    """Return whether the history satisfies each model, or None for a model that is undecided because of a limit.

    The strongest model is checked first, because it usually holds and implies all others. The levels that need no
    search come next. No model gets all of the remaining time, so that a hard model leaves time for the others and for
    the proofs.
    """
    strongest_first = sorted(models, reverse=True)
    order = strongest_first[:1] + sorted(strongest_first[1:], key=lambda model: model.level >= FIRST_WITH_CHOICES)
    verdicts: dict[IsolationModel, bool | None] = {}
    reasons: dict[IsolationModel, Stopped] = {}
    for model in order:
        verdicts[model] = implied_verdict(verdicts, model)
        if verdicts[model] is None:
            try:
                with checker.budget.share(0.8):
                    verdicts[model] = checker.satisfies(model)
            except Stopped as stopped:
                reasons[model] = stopped
    verdicts = {model: implied_verdict(verdicts, model) for model in strongest_first}
    if undecided := [model for model, fits in verdicts.items() if fits is None]:
        checker.stopped = reasons[min(undecided)]
    return verdicts


class Excerpt(NamedTuple):
    """A subset of a history as a separate history, with the original indexes of its transactions and steps."""

    history: TransactionHistory
    transactions: Numbers
    steps: Numbers


def make_excerpt(lists: Lists, registers: Registers, members: Iterable[int], level: int) -> Excerpt:
    """Return the excerpt with the transactions in `members`. The history must have no non-cycle anomaly that `level`
    forbids.
    """
    history = lists.history
    transactions = np.array(sorted(members), np.int64)
    owner, steps = expand_ranges(history.first_step[transactions], history.first_step[transactions + 1])
    kind, key, value = history.step_kind[steps], history.step_key[steps], history.step_value[steps]
    is_kept = np.ones(len(steps), np.bool_)
    is_kept[kind == READ_VALUE] = np.isin(registers.sources_of(steps[kind == READ_VALUE]), steps)

    elements = np.sort(lists.element_of[steps])
    elements = elements[elements != NOWHERE]
    reads = np.flatnonzero(kind == READ_LIST)
    is_kept[reads] = ~np.isin(key[reads], lists.contradictory_keys)
    ends = lists.end_of_reads(steps[reads])
    value[reads] = np.searchsorted(elements, ends) - np.searchsorted(elements, lists.first[key[reads]])
    if level in (READ_ATOMIC, CAUSAL):
        # At these levels a transaction sees the writer of a list's last element, so that element must not change.
        is_kept[reads] &= (value[reads] == 0) | np.isin(ends - 1, elements)

    owner, steps, kind, value = owner[is_kept], steps[is_kept], kind[is_kept], value[is_kept]
    keys, key = np.unique(key[is_kept], return_inverse=True)
    lengths = np.zeros(len(keys), np.int64)
    np.maximum.at(lengths, key[kind == READ_LIST], value[kind == READ_LIST])
    starts = np.searchsorted(elements, lists.first[keys])
    excerpt = replace(
        history,
        outcome=history.outcome[transactions],
        process=history.process[transactions],
        called=history.called[transactions],
        returned=history.returned[transactions],
        first_step=np.searchsorted(owner, np.arange(len(transactions) + 1)),
        step_transaction=owner,
        step_kind=kind,
        step_key=key,
        step_value=value,
        step_version={
            index: history.step_version[step]
            for index, step in enumerate(steps.tolist())
            if step in history.step_version
        },
        first_element=np.concatenate([[0], np.cumsum(lengths)]),
        element_value=history.element_value[elements[expand_ranges(starts, starts + lengths)[1]]],
        other_lists={},
        key_names=[history.key_names[number] for number in keys.tolist()],
        line=history.line[transactions],
        call_ns=history.call_ns[transactions],
        return_ns=history.return_ns[transactions],
        replicas=(),
    )
    return Excerpt(excerpt, transactions, steps)

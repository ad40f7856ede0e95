"""Computes the verdict for a history of transactions, and reports the strongest isolation levels that it satisfies.

Anomalies that violate the required level become the result's `findings`. Other anomalies are listed in `allowed`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final, NamedTuple

import numpy as np

from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.isolation.findings import (
    LOST_WRITE,
    OUTCOME_NAMES,
    finding_from_lost_write,
    finding_from_proof,
)
from rashomon.checking.checkers.isolation.level_checker import LevelChecker, check_all_models
from rashomon.checking.checkers.isolation.lists import Lists
from rashomon.checking.checkers.isolation.lost_writes import LostWrites
from rashomon.checking.checkers.isolation.models import (
    LEVELS,
    MODEL_OF,
    MODELS,
    NAME,
    RW,
    WW,
    IsolationModel,
    implied_verdict,
    strongest,
    weakest,
)
from rashomon.checking.checkers.isolation.requirement import RequiredLevel
from rashomon.checking.checkers.isolation.transactions import (
    APPEND,
    NOWHERE,
    OK,
    READ_LIST,
    READ_NULL,
    READ_VALUE,
    WRITE,
    Flags,
    Numbers,
    TransactionHistory,
)
from rashomon.checking.checkers.limits import Budget, Stopped
from rashomon.checking.checkers.result import NEEDS_WHOLE_HISTORY, CheckResult, Finding, Verdict, identity_of
from rashomon.checking.checkers.run.conditions import require_operations
from rashomon.checking.checkers.run.operation_evidence import Attempts, OperationEvidence
from rashomon.checking.history.events import BadHistory
from rashomon.checking.history.operations import describe_missing_processes
from rashomon.checking.history.values import show
from rashomon.common.errors import BadInput

_WELL_KNOWN: Final = [
    MODEL_OF[name]
    for name in ("read-uncommitted", "read-committed", "snapshot-isolation", "serializable", "strict-serializable")
]
"""The isolation levels that database users know, from weakest to strongest."""
_MIN_LAST_READS = 3
"""A register that was seen counts as gone if this many of its last reads return nothing. Fewer may only be stale."""


def check_transactions(
    history: TransactionHistory, level: str, limits: Limits, initial: Any = None, is_run: bool = False
) -> CheckResult:
    """Check whether a history satisfies `level`. The level `isolation` requires read committed and no lost writes.

    `initial` is the initial value of the registers. If `is_run` is true, the caller (`of_runs`) adds the lost writes
    from the final reads and describes the required level. Raises `BadInput` if the history cannot be checked.
    """
    required = RequiredLevel.from_name(level)
    counts = {name: int((history.outcome == code).sum()) for code, name in OUTCOME_NAMES.items()}
    statistics: dict[str, Any] = {
        "operations": len(history),
        "ok": counts["ok"],
        "crashed": counts["info"],
        "failed": counts["fail"],
        "model": required.model.name if required.name else NAME,
        "demanded": required.model.name,
    }
    if required.model.order == 2 and not history.has_times:
        raise BadInput(
            f"{required.model.name} cannot be checked, because the history does not show which transactions overlapped: add "
            "call and return times, or choose a level without `strict` or `strong`"
        )
    if required.model.order == 1 and not history.has_processes:
        raise BadInput(describe_missing_processes(required.model.name))
    budget = Budget(limits)
    try:
        history.set_initial(initial)
        checker = LevelChecker(history, budget)
    except BadHistory as error:
        raise BadInput(f"the history cannot be checked: {error}") from error
    except Stopped as stopped:
        return CheckResult(NAME, "unknown", stopped.explanation, statistics=statistics)
    result = CheckResult(NAME, "valid", "no transaction succeeded", [], statistics)
    if counts["ok"]:
        result = _IsolationCheck(checker, required, statistics, is_run).result()
    if is_run:
        return result
    decided = require_operations(result, _transaction_evidence(checker.lists, requires_durability=not required.name))
    if decided.unmet:
        return replace(decided, sentence=f"{decided.sentence}; {result.sentence}") if counts["ok"] else decided
    # For a valid history, programs expect the allowed anomalies in `findings` too.
    findings = result.allowed if result.verdict == "valid" else result.findings
    return replace(result, sentence=f"{result.sentence}; {required.describe()}", findings=findings)


class _Outcome(NamedTuple):
    """The verdict and findings for the required isolation level."""

    verdict: Verdict
    findings: list[Finding]
    problem: str
    """The reason why the verdict is not `valid`, or an empty string."""


@dataclass
class _IsolationCheck:
    """One check of a history. The required level is checked before the other levels can use up the time limit."""

    checker: LevelChecker
    required: RequiredLevel
    statistics: dict[str, Any]
    is_run: bool
    verdicts: dict[IsolationModel, bool | None] = field(default_factory=dict)
    """Whether the history satisfies each model that was tried, or None if a limit was reached."""

    def result(self) -> CheckResult:
        is_order_known = (True, self.checker.history.has_processes, self.checker.history.has_times)
        models = [model for model in MODELS if is_order_known[model.order]]
        if not self.required.name and self._satisfies_within_half_the_time(models[-1]):
            verdict, findings, problem = _Outcome("valid", [], "")  # the usual case: no anomaly at all
        else:
            verdict, findings, problem = self._check_required_level()
        if self.required.name and (not self.is_run or self.required.model == MODELS[-1]):
            sentence = problem or f"{describe_count(self.statistics)} {self.required.name}"
            return CheckResult(NAME, verdict, sentence, findings, self.statistics)

        self.verdicts |= check_all_models(self.checker, [model for model in models if self._known(model) is None])
        levels = Levels({model: self._known(model) for model in models})
        self.statistics |= levels.statistics()
        if self.is_run:  # its transactions may have had no chance to violate a stronger level
            del self.statistics["strongest"]
            sentence = levels.describe_required(self.required.model, self.statistics)
        else:
            sentence = levels.describe(self.statistics, self.checker.stopped)
        has_lost_write = any(finding.anomaly == LOST_WRITE for finding in findings)
        allowed = {identity_of(finding): finding for finding in self._allowed(levels.broken, has_lost_write)}
        sentence = f"{problem}; {sentence}" if problem else sentence
        return CheckResult(NAME, verdict, sentence, findings, self.statistics, allowed=list(allowed.values()))

    def _check_required_level(self) -> _Outcome:
        model, sufficient = self.required.model, self.required.sufficient_model
        name = self.required.name or model.name
        findings: list[Finding] = []
        problems: list[str] = []
        try:
            if not self._satisfies(model):
                if self.required.name:  # otherwise the summary of the levels reports the violation
                    problems.append(f"the transactions violate {name}")
                # In a run, only the final reads show whether a write that a read has missed is lost.
                losing_edges = (WW,) if self.is_run else (WW, RW)
                findings.append(finding_from_proof(self.checker, self.checker.prove(model), losing_edges))
            elif not self._satisfies(sufficient):
                return _Outcome("unknown", [], f"the transactions satisfy {model.name} but not {sufficient.name}")
            if not self.required.name and (lost := self._lost_write()) is not None:
                problems.insert(0, "an acknowledged write was lost")
                findings.insert(0, lost)
        except Stopped as stopped:
            if not findings:
                return _Outcome("unknown", [], f"{name} is undecided: {stopped.explanation}")
        return _Outcome("violation" if findings else "valid", findings, ", and ".join(problems))

    def _lost_write(self) -> Finding | None:
        search = LostWrites(self.checker.history, self.checker.budget)
        # The history of a run may still be growing, or end early. Only its final reads show that a write stays missing.
        lost = search.skipped_append()
        if lost is None and not self.is_run and (lost := search.missing_own_write()) is not None:
            self.statistics[NEEDS_WHOLE_HISTORY] = self._known(self.required.model)
        return None if lost is None else finding_from_lost_write(self.checker, lost)

    def _allowed(self, broken: Iterable[IsolationModel], has_lost_write: bool) -> Iterator[Finding]:
        """Yield an anomaly for each violated model that was not required, as far as the limits permit."""
        for model in broken:
            if self.required.model.implies(model):
                continue
            try:
                # That a write was never read does not prove that it was lost.
                finding = finding_from_proof(
                    self.checker, self.checker.prove(model), (WW, RW) if has_lost_write else ()
                )
            except Stopped:
                continue
            if finding.anomaly != LOST_WRITE:
                yield finding

    def _satisfies_within_half_the_time(self, model: IsolationModel) -> bool:
        try:
            with self.checker.budget.share(0.5):
                return self._satisfies(model)
        except Stopped:
            return False

    def _satisfies(self, model: IsolationModel) -> bool:
        """Return whether the history satisfies the model. Raises `Stopped` if a limit is reached."""
        fits = self._known(model)
        if fits is None:
            fits = self.verdicts[model] = self.checker.satisfies(model)
        return fits

    def _known(self, model: IsolationModel) -> bool | None:
        return implied_verdict(self.verdicts, model)


class Levels:
    """The verdicts on all models for one history."""

    def __init__(self, verdicts: Mapping[IsolationModel, bool | None]) -> None:
        """`verdicts` says whether the history satisfies each model, or is None for a model if a limit was reached."""
        self._verdicts = verdicts
        self.satisfied = strongest(model for model, fits in verdicts.items() if fits)
        self.broken = weakest(model for model, fits in verdicts.items() if fits is False)
        self.undecided = weakest(model for model, fits in verdicts.items() if fits is None)
        for models in (self.satisfied, self.broken, self.undecided):
            models.sort(reverse=True)

    def statistics(self) -> dict[str, list[str]]:
        groups = {"strongest": self.satisfied, "broken": self.broken, "undecided": self.undecided}
        return {name: [model.name for model in models] for name, models in groups.items()}

    def describe_required(self, required: IsolationModel, statistics: Mapping[str, Any]) -> str:
        """Return a summary that names no other level that holds: `all 3 transactions satisfy causal, but not serializable`."""
        broken = _join(self.broken, "or")
        if self._verdicts.get(required):
            return f"{describe_count(statistics)} {required.name}" + (f", but not {broken}" if broken else "")
        return f"the transactions do not satisfy {broken}" if broken else f"{required.name} is undecided"

    def describe(self, statistics: Mapping[str, Any], stopped: Stopped | None) -> str:
        """Return a summary such as `snapshot isolation, not serializable: all 3 transactions satisfy snapshot-isolation`."""
        holding = [model for model in _WELL_KNOWN if self._verdicts.get(model)][-1:]
        failing = [model for model in _WELL_KNOWN if self._verdicts.get(model) is False][:1]
        parts = []
        if self.satisfied:
            parts.append(f"{describe_count(statistics)} {' and '.join(map(_with_other_names, self.satisfied))}")
        elif MODELS[0] in self.broken:
            parts.append("the transactions satisfy no isolation level")
        if variants := [model for model in self.broken if model not in failing]:
            parts.append(f"not {_join(variants, 'or')}")
        if self.undecided and stopped is not None:
            parts.append(f"{_join(self.undecided, 'and')} undecided, since {stopped.explanation}")
        details = ", ".join(parts)
        if not holding or (holding == self.satisfied and not failing):
            return details
        lead = ", not ".join(model.name.replace("-", " ") for model in holding + failing)
        return f"{lead}: {details}"


def describe_count(statistics: Mapping[str, Any]) -> str:
    """Return the start of a summary, such as `all 12 transactions satisfy`."""
    count = statistics["ok"] + statistics["crashed"]
    return f"all {count:,} transactions satisfy" if count > 1 else "the only transaction satisfies"


def _with_other_names(model: IsolationModel) -> str:
    other_names = LEVELS[model.level].database_names
    return f"{model.name} ({other_names})" if other_names else model.name


def _join(models: Iterable[IsolationModel], word: str) -> str:
    return f" {word} ".join(model.name for model in models)


def _transaction_evidence(lists: Lists, requires_durability: bool) -> OperationEvidence:
    """Return the evidence of a history. With `requires_durability`, a write that may be lost is a doubt."""
    history = lists.history
    is_ok = history.has_outcome(OK)
    is_write = history.has_kind(APPEND, WRITE)
    shows_data = (history.step_kind == READ_VALUE) | ((history.step_kind == READ_LIST) & (history.step_value != 0))
    return OperationEvidence(
        bool((history.outcome == OK).any()),
        Attempts("write", bool(is_write.any()), int((is_write & is_ok).sum())),
        Attempts("read", not is_write.all(), int((~is_write & is_ok).sum())),
        bool((shows_data & is_ok).any()),
        doubt=_unconfirmed_write(lists, is_ok, is_write) if requires_durability and history.has_times else None,
    )


def _unconfirmed_write(lists: Lists, is_ok: Flags, is_write: Flags) -> str | None:
    """Describe an acknowledged write that a later read misses, and that no read confirms. Return None if there is none."""
    history = lists.history
    returned = history.returned[history.step_transaction]

    def last_call(is_chosen: Flags) -> Numbers:
        """Return for each step when the last of the chosen steps on its key was called."""
        calls = np.full(len(history.key_names), np.iinfo(np.int64).min)
        np.maximum.at(calls, history.step_key[is_chosen], history.called[history.step_transaction[is_chosen]])
        return calls[history.step_key]

    is_missed = (history.step_kind == APPEND) & (lists.element_of == NOWHERE)
    is_missed &= last_call(is_ok & ~is_write) > returned
    if (is_register_write := history.step_kind == WRITE).any():
        is_null = is_ok & (history.step_kind == READ_NULL)
        last_seen = last_call(is_ok & (history.step_kind == READ_VALUE))
        is_last = is_null & (history.called[history.step_transaction] > last_seen)
        stays_gone = np.bincount(history.step_key[is_last], minlength=len(history.key_names)) >= _MIN_LAST_READS
        is_unconfirmed = (last_seen < returned) | stays_gone[history.step_key]
        is_missed |= is_register_write & (last_call(is_null) > returned) & is_unconfirmed
    missed = np.flatnonzero(is_missed & is_ok)
    if not len(missed):
        return None
    _, key, value = history.as_written(int(missed[0]))
    location = history.location(history.transaction_of(missed[0]))
    return (
        f"the acknowledged write of {show(value)} to {show(key)} ({location}) may be lost, because the last reads of that "
        "key miss it: end the test with reads of an up-to-date replica, or require only an isolation level with --model"
    )

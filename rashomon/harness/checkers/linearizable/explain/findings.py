"""The findings of a history: for each key that no order explains, its violations in words."""

from __future__ import annotations

import dataclasses
import time
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from itertools import islice

from rashomon.harness.checkers.checker import Limits
from rashomon.harness.checkers.describe import did, seconds
from rashomon.harness.checkers.limits import Budget, Stopped
from rashomon.harness.checkers.linearizable.decision import PartitionResult
from rashomon.harness.checkers.linearizable.explain.counterexample import Counterexample, find_counterexamples
from rashomon.harness.checkers.linearizable.explain.explainer import Translation, explainer_of
from rashomon.harness.checkers.linearizable.explain.sentences import any_model
from rashomon.harness.checkers.linearizable.explain.sentences.failed_operation import add_failed_operations
from rashomon.harness.checkers.linearizable.explain.sentences.violation import Explanation, Violation
from rashomon.harness.checkers.linearizable.processes import Job, NotTransferable, ProcessPool
from rashomon.harness.checkers.linearizable.scheduler import KeyPartition, should_isolate
from rashomon.harness.checkers.linearizable.search import SearchProgress
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.models.user_model import GuardedModel, guard_model, limit_guarded_model
from rashomon.harness.checkers.result import Finding, sort_findings
from rashomon.harness.history.garbage import garbage_collection_paused
from rashomon.harness.history.operations import HistoryOperation
from rashomon.harness.history.values import canonical

_CHECKER = "linearizable"
_MAX_FINDINGS = 20
"""Of a history. A key that fails has at least one, however many the other keys have."""
_MAX_FINDINGS_OF_A_KEY = 5
_MAX_UNPROVED_OPERATIONS = 12
"""Of a finding that could not be made minimal, at most so many operations are shown."""
MOST_EXTRA_SECONDS = 5.0
EXTRA_TIME_SHARE = 0.1
"""When the verdicts have used up the time limit, findings may take this share of it more, but at most MOST_EXTRA_SECONDS."""
_MIN_ISOLATED_SECONDS = 6.0
"""Findings with a user's model get only EXTRA_TIME_SHARE of the time limit, or this if it is more: a step that never returns
would use up all the time that is left."""
_NOT_MINIMAL = " (a limit was reached: not all that is shown may be needed)"


def explain_violations(
    partitions: Sequence[KeyPartition],
    model: Model,
    limits: Limits,
    seconds_left: float,
    final_reads: int | None = None,
) -> list[Finding]:
    """Explain the partitions that are not linearizable, each by at least one finding.

    `seconds_left` is what the verdicts left of the time limit. When the time is spent, findings are not minimal, and say so.
    `final_reads` is the position in the history from which on new clients read what is left, if they did.
    A user's model is asked in another process, if possible: its steps may never return.
    """
    if not should_isolate(model):
        return _explain_here(partitions, model, limits, seconds_left, final_reads)
    assert isinstance(model, GuardedModel)
    seconds_left = min(seconds_left, max(_MIN_ISOLATED_SECONDS, EXTRA_TIME_SHARE * limits.time_seconds))
    job = Job(_explain_in_process, (partitions, model.model, limits.time_seconds, limits.memory_mb, seconds_left))
    deadline = time.monotonic() + _with_extra_time(seconds_left, limits)

    def check_cancelled() -> None:
        if limits.cancelled():
            raise Stopped("cancelled", "", "")

    try:
        with ProcessPool(1) as pool:
            (done,) = pool.run([job], limits, deadline, check_cancelled)
            findings: list[Finding] | None = done.value
    except Stopped:
        findings = None
    except NotTransferable:
        return _explain_here(partitions, model, limits, seconds_left)
    return [_unexplained(partition) for partition in partitions] if findings is None else findings


def _with_extra_time(seconds_left: float, limits: Limits) -> float:
    return max(seconds_left, min(EXTRA_TIME_SHARE * limits.time_seconds, MOST_EXTRA_SECONDS))


def _explain_in_process(
    budget: Budget,
    progress: SearchProgress,
    partitions: Sequence[KeyPartition],
    model: Model,
    time_seconds: float,
    memory_mb: int,
    seconds_left: float,
) -> list[Finding]:
    return _explain_here(partitions, guard_model(model), Limits(time_seconds, memory_mb), seconds_left)


def _unexplained(partition: KeyPartition) -> Finding:
    """Return what is known without asking the model again."""
    assert partition.result is not None
    failing = partition.result.failing_operation or partition.operations[-1]
    explanation, shown = _without_proof(failing), [failing.as_json()]
    return Finding(
        _CHECKER, explanation.anomaly, explanation.sentence, partition.key, shown, failing.return_ns, minimal=False
    )


def _without_proof(failing: HistoryOperation) -> Explanation:
    when = seconds(failing.return_ns or failing.call_ns)
    return Explanation(
        "no order",
        f"{did(failing)}, which can't be explained by the time it returns, at {when}; the operations that it contradicts were "
        "not found within the limits",
    )


def _explain_here(
    partitions: Sequence[KeyPartition],
    model: Model,
    limits: Limits,
    seconds_left: float,
    final_reads: int | None = None,
) -> list[Finding]:
    deadline = time.monotonic() + _with_extra_time(seconds_left, limits)
    firsts: list[Finding] = []
    others: list[Finding] = []
    for number, partition in enumerate(partitions):
        assert partition.result is not None
        share = max(0.0, deadline - time.monotonic()) / (len(partitions) - number)
        budget = Budget(Limits(share, limits.memory_mb, limits.cancelled))
        with garbage_collection_paused() if partition.result.algorithm == "near-linear" else nullcontext():
            findings = _findings_of_partition(partition, limit_guarded_model(model, budget), budget, final_reads)
        firsts += findings[:1]
        others += findings[1:]
    return firsts + sort_findings(others)[: max(0, _MAX_FINDINGS - len(firsts))]


def _findings_of_partition(
    partition: KeyPartition, model: Model, budget: Budget, final_reads: int | None
) -> list[Finding]:
    """Return the findings of one partition: of several with the same subject or the same sentence, only the first."""
    view = _view(partition, model, budget)
    view.final_reads = final_reads
    by_subject: dict[frozenset[object], Finding] = {}
    counterexamples = find_counterexamples(view.operations, view.model, view.result, budget)
    for counterexample in islice(counterexamples, _MAX_FINDINGS_OF_A_KEY):
        by_subject.setdefault(_subject(counterexample), _finding(view, counterexample, budget))
    by_sentence: dict[str, Finding] = {}
    for finding in by_subject.values():
        by_sentence.setdefault(finding.sentence, finding)
    return list(by_sentence.values())


def _subject(counterexample: Counterexample) -> frozenset[object]:
    """Return the writers and the values that were read, but not the readers: many may see the same loss."""
    return frozenset(canonical(one.result) if one.f == "read" else one for one in counterexample.proof.shown)


@dataclass
class _View:
    """What is explained: the operations of a partition, or their translation to another model."""

    partition: KeyPartition
    operations: list[HistoryOperation]
    failed: list[HistoryOperation]
    model: Model
    result: PartitionResult
    translation: Translation | None = None
    final_reads: int | None = None

    def __post_init__(self) -> None:
        self._originals = {one.index: one for one in (*self.partition.operations, *self.partition.failed)}

    def original(self, one: HistoryOperation) -> HistoryOperation:
        """Return the operation of the partition."""
        return self._originals[one.index]

    def shown(self, counterexample: Counterexample) -> list[HistoryOperation]:
        """Return the operations to show. A translated operation comes with the evidence for its translation."""
        shown = set(map(self.original, counterexample.proof.shown))
        shown |= set(self.evidence(counterexample))
        return sorted(shown, key=lambda one: one.began)

    def evidence(self, counterexample: Counterexample) -> list[HistoryOperation]:
        """Return the operations of the partition that justify the translation of the core."""
        if self.translation is None:
            return []
        return [
            evidence
            for evidence in map(self.translation.evidence_for, counterexample.proof.core)
            if evidence is not None
        ]


def _view(partition: KeyPartition, model: Model, budget: Budget) -> _View:
    assert partition.result is not None
    translation = explainer_of(model).translate(partition, budget)
    if translation is None:
        return _View(partition, partition.operations, partition.failed, model, partition.result)
    return _View(
        partition, translation.operations, translation.failed, translation.model, translation.result, translation
    )


def _finding(view: _View, counterexample: Counterexample, budget: Budget) -> Finding:
    proof, failing = counterexample.proof, counterexample.failing_operation
    explanation = _explain(view, counterexample, budget)
    if explanation.anomaly == "no order" and len(proof.all_writers) > len(proof.shown):
        counterexample = dataclasses.replace(counterexample, proof=dataclasses.replace(proof, shown=proof.all_writers))
        explanation = _explain(view, counterexample, budget)
    shown = view.shown(counterexample)
    if len(shown) > _MAX_UNPROVED_OPERATIONS and not proof.is_minimal:
        shown = sorted(shown, key=lambda one: abs(one.began - failing.began))[:_MAX_UNPROVED_OPERATIONS]
    by_index = {one.index: one for one in (*map(view.original, explanation.also_named), *shown)}
    not_minimal = "" if proof.is_minimal or not proof.core else _NOT_MINIMAL
    return Finding(
        checker=_CHECKER,
        anomaly=explanation.anomaly,
        sentence=explanation.sentence + not_minimal,
        key=view.partition.key,
        operations=[one.as_json() for one in sorted(by_index.values(), key=lambda one: one.began)],
        prefix_end=_end(view, counterexample),
        minimal=proof.is_minimal,
        suggests_initial_value=explanation.suggests_initial_value,
    )


def _end(view: _View, counterexample: Counterexample) -> int | None:
    """Return the time (ns) from which on the violation is proved. Only a later read may show what an append was appended to."""
    known = [counterexample.failing_operation, *view.evidence(counterexample)]
    return max((one.return_ns for one in known if one.return_ns is not None), default=None)


def _explain(view: _View, counterexample: Counterexample, budget: Budget) -> Explanation:
    proof, failing = counterexample.proof, counterexample.failing_operation
    if not proof.core:
        return _without_proof(failing)
    violation = Violation(
        core=proof.core,
        shown=proof.shown,
        history=view.operations,
        failed=view.failed,
        model=view.model,
        budget=budget,
        final_reads=view.final_reads,
        possible_states=proof.possible_states,
        assumes_owners=proof.assumes_owners,
    )
    if view.translation is not None:
        return view.translation.explain(violation, view.shown(counterexample))
    return _describe(violation)


def _describe(violation: Violation) -> Explanation:
    """Return the name of the anomaly, and a sentence about it: a less specific one if the budget is spent."""
    try:
        explanation = explainer_of(violation.model).explain(violation)
    except Stopped:
        return any_model.explain(violation)
    try:
        return add_failed_operations(violation, explanation)
    except Stopped:
        return explanation

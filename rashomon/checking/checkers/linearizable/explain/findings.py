"""Builds the findings that describe the violations in each key that is not linearizable."""

from __future__ import annotations

import dataclasses
import time
from collections.abc import Iterable, Sequence
from contextlib import closing, nullcontext
from itertools import islice

from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.limits import EXTRA_TIME_SHARE, Budget, Stopped, with_extra_time
from rashomon.checking.checkers.linearizable.explain.counterexample import Counterexample, find_counterexamples
from rashomon.checking.checkers.linearizable.explain.explainer import Translation, explainer_of
from rashomon.checking.checkers.linearizable.explain.proof import Proof
from rashomon.checking.checkers.linearizable.explain.sentences import any_model
from rashomon.checking.checkers.linearizable.explain.sentences.failed_operation import add_failed_operations
from rashomon.checking.checkers.linearizable.explain.sentences.violation import Explanation, Violation
from rashomon.checking.checkers.linearizable.processes import Job, NotTransferable, ProcessPool
from rashomon.checking.checkers.linearizable.scheduler import KeyPartition, should_isolate
from rashomon.checking.checkers.linearizable.search import SearchProgress
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.user_model import GuardedModel, guard_model, limit_guarded_model
from rashomon.checking.checkers.result import Finding, identity_of, is_lasting_damage, sort_findings
from rashomon.checking.checkers.text.describe import did, seconds
from rashomon.checking.history.gc_pause import garbage_collection_paused
from rashomon.checking.history.operations import HistoryOperation, in_call_order, indexed, last_return_ns, proof_as_json
from rashomon.checking.history.values import canonical

_CHECKER = "linearizable"
_MAX_FINDINGS = 20
"""The maximum number of findings for a history. Every non-linearizable key still gets one finding, even beyond this limit."""
_MAX_FINDINGS_PER_KEY = 5
_CHECKS_FOR_FURTHER_FINDINGS = 2000
"""The work that all keys together may spend after their first findings, counted in calls of `Budget.check`."""
_MAX_UNPROVED_OPERATIONS = 12
"""The maximum number of operations shown in a finding whose proof could not be minimized."""
_MIN_ISOLATED_SECONDS = 6.0
"""The lower bound, in seconds, on the timeout for explaining the violations of a user's model.

The timeout is the larger of this value and `EXTRA_TIME_SHARE` of the time limit. Without a timeout, a model step that
never returns would use up all the remaining time.
"""
_NOT_MINIMAL = "\nThe checker reached a limit while reducing this proof, so some of its operations may be irrelevant."


def explain_violations(
    partitions: Sequence[KeyPartition],
    model: Model,
    limits: Limits,
    seconds_left: float,
    final_reads: int | None = None,
) -> list[Finding]:
    """Return at least one finding for each of the given non-linearizable partitions.

    `seconds_left` is the part of the time limit that remains after the verdicts. When time runs out, the findings are
    not minimal, and their text says so. `final_reads` is the position in the history where the final reads begin, or
    None if there are none.

    A user's model runs in a separate process if possible, because its steps might never return.
    """
    if not should_isolate(model):
        return _explain_here(partitions, model, limits, seconds_left, final_reads)
    assert isinstance(model, GuardedModel)
    seconds_left = min(seconds_left, max(_MIN_ISOLATED_SECONDS, EXTRA_TIME_SHARE * limits.time_seconds))
    job = Job(_explain_in_process, (partitions, model.model, limits.time_seconds, limits.memory_mb, seconds_left))
    deadline = time.monotonic() + with_extra_time(seconds_left, limits)

    def check_canceled() -> None:
        if limits.cancelled():
            raise Stopped("cancelled", "", "")

    try:
        with closing(ProcessPool(1)) as pool:
            (done,) = pool.run([job], limits, deadline, check_canceled)
            findings: list[Finding] | None = done.value
    except Stopped:
        findings = None
    except NotTransferable:
        return _explain_here(partitions, model, limits, seconds_left)
    return [_unexplained(partition) for partition in partitions] if findings is None else findings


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
    """Build a finding from the verdict alone, without calling the model again."""
    assert partition.result is not None
    failing = partition.result.failing_operation or partition.operations[-1]
    explanation = _without_proof(failing)
    shown = [failing.as_json()]
    return Finding(
        _CHECKER, explanation.anomaly, explanation.sentence, partition.key, shown, failing.return_ns, minimal=False
    )


def _without_proof(failing: HistoryOperation) -> Explanation:
    when = seconds(failing.return_ns or failing.call_ns)
    return Explanation(
        "no order",
        "An operation returned a result that no linearization explains.\n"
        f"{did(failing)}, and returned at {when}.\n"
        "The checker reached a limit before it found the operations that contradict this result.",
    )


def _explain_here(
    partitions: Sequence[KeyPartition],
    model: Model,
    limits: Limits,
    seconds_left: float,
    final_reads: int | None = None,
) -> list[Finding]:
    deadline = time.monotonic() + with_extra_time(seconds_left, limits)
    checks_left: float = _CHECKS_FOR_FURTHER_FINDINGS
    first_findings: list[Finding] = []
    further_findings: list[Finding] = []
    for index, partition in enumerate(partitions):
        assert partition.result is not None
        share = max(0.0, deadline - time.monotonic()) / (len(partitions) - index)
        budget = Budget(Limits(share, limits.memory_mb, limits.cancelled))
        with garbage_collection_paused() if partition.result.algorithm == "near-linear" else nullcontext():
            limited = limit_guarded_model(model, budget)
            findings = _findings_of_partition(partition, limited, budget, final_reads, checks_left)
        checks_left = min(checks_left, budget.checks_left)
        findings.sort(key=lambda finding: not is_lasting_damage(finding))
        first_findings += findings[:1]
        further_findings += findings[1:]
    return first_findings + sort_findings(further_findings)[: max(0, _MAX_FINDINGS - len(first_findings))]


def _findings_of_partition(
    partition: KeyPartition, model: Model, budget: Budget, final_reads: int | None, checks_left: float
) -> list[Finding]:
    """Return the findings for one partition. Findings with the same proof, or about the same writes and values, are merged."""
    view = _view(partition, model, budget)
    by_subject: dict[frozenset[object], Finding] = {}
    damage = explainer_of(model).explain_final_state(partition.operations, final_reads)
    if damage is not None:
        by_subject[frozenset()] = _finding_of_final_state(partition.key, damage)
    counterexamples = find_counterexamples(view.operations, view.model, view.result, budget)
    for counterexample in islice(counterexamples, _MAX_FINDINGS_PER_KEY):
        if damage is not None and _is_same_read(counterexample.failing_operation, damage.also_named[-1]):
            continue
        finding = _finding(partition.key, view, counterexample, budget, final_reads)
        if budget.checks_left >= 0:  # otherwise the proof was cut short
            by_subject.setdefault(_subject(counterexample), finding)
        budget.checks_left = min(budget.checks_left, checks_left)
        if budget.checks_left <= 0:
            break
    return list({identity_of(finding): finding for finding in by_subject.values()}.values())


def _finding_of_final_state(key: str, damage: Explanation) -> Finding:
    shown = proof_as_json(damage.also_named)
    return Finding(
        _CHECKER, damage.anomaly, damage.sentence, key, shown, damage.also_named[-1].return_ns, omission=damage.omission
    )


def _is_same_read(operation: HistoryOperation, read: HistoryOperation) -> bool:
    return operation.f == read.f and canonical(operation.result) == canonical(read.result)


def _subject(counterexample: Counterexample) -> frozenset[object]:
    """Return a value that is equal for duplicate findings: the proof's operations, with each read replaced by its
    result.

    It does not matter which read returned a value, because many reads can observe the same lost write.
    """
    return frozenset(
        canonical(operation.result) if operation.f == "read" else operation for operation in counterexample.proof.shown
    )


def _view(partition: KeyPartition, model: Model, budget: Budget) -> Translation:
    """Return the operations to explain: their translation to another model, or else the partition's own operations."""
    assert partition.result is not None
    return explainer_of(model).translate(partition, budget) or Translation(
        partition.operations, partition.failed, model, partition.result, partition.by_index()
    )


def _shown(view: Translation, proof: Proof) -> list[HistoryOperation]:
    """Return the original operations to show in the finding, including any that justify the translation."""
    return in_call_order({*map(view.original, proof.shown), *_evidence(view, proof)})


def _evidence(view: Translation, proof: Proof) -> Iterable[HistoryOperation]:
    """Return the operations of the partition that justify the translation of the core."""
    return filter(None, map(view.evidence_for, proof.core))


def _finding(
    key: str, view: Translation, counterexample: Counterexample, budget: Budget, final_reads: int | None
) -> Finding:
    proof = counterexample.proof
    failing = counterexample.failing_operation
    explanation = _explain(view, proof, budget, final_reads) if proof.core else _without_proof(failing)
    if explanation.anomaly == "no order" and len(proof.all_writers) > len(proof.shown):
        proof = dataclasses.replace(proof, shown=proof.all_writers)
        explanation = _explain(view, proof, budget, final_reads)
    shown = _shown(view, proof)
    if len(shown) > _MAX_UNPROVED_OPERATIONS and not proof.is_minimal:
        shown = sorted(shown, key=lambda operation: abs(operation.began - failing.began))[:_MAX_UNPROVED_OPERATIONS]
    by_index = indexed((*map(view.original, explanation.also_named), *shown))
    not_minimal = "" if proof.is_minimal or not proof.core else _NOT_MINIMAL
    return Finding(
        checker=_CHECKER,
        anomaly=explanation.anomaly,
        sentence=explanation.sentence + not_minimal,
        key=key,
        operations=proof_as_json(by_index.values()),
        # The proof can end later: only a later read may reveal which value an append extended.
        prefix_end=last_return_ns([failing, *_evidence(view, proof)]),
        minimal=proof.is_minimal,
        suggests_initial_value=explanation.suggests_initial_value,
        omission=explanation.omission,
        ignores_expected_value=explanation.ignores_expected_value,
    )


def _explain(view: Translation, proof: Proof, budget: Budget, final_reads: int | None) -> Explanation:
    violation = Violation(
        core=proof.core,
        shown=proof.shown,
        history=view.operations,
        failed=view.failed,
        model=view.model,
        budget=budget,
        final_reads=final_reads,
        possible_states=proof.possible_states,
        assumes_owners=proof.assumes_owners,
    )
    return view.explain(violation, _shown(view, proof)) or _describe(violation)


def _describe(violation: Violation) -> Explanation:
    """Return the name of the anomaly and its explanation. Falls back to a generic explanation if the budget is exhausted."""
    try:
        explanation = explainer_of(violation.model).explain(violation)
    except Stopped:
        return any_model.explain(violation)
    try:
        return add_failed_operations(violation, explanation)
    except Stopped:
        return explanation

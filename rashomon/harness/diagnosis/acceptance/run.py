"""Applies `accept` to the checkers and to the final reads of one run."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from copy import deepcopy
from dataclasses import replace
from functools import cached_property
from typing import Any

from rashomon.checking.checkers.anomalies import UNACKNOWLEDGED_WRITE_LOST
from rashomon.checking.checkers.checker import Checker, CheckOptions
from rashomon.checking.checkers.diagnosis import AcceptedDamage, Behavior
from rashomon.checking.checkers.guarantees import (
    DELETES_KEPT,
    READS_CURRENT,
    REPLICAS_RECOVER,
    TRANSACTIONS_ISOLATED,
    WRITES_KEPT,
    guarantee_of,
)
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.run.liveness import NO_PROGRESS
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.history.events import BadHistory, Event
from rashomon.checking.history.faults import find_injections
from rashomon.checking.history.functions import DELETE
from rashomon.checking.history.operations import HistoryOperation, grouped, in_call_order, pair_events
from rashomon.harness.campaign.checks import checker_names, checkers_of_values, run_checkers
from rashomon.harness.diagnosis.acceptance.disruptions import Disruption, find_disruptions
from rashomon.harness.diagnosis.acceptance.entries import (
    FAILED_START,
    IN_MEMORY,
    ISOLATION,
    LOST_BEFORE,
    UNACKNOWLEDGED,
    WHOLE_FINDINGS,
    accepting_entry,
    add_up,
    widest,
)
from rashomon.harness.diagnosis.acceptance.fresh_keys import total_losses, with_fresh_keys
from rashomon.harness.diagnosis.acceptance.lost_copies import find_lost_copies
from rashomon.harness.diagnosis.acceptance.revision import Promise, Revision
from rashomon.harness.diagnosis.explanation.failed_starts import explain_failed_starts, root_of_failed_start
from rashomon.harness.diagnosis.facts import map_findings
from rashomon.harness.diagnosis.fault_kinds import faults_behind, kinds_of_injections
from rashomon.harness.diagnosis.record import RunEvidence
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.stale_reads import looks_for_stale_reads

_REGISTER_MODELS = ("register", "kv")
_ELEMENT_MODELS = ("set", "eventual-set", "log")
_ORDERING_CHECKERS = frozenset({"sequential", "causal", "consistency"})
_UNACKNOWLEDGED_LOSS = "A write was lost after a client had read it. The write was never acknowledged."

Statuses = Callable[[], Sequence[dict[str, Any]]]


class RunAcceptance:
    """The `Excuses` of a run's checkers. Afterwards, it knows what was accepted, and what would accept the rest."""

    def __init__(self, spec: RunSpec, history: Sequence[Event], statuses: Statuses) -> None:
        self._spec = spec
        self._history = history
        self._statuses = statuses
        self._workload = WORKLOADS[spec.workload.name]
        self._accepted_findings: dict[str, AcceptedDamage] = {}
        self._has_fresh_keys = False

    def choose_keys(self, checkers: Sequence[Checker], options: CheckOptions) -> None:
        """Decide whether the keys start empty after the `total_losses`. The store may have kept its data after all."""

        def count_findings() -> int:
            results = run_checkers(deepcopy(checkers), self._history, options, self)  # a checker may keep its findings
            return sum(len(result.findings) or 1 for result in results if result.verdict != "valid")

        if self.total_losses and (before := count_findings()):
            self._has_fresh_keys = True
            explained = before - count_findings()
            self._has_fresh_keys = explained > 0
            if self._has_fresh_keys and not (self._revision and self._revision.matches):
                loss = self.total_losses[0]
                behavior = Behavior(kind=IN_MEMORY, name=loss.name, parts=[WHOLE_FINDINGS])
                damage = self._damage(behavior, WRITES_KEPT, loss.began_ns, loss.began_ns)
                self._accepted_findings[IN_MEMORY] = replace(damage, behavior=behavior, count=explained)

    @cached_property
    def _run(self) -> RunEvidence:
        return RunEvidence.of(self._spec, self._history, find_injections(self._history), self._statuses())

    def _is_read(self, operation: HistoryOperation) -> bool:
        return bool(self._workload.is_read({"f": operation.f, "key": operation.key, "value": operation.value}))

    @cached_property
    def _disruptions(self) -> list[Disruption]:
        writes = pair_events(self._history, lambda operation: not self._is_read(operation))
        return [*find_disruptions(self._run, in_call_order(writes.with_failed())), *self._lost_copies]

    @cached_property
    def _lost_copies(self) -> list[Disruption]:
        entries = (entry for entry in self._spec.accept if entry.in_memory)
        return [event for entry in entries for event in find_lost_copies(self._run, entry.named_holders)]

    @cached_property
    def total_losses(self) -> list[Disruption]:
        """The outages after which a store in memory may be empty."""
        return total_losses(self._lost_copies)

    def revision_of(self, events: Sequence[Event]) -> Revision | None:
        """Return the revision of the history or of some of its keys. None if the workload does not show its misses."""
        spec = self._spec
        model = self._workload.model_for(spec.workload.options)
        if model not in (*_REGISTER_MODELS, *_ELEMENT_MODELS) and not self._workload.has_transactions():
            return None
        is_current = looks_for_stale_reads(spec)
        has_order = spec.checks.staleness_limit_ms is not None or _ORDERING_CHECKERS.intersection(checker_names(spec))
        promise = Promise(model in _REGISTER_MODELS, is_current, is_current or bool(has_order))
        with suppress(BadHistory, TypeError, ValueError):  # the checkers report results of the wrong type
            return Revision(pair_events(events).operations, self._disruptions, spec.accept, promise, self._run.faults)
        return None

    @cached_property
    def _revision(self) -> Revision | None:
        return self.revision_of(self._history)

    @property
    def _accepted_misses(self) -> Revision | None:
        return self._revision if self._spec.accepts_misses else None

    def revise(self, history: Sequence[Event]) -> Sequence[Event]:
        revised = self._accepted_misses.revised(history) if self._accepted_misses else history
        return with_fresh_keys(revised, self.total_losses) if self._has_fresh_keys else revised

    def sift(self, results: Sequence[CheckResult]) -> list[CheckResult]:
        results = [
            self._with_unacknowledged_losses(result) if result.verdict == "violation" else result for result in results
        ]
        if not self._spec.accept:
            return results
        explained = explain_failed_starts(results, self._run.faults, self._history)
        return [
            self._sifted(result) if result.verdict == "violation" else self._qualified(result) for result in explained
        ]

    def _has_removed_operations(self) -> bool:
        return self._has_fresh_keys or bool(self._accepted_misses and self._accepted_misses.matches)

    def _qualified(self, result: CheckResult) -> CheckResult:
        """Say so if a checker has passed a history from which accepted operations were removed."""
        names = checker_names(self._spec)
        is_about_run = result.checker in set(names).difference(checkers_of_values(names))
        if result.verdict != "valid" or is_about_run or not self._has_removed_operations():
            return result
        return replace(result, sentence=f"apart from the accepted findings, {result.sentence}")

    @cached_property
    def _needs(self) -> dict[int | str, list[Behavior | None]]:
        return self._revision.needs() if self._revision else {}

    def _needs_of(self, finding: Finding) -> list[Behavior | None]:
        return [need for operation in finding.operations for need in self._needs.get(operation.get("index", -1), ())]

    def _misses_only_unacknowledged_writes(self, finding: Finding) -> bool:
        """Return False if acknowledged writes were missed too, since the finding is then part of that loss or delay."""
        if not any(operation.get("type") == "info" for operation in finding.operations):
            return False
        all_needs = (need for needs in self._needs.values() for need in needs)
        return bool(self._needs_of(finding)) and all(need and UNACKNOWLEDGED in need.parts for need in all_needs)

    def _with_unacknowledged_losses(self, result: CheckResult) -> CheckResult:
        findings = [
            replace(finding, anomaly=UNACKNOWLEDGED_WRITE_LOST, sentence=f"{_UNACKNOWLEDGED_LOSS}\n{finding.sentence}")
            if self._misses_only_unacknowledged_writes(finding)
            else finding
            for finding in result.findings
        ]
        return replace(result, findings=findings)

    def _sifted(self, result: CheckResult) -> CheckResult:
        others = [finding for finding in result.findings if not self._accept(finding)]
        if len(others) == len(result.findings):
            return result
        if proved := [finding for finding in others if finding.anomaly != NO_PROGRESS]:
            return replace(result, sentence=first_line(proved[0].sentence), findings=proved)
        if others:
            return CheckResult(result.checker, "unknown", "the cluster did not recover from an accepted failed start")
        return replace(result, verdict="valid", sentence="all findings are accepted", findings=[])

    def _accept(self, finding: Finding) -> bool:
        behavior = self._behavior_of(finding)
        if behavior is None or not accepting_entry(self._spec.accept, behavior):
            return False
        guarantee = REPLICAS_RECOVER if behavior.kind == FAILED_START else TRANSACTIONS_ISOLATED
        time_ns = finding.prefix_end or 0
        self._accepted_findings[finding.sentence] = self._damage(behavior, guarantee, time_ns, time_ns)
        return True

    def _behavior_of(self, finding: Finding) -> Behavior | None:
        """Return the facts of a finding that is accepted as a whole."""
        if root := root_of_failed_start(finding, self._run.faults):
            return Behavior(kind=FAILED_START, name=root.error, parts=root.files)
        if scene := finding.scene:
            return Behavior(kind=ISOLATION, name=scene.level, parts=list(scene.needs))
        return None

    def _damage(self, behavior: Behavior, guarantee: str, first_ns: float, last_ns: float) -> AcceptedDamage:
        entry = accepting_entry(self._spec.accept, behavior)
        assert entry is not None
        if entry.acknowledged is False:
            guarantee = guarantee_of(UNACKNOWLEDGED_WRITE_LOST, self._run.has_transactions)
        elif entry.within_seconds or entry.in_memory:  # the record adds up writes of both kinds
            behavior = replace(behavior, parts=[])
        faults = kinds_of_injections(faults_behind(self._run.faults, first_ns, last_ns))
        return AcceptedDamage(
            entry=str(entry), reason=entry.reason, guarantee=guarantee, faults=faults, behavior=behavior, count=1
        )

    def accepted(self) -> list[AcceptedDamage]:
        """Return a record for each entry, guarantee, cause and combination of faults."""
        damage = list(self._accepted_findings.values())
        for operation, behavior, *period in self._accepted_misses.matches.values() if self._accepted_misses else ():
            is_read = self._is_read(operation) or operation.result is False
            guarantee = DELETES_KEPT if operation.f == DELETE else READS_CURRENT if is_read else WRITES_KEPT
            damage.append(self._damage(behavior, guarantee, *period))
        groups = grouped(damage, lambda item: (item.entry, item.guarantee, item.cause, item.cause_rule, *item.faults))
        return [add_up(groups[key]) for key in sorted(groups)]

    def with_behaviors(self, checks: Sequence[CheckResult]) -> list[CheckResult]:
        """Add to each diagnosis what has to be accepted for its finding, and for all misses of the same kind in the run."""
        has_proofs = any(finding.operations for check in checks for finding in check.findings)
        needs = self._needs if has_proofs else {}
        worst = widest(filter(None, (behavior for behaviors in needs.values() for behavior in behaviors)))
        has_loss = any(_shows_loss(finding) for check in checks for finding in check.findings)

        def completed(finding: Finding) -> Finding:
            own = self._needs_of(finding) if needs else []
            if own and finding.diagnosis and finding.diagnosis.guarantee == WRITES_KEPT:
                own += needs.get(finding.key or "", ())  # a stale read can stand for the loss on its key
            is_shown = all(need and (has_loss or need.kind not in (LOST_BEFORE, IN_MEMORY)) for need in own)
            kinds = {need.subject for need in own if need and is_shown}
            whole = self._behavior_of(finding)
            behaviors = [whole] if whole else [need for need in worst if need.subject in kinds]
            return replace(finding, diagnosis=finding.diagnosis and replace(finding.diagnosis, behaviors=behaviors))

        return map_findings(completed, checks)


def _shows_loss(finding: Finding) -> bool:
    is_gone = finding.diagnosis is not None and finding.diagnosis.guarantee in (WRITES_KEPT, DELETES_KEPT)
    return is_gone or finding.anomaly == UNACKNOWLEDGED_WRITE_LOST


def reviser_of_final_reads(
    spec: RunSpec, history: Callable[[], Sequence[Event]], statuses: Statuses
) -> Callable[[Sequence[Event]], Sequence[Event]]:
    """Return the `PhaseControls.revise` of a run, with which its final reads do not wait for accepted losses."""
    acceptance: RunAcceptance | None = None

    def revise(events: Sequence[Event]) -> Sequence[Event]:
        nonlocal acceptance
        if not spec.accepts_misses:
            return events
        acceptance = acceptance or RunAcceptance(spec, history(), statuses)
        revision = acceptance.revision_of(events)
        events = revision.revised(events) if revision else events
        return with_fresh_keys(events, acceptance.total_losses) if acceptance.total_losses else events

    return revise

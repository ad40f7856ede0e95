"""Derives from a checked run which guarantees held under which faults. It only interprets the results of the checkers.

A guarantee has held under a kind of fault if one such fault meets all rules of `rashomon.harness.diagnosis.held_rules`.
`exposure.py` evaluates the rules about a fault, and this module those about the whole run.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from itertools import chain
from typing import Literal, NamedTuple

from rashomon.checking.checkers.diagnosis import Diagnosis
from rashomon.checking.checkers.guarantees import (
    ASSERTIONS_HOLD,
    DELETES_KEPT,
    DELIVERED_ONCE,
    INVARIANTS_HOLD,
    LIMITS_MET,
    LOSSES,
    ORDER_KEPT,
    READS_CURRENT,
    REPLICAS_RECOVER,
    RESULTS_CORRECT,
    TRANSACTIONS_ISOLATED,
    WRITES_KEPT,
    guarantee_of,
    severity_rank,
)
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.models.queue.at_least_once import AtLeastOnce
from rashomon.checking.checkers.models.traits import traits_of
from rashomon.checking.checkers.result import CheckResult, Irregularity
from rashomon.checking.checkers.run.assertions import Assertions
from rashomon.checking.checkers.run.client_errors import HABITS, ClientErrors
from rashomon.checking.checkers.run.client_observations import (
    CONTACTED_REPLICAS,
    FOUND_APART,
    REPEATED_READS,
    SHARED_STATE,
)
from rashomon.checking.checkers.run.conditions import (
    CAUGHT_UP,
    DATA_SEEN_AGAIN,
    WORKS_AGAIN,
    Conditions,
    causes_first,
    recorded_conditions,
)
from rashomon.checking.checkers.run.fault_evidence import PARTLY_TESTED, UNTRACKED_FILES
from rashomon.checking.checkers.run.final_reads import STOPPED_WAITING
from rashomon.checking.checkers.run.invariants import ReportedViolations
from rashomon.checking.checkers.run.liveness import Liveness
from rashomon.checking.checkers.run.missing_updates import find_missing_updates
from rashomon.checking.checkers.run.operation_evidence import has_declarations
from rashomon.checking.checkers.run.replica_gap import ReplicaGap, diverged_replicas
from rashomon.checking.checkers.run.requirements.assessment import REQUIREMENTS
from rashomon.checking.checkers.staleness import Staleness
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.history.events import BadHistory, Event
from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.functions import DELETE
from rashomon.common.text import join_names, shorten
from rashomon.harness.campaign.checks import check_options, checker_names
from rashomon.harness.diagnosis import held_rules as rules
from rashomon.harness.diagnosis.acceptance.entries import needed_by_all
from rashomon.harness.diagnosis.activity import ActivityReader
from rashomon.harness.diagnosis.cell_evidence import count_passed
from rashomon.harness.diagnosis.checked_models import EVENTUALLY_CONSISTENT, decided_model, satisfied_model
from rashomon.harness.diagnosis.count_table import count_during_faults, count_run
from rashomon.harness.diagnosis.exposure import Exposure
from rashomon.harness.diagnosis.fault_kinds import NO_FAULT, faults_behind, kind_of_injection, kinds_of_injections
from rashomon.harness.diagnosis.fault_timeline import read_roles
from rashomon.harness.diagnosis.held_rules import RULES, HeldRule
from rashomon.harness.diagnosis.record import RunEvidence, diagnose, shows_damage
from rashomon.harness.diagnosis.symptoms import cause_rule_of
from rashomon.harness.run_result import Damage, GuaranteeTest, MissedTest, RunGuarantees
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import system_of
from rashomon.harness.systems.routers import members_behind_routers, routers_of
from rashomon.harness.systems.system import WEAK_MODELS
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.stale_reads import looks_for_stale_reads

_GUARANTEE_BY_CHECKER = {
    ReportedViolations.name: INVARIANTS_HOLD,
    Assertions.name: ASSERTIONS_HOLD,
    REQUIREMENTS: LIMITS_MET,
}
_OF_DELIVERY = (DELIVERED_ONCE, ORDER_KEPT)
_SEEN_BY_FINAL_READS = (WRITES_KEPT, DELETES_KEPT)
_SEEN_IN_ORDER = (RESULTS_CORRECT, TRANSACTIONS_ISOLATED, READS_CURRENT)
"""The guarantees whose violations can hide behind any other anomaly of the same key."""
_RULE_BY_HABIT = {
    CONTACTED_REPLICAS: rules.OWN_REPLICA,
    REPEATED_READS: rules.PLAIN_READS,
    FOUND_APART: rules.PLAIN_READS,
    SHARED_STATE: rules.NO_CLIENT_STATE,
}
_MAX_DETAIL_LENGTH = 300


def has_guarantees(spec: RunSpec) -> bool:
    """Return whether a run has a workload with a model, and final reads. Only then can it earn `held`."""
    is_planned = spec.scenario is None and not spec.interactive and not spec.probes_client
    return is_planned and spec.failover_plan is None and bool(WORKLOADS[spec.workload.name].model)


class _Attempt(NamedTuple):
    """A fault, and the rules of one cell that it does not meet, in their order and with their facts."""

    fault: RecordedInjection | None
    unmet: dict[HeldRule, str]

    @property
    def progress(self) -> int:
        return RULES.index(next(iter(self.unmet))) if self.unmet else len(RULES)

    @property
    def obstacle(self) -> str:
        """The name of the first unmet rule that even the repeat of a finding has to meet, or an empty string."""
        return next((rule.name for rule in self.unmet if rule.scope == "run"), "")


class GuaranteeEvidence:
    """The facts of a history that decide what its run has tested."""

    def __init__(
        self,
        spec: RunSpec,
        history: Sequence[Event],
        injections: Sequence[RecordedInjection],
        missed_stale_reads: bool,
        statuses: Iterable[Event] = (),
    ) -> None:
        """`missed_stale_reads` is the result of `has_missed_chance`."""
        self._spec = spec
        self._history = history
        self._injections = injections
        self._workload = WORKLOADS[spec.workload.name]
        self._model = check_options(spec).model
        self._system = system_of(spec)
        self._promises_current_reads = looks_for_stale_reads(spec)
        self._activity = ActivityReader(self._workload, may_be_stale=not self._promises_current_reads).read(history)
        members = members_behind_routers(self._system, spec)
        routers = routers_of(self._system, spec)
        self.counts = count_run(self._activity, injections, read_roles(statuses, 0, injections), members, routers)
        self._exposure = Exposure(spec, self._system, self._activity, injections, self.counts, missed_stale_reads)
        self._conditions = recorded_conditions(self._activity.harness_events)
        self._has_stopped_waiting = any(event.get("f") == STOPPED_WAITING for event in self._activity.harness_events)

    def summarize(self, checks: Sequence[CheckResult], is_sound: bool) -> RunGuarantees:
        """Return what the run has shown. `is_sound` is false if it was interrupted, or its client failed its check."""
        doubts = self._doubts_about_client(checks)
        successes = sorted(chain.from_iterable(self._activity.times_by_source.values()))
        summary = RunGuarantees(
            names=list(self._names()),
            damage=find_damage(
                self._spec, checks, self._injections, self._has_stopped_waiting, self._history, self._exposure
            ),
            doubts=[rule.name for rule in doubts],
            leaders=self._exposure.leaders,
            model=satisfied_model(checks) or (EVENTUALLY_CONSISTENT if self._has_converged(checks) else ""),
            operations=len(successes),
            operations_during_faults=count_during_faults(successes, self._injections),
        )
        for kind, attempts in self._faults_by_kind.items():
            if effective := [fault for fault, _ in attempts if fault and fault.had_effect]:
                summary.met[kind] = self._exposure.circumstances(effective)
        unmet_by_run = dict.fromkeys(doubts, "") | self._unmet_by_run(checks, is_sound)
        violated = violated_guarantees(self._spec, checks)
        silent = _statistic(checks, Liveness.name, "silent_replicas")
        for name in summary.names:
            # Every read after a loss looks stale, so its age says nothing about the replication.
            is_measurable = not self._promises_current_reads and violated.isdisjoint((READS_CURRENT, WRITES_KEPT))
            is_measured = name == READS_CURRENT and is_measurable
            known = self._measured_staleness(checks) if is_measured else {}
            if name in _OF_DELIVERY:
                is_measured = True
                known = self._measured_delivery(checks, name)
            unmet = dict(unmet_by_run)
            if not (is_measured or self._has_held(name, violated)):
                unmet[rules.NOT_HIDDEN] = ""
            if name == REPLICAS_RECOVER and silent:
                unmet[rules.ALL_RESPOND] = join_names(silent)
                known = self._tests_of_silence(silent)
            for kind in self._faults_by_kind:
                self._add_cell(summary, name, kind, unmet, "measured" if is_measured else "held", known.get(kind))
        return summary

    def _add_cell(
        self,
        summary: RunGuarantees,
        guarantee: str,
        kind: str,
        unmet_by_run: Mapping[HeldRule, str],
        success: Literal["held", "measured"],
        observed: GuaranteeTest | None,
    ) -> None:
        """Add what the run says about one cell. `observed` is a result that stands even if a rule is not met."""
        applicable = [rule for rule in RULES if rule.applies_to(guarantee, kind)]
        attempts = []
        for fault, unmet_by_fault in self._faults_by_kind[kind]:
            unmet = {**unmet_by_run, **unmet_by_fault}
            attempts.append(_Attempt(fault, {rule: unmet[rule] for rule in applicable if rule in unmet}))
        obstacles = [attempt.obstacle for attempt in attempts]
        if all(obstacles):
            summary.obstacles.setdefault(guarantee, {})[kind] = obstacles[-1]
        else:
            summary.passed.setdefault(guarantee, []).append(kind)
        unmet = max(attempts, key=lambda attempt: attempt.progress).unmet
        if observed is not None:
            summary.tests.append(observed)
        elif not unmet:
            met = self._exposure.circumstances(attempt.fault for attempt in attempts if not attempt.unmet)
            detail = count_passed(guarantee, kind, met)
            summary.tests.append(
                GuaranteeTest(guarantee=guarantee, faults=kind, outcome=success, detail=detail, met=met)
            )
        elif (rule := next(iter(unmet))).state == "unknown":
            summary.tests.append(GuaranteeTest(guarantee=guarantee, faults=kind, reason=rule.name, detail=unmet[rule]))
        else:
            summary.missed.append(MissedTest(guarantee=guarantee, faults=kind, reason=rule.name))

    @cached_property
    def _faults_by_kind(self) -> dict[str, list[_Attempt]]:
        """The faults of each kind, with all rules that they do not meet. The fault None is the time before the first."""
        attempts_by_kind: dict[str, list[_Attempt]] = {kind: [] for kind in kinds_of_injections(self._injections)}
        for fault in self._injections:
            attempts_by_kind[kind_of_injection(fault)].append(_Attempt(fault, self._exposure.unmet_rules(fault)))
        return {NO_FAULT: [_Attempt(None, self._exposure.unmet_rules(None))], **attempts_by_kind}

    def _names(self) -> Iterator[str]:
        checkers = checker_names(self._spec)
        traits = traits_of(self._model) if self._model is not None else None
        is_durable = self._spec.checks.options.get("isolation", {}).get("durability", True)
        has_rule = traits is not None and bool(traits.missing_updates_rule or traits.lost_operations_rule)
        if is_durable and (has_rule or self._workload.is_eventual):
            yield WRITES_KEPT
            if DELETE in self._workload.Options.model_fields:
                yield DELETES_KEPT
        if not {*checkers}.isdisjoint({Staleness.name, *self._workload.checkers_for(self._spec.workload.options)[:1]}):
            yield TRANSACTIONS_ISOLATED if self._workload.has_transactions() else RESULTS_CORRECT
        yield from (name for checker, name in _GUARANTEE_BY_CHECKER.items() if checker in checkers)
        yield REPLICAS_RECOVER
        if self._promises_current_reads or Staleness.name in checkers:
            yield READS_CURRENT
        if AtLeastOnce.name in checkers:
            yield from _OF_DELIVERY

    # ---- whether the run could have seen a violation

    def _doubts_about_client(self, checks: Sequence[CheckResult]) -> list[HeldRule]:
        habits = _statistic(checks, ClientErrors.name, HABITS)
        client = self._system.client_interface
        if client is not None and client.chooses_server:
            habits.append(CONTACTED_REPLICAS)
        return list(dict.fromkeys(_RULE_BY_HABIT[habit] for habit in habits))

    def _unmet_by_run(self, checks: Sequence[CheckResult], is_sound: bool) -> dict[HeldRule, str]:
        unmet = {}
        if not self._promises_current_reads and self._system.stale_seconds(self._spec.system.options) == math.inf:
            unmet[rules.COMPARED_REPLICAS] = ""
        if self._model is not None and not has_declarations(self._model):
            unmet[rules.DECLARED_MODEL] = ""
        if self._system.consistency in WEAK_MODELS and any(gap.served for gap in self._gaps or ()):
            unmet[rules.NO_DOUBTFUL_RETURN] = ""
        if any(check.checker == AtLeastOnce.name and check.statistics.get("unaccounted") for check in checks):
            unmet[rules.ALL_DELIVERED] = ""
        undecided = sorted((check for check in checks if not _is_decided(check)), key=causes_first)
        if not is_sound:
            unmet[rules.DECIDED] = "the run was interrupted, or the client failed its check"
        elif self._has_stopped_waiting:
            unmet[rules.DECIDED] = "the run did not wait for missing data"
        elif undecided:
            check = undecided[0]
            doubt = first_line(check.sentence) if check.verdict == "unknown" else "some keys were not checked"
            if len(doubt) > _MAX_DETAIL_LENGTH:  # keep whole sentences, unless the first is too long
                doubt = doubt[:_MAX_DETAIL_LENGTH].rpartition(". ")[0] or shorten(doubt, _MAX_DETAIL_LENGTH)
            unmet[rules.DECIDED] = doubt
        return unmet

    # ---- whether it saw none

    def _has_held(self, guarantee: str, violated: set[str]) -> bool:
        if not violated:
            return True  # the run is valid, so it meets all conditions
        if guarantee in violated or not (self._is_met(WORKS_AGAIN) or guarantee in _SEEN_BY_FINAL_READS):
            return False
        if guarantee in _SEEN_IN_ORDER:
            return violated.isdisjoint((*_SEEN_BY_FINAL_READS, *_SEEN_IN_ORDER))
        if guarantee == REPLICAS_RECOVER:
            return self._has_no_gap(self._may_be_lag)
        if guarantee not in _SEEN_BY_FINAL_READS:
            return True
        # `isolation` looks for every acknowledged write in the final reads, whichever level the transactions violate.
        hides_losses = TRANSACTIONS_ISOLATED in violated and "isolation" not in checker_names(self._spec)
        if RESULTS_CORRECT in violated or hides_losses or not self._is_met(DATA_SEEN_AGAIN):
            return False
        if guarantee == DELETES_KEPT:  # a store that has lost the write too looks as if it had kept the delete
            return WRITES_KEPT not in violated and self._has_no_gap(lambda gap: gap.write.f == DELETE)
        # Replicas that have diverged cannot both keep their writes.
        return self._has_no_gap(self._is_lost_write) and not diverged_replicas(self._gaps or ())

    def _has_converged(self, checks: Sequence[CheckResult]) -> bool:
        """Return whether the reads returned only written values, and the final reads found that the replicas had caught up."""
        must_converge = self._system.stale_seconds(self._spec.system.options) < math.inf
        has_checked_reads = any(check.checker == Staleness.name and check.verdict == "valid" for check in checks)
        return must_converge and has_checked_reads and self._is_met(CAUGHT_UP)

    def _may_be_lag(self, gap: ReplicaGap) -> bool:
        # n1: write 1   n3: final read -> null       n1 rejects all reads, so it may have the write that n3 never got
        is_writer_read = any(
            source.replica == gap.write.replica and times[-1] >= self._activity.final_reads_at
            for source, times in self._activity.times_by_source.items()
        )
        return not gap.is_resurrection and (gap.holder is not None or not is_writer_read)

    def _is_lost_write(self, gap: ReplicaGap) -> bool:
        is_allowed = gap.may_be_conflict and not self._promises_current_reads
        return gap.holder is None and gap.write.f != DELETE and not is_allowed

    def _is_met(self, condition: str) -> bool:
        return bool(self._conditions.get(condition, {}).get("is_met"))

    def _has_no_gap(self, counts: Callable[[ReplicaGap], bool]) -> bool:
        """Return whether the last reads of the replicas lack no change that counts. A finding can stand in for a gap."""
        has_doubt = not self._is_met(CAUGHT_UP) and "anomaly" not in self._conditions.get(CAUGHT_UP, {})
        if has_doubt or self._gaps is None:
            return False
        return not any(map(counts, self._gaps))

    @cached_property
    def _gaps(self) -> list[ReplicaGap] | None:
        with suppress(BadHistory, TypeError, ValueError):  # the checkers report results of the wrong type
            return [] if self._model is None else find_missing_updates(self._history, self._model)
        return None

    # ---- outcomes that are no violations

    def _tests_of_silence(self, silent: Sequence[str]) -> dict[str, GuaranteeTest]:
        suspects = kinds_of_injections(fault for replica in silent for fault in self._faults_at_silence(replica))
        return {
            kind: GuaranteeTest(guarantee=REPLICAS_RECOVER, faults=kind, outcome="silent", replicas=list(silent))
            for kind in suspects or [NO_FAULT]
        }

    def _faults_at_silence(self, replica: str) -> list[RecordedInjection]:
        """Return the first fault after which a replica served nothing, preferably one that hit it."""
        last_ns = self._activity.last_success(replica)
        possible = faults_behind(self._injections, 0, math.inf)
        later = [fault for fault in possible if fault.ended_or_never >= last_ns] or possible[-1:]
        return ([fault for fault in later if replica in fault.replicas] or later)[:1]

    def _measured_staleness(self, checks: Sequence[CheckResult]) -> dict[str, GuaranteeTest]:
        """Return the staleness of the worst read under each kind of fault that had a stale read."""
        stale_ms_by_kind: dict[str, float] = {}
        for _, overwritten_ns, read_ns in _irregularities(checks, READS_CURRENT):
            for kind in kinds_of_injections(faults_behind(self._injections, overwritten_ns, read_ns)) or [NO_FAULT]:
                stale_ms_by_kind[kind] = max(stale_ms_by_kind.get(kind, 0.0), (read_ns - overwritten_ns) / 1e6)
        return {
            kind: GuaranteeTest(guarantee=READS_CURRENT, faults=kind, outcome="measured", stale_ms=round(stale_ms, 3))
            for kind, stale_ms in stale_ms_by_kind.items()
        }

    def _measured_delivery(self, checks: Sequence[CheckResult], guarantee: str) -> dict[str, GuaranteeTest]:
        """Return the number of duplicated or reordered elements under each kind of fault that had any."""
        count_by_kind = Counter[str]()
        for _, first_ns, last_ns in _irregularities(checks, guarantee):
            count_by_kind.update(kinds_of_injections(faults_behind(self._injections, first_ns, last_ns)) or [NO_FAULT])
        return {
            kind: GuaranteeTest(guarantee=guarantee, faults=kind, outcome="measured", elements=count)
            for kind, count in count_by_kind.items()
        }


def _statistic(checks: Sequence[CheckResult], checker: str, name: str) -> list[str]:
    return [item for check in checks if check.checker == checker for item in check.statistics.get(name, ())]


def _irregularities(checks: Sequence[CheckResult], guarantee: str) -> list[Irregularity]:
    return [item for check in checks for item in check.irregularities if item.guarantee == guarantee]


def _is_decided(check: CheckResult) -> bool:
    if check.statistics.keys() & {
        UNTRACKED_FILES,
        PARTLY_TESTED,
    }:  # the cells of the faults concerned have their own rules
        return True
    return check.verdict != "unknown" and not check.statistics.get("undecided_keys")


def violated_guarantees(spec: RunSpec, checks: Sequence[CheckResult]) -> set[str]:
    """Return the guarantees that any finding contradicts, even if it is only the effect of a loss."""
    diagnoses = [diagnosis for _, _, diagnosis in _diagnoses(checks, RunEvidence.of(spec, (), ()))]
    violated = {diagnosis.guarantee for diagnosis in diagnoses}
    if any(guarantee_of(diagnosis.anomaly) == READS_CURRENT for diagnosis in diagnoses):  # it may stand for a loss
        violated.add(READS_CURRENT)
    if any(check.gone for check in checks):
        violated.add(WRITES_KEPT)
    if any(check.verdict == "violation" and not check.findings for check in checks):
        violated.add(RESULTS_CORRECT)
    return violated


def find_damage(
    spec: RunSpec,
    checks: Sequence[CheckResult],
    injections: Sequence[RecordedInjection],
    has_stopped_waiting: bool,
    history: Sequence[Event],
    exposure: Exposure | None = None,
) -> list[Damage]:
    """Return the damage that the findings show, the worst first. The effects of a loss are part of that loss."""
    damage_by_key: dict[tuple[object, ...], Damage] = {}
    for number, check, diagnosis in _diagnoses(checks, RunEvidence.of(spec, history, injections)):
        cause = diagnosis.cause.kind if diagnosis.cause else ""
        key = diagnosis.guarantee, diagnosis.anomaly, cause, diagnosis.were_all_down, *diagnosis.faults
        if diagnosis.is_effect:
            continue
        if first := damage_by_key.get(key):
            damage_by_key[key] = replace(
                first,
                behaviors=needed_by_all([first.behaviors, diagnosis.behaviors]),
                cause_rules=sorted({*first.cause_rules, cause_rule_of(diagnosis)}),
            )
            continue
        faults = [fault for fault in injections if fault.number in diagnosis.fault_numbers]
        needs_wait = diagnosis.guarantee in (WRITES_KEPT, DELETES_KEPT) or check.checker == Conditions.name
        # The checkers of weaker models also report lost writes, which those models allow.
        contradicts_model = diagnosis.anomaly not in LOSSES or check.checker == Linearizable.name
        damage_by_key[key] = Damage(
            guarantee=diagnosis.guarantee,
            anomaly=diagnosis.anomaly,
            faults=diagnosis.faults,
            were_all_down=diagnosis.were_all_down,
            cause=cause,
            finding=number,
            is_confirmed=not (has_stopped_waiting and needs_wait),
            met=exposure.circumstances(faults) if exposure and faults else None,
            behaviors=diagnosis.behaviors,
            model=decided_model(check) if contradicts_model else "",
            error=diagnosis.error,
            cause_rules=[cause_rule_of(diagnosis)],
        )
    return sorted(damage_by_key.values(), key=lambda damage: (severity_rank(damage.guarantee), damage.finding))


def _diagnoses(checks: Sequence[CheckResult], run: RunEvidence) -> Iterator[tuple[int, CheckResult, Diagnosis]]:
    """Yield the index in `RunResult.findings`, the check and the diagnosis of each finding that shows damage."""
    findings = ((check, finding) for check in diagnose(checks, run) for finding in check.findings)
    for number, (check, finding) in enumerate(findings):
        if shows_damage(check) and finding.diagnosis:
            yield number, check, finding.diagnosis

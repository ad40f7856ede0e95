"""Derives from a checked run which guarantees held under which faults. It only interprets the results of the checkers.

A guarantee has held under a kind of fault if all of these are true:

- The run was complete, and no checker was undecided.
- The effect of such a fault was measured, and the clients had done something that the fault could have damaged.
- No finding violates the guarantee, or could have hidden such a violation from the checker.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property

from rashomon.harness.campaign.checks import check_options, checker_names
from rashomon.harness.campaign.stale_reads import looks_for_stale_reads
from rashomon.harness.checkers.checker import run_checker
from rashomon.harness.checkers.guarantees import (
    ASSERTIONS_HOLD,
    DELETES_KEPT,
    INVARIANTS_HOLD,
    LIMITS_MET,
    READS_CURRENT,
    REPLICAS_RECOVER,
    RESULTS_CORRECT,
    TRANSACTIONS_ISOLATED,
    WRITES_KEPT,
)
from rashomon.harness.checkers.models.traits import traits_of
from rashomon.harness.checkers.result import CheckResult
from rashomon.harness.checkers.run.assertions import Assertions
from rashomon.harness.checkers.run.conditions import CAUGHT_UP, DATA_SEEN_AGAIN, WORKS_AGAIN, recorded_conditions
from rashomon.harness.checkers.run.final_reads import STOPPED_WAITING
from rashomon.harness.checkers.run.invariants import ReportedViolations
from rashomon.harness.checkers.run.liveness import Liveness
from rashomon.harness.checkers.run.missing_updates import ReplicaGap, find_missing_updates
from rashomon.harness.checkers.run.requirements.assessment import REQUIREMENTS
from rashomon.harness.checkers.staleness import Staleness
from rashomon.harness.history.events import FINAL_READS, HARNESS, BadHistory, Event
from rashomon.harness.history.faults import RecordedInjection
from rashomon.harness.history.functions import DELETE, OVERWRITES
from rashomon.harness.history.operations import TRANSACTION
from rashomon.harness.report.fault_kinds import NETWORK, NO_FAULT, PAUSE, faults_behind, kinds_of_injections
from rashomon.harness.run_result import GuaranteeTest, RunGuarantees
from rashomon.harness.runs.damage import find_damage, violated_guarantees
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.workload import keys_of, operation_of, written_keys
from rashomon.node.machine import Operation

_GUARANTEE_BY_CHECKER = {
    ReportedViolations.name: INVARIANTS_HOLD,
    Assertions.name: ASSERTIONS_HOLD,
    REQUIREMENTS: LIMITS_MET,
}
_SEEN_BY_FINAL_READS = (WRITES_KEPT, DELETES_KEPT)
_SEEN_IN_ORDER = (RESULTS_CORRECT, TRANSACTIONS_ISOLATED, READS_CURRENT)
"""The guarantees whose violations can hide behind any other anomaly of the same key."""


def has_guarantees(spec: RunSpec) -> bool:
    """Return whether a run has a workload with a model, and final reads. Only then can it earn `held`."""
    is_planned = spec.scenario is None and not spec.interactive and not spec.probes_client
    return is_planned and spec.verifies_recovery and bool(WORKLOADS[spec.workload.name].model)


@dataclass
class _Activity:
    """The times at which operations succeeded, in nanoseconds."""

    first_write: float = math.inf
    first_lasting_write: float = math.inf
    """The earliest write that was never overwritten, and that the final reads have read. Any other can be lost unnoticed."""
    first_lasting_delete: float = math.inf
    """Likewise for the deletes of written keys."""
    first_read: float = math.inf
    """The first read after a write."""
    last_read: float = -math.inf
    last_success_by_replica: dict[str | None, int] = field(default_factory=dict)
    harness_events: list[Event] = field(default_factory=list)


def _read_activity(spec: RunSpec, history: Sequence[Event], may_be_stale: bool) -> _Activity:
    """With `may_be_stale`, a delete counts only if its replica had served the value, because it may lose otherwise."""
    is_read = WORKLOADS[spec.workload.name].is_read
    activity = _Activity()
    written_at_by_key: dict[str, int] = {}
    deleted_at_by_key: dict[str, int] = {}
    served: set[tuple[str, str | None]] = set()
    finally_read: set[str] = set()
    is_final = False
    for event in history:
        if event.get("process") == HARNESS:
            activity.harness_events.append(event)
            is_final = is_final or event.get("value") == FINAL_READS
        if event.get("type") not in ("ok", "info") or "key" not in event:
            continue
        operation = operation_of(event)
        time = event["time"]
        has_succeeded = event["type"] == "ok"
        if has_succeeded:
            activity.last_success_by_replica[event.get("replica")] = time
        if is_final:
            finally_read.update(keys_of(operation) if has_succeeded else ())
        elif is_read(operation):
            if may_be_stale and event.get("result") is not None:
                served.add((operation["key"], event.get("replica")))
            if has_succeeded and activity.first_write < time:
                activity.first_read = min(activity.first_read, time)
                activity.last_read = time
        elif operation["f"] == DELETE:
            is_binding = not may_be_stale or (operation["key"], event.get("replica")) in served
            if written_at_by_key.pop(operation["key"], None) is not None and has_succeeded and is_binding:
                deleted_at_by_key[operation["key"]] = time
        elif event.get("result") is not False:
            for key in _overwritten_keys(operation):
                written_at_by_key.pop(key, None)
                deleted_at_by_key.pop(key, None)
            for key in written_keys(operation) if has_succeeded else ():
                written_at_by_key.setdefault(key, time)
                activity.first_write = min(activity.first_write, time)
    activity.first_lasting_write = _earliest(written_at_by_key, finally_read)
    activity.first_lasting_delete = _earliest(deleted_at_by_key, finally_read)
    return activity


def _overwritten_keys(change: Operation) -> list[str]:
    if change["f"] == TRANSACTION:
        return [key for f, key, _ in change["value"] if f == "w"]
    return [change["key"]] if change["f"] in OVERWRITES else []


def _earliest(time_by_key: Mapping[str, int], keys: Set[str]) -> float:
    return min((time for key, time in time_by_key.items() if key in keys), default=math.inf)


class GuaranteeEvidence:
    """The facts of a history that decide what its run has tested."""

    def __init__(
        self, spec: RunSpec, history: Sequence[Event], injections: Sequence[RecordedInjection], missed_stale_reads: bool
    ) -> None:
        """`missed_stale_reads` is the result of `has_missed_chance`."""
        self._spec = spec
        self._history = history
        self._injections = injections
        self._missed_stale_reads = missed_stale_reads
        self._workload = WORKLOADS[spec.workload.name]
        self._model = check_options(spec).model
        self._promises_current_reads = looks_for_stale_reads(spec)
        self._activity = _read_activity(spec, history, may_be_stale=not self._promises_current_reads)
        self._conditions = recorded_conditions(self._activity.harness_events)
        self._has_stopped_waiting = any(event.get("f") == STOPPED_WAITING for event in self._activity.harness_events)

    def summarize(self, checks: Sequence[CheckResult], is_sound: bool) -> RunGuarantees:
        """Return what the run has shown. `is_sound` is false if it was interrupted, or its client failed its check."""
        names = list(self._names())
        is_decided = is_sound and not self._has_stopped_waiting and all(map(_is_decided, checks))
        violated = violated_guarantees(self._spec, checks)
        silent = next(
            (check.statistics.get("silent_replicas") for check in checks if check.checker == Liveness.name), ()
        )
        tests: list[GuaranteeTest] = []
        for name in names:
            kinds = self._tested_kinds(name)
            if name == REPLICAS_RECOVER and silent:
                tests += self._tests_of_silence(kinds, silent)
            elif name == READS_CURRENT and not self._promises_current_reads and name not in violated:
                tests += self._measurements(kinds, is_decided)
            elif is_decided and self._has_held(name, violated):
                tests += [GuaranteeTest(guarantee=name, faults=kind, outcome="held") for kind in kinds]
            else:
                tests += [GuaranteeTest(guarantee=name, faults=kind) for kind in kinds]
        damage = find_damage(self._spec, checks, self._injections, self._has_stopped_waiting)
        return RunGuarantees(names=names, tests=tests, damage=damage)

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

    # ---- whether the run could have seen a violation

    def _tested_kinds(self, guarantee: str) -> list[str]:
        """Return the kinds of fault under which the run could have seen a violation of the guarantee."""
        activity = self._activity
        exposed_since = {
            WRITES_KEPT: activity.first_lasting_write,
            DELETES_KEPT: activity.first_lasting_delete,
        }.get(guarantee, activity.first_write)
        faults = [
            fault
            for fault in self._injections
            if fault.proof == "verified" and exposed_since < (fault.healing_at or math.inf)
        ]
        if guarantee in _SEEN_BY_FINAL_READS and not self._looks_for_losses:
            return []
        if guarantee == READS_CURRENT:
            exposed_since = activity.first_read
            faults = [fault for fault in faults if fault.began < activity.last_read]
        kinds = kinds_of_injections(faults)
        if guarantee == READS_CURRENT and self._missed_stale_reads:
            kinds = [kind for kind in kinds if kind not in (NETWORK, PAUSE)]
        first_fault = min((fault.begun_at for fault in self._injections), default=math.inf)
        return [NO_FAULT, *kinds] if exposed_since < first_fault else kinds

    @cached_property
    def _looks_for_losses(self) -> bool:
        """False if a replica may lack a write forever, and no checker requires reads to see it."""
        spec = self._spec
        system = make_system(spec.system.name, spec.system.options, spec.machine)
        return self._promises_current_reads or system.stale_seconds(spec.system.options) < math.inf

    # ---- whether it saw none

    def _has_held(self, guarantee: str, violated: set[str]) -> bool:
        if not violated:
            return True  # the run is valid, so it meets all conditions
        if guarantee in violated or not (self._is_met(WORKS_AGAIN) or guarantee in _SEEN_BY_FINAL_READS):
            return False
        if guarantee in _SEEN_IN_ORDER:
            return violated.isdisjoint((*_SEEN_BY_FINAL_READS, *_SEEN_IN_ORDER))
        if guarantee == REPLICAS_RECOVER:
            return self._has_no_gap(lambda gap: gap.holder is not None and not gap.is_resurrection)
        if guarantee not in _SEEN_BY_FINAL_READS:
            return True
        has_wrong_data = RESULTS_CORRECT in violated or TRANSACTIONS_ISOLATED in violated
        if has_wrong_data or not self._is_met(DATA_SEEN_AGAIN):
            return False
        if guarantee == DELETES_KEPT:  # a store that has lost the write too looks as if it had kept the delete
            return WRITES_KEPT not in violated and self._has_no_gap(lambda gap: gap.write.f == DELETE)
        return self._has_no_gap(self._is_lost_write)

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

    def _tests_of_silence(self, kinds: Sequence[str], silent: Sequence[str]) -> Iterator[GuaranteeTest]:
        suspects = kinds_of_injections(fault for replica in silent for fault in self._faults_at_silence(replica))
        suspects = suspects or [NO_FAULT]
        for kind in suspects:
            yield GuaranteeTest(guarantee=REPLICAS_RECOVER, faults=kind, outcome="silent", replicas=list(silent))
        yield from (GuaranteeTest(guarantee=REPLICAS_RECOVER, faults=kind) for kind in kinds if kind not in suspects)

    def _faults_at_silence(self, replica: str) -> list[RecordedInjection]:
        """Return the first fault after which a replica served nothing, preferably one that hit it."""
        last_ns = self._activity.last_success_by_replica.get(replica, 0)
        possible = faults_behind(self._injections, 0, math.inf)
        later = [fault for fault in possible if (fault.ended or math.inf) >= last_ns] or possible[-1:]
        return ([fault for fault in later if replica in fault.replicas] or later)[:1]

    def _measurements(self, kinds: Sequence[str], is_decided: bool) -> Iterator[GuaranteeTest]:
        for kind in kinds:
            test = GuaranteeTest(guarantee=READS_CURRENT, faults=kind)
            stale_ms = self._stale_ms_by_kind.get(kind, 0.0)
            yield replace(test, outcome="measured", stale_ms=round(stale_ms, 3)) if stale_ms or is_decided else test

    @cached_property
    def _stale_ms_by_kind(self) -> dict[str, float]:
        """The staleness of the worst read under each kind of fault."""
        stale_ms_by_kind: dict[str, float] = {}
        checker = Staleness()
        run_checker(checker, self._history, check_options(self._spec))
        for overwritten_ns, read_ns in checker.stale_periods:
            for kind in kinds_of_injections(faults_behind(self._injections, overwritten_ns, read_ns)) or [NO_FAULT]:
                stale_ms_by_kind[kind] = max(stale_ms_by_kind.get(kind, 0.0), (read_ns - overwritten_ns) / 1e6)
        return stale_ms_by_kind


def _is_decided(check: CheckResult) -> bool:
    return check.verdict != "unknown" and not check.statistics.get("undecided_keys")

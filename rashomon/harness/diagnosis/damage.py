"""Groups the findings of a run by the guarantee that they violate, the faults behind them, and their cause."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from rashomon.harness.checkers.diagnosis import Diagnosis
from rashomon.harness.checkers.guarantees import (
    DELETES_KEPT,
    LOSSES,
    READS_CURRENT,
    RESULTS_CORRECT,
    WRITES_KEPT,
    guarantee_of,
    severity_rank,
)
from rashomon.harness.checkers.linearizable import Linearizable
from rashomon.harness.checkers.result import CheckResult
from rashomon.harness.checkers.run.conditions import Conditions
from rashomon.harness.diagnosis.acceptance.entries import needed_by_all
from rashomon.harness.diagnosis.checked_models import decided_model
from rashomon.harness.diagnosis.exposure import Exposure
from rashomon.harness.diagnosis.record import RunEvidence, diagnose, shows_damage
from rashomon.harness.history.events import Event
from rashomon.harness.history.faults import RecordedInjection
from rashomon.harness.run_result import Damage
from rashomon.harness.spec.run import RunSpec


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
            damage_by_key[key] = replace(first, behaviors=needed_by_all([first.behaviors, diagnosis.behaviors]))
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
        )
    return sorted(damage_by_key.values(), key=lambda damage: (severity_rank(damage.guarantee), damage.finding))


def _diagnoses(checks: Sequence[CheckResult], run: RunEvidence) -> Iterator[tuple[int, CheckResult, Diagnosis]]:
    """Yield the index in `RunResult.findings`, the check and the diagnosis of each finding that shows damage."""
    findings = ((check, finding) for check in diagnose(checks, run) for finding in check.findings)
    for number, (check, finding) in enumerate(findings):
        if shows_damage(check) and finding.diagnosis:
            yield number, check, finding.diagnosis

"""Names the step of a request that caused a finding.

Timing only suggests a step. A step is confirmed if it was the only fault of a run that shows the finding, and a run
without any fault did not show the finding. `rashomon explore` establishes the second fact, and records it in the
campaign key `absent_without_faults`.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from dataclasses import replace
from itertools import takewhile
from operator import itemgetter
from typing import NamedTuple

from rashomon.checking.checkers.diagnosis import FindingCause
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.history.events import Event
from rashomon.checking.history.faults import find_injections
from rashomon.checking.history.request_steps import TriedStep, find_steps, name_of
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.common.text import join_names
from rashomon.harness.campaign.expectation import anomalies_of
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.workloads import WORKLOADS

_OUTCOMES = {"ok": "acknowledged", "fail": "refused"}
_BEING_KILLED, _DOWN, _RESTARTED = "while {} was being killed", "while {} was down", "just after {} was restarted"


class StepFinding(NamedTuple):
    """The finding that represents an anomaly of a run with steps."""

    finding: Finding
    step: TriedStep | None
    """The step that the timing suggests, or None."""
    is_confirmed: bool


def attribute_findings(
    spec: RunSpec, checks: Sequence[CheckResult], history: Sequence[Event]
) -> dict[str, StepFinding]:
    """Return one finding for each anomaly of a run, preferably one that concerns the very request that a step hit.

    A request that overlaps a kill or a restart is the last choice, because their order is uncertain.
    """
    _, steps = find_steps(history)
    has_effect = any(injection.may_have_had_effect for injection in find_injections(history))
    only_step = steps[0] if has_effect and len(steps) == len(spec.nemesis.streams) == 1 else None
    ranked = []
    for check in checks:
        for finding in check.findings if check.verdict == "violation" else ():
            (anomaly,) = anomalies_of([replace(check, findings=[finding])])
            step, is_direct = _suspect(finding, steps)
            period = _period(finding, step, spec) if step else ""
            was_in_time = only_step is not None and (
                finding.prefix_end is None or only_step.began <= finding.prefix_end
            )
            is_confirmed = was_in_time and anomaly in spec.absent_without_faults
            rank = is_confirmed, step is not None and period in ("", _DOWN), is_direct or bool(period)
            ranked.append((rank, anomaly, StepFinding(finding, only_step if is_confirmed else step, is_confirmed)))
    best: dict[str, StepFinding] = {}
    for _, anomaly, found in sorted(ranked, key=itemgetter(0), reverse=True):
        best.setdefault(anomaly, found)
    return best


def name_confirmed_step(spec: RunSpec, checks: Sequence[CheckResult], history: Sequence[Event]) -> list[CheckResult]:
    """Return the checks with the cause added to the findings whose step is confirmed. These findings come first."""
    steps = {
        id(found.finding): found.step
        for found in attribute_findings(spec, checks, history).values()
        if found.is_confirmed
    }

    def explained(finding: Finding) -> Finding:
        step = steps.get(id(finding))
        return finding if step is None else _with_cause(finding, step, spec)

    return [
        replace(check, findings=[*map(explained, sorted(check.findings, key=lambda finding: id(finding) not in steps))])
        for check in sorted(checks, key=lambda check: steps.keys().isdisjoint(map(id, check.findings)))
    ]


def _suspect(finding: Finding, steps: Sequence[TriedStep]) -> tuple[TriedStep | None, bool]:
    """Return the step that probably caused a finding, and whether the finding's first operation was sent during that step.

    An earlier operation is attributed to the next step, because a crash can lose several acknowledged writes.
    """
    if finding.operations:
        called = min(operation["call"] for operation in finding.operations)
        step = next((step for step in steps if called <= step.ended), None)
        return step, step is not None and step.began <= called
    if len(steps) == 1:
        return steps[0], False
    # An assertion may fail for a while, so its cause is the step since which it has never held.
    failing = [*takewhile(lambda step: finding.assertion in step.failed_assertions, reversed(steps))]
    return failing[-1] if failing else None, False


def _period(finding: Finding, step: TriedStep, spec: RunSpec) -> str:
    """Return when a record's request ended, unless that was before the step's kill began.

    The client keeps sending after the acknowledgment that triggers a kill, so the record may belong to a later request.
    """
    is_about_record = finding.operations and finding.anomaly in WORKLOADS[spec.workload.name].record_headlines
    if not is_about_record or step.step != "acknowledgment" or recorded_fault_traits(step.fault).target_state != "down":
        return ""
    request = finding.operations[0]
    ended = request["return"] if request["type"] in _OUTCOMES else request["call"]
    return ("", _BEING_KILLED, _DOWN, _RESTARTED)[bisect_left(step.fault_times, ended)]


def _with_cause(finding: Finding, step: TriedStep, spec: RunSpec) -> Finding:
    headline, _, facts = finding.sentence.partition("\n")
    if template := WORKLOADS[spec.workload.name].record_headlines.get(finding.anomaly):
        headline = template.format(make_system(spec.system.name).record_name)
    retries = (
        f", and {join_names([name_of(sender) for sender in step.retried_by])} tried again" if step.retried_by else ""
    )
    cause = step.description
    if period := _period(finding, step, spec):
        cause = f"it was {_OUTCOMES.get(finding.operations[0]['type'], 'sent')} {period.format(step.target)}"
    finding = replace(finding, sentence=f"{headline.rstrip('.')}: {cause}{retries}.\n{facts}".strip())
    if (diagnosis := finding.diagnosis) is None:
        return finding
    kind = diagnosis.cause.kind if diagnosis.cause else ""
    confirmed = FindingCause(phrase=f"{cause}{retries}", kind=kind, replicas=[step.target], evidence="step")
    return replace(finding, diagnosis=replace(diagnosis, cause=confirmed))

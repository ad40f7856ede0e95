"""Names the step of a request that caused a finding."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from rashomon.harness.checkers.result import Finding
from rashomon.harness.fault_catalog import recorded_fault_traits
from rashomon.harness.history.events import Event
from rashomon.harness.history.request_steps import TriedStep, find_steps, name_of
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.text import join_names
from rashomon.harness.workloads import WORKLOADS

_OUTCOMES = {"ok": "acknowledged", "fail": "refused"}
_BEING_KILLED, _DOWN, _RESTARTED = "while {} was being killed", "while {} was down", "just after {} was restarted"


class StepFinding(NamedTuple):
    """An anomaly of a run with steps."""

    anomaly: str
    sentence: str
    step: TriedStep | None
    """The step that caused the anomaly, if that is known."""


def explain_steps(spec: RunSpec, findings: Sequence[Finding], history: Iterable[Event]) -> list[StepFinding]:
    """Return one finding for each anomaly of a run, preferably one that concerns the very request that a step hit.

    A request that overlaps a kill or a restart is the last choice, because their order is uncertain.
    """
    _, steps = find_steps(history)
    best: dict[str, tuple[tuple[bool, bool], StepFinding]] = {}
    for finding in findings:
        step, is_direct = _cause(finding, steps)
        period = _period(finding, step, spec) if step else ""
        rank = step is not None and period in ("", _DOWN), is_direct or bool(period)
        if finding.anomaly not in best or rank > best[finding.anomaly][0]:
            sentence = _sentence(finding, step, period, spec) if step else finding.sentence
            best[finding.anomaly] = rank, StepFinding(finding.anomaly, sentence, step)
    return [explained for _, explained in best.values()]


def _cause(finding: Finding, steps: Sequence[TriedStep]) -> tuple[TriedStep | None, bool]:
    """Return the step that caused a finding, and whether the finding's first operation was sent during that step.

    An earlier operation is attributed to the next step, because a crash can lose several acknowledged writes.
    """
    if finding.operations:
        called = min(operation["call"] for operation in finding.operations)
        step = next((step for step in steps if called <= step.ended), None)
        return step, step is not None and step.began <= called
    if len(steps) == 1:
        return steps[0], False
    # An assertion may fail for a while, so its cause is the step since which it has never held.
    failing = [step for number, step in enumerate(steps) if all(later.failed_assertions for later in steps[number:])]
    return next(iter(failing), None), False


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


def _sentence(finding: Finding, step: TriedStep, period: str, spec: RunSpec) -> str:
    headline, _, facts = finding.sentence.partition("\n")
    if template := WORKLOADS[spec.workload.name].record_headlines.get(finding.anomaly):
        headline = template.format(make_system(spec.system.name).record_name)
    retries = (
        f", and {join_names([name_of(sender) for sender in step.retried_by])} tried again" if step.retried_by else ""
    )
    cause = step.description
    if period:
        cause = f"it was {_OUTCOMES.get(finding.operations[0]['type'], 'sent')} {period.format(step.target)}"
    return f"{headline.rstrip('.')}: {cause}{retries}.\n{facts}".strip()

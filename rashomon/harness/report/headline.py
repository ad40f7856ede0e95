"""Writes the headline of a report, which says in a few words what happened and why.

    A write was lost: n2 took over without it
    Stale read: n1 was cut off

The cause is that of the finding's diagnosis (`diagnosis/causes.py`). Without one, a headline says what the clients observed.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain
from typing import Any

from rashomon.checking.checkers.guarantees import LOSSES
from rashomon.checking.checkers.run.conditions import Conditions
from rashomon.checking.checkers.run.requirements.assessment import REQUIREMENTS
from rashomon.checking.checkers.text.finding_lines import is_invariant
from rashomon.checking.checkers.text.other_keys import OTHER_KEY
from rashomon.checking.history.events import last_time
from rashomon.checking.history.faults import RecordedInjection, find_injections
from rashomon.checking.history.flow_trials import FLOWS
from rashomon.common.text import capitalize
from rashomon.harness.diagnosis.answer import describe_symptom
from rashomon.harness.diagnosis.finding_order import worst_first
from rashomon.harness.diagnosis.timeline import Timeline
from rashomon.harness.report.narration.point import CheckedPoint
from rashomon.harness.report.operations import DisplayedOperation
from rashomon.harness.report.pictures.finding import FindingView, read_findings
from rashomon.harness.report.run_directory import RunDirectory
from rashomon.harness.report.text import as_sentences
from rashomon.harness.report.trace_file import stored_before_reply
from rashomon.harness.run_result import RunResult

_MAX_FINDINGS = 50
"""The maximum number of findings that a report shows. The report also states the total number."""


@dataclass(frozen=True)
class Headline:
    """The two parts of a headline, either of which can be empty."""

    summary: str = ""
    """What happened, such as `Stale read`."""
    detail: str = ""
    """What the name of the anomaly does not say, usually the cause, such as `n1 was cut off`."""

    @property
    def text(self) -> str:
        return ": ".join(filter(None, [self.summary, self.detail]))


@dataclass(frozen=True)
class FindingGroup:
    """A group of findings that have the same cause, possibly on different keys."""

    cause: str
    """A short description of the common cause. If the cause is unknown, this is empty and the group has a single finding."""
    findings: list[FindingView]


@dataclass(frozen=True)
class ShownFindings:
    """The findings that a report shows, with the roles and faults of their run."""

    findings: list[FindingView]
    timeline: Timeline
    faults: list[RecordedInjection]
    end: int = 0
    """The time of the run's last event, in nanoseconds."""
    has_steps: bool = False
    """Whether the faults hit the steps of a request. The first line of a finding then names its confirmed cause."""

    def describe_cause(self, finding: FindingView) -> Headline | None:
        """Describe what happened in a finding and why, or return None if the cause is unknown."""
        if finding.cause and not self.has_steps:
            return Headline(capitalize(describe_symptom(finding.anomaly)), finding.cause)
        return Headline(OTHER_KEY.rstrip(".")) if finding.has_other_key else None

    def group_by_cause(self) -> list[FindingGroup]:
        """Group the findings by cause. The groups are ordered by their first finding."""
        groups: dict[str, FindingGroup] = {}
        for finding in self.findings:
            cause = (self.describe_cause(finding) or Headline()).text
            groups.setdefault(cause or f"finding {finding.number}", FindingGroup(cause, [])).findings.append(finding)
        return list(groups.values())

    def followers_that_acknowledged(self) -> list[str]:
        """Return the replicas that acknowledged the lost writes, if each of them was a follower at that time.

        The result is empty if a leader acknowledged any of the lost writes, or if the leader is unknown.
        """
        followers = set()
        for finding in self.findings:
            if finding.anomaly not in LOSSES:
                continue
            if (lost := finding.missed_write) is None or lost.replica is None or lost.returned is None:
                return []
            leaders = self.timeline.leaders(lost.call) | self.timeline.leaders(lost.returned)
            if not leaders or lost.replica in leaders:
                return []
            followers.add(lost.replica)
        return sorted(followers)


def read_shown_findings(
    run: RunDirectory, operations: Sequence[DisplayedOperation] = (), numbers: Sequence[int] = ()
) -> ShownFindings:
    """Read the faults and roles of a run, and its worst findings or those with these `numbers`.

    The findings' pictures also show nearby `operations`.
    """
    end = last_time(chain(run.events, run.statuses))
    faults = find_injections(run.events)
    numbers = numbers or worst_first(run.results)[:_MAX_FINDINGS]
    findings = read_findings(run.results.checks, operations, faults, end, numbers=numbers)
    timeline = Timeline.read(run.statuses, faults, run.events)
    return ShownFindings(findings, timeline, faults, end, run.has_request_steps)


def headline(result: RunResult, shown: ShownFindings, point: CheckedPoint | None = None) -> Headline:
    """Return the headline of a run. The `point` of a scenario replaces only the headline of a valid run."""
    if result.verdict == "valid":
        return Headline(_describe_valid_run(result, point))
    if result.verdict == "unknown":
        return Headline("No verdict")
    if not shown.findings:
        return Headline("A violation was found")
    # The report shows this finding below the headline, so the two must agree.
    return headline_of_finding(shown.findings[0], shown)


def headline_of_finding(finding: FindingView, shown: ShownFindings) -> Headline:
    """Return the headline of one finding."""
    if cause := shown.describe_cause(finding):
        return cause
    first_line = finding.lines.headline.rstrip(".")
    if shown.has_steps or finding.checker == FLOWS:
        return Headline(first_line)
    if is_invariant(finding.checker):
        # The anomaly's name is the rule that was violated. A finding with a single line is too long for a headline.
        return Headline(first_line if "\n" in finding.sentence else "A protocol invariant was violated")
    if finding.checker in (REQUIREMENTS, Conditions.name):
        return Headline(detail=first_line)
    return Headline(capitalize(describe_symptom(finding.anomaly)))


def _describe_valid_run(result: RunResult, point: CheckedPoint | None) -> str:
    if point is not None:
        return point.statement if point.is_shown else f"No violation found, but the run did not show {point.missing}"
    if result.kept and (kept := as_sentences(result.kept.replicas)):
        return f"The write survived: {' and '.join(kept)} had it"
    return "Only anomalies that the isolation level allows" if result.allowed else "No violation found"


def why_lost(finding: FindingView, steps: Iterable[Mapping[str, Any]]) -> str:
    """Return a sentence that explains a lost write, based on the simulator's trace.

    The result is empty unless the trace shows that only the acknowledging replica had the write on disk when it
    replied.
    """
    lost = finding.missed_write if finding.anomaly in LOSSES else None
    if lost is None or lost.replica is None:
        return ""
    stored = stored_before_reply(steps, lost.f, lost.key, lost.value or "")
    return f"{lost.replica} replied before any other replica had the write on disk" if stored == (lost.replica,) else ""

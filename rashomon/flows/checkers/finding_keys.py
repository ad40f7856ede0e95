"""Recognizes a finding of a flow in a later check of its run, or in another run."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from rashomon.flows.checkers.details import RaceDetails, details_of
from rashomon.harness.checkers.result import CheckResult, Finding
from rashomon.harness.history.flow_trials import FindingKey


def key_of_race(finding: Finding, details: RaceDetails) -> FindingKey:
    return FindingKey(details.flow, tuple(details.pair), details.hold, finding.anomaly, details.checkpoint)


def keyed_findings(checks: Sequence[CheckResult]) -> Iterator[tuple[FindingKey, Finding]]:
    """Yield the races and half-done requests among the findings of a run."""
    for finding in (finding for check in checks for finding in check.findings):
        if details := details_of(finding, checks):
            yield key_of_race(finding, details), finding

"""The details of each finding of the `flows` checker, which `results.json` stores in the statistic `races`.

They also give the key by which a finding is recognized in a later check of its run, or in another run.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress

import msgspec
from msgspec import Struct

from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.history.flow_trials import FindingKey

RACES = "races"


class ComparedField(Struct, frozen=True, array_like=True):
    """A row in the table of a finding."""

    name: str
    seen: str
    allowed: dict[str, str]
    """The value in each allowed outcome, such as `one at a time`."""


class RaceDetails(Struct, frozen=True, omit_defaults=True):
    """Where a race or a half-done request occurred, and how its state differs. The first three fields and `checkpoint`
    repeat it, as options of the workload.
    """

    flow: str
    pair: list[str]
    hold: str
    trial: int
    """The index in the history of the trial that proves the finding."""
    serial_trial: int
    """The index of the most similar serial trial."""
    shown: int
    """The number of trials of this schedule that showed the anomaly."""
    tried: int
    rows: list[ComparedField]
    checkpoint: str = ""
    harm: int = 0
    """The value of its `Harm`."""
    damage: list[str] = []
    """The names of the fields with that harm."""


def details_of(finding: Finding, checks: Iterable[CheckResult]) -> RaceDetails | None:
    """Return the details of one of the findings in `checks`. None if it has none, or if the stored details are damaged."""
    for check in checks:
        races = check.statistics.get(RACES)
        if not isinstance(races, list):
            continue
        for candidate, stored in zip(check.findings, races, strict=False):  # both are stored in the same order
            if candidate is finding:
                with suppress(msgspec.ValidationError):
                    return msgspec.convert(stored, RaceDetails)
    return None


def key_of_race(finding: Finding, details: RaceDetails) -> FindingKey:
    return FindingKey(details.flow, tuple(details.pair), details.hold, finding.anomaly, details.checkpoint)


def keyed_findings(checks: Sequence[CheckResult]) -> Iterator[tuple[FindingKey, Finding]]:
    """Yield the races and half-done requests among the findings of a run."""
    for finding in (finding for check in checks for finding in check.findings):
        if details := details_of(finding, checks):
            yield key_of_race(finding, details), finding

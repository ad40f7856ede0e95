"""All entries of the results directory at one time, with what follows from them: findings, and the state of campaigns."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from posixpath import join
from typing import Literal, NamedTuple

from rashomon.checking.history.operations import grouped
from rashomon.harness.campaign.case_names import SHRUNK, without_seed
from rashomon.harness.diagnosis.consistency import ConsistencyTable, tables_of_runs
from rashomon.harness.report.index import describe_campaign, latest_runs
from rashomon.home.entry import ExploredCase, ResultEntry, directory_url

FindingState = Literal["new", "known", "gone"]
FINDING_LABELS: Mapping[FindingState, str] = {"new": "new", "known": "known", "gone": "no longer seen"}


@dataclass(frozen=True)
class CampaignState:
    """The entries of a campaign, and the entries among them that decide whether the campaign is as expected."""

    path: str
    entries: Sequence[ResultEntry]
    latest: Sequence[ResultEntry]

    @property
    def url(self) -> str:
        return directory_url(self.path)

    @property
    def unexpected(self) -> int:
        return sum(entry.is_unexpected for entry in self.latest)

    @property
    def color(self) -> str:
        """The CSS class of the verdict whose color stands for the campaign."""
        return "unknown" if not self.latest else "violation" if self.unexpected else "valid"

    @property
    def consistency(self) -> list[ConsistencyTable]:
        """The consistency report of the latest runs, followed by those of the latest explorations."""
        runs = (entry for entry in self.latest if entry.kind == "run")
        tables = tables_of_runs((run.system, run.status, run.guarantees, run.name) for run in runs)
        return [*tables, *(table for entry in self.latest for table in entry.consistency)]

    @property
    def sentence(self) -> str:
        if not self.latest and self.entries:
            return "No case of this campaign has a finished run yet."
        return describe_campaign(len(self.latest), self.unexpected)


class Overview:
    """The entries of a results directory, newest first. An overview never changes."""

    def __init__(self, entries: Iterable[ResultEntry], unread: int | None) -> None:
        """`unread` is the number of directories that have yet to be read, or None if they have not been counted."""
        self.unread = unread
        self.entries_by_path = {entry.path: entry for entry in entries}
        self.explorations_by_run: dict[str, ResultEntry] = {}
        for exploration in list(self.entries_by_path.values()):
            for case in exploration.cases:
                self._adopt_runs(exploration, case)
        # An exploration comes before the runs that it saved, even if their stored times are equal.
        oldest_first = sorted(
            self.entries_by_path.values(), key=lambda entry: (entry.started, entry.kind == "run", entry.path)
        )
        self.entries = oldest_first[::-1]
        # Without the older runs, a known finding would be marked as new.
        self._tracker = FindingTracker(oldest_first if self.is_complete else [], self.explorations_by_run)
        self.findings = sorted(self._tracker.findings, key=lambda finding: -finding.runs[-1].started)
        self.campaigns = self._campaigns()
        self.latest_paths = {entry.path for campaign in self.campaigns.values() for entry in campaign.latest}
        self.systems = sorted({entry.system for entry in self.entries if entry.kind == "run" and entry.system})

    @property
    def is_complete(self) -> bool:
        return self.unread == 0

    def marks(self, entry: ResultEntry) -> Sequence[FindingMark]:
        return self._tracker.marks_by_path.get(entry.path, ())

    def saved_runs(self, exploration: ResultEntry, case: ExploredCase) -> list[ResultEntry]:
        """Return the runs that an exploration saved for a case, as far as they still exist."""
        runs = (self.entries_by_path.get(join(exploration.campaign, name)) for name in case.saved_runs)
        return [run for run in runs if run is not None and run.kind == "run"]

    def links_in(self, campaign: str) -> Callable[[str], str | None]:
        """Return a function from the name of a run directory in this campaign to its URL, or to None if it is gone."""

        def link(name: str) -> str | None:
            entry = self.entries_by_path.get(join(campaign, name))
            return entry.url if entry is not None and name else None

        return link

    def _adopt_runs(self, exploration: ResultEntry, case: ExploredCase) -> None:
        for run in self.saved_runs(exploration, case):
            self.explorations_by_run[run.path] = exploration
            # The runs of a search on real replicas always expect `valid`, even if the search expects a violation.
            if run.status == case.status == "violation" and case.as_expected:
                self.entries_by_path[run.path] = replace(run, as_expected=True)

    def _campaigns(self) -> dict[str, CampaignState]:
        """Return the campaigns by path, the most recently active first. An exploration stands for its saved runs."""
        entries_by_campaign = grouped(self.entries, lambda entry: entry.campaign)
        return {
            path: CampaignState(
                path, entries, latest_runs(entry for entry in entries if entry.path not in self.explorations_by_run)
            )
            for path, entries in entries_by_campaign.items()
        }


# Tracks findings through the runs of each case, and marks them as new, known or no longer seen.
#
# A finding is an anomaly in a case. Runs belong to the same case if they are in the same campaign directory, used the same
# kind of cluster, and have the same name apart from the seed.
#
#     new               no earlier run of the case showed the anomaly
#     known             an earlier run of the case showed it
#     no longer seen    every seed that showed it has since had a conclusive valid run
#
# A valid run with another seed proves nothing, because most findings need a particular schedule. Neither does a violation
# with other anomalies, because a checker reports only the first contradiction on each key.


class _CaseKey(NamedTuple):
    campaign: str
    case: str
    cluster: str


class _Schedule(NamedTuple):
    """Identifies the runs of a case that have the same operations and faults."""

    seed: str
    variant: Literal["plain", "randomized", "shrunk"]


@dataclass
class TrackedFinding:
    """An anomaly of a case, with the runs that showed it."""

    anomaly: str
    case: str
    runs: list[ResultEntry] = field(default_factory=list)
    """The runs that showed the anomaly, oldest first."""
    cleared_by: ResultEntry | None = None
    """The run since which the finding is no longer seen."""
    valid_since: int = 0
    """The number of conclusive valid runs and explorations of the case since the finding was last seen."""
    open_schedules: set[_Schedule] = field(default_factory=set)
    """The schedules that showed the anomaly and have not been valid since."""

    @property
    def is_repeated(self) -> bool:
        """Whether a second run showed the anomaly. A shrunk run does not count."""
        return any(not run.is_shrunk for run in self.runs[1:])

    @property
    def state(self) -> FindingState:
        """The current state. A finding stays new until it is repeated."""
        if self.cleared_by is not None:
            return "gone"
        return "known" if self.is_repeated else "new"


class FindingMark(NamedTuple):
    """The state of a finding at the time of a run."""

    state: FindingState
    finding: TrackedFinding
    other_run: ResultEntry | None = None
    """The first run that showed a known finding, or the last run that showed a finding that is no longer seen."""
    is_back: bool = False
    """Whether the finding was no longer seen before this run."""


class FindingTracker:
    """The findings of all runs, and the marks of each run."""

    def __init__(self, oldest_first: Sequence[ResultEntry], explorations_by_run: Mapping[str, ResultEntry]) -> None:
        self.marks_by_path: dict[str, list[FindingMark]] = defaultdict(list)
        self._findings_by_case: dict[_CaseKey, dict[str, TrackedFinding]] = defaultdict(dict)
        # A replay of an exploration's run has the same name and settings, and is thus recognized as randomized too.
        self._randomized = {(run.case, run.settings) for run in oldest_first if run.path in explorations_by_run}
        for entry in oldest_first:
            if entry.kind == "run":
                self._add_run(entry)
                if exploration := explorations_by_run.get(entry.path):
                    self._copy_marks(entry, exploration)
            elif entry.status != "running":
                self._add_exploration(entry)

    @property
    def findings(self) -> list[TrackedFinding]:
        return [finding for findings in self._findings_by_case.values() for finding in findings.values()]

    def _add_run(self, run: ResultEntry) -> None:
        case = _CaseKey(run.campaign, without_seed(run.case.removesuffix(SHRUNK)), run.cluster)
        is_randomized = (run.case, run.settings) in self._randomized
        schedule = _Schedule(run.seed, "shrunk" if run.is_shrunk else "randomized" if is_randomized else "plain")
        for anomaly in run.anomalies:
            finding = self._findings_by_case[case].setdefault(anomaly, TrackedFinding(anomaly, case.case))
            first = next(iter(finding.runs), None)
            mark = FindingMark("known" if first else "new", finding, first, is_back=finding.cleared_by is not None)
            self.marks_by_path[run.path].append(mark)
            finding.runs.append(run)
            finding.cleared_by = None
            finding.valid_since = 0
            if schedule.variant != "shrunk" or not finding.open_schedules:  # the original run stands for a shrunk run
                finding.open_schedules.add(schedule)
        if run.status == "valid":
            self._clear(case, run, lambda other: other == schedule)

    def _add_exploration(self, exploration: ResultEntry) -> None:
        """Clear the findings whose seeds the exploration has repeated. Its own findings are those of its saved runs."""
        for explored in exploration.cases:
            if range(*explored.valid_seeds) or explored.valid_regression_seeds:
                case = _CaseKey(exploration.campaign, explored.case, exploration.cluster)
                self._clear(case, exploration, _was_valid_in(explored))

    def _clear(self, case: _CaseKey, entry: ResultEntry, was_valid: Callable[[_Schedule], bool]) -> None:
        for finding in self._findings_by_case[case].values():
            finding.valid_since += 1
            finding.open_schedules = {schedule for schedule in finding.open_schedules if not was_valid(schedule)}
            if not finding.open_schedules and finding.cleared_by is None:
                finding.cleared_by = entry
                self.marks_by_path[entry.path].append(FindingMark("gone", finding, finding.runs[-1]))

    def _copy_marks(self, run: ResultEntry, exploration: ResultEntry) -> None:
        marks = self.marks_by_path[exploration.path]
        marked = {id(mark.finding) for mark in marks}
        marks += [mark for mark in self.marks_by_path[run.path] if id(mark.finding) not in marked]


def _was_valid_in(explored: ExploredCase) -> Callable[[_Schedule], bool]:
    return lambda schedule: (
        schedule.variant == "randomized"
        and schedule.seed.isdecimal()
        and (seed := int(schedule.seed)) not in explored.outdated_seeds
        and (seed in range(*explored.valid_seeds) or seed in explored.valid_regression_seeds)
    )

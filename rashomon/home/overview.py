"""All entries of the results directory at one time, with what follows from them: findings, and the state of campaigns."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from posixpath import join

from rashomon.harness.diagnosis.consistency import ConsistencyTable, tables_of_runs
from rashomon.harness.history.operations import grouped
from rashomon.harness.report.index import describe_campaign, latest_runs
from rashomon.home.entry import ExploredCase, ResultEntry, directory_url
from rashomon.home.findings import FindingMark, FindingTracker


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

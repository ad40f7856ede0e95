"""The state of the home page: its view, filters and selection. All of it is stored in the URL's query string."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import asdict, dataclass, replace
from functools import cached_property
from typing import Any, get_args
from urllib.parse import urlencode

from werkzeug.datastructures import MultiDict

from rashomon.harness.report.summary import Status
from rashomon.home.entry import ResultEntry
from rashomon.home.overview import FINDING_LABELS, Overview, TrackedFinding
from rashomon.home.times import PERIODS, LocalClock

VIEWS = {"": "Runs", "campaigns": "By campaign", "findings": "Findings"}
VERDICT_FILTERS = {"unexpected": "not as expected", "expected": "as expected"} | {
    status: status for status in get_args(Status)
}
KIND_FILTERS = {
    "run": "runs",
    "exploration": "explorations",
    "self-test": "self-tests",
    "latest": "latest of each case",
}

_SEARCH_TERM = re.compile(r'"([^"]+)"|(seed \d+\b|[^\s",]+)')


@dataclass(frozen=True)
class HomeQuery:
    """The parameters of the home page. An empty filter matches everything."""

    view: str = ""
    q: str = ""
    verdict: str = ""
    finding: str = ""
    when: str = ""
    campaign: str = ""
    system: str = ""
    kind: str = ""
    page: int = 1
    pick: tuple[str, ...] = ()
    """The paths of the runs that are selected for a comparison."""

    @classmethod
    def parse(cls, arguments: MultiDict[str, str]) -> HomeQuery:
        """Read a query string. A value that is not among the choices of its parameter is ignored."""

        def choice(name: str, choices: Iterable[str]) -> str:
            return next((value for value in choices if value == arguments.get(name)), "")

        return cls(
            view=choice("view", VIEWS),
            q=arguments.get("q", "").strip(),
            verdict=choice("verdict", VERDICT_FILTERS),
            finding=choice("finding", FINDING_LABELS),
            when=choice("when", PERIODS),
            campaign=arguments.get("campaign", ""),
            system=arguments.get("system", ""),
            kind=choice("kind", KIND_FILTERS),
            page=max(1, arguments.get("page", 1, type=int)),
            pick=tuple(arguments.getlist("pick")[:2]),
        )

    @property
    def has_filters(self) -> bool:
        return self != self.without_filters()

    def without_filters(self) -> HomeQuery:
        return HomeQuery(view=self.view, page=self.page, pick=self.pick)

    def only_selection(self) -> HomeQuery:
        return HomeQuery(pick=self.pick)

    def link(self, **changes: Any) -> str:
        """Return the query string with some parameters changed. It leads to the first page, unless `page` is given."""
        changed, defaults = asdict(replace(self, **{"page": 1, **changes})), asdict(HomeQuery())
        return "?" + urlencode({name: value for name, value in changed.items() if value != defaults[name]}, doseq=True)

    def select_entries(
        self, entries: Iterable[ResultEntry], overview: Overview, clock: LocalClock
    ) -> list[ResultEntry]:
        """Return the entries that pass all filters."""

        def text(entry: ResultEntry) -> str:
            cleared = [mark.finding.anomaly.casefold() for mark in overview.marks(entry) if mark.state == "gone"]
            return "\n".join([entry.text, *cleared])

        return [
            entry
            for entry in entries
            if not self.finding or any(mark.state == self.finding for mark in overview.marks(entry))
            if self._passes(entry, overview, clock) and self._finds(text(entry))
        ]

    def select_findings(
        self, findings: Iterable[TrackedFinding], overview: Overview, clock: LocalClock
    ) -> list[TrackedFinding]:
        """Return the findings that are in the selected state, and were shown by a run that passes the other filters."""
        return [
            finding
            for finding in findings
            if self.finding in ("", finding.state)
            and any(self._passes(run, overview, clock) and self._finds(run.text) for run in finding.runs)
        ]

    def _passes(self, entry: ResultEntry, overview: Overview, clock: LocalClock) -> bool:
        expectation = "" if entry.status == "running" else "expected" if entry.as_expected else "unexpected"
        return (
            self.verdict in ("", entry.status, expectation)
            and self.campaign in ("", entry.campaign)
            and self.system in ("", entry.system)
            and self.kind in ("", entry.kind, "latest" if entry.path in overview.latest_paths else "")
            and (not self.when or clock.is_in(self.when, entry.started))
        )

    def _finds(self, text: str) -> bool:
        return all(search(text) for search in self._searches)

    @cached_property
    def _searches(self) -> list[Callable[[str], object]]:
        """A function for each word or quoted phrase. A number matches only a whole number, so `seed 1` is not `seed 12`."""
        searches: list[Callable[[str], object]] = []
        for phrase, word in _SEARCH_TERM.findall(self.q.casefold()):
            term = phrase or word
            is_number = term.removeprefix("seed ").isdecimal()
            searches.append(re.compile(rf"(?<!\w){term}(?!\d)" if is_number else re.escape(term)).search)
        return searches

"""Renders the home page, the page of a campaign and the page of an exploration."""

from __future__ import annotations

import math
import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import groupby
from typing import Any, NamedTuple

from rashomon.checking.history.operations import grouped
from rashomon.common.text import counted
from rashomon.harness.report.render import policy, render, scripts, style
from rashomon.home.entry import ResultEntry, directory_url
from rashomon.home.overview import FINDING_LABELS, CampaignState, Overview, TrackedFinding
from rashomon.home.query import KIND_FILTERS, VERDICT_FILTERS, VIEWS, HomeQuery
from rashomon.home.times import PERIODS, LocalClock
from rashomon.search.analysis.summary import counted_verdicts

PAGE_SIZE = 50
_CAMPAIGNS_PER_PAGE = 15
_ENTRIES_PER_CAMPAIGN = 5


class EntryGroup(NamedTuple):
    """The rows below one heading of the table: a day, or a campaign."""

    title: str
    entries: Sequence[ResultEntry]
    campaign: CampaignState | None = None
    total: int = 0
    """The number of matching entries of the campaign, of which only the newest are shown."""


class Tile(NamedTuple):
    """A key figure above the table. It links to the rows that it counts."""

    title: str
    value: str
    detail: str
    link: str
    color: str = ""


@dataclass(frozen=True)
class HomePage:
    """The list of results for one request. If `campaign` is set, it is the page of that campaign."""

    overview: Overview
    query: HomeQuery
    clock: LocalClock
    directory: str
    """The results directory, as the user named it."""
    campaign: CampaignState | None = None
    has_comparison: bool = False

    def html(self) -> str:
        filters = {
            "verdict": ("Verdict", VERDICT_FILTERS),
            "finding": ("Finding", FINDING_LABELS),
            "when": ("Time", PERIODS),
            "campaign": ("Campaign", _choices(sorted(self.overview.campaigns), self.query.campaign)),
            "system": ("System", _choices(self.overview.systems, self.query.system)),
            "kind": ("Kind", KIND_FILTERS),
        }
        if self.campaign is not None:
            del filters["campaign"]
        return render_page(
            "home.html",
            self.overview,
            clock=self.clock,
            policy=home_policy(),
            script=scripts("home.js"),
            page=self,
            query=self.query,
            filters=filters,
            views={view: name for view, name in VIEWS.items() if self.campaign is None or view != "campaigns"},
        )

    @cached_property
    def all_entries(self) -> Sequence[ResultEntry]:
        return self.overview.entries if self.campaign is None else self.campaign.entries

    @cached_property
    def entries(self) -> list[ResultEntry]:
        return self.query.select_entries(self.all_entries, self.overview, self.clock)

    @cached_property
    def all_findings(self) -> list[TrackedFinding]:
        path = self.campaign and self.campaign.path
        return [finding for finding in self.overview.findings if path in (None, finding.runs[0].campaign)]

    @cached_property
    def findings(self) -> list[TrackedFinding]:
        return self.query.select_findings(self.all_findings, self.overview, self.clock)

    @cached_property
    def picked(self) -> list[ResultEntry]:
        entries = map(self.overview.entries_by_path.get, dict.fromkeys(self.query.pick))
        return [entry for entry in entries if entry is not None and entry.is_comparable]

    @cached_property
    def page_count(self) -> int:
        if self.query.view == "campaigns":
            return max(1, math.ceil(len({entry.campaign for entry in self.entries}) / _CAMPAIGNS_PER_PAGE))
        return max(1, math.ceil(len(self.findings if self.query.view == "findings" else self.entries) / PAGE_SIZE))

    @property
    def page_number(self) -> int:
        return min(self.query.page, self.page_count)

    def on_this_page(self, items: Sequence[Any], size: int = PAGE_SIZE) -> Sequence[Any]:
        return items[(self.page_number - 1) * size : self.page_number * size]

    def groups(self) -> Sequence[EntryGroup]:
        """Return the rows of this page, grouped by campaign or by day. Runs in progress come before all days."""
        if self.query.view == "campaigns":
            groups = [
                EntryGroup(
                    path or self.directory, entries[:_ENTRIES_PER_CAMPAIGN], self.overview.campaigns[path], len(entries)
                )
                for path, entries in grouped(self.entries, lambda entry: entry.campaign).items()
            ]
            return self.on_this_page(groups, _CAMPAIGNS_PER_PAGE)

        def title(entry: ResultEntry) -> str:
            return "In progress" if entry.status == "running" else self.clock.day(entry.started)

        shown = self.on_this_page(sorted(self.entries, key=lambda entry: entry.status != "running"))
        return [EntryGroup(day, list(entries)) for day, entries in groupby(shown, title)]

    def tiles(self) -> list[Tile]:
        """Return the key figures of all entries, regardless of the filters."""
        states = Counter(finding.state for finding in self.all_findings)
        findings = Tile(
            "Findings",
            f"{states['new']:,} new",
            f"{states['known']:,} known, {states['gone']:,} no longer seen",
            HomeQuery().link(view="findings"),
            "violation"
            if any(finding.state == "new" and finding.runs[0].is_unexpected for finding in self.all_findings)
            else "",
        )
        tiles = [self._period_tile("night"), self._period_tile("today"), findings]
        if self.campaign is None:
            campaigns = self.overview.campaigns.values()
            red = [campaign.path or self.directory for campaign in campaigns if campaign.unexpected]
            value = f"{len(red)} of {len(campaigns)} not as expected" if red else "All as expected"
            detail = ", ".join(red) or "by the latest run of each case"
            link = HomeQuery().link(view="campaigns")
            tiles.append(Tile("Campaigns", value, detail, link, "violation" if red else "valid"))
        return tiles

    def _period_tile(self, period: str) -> Tile:
        title = PERIODS[period].capitalize()
        entries = [entry for entry in self.all_entries if self.clock.is_in(period, entry.started)]
        unexpected = [entry for entry in entries if entry.is_unexpected]
        if unexpected:
            detail = self._describe_unexpected(unexpected)
            link = HomeQuery().link(when=period, verdict="unexpected")
            return Tile(title, f"{len(unexpected):,} of {len(entries):,} not as expected", detail, link, "violation")
        running = sum(entry.status == "running" for entry in entries)
        finished = len(entries) - running
        value = f"{finished:,} as expected" if finished else "No finished runs" if running else "No runs"
        detail = f"{running:,} running" if running else self.clock.night if period == "night" else "since midnight"
        return Tile(title, value, detail, HomeQuery().link(when=period), "valid" if finished else "")

    def _describe_unexpected(self, entries: Sequence[ResultEntry]) -> str:
        """Count results by verdict, and their new findings: `unexpected: 2 violations; 1 finding first seen`."""
        verdicts = ", ".join(counted_verdicts(Counter(entry.status for entry in entries)))
        new = sum(
            mark.state == "new" for entry in entries if entry.kind == "run" for mark in self.overview.marks(entry)
        )
        return f"unexpected: {verdicts}" + (f"; {counted(new, 'finding')} first seen" if new else "")


def home_policy() -> str:
    """Return the content security policy of the home page, which may send requests to its own server."""
    return policy(scripts("home.js")).replace("form-action 'none'", "form-action 'self'; connect-src 'self'")


def render_page(template: str, overview: Overview, **values: Any) -> str:
    """Render one of the home page's templates."""
    common = {
        "policy": policy(),
        "style": style("base.css", "home.css"),
        "labels": FINDING_LABELS,
        "clock": LocalClock(time.time()),
    }
    return render(template, overview=overview, directory_url=directory_url, **(common | values))


def _choices(names: Sequence[str], selected: str) -> dict[str, str]:
    return {name: name for name in (*names, selected) if name}

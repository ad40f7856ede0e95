"""The table of an SQL cluster's isolation levels: what each must satisfy, its commits, and the anomalies that were seen.

It adds up the `parts` that the `isolation` checker has stored for each run. It never names a level that held, because
the transactions may have had no chance to violate it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from rashomon.checking.checkers.isolation.findings import LOST_WRITE
from rashomon.checking.checkers.isolation.scenes import SCENES_BY_LEVEL, Scenes
from rashomon.checking.checkers.isolation.sql_runs import PARTS, PartSummary, indexes_of, title_of_part
from rashomon.checking.history.sql_levels import SQL_LEVELS, level_of_key, level_on_standby
from rashomon.common.text import counted, join_names
from rashomon.harness.report.pictures.finding import FindingView, read_findings
from rashomon.harness.run_result import RunResult


class SeenAnomaly(NamedTuple):
    """A proof in a run."""

    name: str
    is_allowed: bool
    result: RunResult
    number: int
    """The index among the run's findings, or else among its allowed anomalies."""
    length: int
    """The number of transactions in the proof."""

    @property
    def view(self) -> FindingView:
        return read_findings(self.result.checks, [], [], 0, self.is_allowed)[self.number]


@dataclass
class LevelRow:
    """One level, either on the primary alone or with the reads on standbys."""

    level: str
    has_standby_reads: bool
    required: str
    commits: int = 0
    """Of transactions that write, or else of the reads on standbys."""
    anomalies: list[SeenAnomaly] = field(default_factory=list)
    scenes: int = 0

    @property
    def title(self) -> str:
        return title_of_part(self.level, self.has_standby_reads)

    @property
    def counted_commits(self) -> str:
        return counted(self.commits, f"{'read-only' if self.has_standby_reads else 'writing'} transaction")

    @property
    def counted_scenes(self) -> str:
        return counted(self.scenes, "generated interleaving")

    def examples(self, is_allowed: bool) -> list[SeenAnomaly]:
        """Return the shortest proof of each violation, or else of each allowed anomaly."""
        ordered = sorted(self.anomalies, key=lambda seen: (seen.is_allowed, seen.length), reverse=True)
        best_by_name = {seen.name: seen for seen in ordered}
        return [seen for _, seen in sorted(best_by_name.items()) if seen.is_allowed == is_allowed]

    @property
    def sentence(self) -> str:
        opening = f"At {self.level}, which must be {self.required}"
        if self.has_standby_reads:
            opening = f"With reads on standbys, which run at {level_on_standby(self.level)} and must be {self.required}"
        lists = [
            f"{label}: {join_names([seen.name for seen in examples])}."
            for label, is_allowed in (("Violation", False), ("Allowed", True))
            if (examples := self.examples(is_allowed))
        ]
        scenes = f", and {self.counted_scenes} were run" if self.scenes else ""
        return f"{opening}, {self.counted_commits} committed{scenes}. {' '.join(lists) or self.no_anomaly}"

    @property
    def no_anomaly(self) -> str:
        return f"No {'further ' if self.has_standby_reads else ''}anomaly was seen."


def table_of_levels(results: Sequence[RunResult]) -> list[LevelRow]:
    """Return the rows from the weakest level to the strongest. There are none unless the system has an `sql` section."""
    row_by_setting: dict[tuple[int, bool, str], LevelRow] = {}
    for result in results:
        with suppress(Exception):  # the files of a run may contain anything
            for part in result.statistics("isolation").get(PARTS, ()):
                row = LevelRow(part["level"], part["has_standby_reads"], part["required"])
                row = row_by_setting.setdefault((SQL_LEVELS.index(row.level), row.has_standby_reads, row.required), row)
                row.commits += part["transactions"]
                if not row.has_standby_reads:
                    row.scenes += result.statistics(Scenes.name).get(SCENES_BY_LEVEL, {}).get(row.level, 0)
                row.anomalies += _anomalies_of(part, result)
    return [row_by_setting[setting] for setting in sorted(row_by_setting)]


def level_sentences(rows: Sequence[LevelRow]) -> list[str]:
    """Return a paragraph for each level."""
    paragraphs = (" ".join(row.sentence for row in rows if row.level == level) for level in SQL_LEVELS)
    return list(filter(None, paragraphs))


def _anomalies_of(part: PartSummary, result: RunResult) -> Iterator[SeenAnomaly]:
    """Yield the proofs of a part, for standbys without those that need only the primary.

    A lost write is found by the final reads, and belongs to the level of its key.
    """
    statistics = result.statistics("isolation")
    proofs = [summary["operations"] for summary in part["anomalies"]]
    lost_keys = statistics.get("gone", {}).get("by_key", ())
    has_loss = any((level_of_key(key) or part["level"]) == part["level"] for key in lost_keys)
    if part["has_standby_reads"]:
        on_primary = (other for other in statistics[PARTS] if not other["has_standby_reads"])
        known = [summary["operations"] for other in on_primary for summary in other["anomalies"]]
        proofs = [proof for proof in proofs if proof not in known]
        has_loss = False
    for is_allowed, findings in ((False, result.findings), (True, result.allowed)):
        for number, finding in enumerate(findings):
            is_scene = finding.scene and finding.scene.level == part["level"] and not part["has_standby_reads"]
            is_in_part = indexes_of(finding) in proofs or (has_loss and finding.anomaly == LOST_WRITE)
            if is_scene or (finding.checker == "isolation" and is_in_part):
                yield SeenAnomaly(finding.anomaly, is_allowed, result, number, len(finding.operations))

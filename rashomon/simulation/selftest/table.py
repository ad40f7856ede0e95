"""The results of the self-test, with one row per case: JSON and Markdown output, and the exit code.

`selftest.json` is one JSON object::

    {"format": 1, "started": ISO 8601 in UTC, "jobs": number of processes, "interrupted": true or false,
     "seconds": real time, "processor_seconds": total of all runs, "runs": total of all cases, "shrunk": true or false,
     "rows": [see `SelftestRow`; fields with default values are omitted]}
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import asdict, dataclass, fields
from pathlib import Path
from typing import Any, NamedTuple

from pydantic import TypeAdapter, ValidationError
from pydantic.dataclasses import dataclass as checked_dataclass

from rashomon.checking.checkers.result import Verdict
from rashomon.checking.checkers.run.invariants import ReportedViolations
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.common.errors import (
    BadInput,
    most_severe_exit_code,
)
from rashomon.common.text import counted
from rashomon.harness.report.markdown import markdown_table
from rashomon.search.saved_searches import write_search_file
from rashomon.simulation.selftest.cases import Case, CaseCategory

FORMAT = 1

FOUND = "found"
NOT_FOUND = "not found"
NO_FALSE_ALARM = "no false alarm"
FALSE_ALARM = "false alarm"
UNKNOWN = "unknown"
FAILED = "failed"


@checked_dataclass(frozen=True)
class SelftestRow:
    """The result of one self-test case, as stored in `selftest.json`."""

    protocol: str
    form: str
    """The protocol's name with its non-default options, such as `quorum(read_quorum=1)`."""
    sort: CaseCategory
    name: str
    """The name of the seeded bug, or a description of the known limit. It is usually empty for a correct protocol."""
    verdict: Verdict
    """The combined verdict of all runs of the case."""
    runs: int
    """The number of runs up to the first finding, or the total number of runs if there was no finding."""
    seconds: float
    """The total duration of the counted runs, in seconds. For simulated runs this is CPU time."""
    seed: int | None = None
    """The seed of the run with the first finding."""
    by: tuple[str, ...] = ()
    """The kinds of findings in the first run that had any, such as `linearizable: stale read`."""
    sentence: str | None = None
    """The text of the finding, taken from the shrunk run if there is one. Without a finding, the reason for the verdict."""
    mattered: tuple[str, ...] | None = None
    """The faults that the finding needs, or None if they were not determined."""
    operations: int | None = None
    """The number of operations in the shrunk run, or None if the run was not shrunk."""
    faults: int | None = None
    """The number of faults in the shrunk run, or None if the run was not shrunk."""
    messages: int | None = None
    """The number of lost, late or duplicated messages in the shrunk run, or None if the run was not shrunk."""
    minimal: bool = False
    """Whether the shrunk run is minimal, meaning that nothing more can be removed from it."""
    folder: str | None = None
    """The directory in which the run with the first finding is saved."""
    problem: str | None = None
    """Why this result is unreliable, for example because runs failed. None if there was no problem."""
    false: bool = False
    """Whether the same run also has a finding with the seeded bug disabled, which makes it a false alarm."""
    hinted: bool = False
    """Whether the search was guided by hints about the faults or triggers that expose the bug."""

    @property
    def expects_finding(self) -> bool:
        return self.sort in ("bug", "limit")

    @property
    def outcome(self) -> str:
        """The outcome of the case: `FOUND`, `NOT_FOUND`, `NO_FALSE_ALARM`, `FALSE_ALARM`, `UNKNOWN` or `FAILED`."""
        if self.problem is not None and not self.by:
            return FAILED
        if self.by:
            return FOUND if self.expects_finding and not self.false else FALSE_ALARM
        if self.expects_finding:
            return NOT_FOUND if self.runs else UNKNOWN
        return NO_FALSE_ALARM if self.verdict == "valid" else UNKNOWN

    @property
    def title(self) -> str:
        separator = {"limit": ": ", "correct": ", " if self.name else ""}.get(self.sort, " ")
        return f"{self.shown_protocol}{separator}{self.name}"

    @property
    def shown_protocol(self) -> str:
        """The protocol's display name. Options are omitted for a seeded bug, where they only serve to expose the bug
        sooner.
        """
        return self.form if self.sort in ("limit", "correct") else self.protocol


@dataclass(frozen=True)
class SelftestSummary:
    """The results of all cases of a self-test, with its start time and duration."""

    started: str
    jobs: int
    interrupted: bool
    seconds: float
    rows: tuple[SelftestRow, ...]
    shrunk: bool = False

    @property
    def runs(self) -> int:
        return sum(row.runs for row in self.rows)

    @property
    def processor_seconds(self) -> float:
        return sum(row.seconds for row in self.rows)

    def has_outcome(self, outcome: str) -> bool:
        return any(row.outcome == outcome for row in self.rows)


def make_row(case: Case, **fields: Any) -> SelftestRow:
    return SelftestRow(case.protocol, case.protocol_with_options, case.sort, case.name, hinted=case.has_hint, **fields)


def exit_code(summary: SelftestSummary) -> int:
    """Return the exit code for the most severe outcome of the self-test. A false alarm counts as a violation."""
    return most_severe_exit_code(
        failed=any(row.problem for row in summary.rows),
        violated=summary.has_outcome(FALSE_ALARM),
        interrupted=summary.interrupted,
        missed=summary.has_outcome(NOT_FOUND),
        undecided=summary.has_outcome(UNKNOWN),
    )


# Sentences and tables


def summarize(rows: Sequence[SelftestRow]) -> str:
    """Return a one-line summary, such as `81 of 82 found, no false alarm in 9,000 runs of correct protocols; 11,204 runs`."""
    with_finding = [row for row in rows if row.expects_finding]
    correct = [row for row in rows if not row.expects_finding]
    parts = []
    if with_finding:
        found = [row for row in with_finding if row.outcome == FOUND]
        hinted = sum(row.hinted for row in found)
        parts.append(f"{len(found)} of {len(with_finding)} found" + (f" ({hinted} with a hint)" if hinted else ""))
    count = sum(row.outcome == FALSE_ALARM for row in rows)
    false_alarms = counted(count, "false alarm") if count else "no false alarm"
    parts.append(f"{false_alarms} in {_count_runs(correct)} of correct protocols" if correct else false_alarms)
    return f"{', '.join(parts)}; {_count_runs(rows)}"


def _count_runs(rows: Sequence[SelftestRow]) -> str:
    return counted(sum(row.runs for row in rows), "run")


def describe_findings(row: SelftestRow) -> str:
    """Return the row's first kind of finding and the number of further kinds, such as `linearizable: stale read (+ 2)`."""
    if not row.by:
        return ""
    checker, _, anomaly = row.by[0].partition(": ")
    # An invariant's name states the rule, so by itself it would read as if the rule had held.
    kind = f'violated invariant "{anomaly}"' if checker == ReportedViolations.name and anomaly else row.by[0]
    more = len(row.by) - 1
    return f"{kind} (+ {more})" if more else kind


def describe_needed_faults(row: SelftestRow) -> str:
    if row.mattered is None:
        return ""
    return ", ".join(row.mattered) or "load alone"


def describe_size(row: SelftestRow) -> str:
    """Describe the size of the shrunk run, such as `5 operations, 2 faults`. Return "" if the run was not shrunk."""
    if row.operations is None:
        return ""
    words = [counted(row.operations, "operation"), counted(row.faults or 0, "fault")]
    return ", ".join(words + ([counted(row.messages, "message")] if row.messages else []))


class ResultTable(NamedTuple):
    """A table with the results of all self-test cases in one category, such as the seeded bugs."""

    title: str
    columns: Sequence[str]
    rows: list[tuple[SelftestRow, Sequence[str]]]
    """The result of each case, paired with the text of its table cells."""


_TITLES: dict[CaseCategory, str] = {
    "bug": "Seeded bugs",
    "limit": "Limits of promises",
    "harmless": "Bugs that a correct protocol survives",
    "correct": "Correct protocols",
}


def tables(rows: Iterable[SelftestRow]) -> Iterator[ResultTable]:
    """Yield one table for each category of cases that has results."""
    rows = list(rows)
    for sort, title in _TITLES.items():
        chosen = [row for row in rows if row.sort == sort]
        if chosen and chosen[0].expects_finding:
            columns: Sequence[str] = ("", "found", "by", "runs", "seconds", "what it takes", "smallest")
            yield ResultTable(title, columns, [(row, _cells_with_finding(row)) for row in chosen])
        elif chosen:
            yield ResultTable(
                title, ("", "", "runs", "seconds", "why"), [(row, _cells_of_correct(row)) for row in chosen]
            )


def _cells_with_finding(row: SelftestRow) -> Sequence[str]:
    outcome = row.outcome + (" with a hint" if row.hinted else "") + (f" ({row.problem})" if row.problem else "")
    figures = (f"{row.runs:,}", f"{row.seconds:.1f}")
    return row.title, outcome, describe_findings(row), *figures, describe_needed_faults(row), describe_size(row)


def _cells_of_correct(row: SelftestRow) -> Sequence[str]:
    reason = row.problem or ("" if row.outcome == NO_FALSE_ALARM else row.sentence or "")
    return row.title, row.outcome, f"{row.runs:,}", f"{row.seconds:.0f}", first_line(reason)


def as_markdown(summary: SelftestSummary) -> str:
    """Render the results of the self-test as a Markdown page."""
    interrupted = " It was interrupted, so the results are incomplete." if summary.interrupted else ""
    begin = f"Run on {summary.started[:10]} on the simulated cluster"
    lines = ["# Selftest", "", f"{begin}: {summarize(summary.rows)} in {summary.seconds:.0f} s.{interrupted}", ""]
    for table in tables(summary.rows):
        lines += [f"## {table.title}", "", markdown_table(table.columns, [cells for _, cells in table.rows]), ""]
    return "\n".join(lines)


# Files


def write(directory: Path, summary: SelftestSummary) -> tuple[Path, Path]:
    """Write `selftest.json` and `selftest.md`, and return their paths. Raises `RunFailed` if that fails."""
    data = write_search_file(directory / "selftest.json", as_json_text(summary))
    return data, write_search_file(directory / "selftest.md", as_markdown(summary))


def as_json_text(summary: SelftestSummary) -> str:
    """Return the content of `selftest.json`, formatted with one line per row."""
    data = {"format": FORMAT, **asdict(summary)}
    data |= {"runs": summary.runs, "processor_seconds": round(summary.processor_seconds, 1)}
    defaults = {field.name: field.default for field in fields(SelftestRow)}
    rows = [{name: value for name, value in row.items() if value is not defaults[name]} for row in data.pop("rows")]
    lines = ",\n".join("  " + json.dumps(row, ensure_ascii=False) for row in rows)
    return json.dumps(data, indent=1, ensure_ascii=False)[:-2] + ',\n "rows": [\n' + lines + "\n ]\n}\n"


def read(path: Path) -> SelftestSummary:
    """Read a `selftest.json` file. Raises `BadInput` if the file is unreadable or has other content."""
    try:
        data = json.loads(path.read_text("utf-8"))
        known = {name: data[name] for name in ("started", "jobs", "interrupted", "seconds", "shrunk")}
        return SelftestSummary(**known, rows=TypeAdapter(tuple[SelftestRow, ...]).validate_python(data["rows"]))
    except OSError as error:
        raise BadInput(f"cannot read {path} ({error.strerror}): name the selftest.json of a selftest") from error
    except (ValueError, KeyError, TypeError, ValidationError) as error:
        raise BadInput(f"{path} is not the result of a selftest: name its selftest.json") from error

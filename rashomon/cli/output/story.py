"""Prints the story of a scenario, and whether the run showed the scenario's point."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from rich.console import Console
from rich.markup import escape

from rashomon.checking.checkers.result import Finding
from rashomon.checking.checkers.text.finding_lines import split_finding
from rashomon.cli.output.terminal import print_finding, print_indented, print_line, print_plain
from rashomon.harness.report.narration.point import CheckedCondition, CheckedPoint
from rashomon.harness.report.narration.story import Story
from rashomon.harness.spec.run import RunSpec

MAX_STORIES = 2
"""The number of scenarios up to which `rashomon run` prints their whole stories without being asked."""
_STYLES = {"request": "bold", "reply": "bold", "fault": "magenta", "role": "cyan", "state": "green", "violation": "red"}
_DIM_KINDS = ("log", "note")
_TEXT_INDENT = " " * 12


def has_few_scenarios(cases: Sequence[RunSpec]) -> bool:
    return sum(case.scenario is not None for case in cases) <= MAX_STORIES


def print_point(out: Console, point: CheckedPoint, headline: str, with_steps: bool) -> None:
    """Print the point unless it is the headline, or else say which part of it the run did not show."""
    if not point.is_shown:
        print_indented(out, f"    [yellow]the scenario's point was not shown[/]: {escape(point.statement)}", "      ")
        for condition in point.conditions:
            if condition.problem:
                text = f"{_marker(condition)} {condition.says}: {condition.problem}"
                print_indented(out, f"      [yellow]missing[/] {escape(text)}", "        ")
        return
    if point.statement != headline:
        print_indented(out, f"    the scenario's point: [bold]{escape(point.statement)}[/]", "      ")
    for condition in point.conditions if with_steps else ():
        when = f" [dim]({condition.event.time_ns / 1e9:.3f} s)[/]" if condition.event else ""
        print_indented(out, f"    {_marker(condition)} {escape(condition.says + '.')}{when}", "        ")


def print_story(out: Console, story: Story) -> None:
    """Print the events of a scenario. Each event of the point is followed by its explanation."""
    conditions = story.point.conditions if story.point else []
    out.print()
    print_line(out, story.cast)
    for row in story.text_rows():
        style = "dim" if row.kind in _DIM_KINDS else _STYLES.get(row.kind, "none")
        print_indented(
            out, f"   [dim]{row.first.time_ns / 1e9:7.3f}[/]  [{style}]{escape(story.text(row))}[/]", _TEXT_INDENT
        )
        for condition in conditions:
            if condition.number in row.steps:
                _print_condition(out, condition)
    if others := [condition for condition in conditions if condition.number is None and not condition.problem]:
        out.print("    The run also shows:")
    for condition in others:
        _print_condition(out, condition)
    print_line(out, story.folded, "dim")
    print_line(out, story.limitation, "dim")
    out.print()


def print_explanation(out: Console, finding: Finding, with_messages: bool = False, indent: str = "      ") -> None:
    """Print what the messages behind a finding show, and optionally the messages of a program."""
    if (explanation := finding.explanation) is None:
        return
    for sentence in explanation.sentences:
        print_line(out, sentence, "bold", indent)
    if with_messages and explanation.lines and explanation.messages:
        out.print(f"{indent}The messages behind this finding:")
        for line in explanation.lines:
            print_indented(out, f"{indent}{escape(line)}", indent + _TEXT_INDENT)


def print_crash_evidence(out: Console, finding: Finding, run_directory: Path, indent: str) -> None:
    """Print the partly written files before a finding, and where the replicas' files are kept."""
    if (crash := finding.crash) is None:
        return
    paths = [run_directory / (files.archive or Path(files.path).parent) for files in crash.kept if files.path]
    problems = [remark for files in crash.kept if not files.path for remark in files.remarks]
    for sentence in (*crash.states, *problems[:1]):
        print_line(out, sentence, indent=indent)
    if paths and paths[0].exists():  # the copy of a run in a search lacks them
        print_plain(out, f"{indent}files before the restart: {paths[0]}")


def print_path(out: Console, finding: Finding, indent: str, after: str) -> None:
    """Print the path of a finding's value in place of its proof. `after` is the headline that the caller has printed."""
    assert finding.explanation is not None
    lines = split_finding(finding.checker, finding.anomaly, finding.sentence)
    if not (finding.cause and after.endswith(finding.cause)):
        headline = finding.cause or lines.headline
        print_finding(
            out, f"[red]{escape(lines.label)}[/]", lines._replace(headline=headline, details=()), indent, after
        )
    for fact in finding.explanation.facts:
        print_line(out, fact, indent=indent)


def _print_condition(out: Console, condition: CheckedCondition) -> None:
    print_indented(out, f"        [bold blue]{_marker(condition)} {escape(condition.says + '.')}[/]", _TEXT_INDENT)


def _marker(condition: CheckedCondition) -> str:
    return f"({condition.number or '*'})"

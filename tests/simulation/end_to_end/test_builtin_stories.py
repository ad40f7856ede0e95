"""Every built-in scenario shows its point, and its sequence diagram is readable in a browser."""

from __future__ import annotations

import threading
from dataclasses import replace
from pathlib import Path

import pytest

from rashomon.harness.report.narration.story import MAX_LINES, read_story
from rashomon.harness.report.pictures.sequence_diagram import lay_out
from rashomon.harness.report.render import render, style
from rashomon.harness.report.run_directory import read_run_directory
from rashomon.harness.runs.run import NoProgress, run
from tests.support.browser import Browser, find_browser
from tests.support.stories import builtin_scenarios, lines_of, story_in

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("built-in stories")]  # the tests share the runs

# Returns the texts that overlap another text or an arrow, or that stick out of their diagram.
MISPLACED_LABELS = """
[...document.querySelectorAll(".diagram")].flatMap((diagram) => {
  const frame = diagram.getBoundingClientRect(), range = document.createRange(), boxes = [], problems = [];
  const walker = document.createTreeWalker(diagram, NodeFilter.SHOW_TEXT);
  while (walker.nextNode()) {
    const node = walker.currentNode, parent = node.parentElement;
    if (!node.data.trim() || parent.closest("pre") || getComputedStyle(parent).clipPath !== "none") continue;
    range.selectNodeContents(node);
    for (const box of range.getClientRects()) boxes.push({box, text: node.data});
  }
  for (const arrow of diagram.querySelectorAll(".arrows i")) boxes.push({box: arrow.getBoundingClientRect(), text: ""});
  boxes.sort((a, b) => a.box.top - b.box.top);
  boxes.forEach(({box, text}, index) => {
    if (box.left < frame.left - 1 || box.right > frame.right + 1) problems.push(["outside", text]);
    for (const other of boxes.slice(index + 1)) {
      if (other.box.top >= box.bottom - 1) break;
      const overlaps = other.box.left < box.right - 1 && box.left < other.box.right - 1;
      if (overlaps && (text || other.text)) problems.push([text, other.text]);
    }
  });
  return problems;
})
"""


@pytest.fixture(scope="module")
def stories(tmp_path_factory: pytest.TempPathFactory):
    """The directory and the story of each built-in scenario, by campaign and case."""
    by_name = {}
    for case in builtin_scenarios():
        directory = tmp_path_factory.mktemp("run")
        assert run(case, directory, NoProgress(), threading.Event()).as_expected, case.case
        by_name[f"{case.campaign}: {case.case}"] = directory, story_in(directory)
    return by_name


def find(stories, part: str):
    (found,) = (found for name, found in stories.items() if part in name)
    return found


def test_every_scenario_shows_its_point_in_a_short_story(stories) -> None:
    assert len(stories) > 50
    for name, (directory, story) in stories.items():
        assert story.point is not None and story.point.is_shown, (name, story.point)
        stored = read_run_directory(directory)
        assert (stored.results.headline == story.point.statement) == (stored.results.verdict == "valid"), name
        rows = story.text_rows()
        assert len(rows) <= MAX_LINES, name
        assert sum(row.kind == "request" for row in rows) == stored.results.operations.total, name
        assert [step for row in rows for step in row.steps] == [c.number for c in story.point.conditions if c.number]


def test_no_point_is_shown_by_a_run_that_ends_at_once(stories) -> None:
    for name, (directory, _) in stories.items():
        stored = read_run_directory(directory)
        assert not read_story(replace(stored, events=[], path=directory / "logs")).point.is_shown, name


def test_a_transaction_across_partitions_refutes_that_they_never_interact(stories) -> None:
    point = read_run_directory(find(stories, "never interact")[0]).spec["scenario"]["point"]
    crossing = read_run_directory(find(stories, "the next leader decides")[0])
    crossing.spec["scenario"]["point"] = {"statement": point["statement"], "never": point["never"]}
    assert [condition.problem for condition in read_story(crossing).point.conditions] == [
        "at 0.304 s, n4 sent `lock` to n7",
        "at 0.307 s, n7 sent `answer` to n4",
        "at 0.304 s, n4 sent `lock` to n7",
    ]


def test_the_five_states_are_named(stories) -> None:
    changes = [line for line in lines_of(find(stories, "five states")[1]) if line.startswith("n2: x goes from")]
    assert {"invalid", "read-only", "read-lock", "write-only", "write-lock"} <= set(" ".join(changes).split())


def test_the_diagram_explains_why_two_phase_commit_blocks(stories) -> None:
    diagram = lay_out(find(stories, "a single coordinator")[1])
    assert [group.name for group in diagram.groups] == ["map", "group 1", "group 2"]
    labels = [row.label for row in diagram.rows if row.steps]
    expected = ["w a 1, w b 1", "votes yes", "n1 is killed", "fail, waited", "n1 restarts", "locked to unlocked"]
    assert all(part in label for part, label in zip(expected, labels, strict=True)), labels


@pytest.mark.skipif(find_browser() is None, reason="needs Chromium")
def test_no_labels_overlap_at_any_width(stories, tmp_path: Path) -> None:
    sections = [
        render("report_messages.html", story=story, messages=lay_out(story), narrative=[])
        for _, story in stories.values()
    ]
    page = tmp_path / "diagrams.html"
    css = style("base.css", "report.css", "diagram.css")
    page.write_text(f'<!doctype html><meta charset="utf-8"><style>{css}</style>{"".join(sections)}', "utf-8")
    with Browser(find_browser(), tmp_path / "browser") as browser:
        browser.open(page)
        assert browser.evaluate('document.querySelectorAll(".diagram").length') == len(stories)
        for width in (1300, 400):
            browser.resize(width, 1000)
            browser.settle()
            assert browser.evaluate(MISPLACED_LABELS) == [], width
            assert browser.evaluate("document.documentElement.scrollWidth") <= width
        browser.evaluate('document.querySelector(".label").style.marginBottom = "-40px"')
        assert browser.evaluate(MISPLACED_LABELS), "the test must be able to see an overlap"

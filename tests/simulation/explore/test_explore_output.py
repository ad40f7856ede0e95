"""The output of `rashomon explore`."""

from __future__ import annotations

import io
from pathlib import Path

import pytest
from inline_snapshot import snapshot
from rich.console import Console

from rashomon.cli.explore_simulated import describe_coverage, format_progress, live_view, print_summary
from rashomon.cli.output.terminal import LiveDisplay
from rashomon.search.budget import ExplorationBudget
from rashomon.simulation.explore.coverage import Coverage
from rashomon.simulation.explore.exploration import Exploration
from tests.support import fake_runs
from tests.support.fake_runs import NEVER, ShuffledExecutor
from tests.support.snapshots import wording
from tests.support.specs import spec_of


def explored() -> Exploration:
    budget = ExplorationBudget(runs=40, keep_going=True)
    exploration = Exploration(
        [spec_of()], budget, jobs=1, run_function=fake_runs.stale_from_12_on, executor=ShuffledExecutor()
    )
    exploration.run(NEVER, lambda case, seed, new: None, lambda: None)
    return exploration


def shown(width: int, terminal: bool = False) -> Console:
    return Console(file=io.StringIO(), width=width, force_terminal=terminal, highlight=False, color_system=None)


def text(out: Console) -> str:
    assert isinstance(out.file, io.StringIO)
    return out.file.getvalue()


@pytest.mark.slow
def test_the_live_display_counts_runs_and_findings() -> None:
    exploration, out = explored(), shown(100)
    out.print(live_view(exploration))
    assert "40 runs, " in text(out)
    assert "2 distinct findings" in text(out)
    assert snapshot("linearizable: stale read  (29 runs)") in wording(text(out))
    assert snapshot("operations ok 4,000, fail 0, info 0") in wording(text(out))


@pytest.mark.slow
def test_where_there_is_no_terminal_a_line_comes_now_and_then() -> None:
    exploration, out = explored(), shown(100)
    with LiveDisplay(out, lambda: "", lambda: format_progress(exploration)) as display:
        for _ in range(100):
            display.update()
        assert text(out) == ""
        display._printed -= 10.0
        for _ in range(100):
            display.update()
    assert text(out).count("40 runs, ") == 1


@pytest.mark.slow
def test_the_summary_has_the_verdict_and_why() -> None:
    exploration = explored()
    for width in (60, 100, 200):
        out = shown(width)
        print_summary(out, exploration, Path("results/c/explore.json"))
        assert "violation" in text(out)
        assert "violation (expected: valid)" in " ".join(text(out).split())
        assert "Full statistics: results/c/explore.json" in text(out)


def test_coverage_adds_up() -> None:
    first, other = Coverage(), Coverage()
    first.count("roles", "leader", "kill", 2)
    other.count("roles", "leader", "kill", 3)
    other.count("roles", "follower", "pause")
    other.count("messages", "accept", "lost", 0)
    first.add(other)
    assert first.as_json() == {"roles": {"follower": {"pause": 1}, "leader": {"kill": 5}}}
    assert describe_coverage(first)[0] == snapshot("hit follower: pause 1; leader: kill 5")


@pytest.mark.slow
def test_the_summary_says_what_its_counts_are() -> None:
    exploration, out = explored(), shown(100)
    coverage = exploration.cases[0].coverage
    coverage.count("messages", "gossip", "sent", 176)
    coverage.count("messages", "gossip", "lost", 9)
    for event, count in {"replicas lives": 4, "replicas handled": 726, "elections seen": 2}.items():
        coverage.count("events", event, "count", count)
    print_summary(out, exploration, Path("explore.json"))
    words = " ".join(text(out).split())
    assert snapshot("message sent lost (partitions not counted) late duplicated gossip 176 9 0 0") in wording(words)
    assert snapshot("in all runs: starts of replicas 4, changes of leader 2") in wording(words)

"""The point of a scenario becomes the headline only if the run showed it."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon.cli.main import main
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import load_campaign
from tests.support.stories import send, step, story_in, write_run

STEPS = [
    step(-9, "role", "n1", role="follower"),
    step(-5, "role", "n1", role="leader"),  # during the setup
    *send(1, "n1->n2", "vote", ballot=[1, 2], granted=True),
    step(5, "state", "n2", subject="x", before="free", after="locked"),
    step(6, "log", "n3", text="takes over"),
    *send(7, "n3->n1", "decide"),
]
VOTE, LOCKED, DECIDE = {"message": "vote"}, {"state": "locked"}, {"message": "decide"}


def problems(directory: Path, events=(), never=(), **run) -> list[str]:
    point = {"statement": "It works", "events": [{"says": "a", **event} for event in events]}
    point["never"] = [{"says": "b", **event} for event in never]
    checked = story_in(write_run(directory, STEPS, point, **run)).point
    found = [condition.problem for condition in checked.conditions if condition.problem]
    assert checked.is_shown == (not found)
    return found


@pytest.mark.parametrize(
    ("event", "is_met"),
    [
        (
            {**VOTE, "sender": "n1", "receiver": "server", "fields": {"ballot": [1], "granted": True}, "lost": False},
            True,
        ),
        ({**VOTE, "sender": "n2"}, False),
        ({**VOTE, "receiver": "n3"}, False),
        ({**VOTE, "fields": {"granted": 1}}, False),
        ({**VOTE, "fields": {"ballot": [1, 2, 3]}}, False),
        ({**VOTE, "lost": True}, False),
        ({**LOCKED, "of": "x", "replica": "n2"}, True),
        ({**LOCKED, "of": "y"}, False),
        ({"state": "free"}, False),
        ({"log": "over", "replica": "n3"}, True),
        ({"log": "over", "replica": "n1"}, False),
        ({"role": "leader"}, False),
    ],
)
def test_a_required_event(tmp_path: Path, event, is_met) -> None:
    assert (problems(tmp_path, [event]) == []) == is_met


def test_events_must_occur_in_order(tmp_path: Path) -> None:
    assert problems(tmp_path, [VOTE, LOCKED, DECIDE]) == []
    assert problems(tmp_path, [LOCKED, VOTE]) == snapshot(["it happened at 0.001 s, but not after step 1"])


def test_a_forbidden_event(tmp_path: Path) -> None:
    assert problems(tmp_path, [LOCKED], [{**DECIDE, "before": 1}, {**VOTE, "after": 1}]) == []
    assert problems(tmp_path, [LOCKED], [{**DECIDE, "after": 1}]) == snapshot(["at 0.007 s, n3 sent `decide` to n1"])
    assert problems(tmp_path, never=[{"message": "decied"}]) == snapshot(
        ["the protocol has no such message: check the name"]
    )


@pytest.mark.slow
def test_absence_is_shown_only_by_a_complete_record(tmp_path: Path) -> None:
    silence = [{"message": "any", "sender": "n2"}]
    assert problems(tmp_path, never=silence) == []
    assert problems(tmp_path, never=silence, interrupted=True) == snapshot(
        ["the recorded steps do not cover the whole scenario"]
    )
    assert problems(tmp_path, never=silence, cluster="local") == snapshot(
        ["real replicas do not record all of these events: use `--cluster simulated`"]
    )
    assert problems(tmp_path, [VOTE], [{**DECIDE, "sender": "n2"}], cluster="local") == []


def campaign(directory: Path, point, system="multi-paxos", outcome=None, **more) -> Path:
    scenario = {
        "faults": [{"fault": "kill", "options": {"target": "n1"}, "at_seconds": 0.2, "until_seconds": 3}],
        "operations": [
            {
                "at_seconds": 0.1,
                "process": 0,
                "replica": "n1",
                "f": "write",
                "key": "x",
                "value": 1,
                "outcome": outcome,
            },
            {"at_seconds": 2, "process": 1, "replica": "n2", "f": "read", "key": "x"},
        ],
        "point": {"statement": "All is [well]", **point},
    }
    case = {
        "cluster": "simulated",
        "replicas": 3,
        "duration_seconds": 3,
        "systems": system,
        "scenario": scenario,
        **more,
    }
    (directory / "point.yaml").write_text(yaml.safe_dump(case), "utf-8")
    return directory / "point.yaml"


def run(path: Path, *options: str) -> tuple[str, str, str]:
    """Return the output with single spaces, the stored headline, and the report."""
    results = path.parent / "results"
    output = CliRunner().invoke(main, ["run", str(path), "--results", str(results), *options]).output
    headline = json.loads((results / "latest" / "results.json").read_text("utf-8"))["headline"]
    return " ".join(output.split()), headline, (results / "latest" / "report.html").read_text("utf-8")


CRASH = {"inject": 1, "says": "The leader crashes"}
READ = {"complete": 2, "results": [1], "says": "The write is read"}


@pytest.mark.long
def test_a_point_that_was_shown_is_the_headline(tmp_path: Path) -> None:
    output, headline, report = run(campaign(tmp_path, {"events": [CRASH, READ]}))
    assert headline == "All is [well]" and "<h1>All is [well]</h1>" in report
    assert "valid, as expected: All is [well]" in output
    assert "0.200 n1 is killed, and loses its unsynced data (1) The leader crashes." in output
    assert "n2 becomes leader" in output
    output = run(tmp_path / "point.yaml", "--no-story")[0]
    assert "(1) The leader crashes. (0.200 s)" in output and "n2 becomes leader" not in output


@pytest.mark.long
def test_a_point_that_was_not_shown_names_what_is_missing(tmp_path: Path) -> None:
    point = {"events": [CRASH, {**READ, "results": [2]}], "anomaly": "lost write"}
    output, headline, report = run(campaign(tmp_path, point, outcome="fail", checks={"checkers": ["linearizable"]}))
    assert headline == snapshot('No violation found, but the run did not show "The write is read"')
    assert "This run did not show the point" in report
    assert "missing (2) The write is read: instead, n2 replies to p1's read x: ok, 1" in output
    assert "lost write: no checker found it" in output and "had the outcome ok instead of fail" in output


@pytest.mark.long
def test_a_point_never_hides_a_violation(tmp_path: Path) -> None:
    system = {"primary-backup": {"replication": "async", "replication_interval_seconds": 0.5}}
    output, headline, _ = run(campaign(tmp_path, {"events": [CRASH]}, system))
    assert "All is" not in headline and f"violation (expected: valid): {headline}" in output
    assert "the scenario's point: All is [well]" in output


@pytest.mark.slow
@pytest.mark.parametrize(
    ("point", "message"),
    [
        ({}, "a point needs a condition"),
        ({"events": [{"says": "a"}]}, "exactly one of the keys invoke, complete"),
        ({"events": [{**CRASH, "sender": "n1"}]}, "`sender` does not apply to `inject`"),
        ({"events": [{**CRASH, "inject": 2}]}, "there is no fault 2"),
        ({"events": [{**READ, "complete": 3}]}, "there is no operation 3"),
        ({"never": [{"says": "a", "message": "any", "sender": "n4"}]}, "replica or part 'n4'"),
        ({"never": [{"says": "a", "message": "any", "after": 1}]}, "count the entries of `events`"),
    ],
)
def test_a_point_that_cannot_be_checked_is_rejected(tmp_path: Path, point, message) -> None:
    with pytest.raises(BadInput, match=rf"point.yaml:\d+: .*{message}"):
        load_campaign(campaign(tmp_path, point))

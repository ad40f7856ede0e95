"""The side-by-side comparison of two runs' traces, and the event at which the runs diverge."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon.harness.cli.main import main
from rashomon.harness.report.compare import ComparedStep, align, find_divergence
from rashomon.harness.report.narration.narrator import Line
from tests.support.snapshots import wording

REQUEST = Line(1, "request", "client sends to n1: read x", "n1")
KILLED = Line(0, "fault", "n1 is killed", "n1")


def reply(result, time=9):
    return Line(time, "reply", f"n2 replies: {result}", "n2")


def leads(replica, time=5):
    return Line(time, "role", f"{replica} becomes leader", replica)


def test_an_event_of_both_runs_is_in_one_row():
    message = Line(2, "message", "n1 -> n2: accept", "n1")
    rows = align([REQUEST, reply(1)], [REQUEST, message, reply(2)])
    assert rows == [ComparedStep(REQUEST, REQUEST), ComparedStep(None, message), ComparedStep(reply(1), reply(2))]


def test_runs_diverge_at_the_takeover_before_the_first_differing_reply():
    first, second = [KILLED, leads("n2"), reply("null")], [KILLED, leads("n3"), reply(1)]
    rows = align(first, second)
    assert rows[find_divergence(rows)] == ComparedStep(leads("n2"), leads("n3"))


def test_a_takeover_by_another_replica_than_the_responder_is_not_the_divergence():
    rows = align([KILLED, leads("n3"), reply("ok")], [KILLED, leads("n3"), reply("not the leader")])
    assert rows[find_divergence(rows)] == ComparedStep(reply("ok"), reply("not the leader"))


def test_without_a_takeover_runs_diverge_at_the_reply():
    rows = align([KILLED, reply("null")], [KILLED, reply(1)])
    assert rows[find_divergence(rows)] == ComparedStep(reply("null"), reply(1))


def test_runs_with_the_same_replies_diverge_at_the_first_unshared_event():
    message = Line(2, "message", "n1 -> n2: accept", "n1")
    assert find_divergence(align([REQUEST, reply(1)], [REQUEST, message, reply(1)])) is None
    rows = align([REQUEST, reply(1)], [REQUEST, KILLED, reply(1)])
    assert rows[find_divergence(rows)] == ComparedStep(None, KILLED)


@pytest.mark.slow
def test_the_command_plays_a_scenario_on_two_systems(tmp_path):
    done = CliRunner().invoke(main, ["compare", "lost-write", "--results", str(tmp_path)])
    assert done.exit_code == 0, done.output
    assert "n2 replies: null" in done.output and "n2 replies: 1" in done.output
    page = (tmp_path / "lost-write" / "compare.html").read_text("utf-8")
    marked = page.partition('class="marked"')[2].partition("</tr>")[0]
    assert "n2 becomes primary" in marked and "n2 becomes leader" in marked

    assert page.count('/report.html">') == 2 and "compare.html" in (tmp_path / "lost-write" / "index.html").read_text()

    directories = [str(path) for path in sorted((tmp_path / "lost-write").iterdir()) if path.is_dir()]
    (Path(directories[0]) / "trace.jsonl").unlink()  # as after a run on real replicas
    again = CliRunner().invoke(main, ["compare", *directories, "--results", str(tmp_path / "new")])
    assert again.exit_code == 0 and again.output.count("n1 is killed") == again.output.count("n1 restarts") == 2
    assert '<a href="../lost-write/' in (tmp_path / "new" / "compare.html").read_text("utf-8")


def test_other_systems_can_be_named(tmp_path):
    done = CliRunner().invoke(main, ["compare", "lost-write", "--systems", "raft,quorum", "--results", str(tmp_path)])
    assert done.exit_code == 0 and done.output.count("The write survived") == 2


def test_incomparable_runs_are_rejected(tmp_path):
    for arguments, sentence in (
        (["quickstart", "--systems", "raft,multi-paxos"], snapshot("has no `scenario`")),
        (["lost-write", "--systems", "raft"], snapshot("exactly two systems")),
        (["lost-write", "--systems", "raft,etcd"], snapshot("cannot run on a simulated cluster")),
        ([str(tmp_path)], snapshot("name either two run directories")),
        ([str(tmp_path), str(tmp_path)], snapshot("is not a run directory")),
        (["a", "b", "c"], snapshot("name either two run directories")),
    ):
        done = CliRunner().invoke(main, ["compare", *arguments])
        assert done.exit_code == 3 and sentence in wording(done.output), done.output

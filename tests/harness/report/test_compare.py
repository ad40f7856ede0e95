"""The side-by-side comparison of two runs' traces, and the event at which the runs diverge."""

from __future__ import annotations

import json
import shutil
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon.checking.history.events import WORK_OVER, harness_event
from rashomon.cli.main import main
from rashomon.harness.report.comparison.page import (
    ComparedStep,
    align,
    compare_runs,
    comparison_page,
)
from rashomon.harness.report.comparison.run import compare_outcomes, read_compared_run, read_completed_operations
from rashomon.harness.report.narration.narrator import Line
from tests.support.snapshots import wording

REQUEST = Line(1, "request", "client sends to n1: read x", "n1")


def reply(result, time=9):
    return Line(time, "reply", f"n2 replies: {result}", "n2")


def history(*operations):
    """Build a sequential history from pairs of a request and a completion. A completion of None leaves it pending."""
    events = []
    for number, (request, completion) in enumerate(operations):
        common = {"process": 0, "replica": "n1", "key": "x", **request}
        events.append({**common, "time": 10 * number, "type": "invoke"})
        events += [{**common, "time": 10 * number + 5, **completion}] if completion else []
    return events


def outcomes(first, second):
    return compare_outcomes(read_completed_operations(history(*first)), read_completed_operations(history(*second)))


def returns(result):
    return {"type": "ok", "result": result}


def play(results, systems, campaign="lost-write"):
    arguments = ["compare", str(campaign), "--results", str(results), *(["--systems", systems] if systems else [])]
    done = CliRunner().invoke(main, arguments)
    assert done.exit_code == 0, done.output
    return " ".join(done.output.split()), next(results.glob("*/compare.html")).read_text("utf-8")


READ, WRITE = {"f": "read", "value": None}, {"f": "write", "value": 1}


@pytest.fixture(scope="module")
def lost_write(tmp_path_factory):
    """The directories of the run that loses the write, and of the run that keeps it."""
    results = tmp_path_factory.mktemp("compared")
    play(results, None)
    return next(results.glob("lost-write/*primary*")), next(results.glob("lost-write/*paxos*"))


def test_an_event_of_both_runs_is_in_one_row():
    message = Line(2, "message", "n1 -> n2: accept", "n1")
    rows = align([REQUEST, reply(1)], [REQUEST, message, reply(2)])
    assert rows == [ComparedStep(REQUEST, REQUEST), ComparedStep(None, message), ComparedStep(reply(1), reply(2))]


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ({"type": "fail", "error": "not the primary"}, {"type": "fail", "error": "not the leader"}),
        ({"type": "info", "error": "timed out"}, {"type": "info", "error": "connection closed"}),
        (returns(1), {**returns(1), "replica": "n2", "attempts": 2}),
        (returns({"a": 1, "b": 2}), returns({"b": 2, "a": 1})),
        (returns(None), {"type": "ok"}),
    ],
)
def test_wording_retries_and_the_responding_replica_are_not_differences(first, second):
    assert outcomes([(READ, first)], [(READ, second)]).kind == "same"


@pytest.mark.parametrize(
    ("first", "second", "contrast"),
    [
        (returns(1), returns(None), "returns 1 on the left, but returns null on the right"),
        (returns(0), returns(False), "returns 0 on the left, but returns false on the right"),
        (returns("ok"), {"type": "fail", "error": "ok"}, "but fails on the right"),
        ({"type": "fail", "error": "no"}, {"type": "info", "error": "no"}, "but has an unknown outcome on the right"),
        (returns([0] * 500 + [1]), returns([0] * 500 + [2]), "returns different values"),
    ],
)
def test_different_outcomes_are_found(first, second, contrast):
    compared = outcomes([(WRITE, {"type": "ok"}), (READ, first)], [(WRITE, {"type": "ok"}), (READ, second)])
    assert compared.kind == "different outcomes" and contrast in compared.sentence


def test_outcomes_after_different_requests_are_not_compared():
    first = [(READ, returns(None)), (WRITE, {"type": "ok"}), (READ, returns(1))]
    second = [(READ, returns(None)), ({**WRITE, "value": 2}, {"type": "ok"}), (READ, returns(2))]
    assert outcomes(first, second).kind == "different requests"
    assert outcomes(first[1:], second[1:]).kind == outcomes(first, []).kind == "unrelated"


def test_an_operation_that_was_cut_off_has_no_outcome():
    compared = outcomes([(WRITE, {"type": "ok"}), (READ, returns(1))], [(WRITE, {"type": "ok"}), (READ, None)])
    assert compared.kind == "same" and snapshot("The rest are not compared") in wording(compared.sentence)


@pytest.mark.long
@pytest.mark.parametrize("systems", ["primary-backup,raft", "raft,multi-paxos"])
def test_protocols_that_give_the_same_results_do_not_diverge(tmp_path, systems):
    printed, page = play(tmp_path, systems)
    assert 'class="marked"' not in page and "<mark>" not in page
    assert snapshot("All 3 operations have the same outcomes in both runs.") in wording(printed)


@pytest.mark.slow
def test_variants_with_different_numeric_options_have_different_titles(tmp_path):
    campaign = tmp_path / "quorums.yaml"
    campaign.write_text(
        "systems: [{quorum: {read_quorum: 2}}, {quorum: {read_quorum: 3}}]\nreplicas: 3\nworkloads: {register: {cas: 0}}\n"
        "duration_seconds: 1\nscenario: {operations: [{at_seconds: 0.1, process: 0, replica: n1, f: read, key: x}]}\n"
    )
    printed, _ = play(tmp_path, None, campaign)
    assert printed.startswith("quorum(read_quorum=2) quorum(read_quorum=3)")


@pytest.mark.long
@pytest.mark.parametrize("kept", [slice(0), slice(150), slice(150, None)], ids=["empty", "no end", "no start"])
def test_a_partial_trace_changes_neither_the_difference_nor_the_faults(lost_write, tmp_path, kept):
    trace = shutil.copytree(lost_write[0], tmp_path / "run") / "trace.jsonl"
    trace.write_text("".join(trace.read_text().splitlines(keepends=True)[kept]))
    run = read_compared_run(trace.parent)
    comparison = compare_runs((run, read_compared_run(lost_write[1])))
    assert comparison.rows[comparison.divergence].first.text == "n2 becomes primary"
    assert [line.text for line in run.events if line.kind == "fault"] == ["n1 is killed", "n1 restarts"]
    assert bool(run.warnings) == (kept != slice(0))


@pytest.mark.long
@pytest.mark.parametrize("name", ["history.jsonl", "results.json", "run.yaml", "statuses.jsonl", "trace.jsonl"])
@pytest.mark.parametrize("text", ["", '{"time": 0, "what": "request", "replica": "n1", "process": 0}\n'])
def test_a_damaged_run_gets_a_page_without_a_false_difference(lost_write, tmp_path, name, text):
    (shutil.copytree(lost_write[0], tmp_path / "run") / name).write_text(text)
    page = comparison_page(
        "Two runs", (read_compared_run(tmp_path / "run"), read_compared_run(lost_write[0])), tmp_path
    )
    assert "A write was lost" in page and 'class="marked"' not in page


@pytest.mark.slow
def test_randomized_runs_with_different_seeds_are_not_compared(lost_write):
    first, second = (read_compared_run(directory) for directory in lost_write)
    second = replace(second, settings={**second.settings, "seed": "2"})
    assert compare_runs((first, second)).outcomes.kind == "different outcomes"  # a scenario lists its operations
    comparison = compare_runs((replace(first, is_randomized=True), replace(second, is_randomized=True)))
    assert comparison.divergence is None and "seed (1 versus 2)" in comparison.notes[0]


def real_run(directory, verdict, read_value, latency_ms):
    """Write a randomized run of two seconds with ten reads and a kill, followed by a slow final read."""
    events = []
    for number, took_ms in enumerate([*[latency_ms] * 10, 900]):
        common = {"process": 0, "replica": "n1", "key": "x", **READ}
        called = number * 200_000_000
        events.append({**common, "time": called, "type": "invoke"})
        events.append({**common, "time": called + took_ms * 10**6, **returns(read_value)})
    events.append({"time": 2 * 10**9, **harness_event("note", WORK_OVER)})
    availability = {"checker": "availability", "verdict": "valid", "statistics": {"longest_unavailable_seconds": 1.5}}
    results = {"verdict": verdict, "cluster": "local", "system": {"name": "raft"}, "checks": [availability]}
    directory.mkdir()
    (directory / "history.jsonl").write_text("".join(f"{json.dumps(event)}\n" for event in events))
    (directory / "results.json").write_text(json.dumps(results))
    (directory / "run.yaml").write_text("seed: 1\n")
    return str(directory)


def test_real_runs_begin_with_their_figures_and_no_read_is_marked(tmp_path):
    runs = real_run(tmp_path / "a", "valid", 1, 4), real_run(tmp_path / "b", "unknown", 2, 30)
    done = CliRunner().invoke(main, ["compare", *runs, "--results", str(tmp_path)])
    assert done.exit_code == 0, done.output
    assert [" ".join(line.split()) for line in done.output.splitlines()[1:9]] == [
        "Verdict valid unknown",
        "Successes 5.0/s 5.0/s",
        "Failed or unknown 0.0/s 0.0/s",
        "Median latency 4 ms 30 ms",
        "95th percentile 4 ms 30 ms",
        "Longest latency 4 ms 30 ms",
        "Longest outage 1.5 s 1.5 s",
        "Failover – –",
    ]
    page = (tmp_path / "compare.html").read_text("utf-8")
    assert page.index("30 ms") < page.index('class="lanes"')
    assert "replies" not in page + done.output and "<mark>" not in page


@pytest.mark.slow
def test_the_violation_of_a_real_run_is_marked(lost_write):
    runs = tuple(replace(read_compared_run(directory), is_real=True, is_randomized=True) for directory in lost_write)
    comparison = compare_runs(runs)
    assert [event and event.kind for event in comparison.differing_events] == ["violation", None]
    assert {event.kind for row in comparison.rows for event in row.events} == {"fault", "role", "violation"}
    assert comparison.divergence is None


@pytest.mark.long
def test_a_late_difference_in_a_long_run_is_shown(tmp_path):
    runs = []
    for result in (1, "<b>"):
        directory = tmp_path / str(len(runs))
        directory.mkdir()
        events = history(*[(READ, returns(1))] * 1000, (READ, returns(result)), *[(READ, returns(1))] * 100)
        (directory / "history.jsonl").write_text("".join(f"{json.dumps(event)}\n" for event in events))
        runs.append(read_compared_run(directory))
    comparison = compare_runs(tuple(runs))
    assert [event.text for event in comparison.rows[comparison.divergence]] == ["n1 replies: 1", 'n1 replies: "<b>"']
    assert comparison.rows[0].first.text == snapshot("(1,981 events are omitted)")
    assert "<b>" not in comparison_page("Two runs", tuple(runs), tmp_path)


@pytest.mark.long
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


@pytest.mark.long
def test_other_systems_can_be_named(tmp_path):
    done = CliRunner().invoke(main, ["compare", "lost-write", "--systems", "raft,quorum", "--results", str(tmp_path)])
    assert done.exit_code == 0 and done.output.count("The write survived") == 2


@pytest.mark.slow
def test_incomparable_runs_are_rejected(tmp_path):
    for arguments, sentence in (
        (["quickstart", "--systems", "raft,multi-paxos"], snapshot("has no `scenario`")),
        (["lost-write", "--systems", "raft"], snapshot("exactly two systems")),
        ([str(tmp_path)], snapshot("name either two run directories")),
        ([str(tmp_path), str(tmp_path)], snapshot("is not a run directory")),
        (["a", "b", "c"], snapshot("name either two run directories")),
    ):
        done = CliRunner().invoke(main, ["compare", *arguments])
        assert done.exit_code == 3 and sentence in wording(done.output), done.output

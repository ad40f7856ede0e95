"""Shrinking removes irrelevant parts of a run, keeps the finding, and makes runs with seeded bugs small."""

from __future__ import annotations

import functools
import io
import itertools
import json
import os
import random
import re
import signal
import threading
import time
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot
from rich.console import Console

from rashomon.checking.history.events import read_history
from rashomon.checking.history.trace import Trace
from rashomon.cli.main import main
from rashomon.cli.output import terminal
from rashomon.cli.output.verdict import print_verdict
from rashomon.cli.shrink import narrate_shrunk_run
from rashomon.common.errors import RunFailed
from rashomon.harness.report.narration.details import narrate_details
from rashomon.harness.report.parse_results import parse_results
from rashomon.harness.runs.replay import read_spec
from rashomon.harness.spec.run import (
    ClientsSpec,
    FaultChoice,
    FaultStream,
    Named,
    NemesisSpec,
    RunSpec,
    ScenarioFault,
    ScenarioSpec,
    SimulationSpec,
    SystemSpec,
)
from rashomon.node.describe import describe_message
from rashomon.node.protocol import Protocol
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.protocols.multi_paxos import MultiPaxos
from rashomon.simulation.explore.simulate_and_check import FindingKind, check_run
from rashomon.simulation.shrink import shrink as shrink_module
from rashomon.simulation.shrink.budget import ShrinkBudget
from rashomon.simulation.shrink.ddmin import minimize
from rashomon.simulation.shrink.protocols import ProtocolShrinker
from rashomon.simulation.shrink.shrink import NotReproduced, RunSize, ShrinkResult, shrink
from rashomon.simulation.shrink.to_scenario import as_scenario
from rashomon.simulation.simulator.run import simulate
from tests.simulation.simulator.test_simulation import Sulks, spec_of_alone
from tests.support.snapshots import matches, message_contains, message_matches, wording
from tests.support.tiers import first_is_fast

MAX_ATTEMPTS = 400


def spec(seed: int, bug: str | None = None, protocol: str = "multi-paxos", **more: object) -> RunSpec:
    """Six seconds with kills, pauses, isolated leaders, and lost, repeated and late messages."""

    def stream(fault: str, every: float, **options: object) -> FaultStream:
        return FaultStream(choices=[FaultChoice(fault=fault, options=options, for_seconds=1.5)], every_seconds=every)

    chief = "primary" if protocol == "primary-backup" else "leader"
    streams = [
        stream("kill", 2.0, target="one"),
        stream("pause", 3.0, target=chief),
        stream("partition", 3.0, shape="isolate", target=chief),
    ]
    values = {
        "campaign": "test",
        "case": "test",
        "seed": seed,
        "cluster": "simulated",
        "replicas": 3,
        "system": SystemSpec(name=protocol, bugs=[bug] if bug else []),
        "machine": "kv",
        "workload": Named(name="register"),
        "nemesis": NemesisSpec(name="storm", streams=streams),
        "clients": ClientsSpec(concurrency=6, rate_per_second=50),
        "duration_seconds": 6.0,
        "simulation": SimulationSpec(lost=0.02, duplicated=0.02, late=0.02),
        "minimum_operations": 0,
    }
    return RunSpec.model_validate({**values, **more})


@functools.cache
def first_finding(bug: str, seeds: int) -> tuple[RunSpec, FindingKind]:
    for seed in range(seeds):
        run_spec = spec(seed, bug)
        found = check_run(run_spec, simulate(run_spec, statuses=False, stop_at_violation=True))[0]
        if found:
            return run_spec, found[0].kind
    raise AssertionError(f"{bug} was not found in {seeds} runs")


# Delta debugging


@pytest.mark.slow
def test_minimize_keeps_exactly_what_is_needed() -> None:
    chance = random.Random("minimize")
    for _ in range(300):
        items = list(range(chance.randint(0, 30)))
        needed = set(chance.sample(items, chance.randint(0, min(4, len(items)))))
        assert minimize(items, lambda part, needed=needed: needed <= set(part)) == sorted(needed)


def test_minimize_finds_one_of_several_minimal_parts() -> None:
    """Either of two pairs is enough."""

    def still(part: list[int]) -> bool:
        return {3, 17} <= set(part) or {5, 6} <= set(part)

    assert minimize(list(range(20)), still) in ([3, 17], [5, 6])


def test_minimize_leaves_out_everything_if_nothing_is_needed() -> None:
    assert minimize([1, 2, 3], lambda part: True) == []


# Scenarios


@pytest.mark.long
@pytest.mark.parametrize("protocol", ["multi-paxos", "primary-backup", "raft"])
def test_a_scenario_repeats_its_run(protocol: str) -> None:
    """Up to the phases that a scenario doesn't have: healing, recovery and final reads."""
    written = spec(11, protocol=protocol, duration_seconds=4.5)
    searched = written.nemesis.model_copy(update={"allowed": sorted(written.allowed_faults)})
    original = written.model_copy(update={"nemesis": searched})  # like a run of a search, it has no aimed reads
    simulated = simulate(original, trace=True)
    again = simulate(as_scenario(original, simulated))
    end = original.duration_seconds * 1e9

    def client_events(events: list) -> list:
        return [
            {name: value for name, value in event.items() if name != "index"}
            for event in events
            if isinstance(event["process"], int) and event["time"] < end
        ]

    assert client_events(again.events) == client_events(simulated.events)
    assert len(client_events(again.events)) > 150


@pytest.mark.long
def test_a_scenario_has_the_effects_of_faults_on_messages_to_the_nanosecond() -> None:
    def stream(fault: str, **options: object) -> FaultStream:
        return FaultStream(choices=[FaultChoice(fault=fault, options=options, for_seconds=1.0)], every_seconds=1.5)

    streams = [stream("reorder", late_ms=700), stream("duplicate", within_ms=40), stream("disk-slow", target="all")]
    network = SimulationSpec(lost=0.02, duplicated=0.02, late=0.02, old_copies=0.5, uneven_ms=20)
    original = spec(4, nemesis=NemesisSpec(name="rough", streams=streams), duration_seconds=5.0, simulation=network)
    simulated = simulate(original, trace=True)
    script = as_scenario(original, simulated)
    assert script.scenario is not None and any(fate.startswith("late ") for fate in script.scenario.messages.values())
    again = simulate(script, trace=True)

    def arrivals(steps: list | None) -> list:
        return [(step["time"], step["key"]) for step in steps or [] if step["what"] == "deliver" and step["time"] < 5e9]

    assert arrivals(again.trace) == arrivals(simulated.trace)
    assert any(step.get("late_ns", 0) > 1e9 for step in simulated.trace or []), "no old copy arrived"


@pytest.mark.long
def test_a_truncated_trace_gives_the_same_scenario(monkeypatch: pytest.MonkeyPatch) -> None:
    original = spec(3)
    complete = as_scenario(original, simulate(original, trace=True))
    monkeypatch.setattr("rashomon.simulation.simulator.run.Trace", functools.partial(Trace, 100))
    assert as_scenario(original, simulate(original, trace=True)).scenario == complete.scenario


@pytest.mark.long
def test_faults_of_a_scenario_name_their_replicas() -> None:
    original = spec(3)
    script = as_scenario(original, simulate(original, trace=True)).scenario
    assert script is not None and script.faults
    assert all(re.fullmatch(r"n[1-3]", fault.options["target"]) for fault in script.faults)
    assert any("@" in name for name in script.messages)


@pytest.mark.long
def test_a_saved_scenario_is_read_back(tmp_path: Path) -> None:
    original = spec(3)
    script = as_scenario(original, simulate(original, trace=True))
    script.save(tmp_path / "run.yaml")
    assert read_spec(tmp_path) == script


@pytest.mark.slow
def test_a_cluster_without_requests_is_not_stalled() -> None:
    stuck = spec_of_alone(Sulks, simulation={"liveness_seconds": 5})
    simulated = simulate(stuck, trace=True)
    assert simulated.stalled is not None
    script = as_scenario(stuck, simulated)
    assert simulate(script).stalled == simulated.stalled
    assert script.scenario is not None
    silent = script.model_copy(update={"scenario": script.scenario.model_copy(update={"operations": []})})
    assert simulate(silent).stalled is None


# Passes


CALM = SimulationSpec(liveness_seconds=0)


def cut_off(options: dict[str, object], begin: float) -> ScenarioFault:
    return ScenarioFault(fault="partition", options=options, at_seconds=begin, until_seconds=3.5)


def run_with_bug(faults: list[ScenarioFault], messages: dict[str, str]) -> RunSpec:
    """A leader acknowledges writes that no other replica has. Then a client reads from the next leader."""
    requested = [("write", 0, "n1", 0.5), ("write", 0, "n1", 1.0), ("read", 1, "n2", 2.5), ("read", 1, "n2", 3.0)]
    operations = [
        {
            "at_seconds": at,
            "process": process,
            "replica": replica,
            "f": f,
            "key": "k",
            "value": at if f == "write" else None,
        }
        for f, process, replica, at in requested
    ]
    script = ScenarioSpec.model_validate({"operations": operations, "faults": faults, "messages": messages})
    return spec(
        1,
        "replies-before-commit",
        nemesis=NemesisSpec(allowed=["partition", "kill", "pause"]),
        simulation=CALM,
        scenario=script,
        duration_seconds=4.0,
    )


def shrink_client_finding(run_spec: RunSpec) -> ShrinkResult:
    """Keep the finding that clients see."""
    seen = check_run(run_spec, simulate(run_spec))[0]
    kind = next(found.kind for found in seen if found.kind.checker == "linearizable")
    return shrink(run_spec, kind, limit_seconds=600, max_attempts=90, min_replicas=3)


@pytest.mark.long
def test_a_partition_replaces_lost_messages() -> None:
    lost = {
        f"n1->{peer} {kind} @{at}": "lost" for peer in ("n2", "n3") for kind in ("accept", "heartbeat") for at in _EVERY
    }
    shrunk = shrink_client_finding(run_with_bug([], lost))
    assert shrunk.before.messages == len(lost)
    assert (shrunk.after.messages, shrunk.after.faults, shrunk.after.replicas) == (0, 1, 3), shrunk.after
    (fault,) = shrunk.spec.scenario.faults if shrunk.spec.scenario else []
    assert fault.options["target"] == "n1"


_EVERY = [round(0.9 + 0.05 * number, 2) for number in range(20)]


@pytest.mark.long
def test_one_long_fault_replaces_several_short_ones() -> None:
    alone: dict[str, object] = {"shape": "isolate", "target": "n1"}
    cuts = [cut_off(alone, 0.8).model_copy(update={"until_seconds": 1.2}), cut_off(alone, 1.2)]
    shrunk = shrink_client_finding(run_with_bug(cuts, {}))
    assert (shrunk.before.faults, shrunk.after.faults) == (2, 1)


@pytest.mark.long
def test_a_simpler_fault_replaces_another_one() -> None:
    halves = cut_off({"shape": "halves"}, 0.8)
    shrunk = shrink_client_finding(run_with_bug([halves], {}))
    (fault,) = shrunk.spec.scenario.faults if shrunk.spec.scenario else []
    assert fault.fault in ("kill", "pause") or fault.options == {"shape": "isolate", "target": "n1"}


@pytest.mark.long
def test_timeouts_become_the_defaults() -> None:
    hasty = run_with_bug([cut_off({"shape": "isolate", "target": "n1"}, 0.8)], {})
    options = {"heartbeat_seconds": 0.05, "failure_timeout_seconds": 0.25, "window": 1}
    hasty = hasty.model_copy(update={"system": hasty.system.model_copy(update={"options": options})})
    shrunk = shrink_client_finding(hasty)
    defaults = MultiPaxos.Options().model_dump()
    assert {name: shrunk.spec.system.options[name] for name in options} == {name: defaults[name] for name in options}


# Narratives


def narrative(*steps: dict[str, object]) -> list[str]:
    usual = {"time": 1, "replica": "n1"}
    return [line.text for line in narrate_details([{**usual, **step} for step in steps], [], MultiPaxos)]


PREPARE = {"type": "prepare", "ballot": [3, 1]}
REQUEST = {"what": "request", "client": "p0", "sequence": 0, "operation": {"f": "read", "key": "k", "value": None}}


@pytest.mark.slow
def test_a_narrative_says_which_replica_did_what() -> None:
    accept = {
        "type": "accept",
        "ballot": [3, 1],
        "entries": [[7, [["p3", 0, {"f": "write", "key": "k", "value": 17}]]]],
    }
    lines = narrative(
        {"what": "send", "peer": "n2", "key": "a", "message": accept},
        {"what": "send", "peer": "n3", "key": "b", "message": accept, "fate": "lost"},
        {"what": "send", "peer": "n3", "key": "c", "message": {"type": "heartbeat"}},
        {"what": "send", "peer": "n3", "key": "d", "message": PREPARE, "fate": "late", "late_ns": 731_500_000},
        {"what": "send", "peer": "n2", "key": "e", "message": PREPARE, "fate": "duplicated", "late_ns": 20_000_000},
        {"what": "pause"},
    )
    assert lines == [
        snapshot("n1 -> n2 n3: accept: slot 7 is p3's write k 17 (ballot 3.1); lost on the way to n3"),
        snapshot(
            "n1 -> n3 n2: prepare ballot 3.1; delayed by 732 ms on the way to n3; a duplicate reaches n2 20 ms later"
        ),
        "n1 is paused",
    ]


def test_only_the_first_reply_to_a_request_is_shown() -> None:
    reply = {"what": "reply", "client": "p0", "sequence": 0, "outcome": {"type": "ok", "result": None}}
    assert narrative(REQUEST, reply, reply) == [
        "p0 sends to n1: read k",
        snapshot("n1 replies to p0's read k: ok, null"),
    ]


@pytest.mark.slow
def test_replicas_that_persist_the_same_record_share_a_line() -> None:
    writes = [
        {"what": "append", "replica": name, "record": {"type": "promise", "ballot": [3, 1]}} for name in ("n2", "n3")
    ]
    assert narrative(*writes, REQUEST) == [snapshot("n2 n3 persist: promise ballot 3.1"), "p0 sends to n1: read k"]
    assert narrative(writes[0], REQUEST, writes[1])[::2] == [
        snapshot("n2 persists: promise ballot 3.1"),
        snapshot("n3 persists: promise ballot 3.1"),
    ]


def test_repeated_lines_are_counted_until_the_next_milestone() -> None:
    again = [{"what": "send", "time": time, "peer": "n2", "key": str(time), "message": PREPARE} for time in range(5)]
    line = "n1 -> n2: prepare ballot 3.1"
    lines = narrative(*again[:3], {**REQUEST, "time": 3}, *again[3:])
    assert lines == [f"{line} [3 times]", "p0 sends to n1: read k", f"{line} [2 times]"]


@pytest.mark.long
@pytest.mark.parametrize("protocol", ["multi-paxos", "primary-backup", "raft", "two-phase-commit"])
def test_every_message_has_a_format(protocol: str) -> None:
    """The format fits all messages and records of a run with many faults."""
    kind: type[Protocol] = PROTOCOLS[protocol]
    steps = simulate(spec(5, protocol=protocol, duration_seconds=5.0), trace=True).trace or []
    entries = [step["message"] for step in steps if step["what"] == "send" and "type" in step["message"]]
    entries = [
        line
        for line in entries
        if line["type"] not in kind.background_messages and line["type"] not in ("ok", "fail", "info")
    ]
    entries += [step["record"] for step in steps if step["what"] == "append"]
    for line in entries:
        assert kind.describe(line) != describe_message(line), line
    assert len({line["type"] for line in entries}) >= 3


# Seeded bugs


@pytest.mark.slow
@pytest.mark.parametrize(
    "bug",
    [
        "majority-off-by-one",
        pytest.param("promise-not-persisted", marks=pytest.mark.long),
        pytest.param("new-leader-ignores-accepted", marks=pytest.mark.long),
        pytest.param("replies-before-sync", marks=pytest.mark.long),
        pytest.param("retries-applied-twice", marks=pytest.mark.long),
    ],
)
def test_a_seeded_bug_shrinks_to_a_few_faults_and_operations(bug: str) -> None:
    original, kind = first_finding(bug, seeds=60)
    shrunk = shrink(original, kind, limit_seconds=600, max_attempts=MAX_ATTEMPTS)
    assert shrunk.finding.kind == kind
    assert shrunk.after.faults <= 5 and shrunk.after.operations <= 12, shrunk.after
    assert shrunk.after.seconds < original.duration_seconds
    again = check_run(shrunk.spec, simulate(shrunk.spec))[0]
    assert kind in [finding.kind for finding in again], "the saved run does not have the finding"
    trace_lines = [line.text for line in narrate_shrunk_run(shrunk)]
    assert trace_lines and not any("heartbeat" in text for text in trace_lines)


@pytest.fixture(autouse=True)
def budgets_count_cpu_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the work that fits into a time limit independent of the machine's load."""
    monkeypatch.setattr("rashomon.simulation.shrink.budget.time", SimpleNamespace(monotonic=time.process_time))


@pytest.mark.long
def test_shrinking_can_be_cancelled() -> None:
    original, kind = first_finding("majority-off-by-one", seeds=60)
    shrunk = shrink(original, kind, cancelled=lambda: True)
    assert shrunk.attempts == 0 and not shrunk.minimal and shrunk.after == shrunk.before


@pytest.mark.slow
def test_a_run_without_a_finding_is_not_shrunk() -> None:
    calm = spec(1, nemesis=NemesisSpec(), simulation=SimulationSpec(), duration_seconds=2.0)
    with pytest.raises(NotReproduced, match="no finding"):
        shrink(calm)


def test_a_run_has_the_size_of_its_scenario() -> None:
    assert RunSize.from_spec(spec(1).model_copy(update={"scenario": ScenarioSpec()})) == RunSize(0, 0, 0, 3, 6.0)


# Long runs


def long_run(seconds: float) -> RunSpec:
    """Clients send without a limit: thousands of operations a second."""
    return spec(1, "replies-before-sync", clients=ClientsSpec(concurrency=10), duration_seconds=seconds)


@pytest.mark.long
def test_a_simulation_ends_in_the_middle_when_the_user_interrupts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shrink_module, "EXTRA_SECONDS", 0.0)
    requested = itertools.count()
    with pytest.raises(KeyboardInterrupt, check=message_contains(snapshot("before a smaller run"))):
        shrink(long_run(36_000), FindingKind("linearizable", "lost write"), cancelled=lambda: next(requested) > 3)


@pytest.mark.long
def test_a_simulation_ends_in_the_middle_when_the_time_is_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shrink_module, "EXTRA_SECONDS", 0.0)
    with pytest.raises(
        RunFailed, check=message_matches(snapshot(r"the time limit was reached before .*: raise --time-limit"))
    ):
        shrink(long_run(36_000), FindingKind("linearizable", "purple"), limit_seconds=1.0)


@pytest.mark.long
def test_passes_end_at_once_when_the_budget_is_used_up(monkeypatch: pytest.MonkeyPatch) -> None:
    """For a scenario with thousands of operations, continuing to prepare attempts would take minutes."""
    original, _ = first_finding("majority-off-by-one", seeds=60)
    script = as_scenario(original, simulate(original, trace=True))
    shrinker = ProtocolShrinker(script, check_run(script, simulate(script))[0][0], ShrinkBudget(600, 0, lambda: False))
    prepared = []
    attempt = shrinker._try
    monkeypatch.setattr(shrinker, "_try", lambda **changes: prepared.append(changes) or attempt(**changes))
    shrinker.shrink()
    assert len(prepared) == 1 and not shrinker.minimal


def save_with_results(directory: Path, original: RunSpec, operations: int) -> FindingKind:
    """Save the run, and a `results.json` that says how many operations it has, and when the findings were made."""
    found = check_run(original, simulate(original))[0]
    checks = [
        {
            "checker": finding.kind.checker,
            "findings": [{"anomaly": finding.kind.anomaly, "prefix_end": finding.time_ns}],
        }
        for finding in found
    ]
    directory.mkdir()
    original.save(directory / "run.yaml")
    counts = {"ok": operations, "fail": 0, "info": 0}
    (directory / "results.json").write_text(json.dumps({"operations": counts, "checks": checks}))
    return found[0].kind


@pytest.mark.long
def test_only_the_beginning_of_a_long_run_is_simulated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    original, _ = first_finding("majority-off-by-one", seeds=60)
    kind = save_with_results(tmp_path / "run", original, 56_692)
    ends = []
    whole = shrink_module.simulate_and_check

    def simulate_and_check(run: RunSpec, interrupt: threading.Event, until_ns: int | None = None) -> object:
        ends.append(until_ns)
        return whole(run, interrupt, until_ns)

    monkeypatch.setattr(shrink_module, "simulate_and_check", simulate_and_check)
    command = ["shrink", str(tmp_path / "run"), "--results", str(tmp_path), "--time-limit", "2", "--kind", kind.anomaly]
    outcome = CliRunner().invoke(main, command)
    assert outcome.exit_code == 0, outcome.output
    assert snapshot("the run has 56,692 operations; those after the first such finding are dropped") in wording(
        outcome.output
    )
    assert ends[0] is not None and ends[0] < original.duration_seconds * 1e9


@pytest.mark.long
def test_the_first_sigterm_ends_the_command_and_it_shows_its_progress_until_then(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(terminal, "_LINE_EVERY_SECONDS", 0.1)
    long_run(36_000).save(tmp_path / "run.yaml")
    signals = threading.Timer(2.0, os.kill, (os.getpid(), signal.SIGTERM))
    signals.start()
    outcome = CliRunner().invoke(main, ["shrink", str(tmp_path), "--results", str(tmp_path), "--time-limit", "3600"])
    signals.join()
    assert outcome.exit_code == 130, outcome.output
    assert matches(snapshot(r"simulating the run, \d+ of 3600 s"), outcome.output), outcome.output
    assert snapshot("interrupted before the run was simulated") in wording(outcome.output)


def test_what_an_interrupted_search_has_found_is_saved_whole(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    original, _ = first_finding("majority-off-by-one", seeds=60)
    kind = save_with_results(tmp_path / "run", original, 56_692)
    attempt, calls = ProtocolShrinker._try, itertools.count()

    def interrupted(shrinker: ProtocolShrinker, **changes: object) -> bool:
        if next(calls) == 5:
            os.kill(os.getpid(), signal.SIGINT)
        return attempt(shrinker, **changes)

    monkeypatch.setattr(ProtocolShrinker, "_try", interrupted)
    outcome = CliRunner().invoke(main, ["shrink", str(tmp_path / "run"), "--results", str(tmp_path)])
    assert outcome.exit_code == 130 and snapshot("tried; ended early") in wording(outcome.output), outcome.output
    (shrunk,) = tmp_path.glob("test/*-shrunk")
    assert kind.anomaly in (shrunk / "results.json").read_text("utf-8")


# The command


@pytest.mark.long
def test_the_command_prints_the_narrative_and_saves_a_run_that_can_be_replayed(tmp_path: Path) -> None:
    original, kind = first_finding("majority-off-by-one", seeds=60)
    directory = tmp_path / "run"
    directory.mkdir()
    original.save(directory / "run.yaml")
    command = ["shrink", str(directory), "--results", str(tmp_path), "--kind", kind.anomaly, "--time-limit", "0.5"]
    outcome = CliRunner().invoke(main, command)
    assert outcome.exit_code == 0, outcome.output
    assert "operations" in outcome.output and "rashomon replay" in outcome.output
    (shrunk,) = tmp_path.glob("test/*-shrunk")
    assert kind.anomaly in (shrunk / "results.json").read_text("utf-8")
    assert (shrunk / "report.html").is_file()
    assert "sends to" in (shrunk / "story.txt").read_text("utf-8")
    again = CliRunner().invoke(main, ["replay", str(shrunk), "--results", str(tmp_path)])
    assert "byte-identical" in again.output, again.output
    assert list(read_history(shrunk / "history.jsonl"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "arguments", "entries"),
    first_is_fast(
        [
            ({"cluster": "local"}, [], snapshot("only simulated runs can be shrunk")),
            (
                {"nemesis": NemesisSpec(), "simulation": SimulationSpec(), "duration_seconds": 1.0},
                [],
                snapshot("the run has no finding"),
            ),
        ]
    ),
)
def test_the_command_says_in_a_sentence_why_a_run_can_not_be_shrunk(
    tmp_path: Path, changes: dict, arguments: list[str], entries: str
) -> None:
    directory = tmp_path / "run"
    directory.mkdir()
    spec(1, **changes).save(directory / "run.yaml")
    outcome = CliRunner().invoke(main, ["shrink", str(directory), *arguments])
    assert outcome.exit_code == 3 and entries in wording(outcome.output)


@pytest.mark.parametrize(
    ("cluster", "case", "trace_lines"),
    [("simulated", "a", ["repeat", "shrink"]), ("simulated", "a shrunk", ["repeat"]), ("local", "a", ["repeat"])],
)
def test_a_run_with_a_finding_prints_the_commands_that_repeat_and_shrink_it(
    cluster: str, case: str, trace_lines: list[str]
) -> None:
    result = {"verdict": "violation", "as_expected": True, "findings_total": 1, "notes": [], "case": case}
    result |= {
        "checks": [{"checker": "linearizable", "findings": [{"anomaly": "lost write", "sentence": "gone"}]}],
        "cluster": cluster,
    }
    out = Console(file=io.StringIO(), width=100)
    print_verdict(out, parse_results(Path("results/a b"), result), verbose=True)
    assert isinstance(out.file, io.StringIO)
    commands = {"repeat": "rashomon replay 'results/a b'", "shrink": "rashomon shrink 'results/a b'"}
    entries = [name for name, command in commands.items() if f"{name}: {command}\n" in out.file.getvalue()]
    assert entries == trace_lines


@pytest.mark.slow
def test_an_unknown_kind_of_finding_is_rejected_with_the_kinds_of_the_run(tmp_path: Path) -> None:
    original, _ = first_finding("majority-off-by-one", seeds=60)
    directory = tmp_path / "run"
    directory.mkdir()
    original.save(directory / "run.yaml")
    outcome = CliRunner().invoke(main, ["shrink", str(directory), "--kind", "purple"])
    assert outcome.exit_code == 3 and "purple" in outcome.output

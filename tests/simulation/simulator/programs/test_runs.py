"""Runs of programs: routing, faults, and what a run records. Tests that name no clock use virtual time if possible."""

from __future__ import annotations

import logging
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
import yaml

import rashomon
from rashomon.harness.report.run_directory import read_results
from rashomon.harness.report.trace_file import read_step_file
from rashomon.search.real.resume import new_state
from rashomon.search.real.search import Search
from rashomon.simulation.simulator.programs import node_log
from tests.search.test_real_search import random_choices
from tests.simulation.simulator.programs.support import (
    REAL_TIME,
    both_clocks,
    campaign_of,
    read_lines,
    run_node,
    write_program,
)
from tests.support.search_runs import subjects_of

ONCE = {"at_seconds": [0.1], "for_seconds": 0.4}


def trace_of(directory: Path) -> list[Any]:
    recorded = read_step_file(directory / "trace.jsonl")
    assert recorded is not None and recorded.is_whole
    return list(recorded.steps)


def delays_ms(steps: list[Any], with_clients: bool) -> list[float]:
    sent = {step["key"]: step["time"] for step in steps if step["what"] == "send"}
    deliveries = [step for step in steps if step["what"] == "deliver" and ("client" in step["key"]) == with_clients]
    return [(step["time"] - sent[step["key"]]) / 1e6 for step in deliveries]


@pytest.mark.long
def test_the_python_api_runs_a_program_and_counts_its_messages(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG, "rashomon.programs")
    write_program(tmp_path / "node.py")
    (tmp_path / "echo.yaml").write_text(yaml.safe_dump(campaign_of("gossip", REAL_TIME, names=["left", "right"])))
    (result,) = rashomon.run(tmp_path / "echo.yaml", results=tmp_path / "results").runs
    assert result.verdict == "valid" and result.messages is not None
    operations = result.operations.ok
    assert (result.messages.clients, result.messages.servers) == (2 * operations + 4, operations)  # 4 for `init`
    assert read_results(result.directory, []).messages == result.messages
    assert "I am left of ['left', 'right']" in (result.directory / "logs" / "left.log").read_text()
    assert {"type": "gossip"} in [step.get("message") for step in trace_of(result.directory)]
    assert Counter(record.name for record in caplog.records)["rashomon.programs.send"] == result.messages.total


@pytest.mark.long
@pytest.mark.parametrize(
    ("mode", "clock"), [("forward", "auto"), ("via-service", "auto"), ("via-self", "auto"), ("via-peer", "real")]
)
def test_messages_between_servers_have_the_latency(tmp_path: Path, mode: str, clock: str) -> None:
    result = run_node(tmp_path, mode, {"clock": clock}, simulation={"delay_ms": 40, "jitter_ms": 0})
    assert result.verdict == "valid" and not result.operations.info
    assert min(delays_ms(trace_of(result.directory), with_clients=False)) >= 40


@pytest.mark.long
def test_clients_have_no_latency(tmp_path: Path) -> None:
    result = run_node(tmp_path, simulation={"delay_ms": 60_000, "jitter_ms": 60_000})
    assert result.verdict == "valid" and not result.operations.info


@pytest.mark.long
def test_a_partition_parts_nodes_but_not_clients_or_services(tmp_path: Path) -> None:
    keys: dict[str, Any] = {"faults": {"partition": ONCE}, "duration_seconds": 0.6}
    for mode, expected_links in (("gossip", {"n0->n1", "n1->n0"}), ("via-service", set())):
        (tmp_path / mode).mkdir()
        result = run_node(tmp_path / mode, mode, **keys)
        assert result.verdict == "valid" and result.faults is not None and result.faults.verified == 1
        lost = [step["key"].split()[0] for step in trace_of(result.directory) if step["what"] == "lost"]
        assert set(lost) == expected_links


@pytest.mark.long
@pytest.mark.parametrize(
    ("fault", "fate"), [("message-loss", "lost"), ("duplicate", "duplicated"), ("reorder", "late")]
)
def test_message_faults_have_evidence_and_appear_in_the_trace(tmp_path: Path, fault: str, fate: str) -> None:
    result = run_node(tmp_path, "gossip", faults={fault: {**ONCE, "share": 1.0}}, duration_seconds=0.6)
    assert result.verdict == "valid" and result.faults is not None and result.faults.verified == 1
    assert {step["fate"] for step in trace_of(result.directory) if "fate" in step} == {fate}


@pytest.mark.long
@both_clocks
def test_a_killed_node_gets_init_again_and_keeps_its_directory(tmp_path: Path, clock: str) -> None:
    faults = {"kill": {**ONCE, "target": "n1"}}
    result = run_node(
        tmp_path, options={"clock": clock}, faults=faults, duration_seconds=0.6, clients={"timeout_seconds": 0.5}
    )
    assert result.verdict == "valid"
    assert [event["type"] for event in read_lines(result.directory / "history.jsonl") if "evidence" in event] == [
        "ok"
    ] * 2
    assert "I am n1 of ['n0', 'n1'], start 2" in (result.directory / "logs" / "n1.log").read_text()
    assert "start 2" not in (result.directory / "logs" / "n0.log").read_text()


@pytest.mark.long
@both_clocks
def test_a_pause_stops_the_child_of_a_wrapper_script(tmp_path: Path, clock: str) -> None:
    write_program(tmp_path / "wrapper", f"#!/bin/sh\n{tmp_path}/node.py\nexit 1\n")
    faults = {"pause": {**ONCE, "target": "n1"}}
    result = run_node(tmp_path, options={"bin": "wrapper", "clock": clock}, faults=faults, duration_seconds=0.6)
    assert result.verdict == "valid" and result.faults is not None and result.faults.verified == 1
    steps = [(step["what"], step["replica"]) for step in trace_of(result.directory)]
    meanwhile = steps[steps.index(("pause", "n1")) : steps.index(("resume", "n1"))]
    # Only the requests that were pending at the pause can be answered. Each of the two clients then sends another.
    assert meanwhile.count(("reply", "n1")) < meanwhile.count(("request", "n1")) + 2
    assert meanwhile.count(("reply", "n1")) <= 2 < meanwhile.count(("reply", "n0"))


@pytest.mark.slow
def test_a_message_can_trigger_a_fault(tmp_path: Path) -> None:
    trigger = {"event": "deliver", "kind": "gossip", "cooldown_seconds": 10}
    result = run_node(tmp_path, "gossip", faults={"pause": {"trigger": trigger, "for_seconds": 0.1}})
    steps = trace_of(result.directory)
    first = next(step for step in steps if step["what"] == "deliver" and step["message"]["type"] == "gossip")
    assert [step["replica"] for step in steps if step["what"] == "pause"] == [first["replica"]]


@pytest.mark.long
def test_idle_clients_send_nothing(tmp_path: Path) -> None:
    result = run_node(tmp_path, clients={"idle": True}, minimum_operations=0)
    assert result.error is None and result.operations.ok == 0 and result.seconds.work is not None


def test_a_long_log_keeps_its_beginning_and_its_end(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node_log, "MAX_LOG_BYTES", 1000)
    monkeypatch.setattr(node_log, "TAIL_BYTES", 1000)
    log = (run_node(tmp_path, "chatty", replicas=1).directory / "logs" / "n0.log").read_text()
    assert "I am n0" in log.splitlines()[0] and "bytes are omitted here" in log and log.endswith("a line of the log\n")
    assert len(log) < 200_000


@pytest.mark.long
@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ({}, {"partition", "pause", "message-loss", "reorder"}),
        ({"faults": ["kill", "duplicate"]}, {"kill", "duplicate"}),
    ],
)
def test_kills_and_duplicates_are_explored_only_if_the_campaign_names_them(
    tmp_path: Path, keys: dict[str, Any], expected: set[str]
) -> None:
    write_program(tmp_path / "node.py")
    (tmp_path / "echo.yaml").write_text(
        yaml.safe_dump(campaign_of("", REAL_TIME, replicas=3, duration_seconds=20, **keys))
    )
    subjects = subjects_of(tmp_path / "echo.yaml")
    search = Search(subjects, new_state(subjects, 1))
    cases = [subjects[0].case(choice) for choice in random_choices(search.plans[0], 20)]
    assert {fault for case in cases for fault in case.allowed_faults} == expected

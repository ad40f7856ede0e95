"""No process survives a run, and a harness that falls behind raises no false alarm."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from rashomon.checking.history.trace import CompactTrace
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.process_ids import find_marked
from rashomon.harness.report.trace_file import read_step_file
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND
from rashomon.simulation.simulator.programs.hosting import PacedLoop
from tests.simulation.simulator.programs.support import both_clocks, campaign_of, read_lines, write_program


@contextmanager
def endless_run(directory: Path, clock: str) -> Iterator[subprocess.Popen[bytes]]:
    """Start `rashomon run` with a wrapper whose children ignore their input, and wait until a node is paused."""
    write_program(directory / "node.py")
    script = f"#!/bin/sh\nexport TEST_MARK={directory}\nsleep 90000 &\nsetsid sleep 90000 &\n{directory}/node.py\n"
    write_program(directory / "wrapper", script)
    faults = {"pause": {"at_seconds": [0.2], "for_seconds": 70_000}}
    campaign = campaign_of(options={"bin": "wrapper", "clock": clock}, duration_seconds=80_000, faults=faults)
    (directory / "endless.yaml").write_text(yaml.safe_dump(campaign))
    command = [str(Path(sys.executable).with_name("rashomon")), "run", "endless.yaml"]
    history = directory / "results" / "latest" / "history.jsonl"
    with subprocess.Popen(command, cwd=directory, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as harness:
        try:
            assert wait_until(lambda: history.exists() and "evidence" in history.read_text(), 60)
            yield harness
        finally:
            harness.kill()


@pytest.mark.long
@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc and setsid")
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
@both_clocks
def test_no_process_survives_the_harness_and_the_history_is_kept(
    tmp_path: Path, clock: str, number: signal.Signals
) -> None:
    mark = f"TEST_MARK={tmp_path}"
    with endless_run(tmp_path, clock) as harness:
        assert wait_until(lambda: len(find_marked(mark)) == 6, 60)
        harness.send_signal(number)
        assert harness.wait(60) == (130 if number is signal.SIGINT else -number)
    assert wait_until(lambda: not find_marked(mark), 60)
    run = tmp_path / "results" / "latest"
    assert "invoke" in {event["type"] for event in read_lines(run / "history.jsonl") if event["f"] == "echo"}
    if number is signal.SIGINT:
        assert (run / "report.html").exists() and read_lines(run / "trace.jsonl")


@pytest.mark.long
def test_a_timeout_does_not_expire_while_the_harness_is_suspended() -> None:
    loop, happened = PacedLoop(), list[str]()
    reader, writer = os.pipe()

    def suspend() -> None:
        os.write(writer, b"x")
        time.sleep(0.3)

    def read() -> None:
        os.read(reader, 1)
        happened.append("response")
        if len(happened) < 3:  # the operation needs three round trips
            os.write(writer, b"x")

    with loop.selector, open(reader), open(writer, "w"):  # noqa: PTH123
        loop.selector.register(reader, 1, read)
        loop.call_later(0, suspend)
        loop.call_later(200 * MILLISECOND, happened.append, "timeout")
        loop.run(SECOND // 4)
    assert happened == ["response", "response", "response", "timeout"]
    assert loop.now == SECOND // 4 and loop.skipped_ns > 0


@pytest.mark.parametrize("limits", [{"max_steps": 4}, {"max_bytes": 50}])
def test_a_trace_is_bounded_and_says_that_it_is_incomplete(tmp_path: Path, limits: dict[str, int]) -> None:
    trace = CompactTrace(**limits)
    for time_ns in range(10):
        trace.add_message(time_ns, "send", "n0", "n1", "n0->n1 a 1", b'{"type":\r"abcd"}', None)
    trace.save(tmp_path / "trace.jsonl")
    recorded = read_step_file(tmp_path / "trace.jsonl")
    assert recorded is not None and not recorded.is_whole
    assert [(step["time"], step["what"]) for step in recorded.steps] == [
        (7, "dropped"),
        (7, "send"),
        (8, "send"),
        (9, "send"),
    ]

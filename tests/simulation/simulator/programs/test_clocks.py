"""The choice of the clock, the fallback to real time, the second run of a finding, and replays."""

from __future__ import annotations

import threading
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result
from inline_snapshot import snapshot

from rashomon.cli import doctor
from rashomon.cli.main import main
from rashomon.common.errors import MissingAbility
from rashomon.harness.report.run_directory import read_results
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.replay import read_spec
from rashomon.harness.runs.run import NoProgress, run
from rashomon.simulation.explore.simulate_and_check import check_run
from rashomon.simulation.runs import programs
from rashomon.simulation.runs.real_time_checks import rule_out_delays
from rashomon.simulation.simulator.programs.clock_choice import NeedsRealTime, prefer_virtual_time
from rashomon.simulation.simulator.programs.transcript import Transcript
from rashomon.simulation.simulator.run import simulate
from rashomon.simulation.virtual_time import support, watchdog
from tests.simulation.simulator.programs.support import PYTHON, SOURCE, needs_tracer, run_node, spec_of, write_program

pytestmark = needs_tracer

HEAVY = {"clients": {"rate_per_second": 1000}}
IS_VIRTUAL = "'TracerPid:\\t0' not in open('/proc/self/status').read()"
COUNT_RUNS = "with open(__file__ + '.runs', 'a') as runs: runs.write('x'); os.write(2, b'run %d\\n' % runs.tell())"
LATE_GOSSIP = """
import _thread, json, os, sys, time
def send(dest, **body):
    os.write(1, json.dumps({"src": name, "dest": dest, "body": body}).encode() + b"\\n")
def gossip():
    while True:
        time.sleep(0.05)
        DELAY
        send("n1" if name == "n0" else "n0", type="gossip", elements=list(elements))
elements = set()
for message in map(json.loads, sys.stdin):
    name, body = message["dest"], message["body"]
    elements.update([body["element"]] if "element" in body else body.get("elements", ()))
    if body["type"] == "init":
        _thread.start_new_thread(gossip, ())
    if "msg_id" in body:
        fields = {"value": list(elements)} if body["type"] == "read" else {}
        send(message["src"], type=body["type"] + "_ok", in_reply_to=body["msg_id"], **fields)
"""


def write_node(directory: Path, at_start: str = "", at_echo: str = "") -> None:
    """Write the echo node with an additional statement."""
    source = SOURCE.replace("def on_echo(request):\n", f"def on_echo(request):\n    {at_echo}\n")
    write_program(directory / "node.py", f"#!{PYTHON} -IS\nimport os, time\n{at_start}\n{source}")


def replay(result: RunResult) -> Result:
    return CliRunner().invoke(
        main, ["replay", str(result.directory), "--results", str(result.directory.parent / "new")]
    )


def assert_fell_back(result: RunResult, reason: str) -> None:
    assert result.verdict == "valid"
    assert result.system.options["clock"] == read_spec(result.directory).system.options["clock"] == "real"
    (note,) = [note for note in result.notes if note.startswith("this run used real time, because ")]
    assert reason in note


@pytest.fixture
def other_cpu(monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> None:
    monkeypatch.setattr("platform.machine", lambda: "aarch64")
    support.unavailable_reason.cache_clear()
    request.addfinalizer(support.unavailable_reason.cache_clear)


@pytest.mark.parametrize(
    ("clock", "keys", "in_run", "in_search"),
    [
        ("auto", {}, "virtual", "virtual"),
        ("auto", HEAVY, "real", "virtual"),
        ("auto", {"clients": {"rate_per_second": 0}}, "real", "virtual"),
        ("auto", {"replicas": 50}, "real", "virtual"),
        ("auto", {**HEAVY, "faults": "clock"}, "virtual", "virtual"),
        ("virtual", HEAVY, "virtual", "virtual"),
        ("real", {}, "real", "real"),
    ],
)
def test_the_choice_of_the_clock(tmp_path: Path, clock: str, keys: dict[str, Any], in_run: str, in_search: str) -> None:
    spec = spec_of(tmp_path, options={"clock": clock}, **keys)
    assert [case.system.options["clock"] for case in (spec, prefer_virtual_time(spec))] == [in_run, in_search]


@pytest.mark.slow
@pytest.mark.usefixtures("other_cpu")
class TestMachineWithoutVirtualTime:
    @pytest.mark.long
    @pytest.mark.parametrize("clock", ["auto", "virtual"])
    def test_a_run_uses_real_time(self, tmp_path: Path, clock: str) -> None:
        assert_fell_back(run_node(tmp_path, options={"clock": clock}, replicas=1), "aarch64")

    def test_a_clock_fault_is_not_silently_dropped(self, tmp_path: Path) -> None:
        with pytest.raises(MissingAbility, match=r"a clock fault needs virtual time.*aarch64"):
            run_node(tmp_path, faults="clock")

    def test_the_doctor_gives_the_reason(self) -> None:
        prerequisite = next(doctor._virtual_time())
        assert (prerequisite.works, prerequisite.needed) == (False, False) and "aarch64" in prerequisite.detail


@pytest.mark.long
def test_a_thread_that_spins_in_mid_run_causes_a_fallback(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watchdog, "SPIN_LIMIT_SECONDS", 0.5)
    write_node(tmp_path, f"is_virtual = {IS_VIRTUAL}", "while is_virtual: pass")
    result = run_node(tmp_path, replicas=1)
    assert_fell_back(result, "without waiting")
    assert '"invoke"' in (result.directory / "virtual-time-attempt" / "history.jsonl").read_text()


@pytest.mark.long
@pytest.mark.parametrize("failure", ["os._exit(1)", "time.sleep(1000)"])
def test_a_program_that_starts_only_in_real_time_is_not_blamed(tmp_path: Path, failure: str) -> None:
    write_node(tmp_path, f"if {IS_VIRTUAL}: {failure}")
    assert_fell_back(run_node(tmp_path, replicas=1), "did not start in virtual time")


@pytest.mark.long
def test_a_crash_that_happens_only_in_virtual_time_is_not_blamed(tmp_path: Path) -> None:
    write_node(tmp_path, at_echo=f"if {IS_VIRTUAL}: os._exit(1)")
    assert_fell_back(run_node(tmp_path, replicas=1), "crashes with every seed in virtual time")


@pytest.mark.long
def test_a_crash_with_both_clocks_is_a_replayable_violation(tmp_path: Path) -> None:
    write_node(tmp_path, at_echo="os._exit(1)")
    result = run_node(tmp_path, replicas=1)
    assert (result.verdict, result.system.options["clock"], result.replayable) == ("violation", "virtual", True)


@pytest.mark.long
@pytest.mark.parametrize(
    ("delay", "is_excused"), [("for _ in range(3000): os.sched_yield()", True), ("time.sleep(1)", False)]
)
def test_late_gossip_is_excused_only_if_virtual_time_delayed_it(tmp_path: Path, delay: str, is_excused: bool) -> None:
    write_program(tmp_path / "node.py", f"#!{PYTHON} -IS\n{LATE_GOSSIP.replace('DELAY', delay)}")
    spec = spec_of(tmp_path, replicas=2, workloads={"g-set": {"quiet_seconds": 0.2}}, duration_seconds=0.3)
    spec = spec.model_copy(update={"patient_final_reads": False})
    simulated = simulate(spec)
    assert check_run(spec, simulated)[0]
    with pytest.raises(NeedsRealTime, match="polled without sleeping") if is_excused else nullcontext():
        rule_out_delays(spec, simulated)


@pytest.mark.long
def test_slow_virtual_time_is_kept_only_on_request(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(programs, "GRACE_CPU_SECONDS", -100)
    assert_fell_back(run_node(tmp_path, replicas=1), "virtual time was slower")
    (tmp_path / "requested").mkdir()
    result = run_node(tmp_path / "requested", options={"clock": "virtual"}, replicas=1)
    assert (result.verdict, result.system.options["clock"], result.replayable) == ("valid", "virtual", None)


@pytest.mark.long
def test_a_finding_replays_exactly_until_the_program_is_fixed(tmp_path: Path) -> None:
    write_node(tmp_path, at_echo="os.write(2, f'{time.time()} {os.urandom(4)}\\n'.encode())")
    result = run_node(tmp_path, "wrong-echo", replicas=1)
    assert (result.verdict, result.replayable, result.divergence) == ("violation", True, None)
    same = replay(result)
    assert same.exit_code == 1 and "history.jsonl is byte-identical" in same.output and "changed" not in same.output
    write_node(tmp_path, at_echo="time.sleep(0.01)")
    unfixed = replay(result)
    assert unfixed.exit_code == 1 and "still has the violation: wrong echo" in unfixed.output
    write_node(tmp_path, at_echo="MODE = ''")
    fixed = replay(result)
    assert fixed.exit_code == 0 and "The program has changed" in fixed.output and "passes this run" in fixed.output


@pytest.mark.long
def test_a_finding_that_does_not_repeat_is_kept_but_not_called_replayable(tmp_path: Path) -> None:
    write_node(tmp_path, COUNT_RUNS)
    result = read_results(run_node(tmp_path, "wrong-echo", replicas=1).directory, [])
    assert (result.verdict, result.replayable) == ("violation", False)
    assert result.divergence == snapshot(
        "during the setup, n0 printed `run 1` to stderr in the first run, and `run 2` in the second. Likely cause: the program uses something that virtual time does not control, such as a file outside its working directory, the network, or the CPU's random numbers"
    )
    output = replay(result).output
    assert "did not repeat when it was recorded" in output and "not replayable" in output
    assert "rashomon replay" not in output and "rashomon shrink" not in output


@pytest.mark.long
@pytest.mark.parametrize("repeats", [True, False])
def test_a_finding_from_another_process_is_checked_too(tmp_path: Path, repeats: bool) -> None:
    spec = spec_of(tmp_path, "wrong-echo", replicas=1)
    simulated = simulate(spec)
    if not repeats:
        write_node(tmp_path, at_echo="MODE = ''")
    result = run(spec, tmp_path / "run", NoProgress(), threading.Event(), simulate=lambda *_: simulated)
    assert (result.verdict, result.replayable) == ("violation", repeats)
    assert (result.directory / "trace.jsonl").exists() == repeats


@pytest.mark.parametrize(
    ("second", "difference", "cause"),
    [
        ([(5, b"a,b 0xc000123456")], None, None),
        ([(5, b"b,a 0xc000123456")], "and `b,a 0xc000123456` in the second", "hash table"),
        ([(5, b"a,b 0xc000654321")], "n0 printed `a,b 0xc000123456` to stdout", "memory address"),
        ([(5, b"a,b 0xc000123456\x1b")], r"\x1b`", "does not control"),
        ([(4, b"a,b 0xc000123456")], "only in the second run", "timing"),
        ([], "only in the first run", "does not control"),
    ],
)
@pytest.mark.parametrize("max_kept_bytes", [1, 10_000])
def test_every_byte_and_its_time_is_compared(
    second: list[tuple[int, bytes]], difference: str | None, cause: str, max_kept_bytes: int
) -> None:
    transcripts = Transcript(max_kept_bytes), Transcript(max_kept_bytes)
    for transcript, writes in zip(transcripts, ([(5, b"a,b 0xc000123456")], second), strict=True):
        for loop_ns, data in [(0, b"ready"), *writes]:
            transcript.add(loop_ns, "n0", "stdout", data)
    divergence = transcripts[1].divergence_from(transcripts[0], 0)
    assert (divergence is None) == (difference is None)
    if divergence and difference and max_kept_bytes > 1:
        assert difference in divergence.difference and cause in divergence.likely_cause

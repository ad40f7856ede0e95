"""Finding, replaying, shrinking and reading a bug of servers in virtual time, and the checks that protect a correct system."""

from __future__ import annotations

import json
import re
import threading
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.cli.explore_servers import load_server_cases
from rashomon.common.errors import BadInput
from rashomon.harness.report.narration.details import MAX_LOG_LINES, focus_on_keys, select_log_lines
from rashomon.harness.runs.run import NoProgress, run
from rashomon.simulation.generate.run import generate_run
from rashomon.simulation.runs.ordering_from_simulation import adapt_to_cluster
from rashomon.simulation.runs.servers import ServerRun
from rashomon.simulation.simulator.run import simulate
from tests.simulation.simulator.servers.test_runs import STORE, execute, in_turn, load, write_campaign
from tests.support.snapshots import wording
from tests.support.typed_transactions import rashomon
from tests.support.wired import require_networks

UNSYNCED = {"options": {"syncs": False}}
POWER_LOSS = in_turn({"kill": {"target": "n1", "power": True}})


def test_a_story_prefers_the_first_line_of_each_burst_to_routine_lines() -> None:
    words = [first + second for first in "ghijklmn" for second in "ghijklmn"]
    ticks = [f"{second}.500000 tick {second}" for second in range(9)]
    burst = [f"2.000000 step {word}" for word in words]
    logs = {"n1": ["-1.000000 starting", *burst, "8.000000 demoted", "11.000000 too late"], "n2": ticks}
    lines, left_out = select_log_lines(logs, 0, 10 * 10**9)
    texts = [line.text for line in lines]
    assert texts[:2] == ["tick 0", "step gg"] and texts[-1] == "demoted" and "tick 1" not in texts
    assert (len(lines), left_out) == (MAX_LOG_LINES, len(burst) + len(ticks) + 1 - MAX_LOG_LINES)


def test_a_long_story_has_only_the_operations_on_the_keys_of_its_finding() -> None:
    history = [{"process": 1, "type": kind, "key": key} for key in "x" + "y" * 20 for kind in ("invoke", "ok")]
    history.append({"process": "nemesis", "type": "invoke"})
    assert focus_on_keys(history, {"x"}) == ([*history[:2], history[-1]], 20)
    assert focus_on_keys(history[:8], {"x"}) == (history[:8], 0)
    assert focus_on_keys(history, {"z"}) == (history, 0)


def test_a_story_keeps_the_sign_of_a_log_line_and_leaves_out_stack_traces() -> None:
    lines, _ = select_log_lines(
        {"n1": ["1.000000 7:X 01 Jan 2030 00:00:20.313 # -sdown master", "1.000000   File x.py"]}, 0, None
    )
    assert [line.text for line in lines] == ["-sdown master"]


@pytest.mark.long
def test_explored_runs_follow_from_their_seed_and_keep_the_settings_of_the_campaign(tmp_path: Path) -> None:
    (case,) = load_server_cases(write_campaign(tmp_path, expect="violation"), None)
    runs = [generate_run(case, seed) for seed in range(1, 17)]
    assert runs[4] == generate_run(case, 5)
    assert {fault for run in runs for fault in run.allowed_faults} >= {"partition", "pause", "kill", "reset"}
    assert any(run.loses_power for run in runs)
    assert [run.seed for run in runs if run.simulation.cpus != 1] == [7, 14]
    for seed, spec in enumerate(runs, 1):
        assert spec.cluster_kind.runs_servers
        assert (spec.seed, spec.replicas, spec.clients.rate_per_second, spec.expect) == (seed, 2, 15, "violation")


@pytest.mark.slow
def test_an_exploration_keeps_the_cpus_of_the_campaign(tmp_path: Path) -> None:
    (case,) = load_server_cases(write_campaign(tmp_path, simulation={"cpus": 2}), None)
    assert generate_run(case, 1).simulation.cpus == 2


@pytest.mark.slow
def test_an_exploration_rejects_a_mix_of_servers_and_protocols(tmp_path: Path) -> None:
    campaign = write_campaign(tmp_path, systems=["system.yaml", "raft"])
    with pytest.raises(BadInput, match="select such cases with --only"):
        load_server_cases(campaign, None)
    assert [case.case for case in load_server_cases(campaign, "system")] == ["system, register"]


@pytest.mark.slow
def test_a_real_run_gets_a_rate_for_virtual_time(tmp_path: Path) -> None:
    real = adapt_to_cluster(load(tmp_path), "local")
    unlimited = real.model_copy(update={"clients": real.clients.model_copy(update={"rate_per_second": 0})})
    assert adapt_to_cluster(unlimited, "simulated").clients.rate_per_second == 30


@pytest.mark.slow
@pytest.mark.parametrize("content", ["", "[1]", '{"/dev/zero": "0", "\\u0000": 1}'])
def test_a_damaged_list_of_inputs_does_no_harm(tmp_path: Path, content: str) -> None:
    (tmp_path / "inputs.json").write_text(content)
    assert ("/dev/zero" in ServerRun.changed_inputs(tmp_path, load(tmp_path))) == ("zero" in content)


def test_a_run_can_be_interrupted_before_its_replicas_start(tmp_path: Path) -> None:
    interrupt = threading.Event()
    interrupt.set()
    assert simulate(load(tmp_path), interrupt=interrupt).seconds["setup"] is None


@pytest.mark.long
def test_a_lost_write_is_explored_shrunk_replayed_and_fixed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    campaign = write_campaign(tmp_path, UNSYNCED, **POWER_LOSS)
    explored = rashomon("explore", campaign, "--cluster", "simulated", "--runs", "4", "--jobs", "2", "--json")
    assert explored.exit_code == 1, explored.output
    found = Path(json.loads(explored.stdout)["cases"][0]["findings"][0]["folder"])
    assert json.loads((found / "results.json").read_text())["replayable"] is True
    assert (found / "trace.jsonl").exists()

    shrunk = rashomon("shrink", found, "--json")
    assert shrunk.exit_code == 0, shrunk.output
    fields = json.loads(shrunk.stdout)
    small, story = Path(fields["runs"][0]["directory"]), "\n".join(fields["steps"])
    assert fields["after"]["operations"] <= 4 and fields["after"]["faults"] == 1
    order = r"n1 is leader.*sends to n.: write.*n1: stored /kv/.*n1 is killed, and loses its unsynced data.*sends to n.: read"
    assert re.search(order, story, re.DOTALL) and "->" not in story, story
    assert "stored /kv/" in (small / "report.html").read_text()
    compared = rashomon("compare", small, small)
    assert compared.exit_code == 0 and "n1 is killed" in compared.output and "->" not in compared.output

    replayed = rashomon("replay", small)
    assert "history.jsonl is byte-identical" in replayed.output and "Changed" not in replayed.output

    monkeypatch.setenv("STORE_LOG_LEVEL", "debug")
    description = tmp_path / "system.yaml"
    description.write_text(f"{description.read_text()}# edited\n")
    output = wording(rashomon("replay", small).output)
    assert f"Changed since the run was recorded: {description}" in output and "$STORE_LOG_LEVEL" in output
    assert "same: history.jsonl" in output

    program = tmp_path / "store.py"
    program.write_text(program.read_text().replace('sys.argv[1] == "true"', "True"))
    output = wording(rashomon("replay", small).output)
    assert str(program) in output and snapshot("The changed program passes this run") in output


@pytest.mark.long
def test_a_finding_that_does_not_repeat_is_not_replayable(tmp_path: Path) -> None:
    script = f"cksum < /proc/softirqs; {STORE['run']}"
    result = execute(tmp_path, {**UNSYNCED, "run": script}, **POWER_LOSS)
    assert (result.verdict, result.replayable) == ("violation", False)
    assert re.match(r"during the setup, n\d printed `\d+ \d+` to its log in the first run", str(result.divergence))


@pytest.mark.long
@pytest.mark.parametrize(
    ("failure", "anomaly"), [("os._exit(7)", "replica crashed"), ("lock.acquire()", "no progress")]
)
@pytest.mark.parametrize("is_real", [False, True], ids=["only in virtual time", "also in real time"])
def test_a_crash_or_a_stall_counts_only_if_real_time_confirms_it(
    tmp_path: Path, failure: str, anomaly: str, is_real: bool
) -> None:
    require_networks()
    condition = "True" if is_real else "os.getcwd() == '/rashomon-run/n1'"
    spec = load(tmp_path, duration_seconds=2, recovery_seconds=3, faults="none", replicas=1)
    program = tmp_path / "store.py"
    failing = f"        if len(journal.read_bytes()) > 50 and {condition}:\n            {failure}\n        try:\n"
    program.write_text(program.read_text().replace("        try:\n", failing))
    result = run(spec, tmp_path / "run", NoProgress(), threading.Event())
    if is_real:
        assert result.verdict == "violation", result.reason
        assert result.anomalies[0] == anomaly
    else:
        assert result.verdict == "unknown"
        assert snapshot("this was in virtual time, and did not happen in 2 runs in real time") in wording(result.reason)


@pytest.mark.long
def test_a_server_that_starts_only_in_real_time_gives_unknown(tmp_path: Path) -> None:
    require_networks()
    result = execute(tmp_path, {"run": f"test $(pwd -P) != /rashomon-run/n1 || exit 70; {STORE['run']}"}, replicas=1)
    assert result.verdict == "unknown"
    assert snapshot("start only in real time (in virtual time, n1 crashed: exit code 70") in wording(result.reason)
    assert result.reason.endswith(f"rashomon replay {result.directory} --cluster local")


@pytest.mark.long
def test_a_finding_in_real_time_offers_the_search_in_virtual_time(tmp_path: Path) -> None:
    require_networks()
    script = f"rm -f journal; {STORE['run']}"
    campaign = write_campaign(tmp_path, {"run": script}, **in_turn({"kill": {"target": "n1"}}), recovery_seconds=5)
    output = rashomon("run", campaign, "--results", tmp_path / "results").output
    assert f"rashomon explore {campaign} --cluster simulated" in output, output

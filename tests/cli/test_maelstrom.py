"""`rashomon maelstrom`: the translation of command lines, the schedule of faults, and a few short runs."""

from __future__ import annotations

import itertools
import json
import os
import shlex
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from click.testing import CliRunner, Result
from inline_snapshot import snapshot

import rashomon
from rashomon.cli.maelstrom.commands import CHALLENGES
from rashomon.cli.maelstrom.flags import VARIANTS_BY_FAULT, usable_variants
from rashomon.cli.main import main
from rashomon.faults.schedule import plan_injections
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.spec.run import RunSpec
from tests.simulation.simulator.programs.support import needs_tracer, write_program
from tests.support.manual import example
from tests.support.programs import program
from tests.support.tiers import first_is_fast


@pytest.fixture(autouse=True)
def isolated_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("node").write_text("#!/bin/sh\n")
    Path("node").chmod(0o755)


@pytest.fixture
def own_temporary_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))  # every command first cleans up after killed runs there


def maelstrom(line: str, *more: str) -> Result:
    return CliRunner().invoke(main, ["maelstrom", *line.split(), *more], prog_name="rashomon")


def cases_of(line: str) -> list[RunSpec]:
    """Return the cases of the YAML that a command prints, as `rashomon run` would load them from another directory."""
    command, _, options = line.partition(" ")
    result = maelstrom(f"{command} --dry-run --bin node {options}")
    assert result.exit_code == 0, result.output
    Path("saved").mkdir(exist_ok=True)
    Path("saved/campaign.yaml").write_text(result.stdout)
    return load_campaign(Path("saved/campaign.yaml"))


@pytest.mark.usefixtures("own_temporary_directory")
class TestTranslation:
    def test_the_defaults_are_maelstroms(self) -> None:
        (case,) = cases_of("test")
        assert (case.workload.name, case.duration_seconds) == ("lin-kv", 60)
        assert case.replica_names == ("n1", "n2", "n3", "n4", "n5")
        assert (case.clients.concurrency, case.clients.rate_per_second, case.clients.timeout_seconds) == (5, 5, 1)
        assert (case.simulation.delay_ms, case.simulation.jitter_ms) == (0, 0)
        assert case.system.options["topology"] == "grid"
        assert not case.nemesis.streams
        assert not case.require

    @pytest.mark.slow
    def test_every_option_reaches_the_campaign(self) -> None:
        cases = cases_of(
            "test --workload=txn-list-append --node-count=3 --concurrency=2n --time-limit 7 --rate 0.5 --latency 20 "
            "--latency-dist uniform --availability 0.9 --consistency-models read-committed,serializable "
            "--key-count 3 --max-txn-length 2 --max-writes-per-key 5 --test-count 2 --seed 8 first node -- --last"
        )
        case, options = cases[0], cases[0].workload.options
        assert [case.seed for case in cases] == [8, 9]
        assert (case.replica_names, case.duration_seconds) == (("n0", "n1", "n2"), 7)
        assert (case.clients.concurrency, case.clients.rate_per_second, case.require.success_rate) == (6, 0.5, 0.9)
        assert (case.simulation.delay_ms, case.simulation.jitter_ms, case.simulation.distribution) == (0, 40, "uniform")
        assert (options["keys"], options["steps"], options["writes_per_key"]) == (3, 2, 5)
        assert (case.checks.options["isolation"]["level"], options["final_keys"]) == ("serializable", 0)
        assert cases_of("test -w broadcast --topology tree4")[0].system.options["topology"] == "tree4"
        assert case.system.options["args"] == ["first", str(Path("node").absolute()), "--last"]

    @pytest.mark.slow
    @pytest.mark.parametrize(
        ("options", "names"),
        first_is_fast(
            [
                ("--nodes a,b", ("a", "b")),
                ("-n c --nodes b --nodes-file nodes.txt --node d", ("a", "b", "c", "d")),
                ("--nodes a,b --node-count 1", ("n0",)),
            ]
        ),
    )
    def test_names_of_nodes(self, options: str, names: tuple[str, ...]) -> None:
        Path("nodes.txt").write_text("a\n")
        assert cases_of(f"test {options}")[0].replica_names == names

    @pytest.mark.slow
    @needs_tracer
    @pytest.mark.parametrize(
        ("line", "clock"),
        first_is_fast(
            [
                ("test", "virtual"),
                ("test --clock real", "real"),
                ("challenge 2", "real"),
                ("challenge 2 --clock virtual", "virtual"),
            ]
        ),
    )
    def test_the_clock_is_stated_only_on_request(self, line: str, clock: str) -> None:
        system = cases_of(line)[0].system
        assert (system.options["clock"], "clock" in system.stated) == (clock, "--clock" in line)

    @pytest.mark.slow
    def test_a_rate_of_zero_sends_nothing(self) -> None:
        assert cases_of("test --rate 0")[0].clients.idle

    @pytest.mark.slow
    @pytest.mark.parametrize("seconds", first_is_fast([0.1, 1, 3, 20, 60]))
    def test_every_seed_injects_every_fault(self, seconds: float) -> None:
        (case,) = cases_of(f"test --time-limit {seconds} --nemesis {','.join(VARIANTS_BY_FAULT)}")
        for seed in range(30):
            planned = plan_injections(case.nemesis.streams, seconds, seed)
            assert {injection.fault for injection in planned} == set(VARIANTS_BY_FAULT)

    @pytest.mark.slow
    def test_partitions_alternate_with_healing_and_use_all_shapes(self) -> None:
        (case,) = cases_of("test --time-limit 600 --nemesis partition --nemesis-interval 5")
        planned = plan_injections(case.nemesis.streams, 600, seed=1)
        for injection, following in itertools.pairwise(planned):
            assert injection.until_seconds - injection.at_seconds == pytest.approx(5)
            assert 3 <= following.at_seconds - injection.until_seconds <= 7
        shapes = {injection.options["shape"] for injection in planned}
        assert shapes == {"isolate", "minority-third", "random-halves", "ring"}

    @pytest.mark.parametrize(("nodes", "faults"), first_is_fast([(1, 2), (2, 6), (3, 6), (4, 6)]))
    def test_small_clusters_get_the_faults_that_are_possible(self, nodes: int, faults: int) -> None:
        possible = [fault for fault in VARIANTS_BY_FAULT if usable_variants(fault, nodes)]
        (case,) = cases_of(f"test --node-count {nodes} --nemesis {','.join(possible)}")
        assert len(case.allowed_faults) == faults

    @pytest.mark.slow
    @pytest.mark.parametrize("flags", ["--key-count 2", "--nemesis partition --node-count 1", "--topology line"])
    def test_a_setting_that_the_test_would_lack_is_rejected(self, flags: str) -> None:
        result = maelstrom(f"test --dry-run --bin node -w echo {flags}")
        assert (result.exit_code, "has no effect" in result.stderr) == (3, True)

    @pytest.mark.slow
    def test_options_that_cannot_affect_the_test_get_a_remark(self) -> None:
        line = "test --dry-run --bin node -w echo --node-count 2 --no-ssh --password secret"
        result = maelstrom(f"{line} --nemesis partition kill")
        assert (result.exit_code, "secret" in result.output) == (0, False)
        assert result.stderr == snapshot("""\
rashomon: ignoring --password, --no-ssh: nodes are processes on this machine, without SSH
rashomon: `kill` is passed to the program as an argument: to inject it, write `--nemesis partition,kill`
""")

    @pytest.mark.parametrize("dashes", ["\N{EN DASH}-", "\N{EM DASH}", "-\N{EN DASH}", "\N{MINUS SIGN}" * 2])
    @pytest.mark.parametrize("command", ["test", "challenge 6c"])
    def test_a_typographic_dash_is_named(self, command: str, dashes: str) -> None:
        result = maelstrom(f"{command} --bin node {dashes}runs 2")
        assert result.exit_code == 3
        assert f"U+{ord(dashes.strip('-')[0]):04X}" in result.output
        assert "type `--runs`" in result.output

    @pytest.mark.slow
    def test_the_program_can_get_a_typographic_dash(self) -> None:
        assert cases_of("test -- \N{EN DASH}x")[0].system.options["args"] == ["\N{EN DASH}x"]

    def test_bad_input_is_rejected_before_anything_is_written(self) -> None:
        lines = [
            "test --bin node \N{EN DASH}-nemesis partition",
            "test --bin node -w brodcast",
            "test --bin node --nemesis partition,loss",
            "test --bin node --concurrency n2",
            "test --bin node --concurrency 50n",
            "test --bin node --availability 90",
            "test --bin node --rate nan",
            "test --bin node --nodes a,a",
            "test --bin node --nodes-file missing",
            "test --bin node -w txn-rw-register --consistency-models read-comitted",
            "test --bin node -w txn-rw-register --max-txn-length 5000",
            "challenge 3 --bin node",
            "challenge 7 --bin node",
            "challenge 3d",
            "tset",
        ]
        results = [maelstrom(line) for line in lines]
        assert {result.exit_code for result in results} == {3}
        assert "".join(result.output for result in results) == snapshot("""\
rashomon: `–-nemesis` is not an option, because it has the character – (en dash, U+2013) in place of a hyphen, probably from a web page: type `--nemesis` instead
rashomon: --workload: unknown workload 'brodcast': did you mean 'broadcast'?
rashomon: --nemesis: unknown fault 'loss': did you mean 'message-loss'?
rashomon: --concurrency n2: give a number of clients such as 10, or a number per node such as 2n
rashomon: --concurrency: 250 clients are too many: use at most 200
rashomon: --availability 90: give `total`, or a fraction from 0 to 1 such as 0.99
rashomon: invalid value for '--rate': nan is not a number: see `rashomon maelstrom test --help`
rashomon: two replicas are named 'a': give each replica its own name
rashomon: --nodes-file missing: cannot be read (No such file or directory): name an existing file
rashomon: --consistency-models: unknown consistency model 'read-comitted': did you mean 'read-committed'?
rashomon: --max-txn-length: input should be less than or equal to 1000
rashomon: challenge 3 has several parts: name one of 3a, 3b, 3c, 3d, 3e
rashomon: unknown challenge '7': name one of 1, 2, 3a, 3b, 3c, 3d, 3e, 4, 5a, 5b, 5c, 6a, 6b, 6c
rashomon: challenge 3d needs your program: add `--bin PROGRAM`
rashomon: unknown subcommand 'tset': did you mean 'test'?
""")
        assert not Path("results").exists()

    @pytest.mark.parametrize("name", first_is_fast(CHALLENGES))
    def test_every_challenge_is_a_campaign_and_is_listed(self, name: str) -> None:
        challenge = CHALLENGES[name]
        cases = cases_of(f"challenge {name}")
        assert [case.seed for case in cases] == [1, 2, 3] * len(challenge.command_lines)
        assert all(getattr(cases[0].require, key) == limit for key, limit in challenge.goals.items())
        assert all(line in maelstrom("challenge").output for line in challenge.command_lines)

    @pytest.mark.slow
    def test_only_the_second_test_of_6b_has_partitions_and_needs_availability(self) -> None:
        cases = cases_of("challenge 6B --runs 1")
        assert [(case.allowed_faults, case.require.success_rate) for case in cases] == [
            (set(), None),
            ({"partition"}, 1),
        ]

    @pytest.mark.slow
    def test_serve_uses_maelstroms_port(self, monkeypatch: pytest.MonkeyPatch) -> None:
        ports = []
        monkeypatch.setattr("rashomon.home.server.serve_app", lambda app, port, show: ports.append(port))
        assert [maelstrom(line).exit_code for line in ("serve", "serve -p 9000 -b 0.0.0.0")] == [0, 0]
        assert ports == [8080, 9000]


@pytest.mark.long
def test_the_terminal_the_report_and_json_have_the_same_figures() -> None:
    line = "test -w broadcast --node-count 3 --topology line --time-limit 0.5 --quiet-seconds 0.5 --rate 40 --seed 1"
    result = maelstrom(f"{line} -v --json --log-net-send --log-net-recv --bin", *program("go/flood"))
    document = json.loads(result.stdout)
    (run,) = document["runs"]
    figures, operations = run["figures"], run["operations"]
    assert (result.exit_code, document["verdict"]) == (0, "valid")
    assert figures["msg-count"]["servers"] == 2 * figures["stable-count"] > 0
    assert figures["msgs-per-op"]["servers"] == figures["msg-count"]["servers"] / operations["ok"]
    for text in (result.stderr, Path(run["report"]).read_text("utf-8")):
        assert f"{figures['msgs-per-op']['servers']:.2f}" in text.partition("msgs-per-op")[2][:30]
        assert f"{figures['stable-latencies']['0.5']:.0f} ms" in text.partition("stable-latencies")[2][:30]
    for kind in ("send", "recv"):
        assert sum(line.startswith(f"{kind} ") for line in result.stderr.splitlines()) == figures["msg-count"]["all"]
    assert [case.case for case in load_campaign(Path(document["campaign_file"]))] == [run["case"]]


@pytest.mark.long
@needs_tracer
def test_a_violation_is_shrunk_and_its_replay_command_can_be_pasted() -> None:
    line = (
        "test -w broadcast --node-count 3 --time-limit 4 --rate 110 --nemesis partition --seed 1 --shrink-seconds 600"
    )
    result = maelstrom(
        f"{line} --json --log-net-send --results", "my results", "--bin", *program("c/broadcast", "no-retries")
    )
    document = json.loads(result.stdout)
    (run,), shrunk = document["runs"], document["shrunk"]
    assert (result.exit_code, run["replayable"], shrunk["replayable"]) == (1, True, True)
    assert (shrunk["after"]["operations"], shrunk["after"]["replicas"]) == (1, 2)
    assert shrunk["before"]["operations"] < run["operations"]["ok"] / 2  # shrinking began with a lighter run
    assert shrunk["steps"] and all(text in result.stderr for text in (*shrunk["steps"], shrunk["replay"]))
    assert sum(line.startswith("send ") for line in result.stderr.splitlines()) == run["figures"]["msg-count"]["all"]
    replayed = CliRunner().invoke(main, shlex.split(shrunk["replay"])[1:])
    assert replayed.exit_code == 1 and "history.jsonl is byte-identical" in replayed.output


@pytest.mark.long
@needs_tracer
@pytest.mark.parametrize("clock", ["auto", "real"])
def test_a_violation_at_a_high_rate_is_shrunk_unless_real_time_was_requested(clock: str) -> None:
    line = (
        f"test -w echo --node-count 1 --time-limit 0.2 --rate 600 --seed 1 --shrink-seconds 600 --clock {clock} --json"
    )
    write_program(Path("node"))
    document = json.loads(maelstrom(f"{line} --bin node wrong-echo").stdout)
    assert (document["verdict"], document["runs"][0]["system"]["options"]["clock"]) == ("violation", "real")
    assert (document["shrunk"] and document["shrunk"]["after"]["operations"]) == (1 if clock == "auto" else None)


@pytest.mark.long
@needs_tracer
def test_the_campaign_of_the_manual_runs_from_python() -> None:
    Path("broadcast.py").symlink_to(program("c/broadcast")[0])
    Path("broadcast.yaml").write_text(example("how-to/test-a-maelstrom-program.md", "broadcast.yaml"))
    results = rashomon.run("broadcast.yaml", results="results")
    results.assert_as_expected()
    assert [run.system.options["clock"] for run in results.runs] == ["virtual"] * 2


@pytest.mark.long
def test_a_missed_goal_fails_the_challenge_at_the_first_seed() -> None:
    result = maelstrom("challenge 3e --time-limit 1 --quiet-seconds 1.5 --bin", *program("go/flood"))
    assert result.exit_code == 1
    assert "over the limit of 20 " in result.output
    assert "Skipping the remaining 2 runs." in result.output
    assert result.output.endswith("Challenge 3e (broadcast with few messages) failed: too many messages with seed 1.\n")


@pytest.mark.long
def test_ctrl_c_stops_the_nodes_and_keeps_the_results() -> None:
    Path("node").write_text(f'#!/bin/sh\necho $$ >&2\nexec "{program("node/echo")[0]}"\n')
    line = "maelstrom test -w echo --bin node --node-count 1 --rate 50 --time-limit 600 --runs 3 --log-stderr --log-net-recv"
    command = [sys.executable, "-m", "rashomon", *line.split(), "--clock", "real"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        assert process.stdout is not None
        try:
            pid = int(next(line for line in process.stdout if line.startswith("stderr n0: ")).split()[-1])
            next(line for line in process.stdout if "echo_ok" in line)
        finally:
            process.send_signal(signal.SIGINT)
        output = process.stdout.read()
    assert (process.returncode, "Traceback" in output) == (130, False)
    assert json.loads(Path("results/latest/results.json").read_text("utf-8"))["interrupted"]
    with pytest.raises(ProcessLookupError):
        os.kill(pid, 0)

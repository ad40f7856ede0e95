"""Run directories that come from another person, are truncated, or were written by another version."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner, Result
from inline_snapshot import snapshot

from rashomon.cli.main import main
from rashomon.common.errors import BadInput
from rashomon.harness.runs.replay import compare_runs, read_spec, verify_custom_code
from rashomon.harness.spec.run import FORMAT, CodeFile, NemesisSpec
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.home.server import make_app
from tests.support.sample_run import SampleRun, sample_spec, some_faults
from tests.support.snapshots import message_contains, wording
from tests.support.specs import spec_of
from tests.support.tiers import first_is_fast

CODE = 'print("code from a run folder")\nclass X: pass\n'


@pytest.fixture(autouse=True)
def _nothing_to_clean_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rashomon.harness.clusters.cleanup.clean_up", list)


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    return SampleRun(seconds=2, faults=some_faults()[:1]).write(tmp_path / "results" / "theirs")


def rashomon(*arguments: str | Path) -> Result:
    return CliRunner().invoke(main, [str(argument) for argument in arguments])


def change(directory: Path, *without: str, **keys: object) -> None:
    """Change keys of `run.yaml`, and remove some."""
    data = {**yaml.safe_load((directory / "run.yaml").read_text()), **keys}
    (directory / "run.yaml").write_text(yaml.safe_dump({key: data[key] for key in data.keys() - {*without}}))


@pytest.mark.long
def test_an_incomplete_run_yaml_is_not_replayed(directory: Path) -> None:
    assert read_spec(directory) == sample_spec(seconds=2)
    lines = (directory / "run.yaml").read_text().splitlines(keepends=True)
    for count in range(len(lines)):
        (directory / "run.yaml").write_text("".join(lines[:count]))
        with pytest.raises(BadInput):
            read_spec(directory)
    (directory / "run.yaml").write_text(
        "".join(lines[: next(i for i, line in enumerate(lines) if line.startswith("nemesis:"))])
    )
    result = rashomon("replay", directory)
    assert result.exit_code == 3
    assert snapshot("'nemesis' is missing, so the run can't be repeated") in wording(result.output)
    assert rashomon("check", directory).exit_code == 3


@pytest.mark.slow
@pytest.mark.parametrize("command", ["replay", "shrink"])
@pytest.mark.parametrize(
    ("change_to", "said"),
    [
        ({"system": {"name": "multi-paxos", "options": {"snapshot_every": 0}, "bugs": []}}, "snapshot_every 0"),
        ({"system": {"name": "multi-paxos", "options": {}, "bugs": ["none"]}}, "unknown bug"),
        ({"machine": "nothing"}, snapshot("unknown machine 'nothing'")),
        ({"workload": {"name": "register", "options": {"x": 1}}}, "'x'"),
    ],
)
def test_values_that_no_campaign_could_have_give_a_short_error(
    directory: Path, command: str, change_to: dict[str, Any], said: str
) -> None:
    before = yaml.safe_load((directory / "run.yaml").read_text())
    merged = {
        name: {**before[name], **value} if isinstance(value, dict) else value for name, value in change_to.items()
    }
    change(directory, cluster="simulated", **merged)
    result = rashomon(command, directory)
    assert (result.exit_code, len(result.output.splitlines())) == (3, 1), result.output
    assert said in wording(result.output)


FORMAT_1 = """
campaign: old
cell: primary-backup, once, script
seed: 2
cluster: simulated
replicas: 3
protocol:
  name: primary-backup
  options: {acknowledge: none, suspect_seconds: 0.75, ship_seconds: 0.1}
  flaws: [no-idempotence]
machine: register
workload: {name: once, options: {read: 1.0}}
nemesis:
  name: kill
  streams:
  - choices: [{fault: kill, options: {target: n1}, for_seconds: 2.0, weight: 1.0}]
    every_seconds: null
    first_seconds: 2.0
    at_seconds: null
    moment: {what: append, kind: '', share: 1.0, after_ms: 1.0, rest_seconds: 3.0, hits: doer}
clients: {processes: 4, rate_per_second: 60.0, mode: leader, timeout_seconds: 2.0, attempts: 3}
duration_seconds: 1.0
recovery_seconds: 20.0
minimum_operations: 0
simulation: {delay_ms: 0.2, jitter_ms: 0.3, distribution: exponential, overtaking: 0.0, lost: 0.0, duplicated: 0.0,
  late: 0.0, late_ms: 300, sync_ms: 1.0, clock_offset_seconds: 0.0, clock_drift: 0.0, liveness_seconds: 0.0}
checks: {checkers: [linearizable, script, invariants, totals], time_limit_seconds: 60.0, memory_limit_mb: 1024,
  staleness_limit_ms: null}
expect: valid
explore: {replicas: [3], weather: true, tempo: false, moments: {partition: [siege]}, options: {acknowledge: [all, none]}}
script:
  name: script
  operations:
  - {at_seconds: 0.1, process: 0, replica: n1, f: write, key: k, value: 1, outcome: null, results: null}
  - {at_seconds: 0.3, process: 1, replica: n1, f: read, key: k, value: null, outcome: ok, results: [1]}
  faults: []
  messages: {}
  cues: [{what: ask, number: 1, replica: '', at_seconds: 0.1}, {what: answer, number: 1, replica: '', at_seconds: 0.2}]
"""


@pytest.mark.slow
def test_a_run_of_format_1_opens_with_current_names(tmp_path: Path) -> None:
    directory = tmp_path / "old" / "run"
    directory.mkdir(parents=True)
    (directory / "run.yaml").write_text(FORMAT_1)
    spec = read_spec(directory)
    assert (spec.case, spec.machine, spec.workload.name) == (
        snapshot("primary-backup, once, script"),
        "write-once",
        "write-once",
    )
    options = {"replication": "async", "failure_timeout_seconds": 0.75, "replication_interval_seconds": 0.1}
    assert (spec.system.options, spec.system.bugs) == (options, ["no-idempotence"])
    trigger = spec.nemesis.streams[0].trigger
    assert trigger is not None and (trigger.event, trigger.hits, trigger.cooldown_seconds) == ("append", "replica", 3)
    assert spec.clients.concurrency == 4 and spec.checks.checkers == ["linearizable", "scenario", "invariants", "queue"]
    assert spec.explore is not None and spec.explore.triggers == {"partition": ["isolate-leader"]}
    assert (spec.explore.network, spec.explore.timeouts) == (True, False)
    assert spec.explore.options == {"replication": ["sync", "async"]}
    assert spec.scenario is not None and [step.event for step in spec.scenario.order] == ["invoke", "complete"]


def test_a_scenario_of_format_1_is_checked_and_repeated(tmp_path: Path) -> None:
    directory = tmp_path / "old" / "run"
    directory.mkdir(parents=True)
    (directory / "run.yaml").write_text(FORMAT_1.replace(", totals", ""))
    history = [
        {"time": 100, "type": "invoke", "process": 0, "f": "write", "key": "k", "value": 1, "replica": "n1"},
        {
            "time": 200,
            "type": "ok",
            "process": 0,
            "f": "write",
            "key": "k",
            "value": 1,
            "replica": "n1",
            "result": True,
        },
        {"time": 300, "type": "invoke", "process": 1, "f": "read", "key": "k", "value": None, "replica": "n1"},
        {"time": 400, "type": "ok", "process": 1, "f": "read", "key": "k", "value": None, "replica": "n1", "result": 1},
        {"time": 500, "type": "info", "process": "harness", "f": "witness", "value": "no law was broken"},
    ]
    lines = [json.dumps({"index": index, **event}) for index, event in enumerate(history)]
    (directory / "history.jsonl").write_text("\n".join(lines) + "\n")
    checked = rashomon("check", directory)
    assert (checked.exit_code, snapshot("valid (invariants): no law was broken") in wording(checked.output)) == (
        0,
        True,
    ), checked.output
    assert "warning" not in checked.output
    assert rashomon("report", directory).exit_code == 0
    repeated = rashomon("replay", directory, "--results", tmp_path)
    assert (repeated.exit_code, snapshot("2 operations in all") in wording(repeated.output)) == (0, True), (
        repeated.output
    )


@pytest.mark.slow
def test_earlier_formats_are_checked_but_their_simulations_are_not_repeated(directory: Path) -> None:
    change(directory, "format", "code", "simulation")
    assert rashomon("check", directory).exit_code == 0
    assert rashomon("report", directory).exit_code == 0
    change(directory, cluster="simulated")
    result = rashomon("replay", directory)
    assert (result.exit_code, snapshot("recorded this simulated run") in wording(result.output)) == (3, True)
    change(directory, format=FORMAT + 1)
    assert "update Rashomon" in rashomon("check", directory).output


@pytest.mark.long
def test_a_run_differs_from_one_with_other_injections(directory: Path, tmp_path: Path) -> None:
    """Even if both `run.yaml` plan the same: what counts is what was done."""
    other = SampleRun(seconds=5).write(tmp_path / "other")
    for path in (directory, other):
        change(path, nemesis=NemesisSpec().model_dump(), duration_seconds=5.0)
    comparison = compare_runs(directory, other)
    assert not comparison.same
    assert snapshot("partition #1 was injected in only one of the runs") in wording(comparison.sentences)


@pytest.mark.long
@pytest.mark.parametrize("command", ["check", "report", "replay", "shrink"])
def test_code_in_a_directory_is_not_run(directory: Path, command: str) -> None:
    (directory / "evil.py").write_text(CODE)
    evil = "results.theirs.evil:X"
    change(
        directory,
        workload={"name": evil, "options": {}, "stated": []},
        system={"name": evil, "options": {}, "stated": [], "bugs": []},
    )
    environment = {**os.environ, "PYTHONPATH": "."}
    call = [sys.executable, "-m", "rashomon.cli.main", command, "results/theirs"]
    result = subprocess.run(call, cwd=directory.parent.parent, env=environment, capture_output=True, text=True)
    assert "code from a run folder" not in result.stdout
    assert "Traceback" not in result.stderr
    assert result.returncode == (0 if command == "report" else 3)
    assert command == "report" or "add --trust" in result.stderr


@pytest.mark.slow
def test_code_is_run_if_it_is_the_same_as_before(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(tmp_path)
    module = tmp_path / "of_my_own.py"
    module.write_text(CODE)
    directory = tmp_path / "run"
    directory.mkdir()
    spec = sample_spec()
    spec = spec.model_copy(update={"workload": spec.workload.model_copy(update={"name": "of_my_own:X"})})
    spec.save(directory / "run.yaml")
    spec = read_spec(directory)
    verify_custom_code(spec, directory, spec.external_code_names())
    module.write_text(CODE + "# changed\n")
    with pytest.raises(BadInput, check=message_contains(snapshot("is a different file or has changed"))):
        verify_custom_code(spec, directory, spec.external_code_names())
    assert "of_my_own" not in sys.modules


OWN_WORKLOAD = """
from rashomon import Workload

class Reads(Workload):
    name, summary, machine, model, checkers = "reads", "", "kv", "register", ("linearizable",)

    def plan(self, process, number):
        return {"f": "read", "key": "k", "value": None}
"""


@pytest.mark.long
def test_own_classes_are_found_next_to_the_campaign_and_later_where_they_were(tmp_path: Path) -> None:
    """From another directory, the classes load without --trust only if unchanged. `check`, `replay` and `shrink` agree."""

    def call(*arguments: str) -> subprocess.CompletedProcess[str]:
        script = [sys.executable, "-P", "-c", "from rashomon.cli.main import main; main()"]
        return subprocess.run([*script, *arguments], cwd=tmp_path, capture_output=True, text=True)

    (tmp_path / "mine").mkdir()
    (tmp_path / "mine" / "of_mine.py").write_text(OWN_WORKLOAD)
    campaign = "{cluster: simulated, systems: raft, replicas: 3, duration_seconds: 1, clients: {rate_per_second: 99}"
    (tmp_path / "mine" / "own.yaml").write_text(f"{campaign}, workloads: 'of_mine:Reads'}}")
    ran = call("run", "mine/own.yaml")
    assert ran.returncode == 0, ran.stderr
    for command in ("check", "replay"):
        result = call(command, "results/latest")
        assert result.returncode == 0, result.stderr
    assert snapshot("nothing to shrink") in wording(call("shrink", "results/latest").stderr)
    (tmp_path / "mine" / "of_mine.py").write_text(OWN_WORKLOAD + "# changed")
    for command in ("check", "replay", "shrink"):
        result = call(command, "results/latest")
        assert (result.returncode, "add --trust" in result.stderr) == (3, True), result.stderr
    assert call("check", "results/latest", "--trust").returncode == 0


@pytest.mark.slow
@pytest.mark.parametrize("trust", first_is_fast([[], ["--trust"]]))
def test_an_object_that_is_not_a_workload_is_not_called(directory: Path, trust: list[str]) -> None:
    """Also if it is a file that the reader has, and `run.yaml` knows it."""
    name = "tests.support.waiting:wait_for"
    spec = sample_spec(seconds=2)
    workload = spec.workload.model_copy(update={"name": name, "options": {}})
    spec.model_copy(update={"workload": workload}).save(directory / "run.yaml")
    result = rashomon("check", directory, *trust)
    assert result.exit_code == 3 and f"{name} is not a workload: name a model with --model" in result.output


@pytest.mark.slow
@pytest.mark.parametrize("name", ["logs/x.log", "history.jsonl", "run.yaml", "report.html", "sub/anything"])
@pytest.mark.parametrize("target", ["/etc/passwd", "/dev/zero", "../../secret", "/etc"])
def test_links_out_of_a_directory_are_rejected(directory: Path, name: str, target: str) -> None:
    (directory / name).parent.mkdir(exist_ok=True)
    (directory / name).unlink(missing_ok=True)
    (directory / name).symlink_to(target)
    for command in ("check", "report", "replay"):
        result = rashomon(command, directory)
        assert result.exit_code == 3, command
        assert len(result.output.splitlines()) == 1
    client = make_app(directory.parent).test_client()
    assert client.get(f"/theirs/{name}").status_code == 404
    assert client.get(f"/theirs/{name}/passwd").status_code == 404


@pytest.mark.long
def test_a_damaged_trace_leaves_the_report(directory: Path) -> None:
    step = b'{"time":1,"what":"send","replica":"n1","peer":"n2","key":"k","message":{"type":"vote"}}\n'
    for damage in (b"\xff", b'{"time":1}', b'{"time":1,"what":"send","replica":[]}', b"[" * 100_000):
        (directory / "trace.jsonl").write_bytes(step + damage + b"\n" + step)
        assert rashomon("report", directory).exit_code == 0


@pytest.mark.slow
def test_aliases_that_multiply_are_rejected(tmp_path: Path) -> None:
    rows = ["- &a [x, x, x, x, x, x, x, x, x, x]"]
    rows += [f"- &{anchor} [{', '.join([f'*{last}'] * 10)}]" for last, anchor in zip("abcdefg", "bcdefgh", strict=True)]
    bombs = ["systems: [multi-paxos]\nfaults:\n" + "\n".join(rows) + "\n"]
    names = ["a: &a {x: 1}"]
    names += [
        f"{anchor}: &{anchor} {{<<: [{', '.join([f'*{last}'] * 10)}]}}"
        for last, anchor in zip("abcdefghijk", "bcdefghijkl", strict=True)
    ]
    bombs.append("\n".join(names))
    for bomb in bombs:
        file = tmp_path / "bomb.yaml"
        file.write_text(bomb)
        result = rashomon("run", file, "--dry-run")
        assert result.exit_code == 3
        assert snapshot("expand to too many values:") in wording(result.output)
        (tmp_path / "run.yaml").write_text(bomb)
        assert snapshot("expand to too many values:") in wording(rashomon("replay", tmp_path).output)


@pytest.mark.parametrize("is_built_in", [True, False])
def test_only_a_built_in_description_may_have_changed_since_the_run(tmp_path: Path, is_built_in: bool) -> None:
    built_in = (BUILTIN_SYSTEMS_DIRECTORY / "etcd.yaml").resolve()
    system = str(built_in if is_built_in else shutil.copy(built_in, tmp_path))
    spec = spec_of().model_copy(update={"code": {system: CodeFile(path=system, sha256="0" * 64)}})
    with nullcontext() if is_built_in else pytest.raises(BadInput, match="--trust"):
        verify_custom_code(spec, tmp_path / "run", [system])


def test_neither_a_module_nor_a_link_counts_as_a_built_in_description(tmp_path: Path) -> None:
    link = tmp_path / "etcd.yaml"
    link.symlink_to(BUILTIN_SYSTEMS_DIRECTORY / "etcd.yaml")
    for name in ("rashomon.systems.etcd_client:Etcd", str(link)):
        with pytest.raises(BadInput, match="--trust"):
            verify_custom_code(spec_of(), tmp_path, [name])


@pytest.mark.slow
def test_a_run_whose_system_description_is_missing_says_where_copies_are(directory: Path, tmp_path: Path) -> None:
    system = tmp_path / "moved" / "store.yaml"
    change(directory, system={"name": str(system), "options": {}, "stated": [], "bugs": []})
    result = rashomon("replay", directory, "--trust")
    assert result.exit_code == 3
    assert f"copies of its files in {directory / 'system'}: review them, copy them to {system.parent}" in result.output

"""One result of each kind goes through every entry point that can produce it, and through every output. All must agree.

To add a kind of result, add a row to `KINDS`. It changes the keys of a small simulated campaign, or patches the harness.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest
import yaml
from click.testing import CliRunner

import rashomon
from rashomon.api.campaigns import load_cases, make_overrides, split_cases
from rashomon.checking.checkers.result import worst
from rashomon.cli.main import main
from rashomon.cli.replay import _client_bug
from rashomon.faults.fault import Evidence
from rashomon.faults.processes import Kill
from rashomon.harness.report.run_directory import read_results
from rashomon.harness.runs.checked_clients import mark_failed
from rashomon.harness.runs.client_check import CheckedClients, ClientCheck
from rashomon.harness.runs.run import _Run
from rashomon.home.catalog import read_run
from rashomon.pytest_plugin.watched_case import WatchedCase
from tests.support import ROOT

pytestmark = pytest.mark.slow

CAMPAIGN = {
    "name": "ours",
    "cluster": "simulated",
    "systems": "raft",
    "replicas": 1,
    "duration_seconds": 1,
    "clients": {"rate_per_second": 50, "concurrency": 2},
}
VIOLATING = {"checks": {"checkers": ["tests.support.made_up_checkers:AlwaysViolation"]}}
KILLS = {"faults": {"kill": {"at_seconds": [0.5], "for_seconds": 0.1}}, "minimum_operations": 1}
TOO_FEW = {"minimum_operations": 10_000}


def broken(store: str, **keys: Any) -> dict[str, Any]:
    """Return the keys that test a store which misbehaves after a restart."""
    return {
        "systems": f"tests.harness.engine.test_recovery_evidence:{store}",
        "duration_seconds": 2,
        "recovery_seconds": 10,
        "minimum_operations": 10,
        "clients": {"rate_per_second": 40, "mode": "pinned"},
        "faults": {"kill": {"at_seconds": [1.2], "for_seconds": 0.2}},
        "simulation": {"liveness_seconds": 0},
        **keys,
    }


NO_REPLICATION = {"replicas": 3, "faults": "none", "checks": {"checkers": ["staleness"]}}
SLOW_CACHE = {"systems": {"read-only-replicas": {"spread": "pull", "ttl_seconds": 100, "balancer": "none"}}}


def interrupt_before_the_check(monkeypatch: pytest.MonkeyPatch) -> None:
    check = _Run._check
    monkeypatch.setattr(_Run, "_check", lambda run, *others: (run.interrupt.set(), check(run, *others)))


def fail_the_client_check(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ClientCheck, "check_new", lambda _, cases: CheckedClients({cases[0].system.name: "it caches"}))
    monkeypatch.setattr("rashomon.cli.replay._client_bug", lambda spec: "it caches")


def measure_no_effect(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Kill, "verify", lambda *_: Evidence(False, "the replica is still up"))


def fail_the_start(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(run: _Run) -> None:
        raise rashomon.RunFailed("n1 did not start")

    monkeypatch.setattr(_Run, "_workload", fail)


@dataclass(frozen=True)
class Kind:
    status: str
    """The verdict, or `failed`."""
    exit_code: int
    junit: str
    """`passed`, `failure` or `error`."""
    reason: str = ""
    """A part of the reason, which every output must show."""
    keys: dict[str, Any] = field(default_factory=dict)
    patch: Callable[[pytest.MonkeyPatch], None] = lambda monkeypatch: None

    @property
    def verdict(self) -> str:
        return "unknown" if self.status == "failed" else self.status

    @property
    def passes(self) -> bool:
        return self.exit_code == 0


KINDS = {
    "valid": Kind("valid", 0, "passed"),
    "violation": Kind("violation", 1, "failure", keys=VIOLATING),
    "expected violation": Kind("violation", 0, "passed", keys={**VIOLATING, "expect": "violation"}),
    "missed violation": Kind("valid", 1, "failure", keys={"expect": "violation"}),
    "too few operations": Kind("unknown", 2, "error", "operations succeeded", TOO_FEW),
    "expected unknown": Kind("unknown", 0, "passed", "operations succeeded", {**TOO_FEW, "expect": "unknown"}),
    "stays read-only": Kind("unknown", 2, "error", "succeeded again", broken("StaysReadOnly")),
    "final reads fail": Kind("unknown", 2, "error", "no final read", broken("ClientFailsOnOldKeys")),
    "unreadable key": Kind("violation", 1, "failure", "can no longer be read", broken("Restarted")),
    "cache behind": Kind("unknown", 2, "error", "lacked an acknowledged", broken("", **NO_REPLICATION, **SLOW_CACHE)),
    "replica behind": Kind("violation", 1, "failure", keys=broken("NeverReplicates", **NO_REPLICATION)),
    "no fault took effect": Kind("unknown", 2, "error", "no fault", KILLS, measure_no_effect),
    "interrupted": Kind("unknown", 130, "error", "interrupted", patch=interrupt_before_the_check),
    "interrupted, expecting unknown": Kind(
        "unknown", 130, "error", "interrupted", {"expect": "unknown"}, interrupt_before_the_check
    ),
    "interrupted violation": Kind("violation", 1, "failure", "", VIOLATING, interrupt_before_the_check),
    "interrupted expected violation": Kind(
        "violation", 130, "error", "", {**VIOLATING, "expect": "violation"}, interrupt_before_the_check
    ),
    "faulty client": Kind("unknown", 2, "error", "it caches", patch=fail_the_client_check),
    "faulty client, expecting unknown": Kind(
        "unknown", 2, "error", "it caches", {"expect": "unknown"}, fail_the_client_check
    ),
    "failed start": Kind("failed", 4, "error", "n1 did not start", patch=fail_the_start),
    "failed start, expecting unknown": Kind(
        "failed", 4, "error", "n1 did not start", {"expect": "unknown"}, fail_the_start
    ),
}
WITHOUT_CAMPAIGN = [name for name, kind in KINDS.items() if not kind.keys]
"""The kinds that an entry point without a campaign can produce."""


@pytest.fixture
def kind(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Kind:
    chosen = KINDS[request.param]
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("GITHUB_STEP_SUMMARY", raising=False)
    monkeypatch.setenv("COLUMNS", "200")  # a narrow table becomes a list
    Path("ours.yaml").write_text(yaml.safe_dump(CAMPAIGN | chosen.keys))
    chosen.patch(monkeypatch)
    return chosen


def junit_outcome(directory: Path) -> str:
    (case,) = ElementTree.parse(directory / "junit.xml").iter("testcase")
    return next((child.tag for child in case if child.tag in ("failure", "error")), "passed")


def assert_stored_outputs(kind: Kind, has_campaign_files: bool = True) -> Path:
    """Compare the files of the latest run, and the pages that show it, with `kind`. Return the run's directory."""
    directory = Path("results/latest").resolve()
    stored = json.loads((directory / "results.json").read_text("utf-8"))
    assert (stored["verdict"], stored["as_expected"]) == (kind.verdict, kind.passes), stored["reason"]
    assert kind.reason in stored["reason"]
    assert junit_outcome(directory) == kind.junit
    report = (directory / "report.html").read_text("utf-8")
    assert f'<header class="top {kind.verdict}">' in report and kind.reason in report
    assert ('class="expectation met"' in report) == kind.passes
    entry = read_run(directory, directory.name)
    assert (entry.status, entry.as_expected) == (kind.status, kind.passes) and kind.reason in entry.headline
    if has_campaign_files:
        assert junit_outcome(directory.parent) == kind.junit
        index = (directory.parent / "index.html").read_text("utf-8")
        assert ("the only case is as expected" in index) == kind.passes and kind.reason in index
    return directory


def assert_command(kind: Kind, *arguments: str) -> None:
    """Run a command, and compare its exit code, its JSON document, the terminal and the Markdown summary with `kind`."""
    result = CliRunner().invoke(main, arguments)
    assert result.exit_code == kind.exit_code, result.stderr
    document = json.loads(result.stdout)
    for part in (document, *document["runs"]):
        assert (part["verdict"], part["as_expected"]) == (kind.verdict, kind.passes)
    line = re.search(r"^  (valid|violation|unknown|failed)(, as expected)?", result.stderr, re.MULTILINE)
    assert line and (line[1], bool(line[2])) == (kind.status, kind.passes), result.stderr
    assert kind.reason in " ".join(result.stderr.split())
    if arguments[0] != "replay":
        assert re.search(rf"^case +verdict.*\n.+  {kind.status}\b", result.stderr, re.MULTILINE), "the closing table"
    summary = Path(document["summary"]).read_text("utf-8")
    assert ("✅" in summary) == kind.passes and f"| {kind.status}" in summary and kind.reason in summary


def assert_check(verdict: str, *arguments: str) -> None:
    """Compare the exit code, the JSON, the terminal and the report of `rashomon check` with a verdict."""
    result = CliRunner().invoke(main, ["check", *arguments, "--json", "--html", "check.html"])
    assert result.exit_code == ("valid", "violation", "unknown").index(verdict), result.output
    assert worst(check["verdict"] for check in json.loads(result.stdout)) == verdict
    assert f'<header class="top {verdict}">' in Path("check.html").read_text("utf-8")
    printed = CliRunner().invoke(main, ["check", *arguments]).stdout
    assert worst(re.findall(r"^(?:\S+: )?(valid|violation|unknown)\b", printed, re.MULTILINE)) == verdict, printed


def passes(assertion: Callable[[], object]) -> bool:
    with suppress(rashomon.UnexpectedVerdict, rashomon.RunFailed, KeyboardInterrupt):
        assertion()
        return True
    return False


@pytest.mark.long
@pytest.mark.parametrize("kind", KINDS, indirect=True)
def test_run_check_and_replay(kind: Kind) -> None:
    assert_command(kind, "run", "ours.yaml", "--json")
    directory = assert_stored_outputs(kind)
    if kind.status != "failed":  # there is no history
        assert_check(kind.verdict, str(directory), "--trust")
    assert_command(kind, "replay", str(directory), "--trust", "--json")
    assert assert_stored_outputs(kind, has_campaign_files=False) != directory


@pytest.mark.parametrize("kind", KINDS, indirect=True)
def test_the_python_function(kind: Kind) -> None:
    def run() -> None:
        results = rashomon.run("ours.yaml")
        assert bool(results) == results.as_expected == kind.passes and results.runs[0].verdict == kind.verdict
        results.assert_as_expected()

    assert passes(run) == kind.passes
    assert_stored_outputs(kind)


@pytest.mark.parametrize("kind", KINDS, indirect=True)
def test_a_pytest_case_without_an_assertion(kind: Kind) -> None:
    (case,) = split_cases(*load_cases("ours.yaml", Path(), make_overrides(), None, Path("results")), Path("results"))
    watched = WatchedCase(case)
    passes(watched.run)
    assert passes(watched.assert_tested) == kind.passes
    assert_stored_outputs(kind)


@pytest.mark.long
@pytest.mark.parametrize("kind", WITHOUT_CAMPAIGN, indirect=True)
def test_maelstrom(kind: Kind) -> None:
    flags = "test -w unique-ids --node-count 1 --time-limit 0.5 --rate 100 --seed 1 --json --bin"
    program = ROOT / "tests" / "programs" / "python" / "unique_ids.py"
    assert_command(kind, "maelstrom", *flags.split(), sys.executable, "--", str(program))
    assert_stored_outputs(kind)


@pytest.mark.long
@pytest.mark.parametrize("kind", [*WITHOUT_CAMPAIGN, "violation"], indirect=True)
def test_an_interactive_cluster(kind: Kind) -> None:
    def run() -> None:
        with rashomon.cluster("raft", replicas=1, **kind.keys) as cluster:
            client = cluster.client(retry_seconds=30)
            client.write("x", 1)
            client.read("x")
            result = cluster.check()
        assert (bool(result), result.verdict) == (kind.passes, kind.verdict)
        result.assert_valid()

    assert passes(run) == kind.passes
    assert_stored_outputs(kind, has_campaign_files=False)


@pytest.mark.parametrize(("read", "verdict"), [(1, "valid"), (2, "violation"), (KeyError("x"), "unknown")])
def test_a_history_without_a_run(read: object, verdict: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    recorder = rashomon.Recorder()
    recorder.operation("write", key="x", value=1).ok()
    with suppress(KeyError), recorder.operation("read", key="x") as operation:
        if isinstance(read, KeyError):
            raise read
        operation.result = read
    recorder.save("history.jsonl")
    for result in (recorder.check("register"), rashomon.check("history.jsonl", "register")):
        assert (result.verdict, bool(result), passes(result.assert_valid)) == (verdict, *[verdict == "valid"] * 2)
    assert_check(verdict, "history.jsonl", "--model", "register")


@pytest.mark.long
@pytest.mark.parametrize("kind", ["valid"], indirect=True)
def test_an_interrupted_run_that_an_earlier_version_called_valid_does_not_pass(kind: Kind) -> None:
    (run,) = rashomon.run("ours.yaml").runs
    (run.directory / "results.json").write_text(json.dumps({**run.as_json(), "interrupted": True}))
    stored = read_results(run.directory, [])
    assert (stored.verdict, stored.as_expected, stored.rests_on) == ("unknown", False, None)
    assert "interrupted" in read_run(run.directory, "run").headline


def test_a_replay_knows_that_the_client_failed_its_check(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rashomon.harness.runs.checked_clients.state_directory", lambda: tmp_path)
    (spec,), _ = load_cases({"systems": "etcd"}, tmp_path, make_overrides(), None, tmp_path)
    assert _client_bug(spec) is None
    mark_failed(spec.system.name, spec.workload, "it caches")
    assert _client_bug(spec) == "it caches"

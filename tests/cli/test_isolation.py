"""`rashomon isolation` rejects systems without transactions. `tests/studies/end_to_end/test_isolation.py` tests real databases."""

from __future__ import annotations

import io
from pathlib import Path

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot
from rich.console import Console

from rashomon.checking.history.scenes import SceneReport
from rashomon.cli.isolation import _conclude, _print
from rashomon.cli.main import main
from rashomon.common.errors import EXIT_BAD_INPUT
from rashomon.studies.interleavings import ANOMALIES, LevelResult
from tests.support.snapshots import wording

HTTP = 'http: {port: 80, operations: {read: {request: "GET /{key}", result: ""}}}'


@pytest.mark.parametrize(
    ("system", "sentence"),
    [
        ("raft", snapshot("raft is not a database: give a URL such as postgresql://USER@HOST/DATABASE")),
        ("etcd", snapshot("Etcd has no method `transaction(self, steps)`")),
        ("http.yaml", snapshot("`http` of http.yaml has no method `transaction(self, steps)`")),
        ("missing.yaml", snapshot("cannot read the system")),
    ],
)
def test_a_system_without_transactions_is_rejected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, system: str, sentence: str
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("http.yaml").write_text(f"run: sleep 1\n{HTTP}\n")
    result = CliRunner().invoke(main, ["isolation", system])
    assert result.exit_code == EXIT_BAD_INPUT
    assert sentence in wording(result.output)


def test_four_levels_fit_into_a_terminal_of_80_columns() -> None:
    names = ["read uncommitted", "read committed", "repeatable read", "serializable"]
    levels = [LevelResult(name, {anomaly.symbol: "reads only" for anomaly in ANOMALIES}) for name in names]
    terminal = Console(file=io.StringIO(), width=80)
    _print(terminal, [*levels, LevelResult("snapshot", {}, "syntax error")], {})
    output = terminal.file.getvalue()
    assert "…" not in output
    assert "serializable" in output
    assert output.count("reads only") == 4 * len(ANOMALIES) + 1
    assert snapshot("The database rejects the level snapshot: syntax error") in wording(output)


@pytest.mark.parametrize(("handling", "exit_code"), [("reads only", 0), ("unknown", 2), ("not tried", 2)])
def test_a_level_without_a_conclusive_test_is_unknown(handling: str, exit_code: int) -> None:
    level = LevelResult("serializable", {anomaly.symbol: handling for anomaly in ANOMALIES})
    assert _conclude([level]).exit_code == exit_code


@pytest.mark.parametrize(("conclusive", "error", "exit_code"), [(5, "", 0), (0, "", 2), (5, "the server is gone", 2)])
def test_generated_scenes_pass_only_with_commits_and_without_an_error(
    conclusive: int, error: str, exit_code: int
) -> None:
    report = SceneReport("serializable", "serializable", scenes=9, conclusive=conclusive, error=error)
    assert _conclude([], [report]).exit_code == exit_code


@pytest.mark.parametrize("requirement", ["serializable", "snapshot=serializable", "serializable=fast"])
def test_a_requirement_needs_an_sql_level_and_a_model(requirement: str) -> None:
    result = CliRunner().invoke(main, ["isolation", "mariadb", "--require", requirement])
    assert result.exit_code == EXIT_BAD_INPUT
    assert "repeatable-read=snapshot-isolation" in result.output


@pytest.mark.parametrize(
    ("possible", "model", "exit_code"),
    [
        ("P4", "cursor-stability", 1),
        ("P4", "read-committed", 0),
        ("G1a", "strong-session-read-committed", 1),
        ("G1a", "read-uncommitted", 0),
        ("G-single", "causal", 1),
        ("G2-item", "parallel-snapshot-isolation", 0),
    ],
)
def test_the_fixed_scenes_decide_a_weak_requirement(possible: str, model: str, exit_code: int) -> None:
    level = LevelResult("read committed", {anomaly.symbol: "hides" for anomaly in ANOMALIES} | {possible: "possible"})
    assert _conclude([level], requirements={"read committed": model}).exit_code == exit_code
    assert _conclude([level], requirements={"serializable": model}).exit_code == 0

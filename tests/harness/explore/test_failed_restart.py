"""A search spends no runs on the restart that `rashomon init` has seen to fail. No replicas are started."""

from __future__ import annotations

from pathlib import Path

import pytest

from rashomon.harness.explore.real.consistency import excluded_kinds
from rashomon.harness.explore.real.plan import Plan
from rashomon.harness.explore.real.subject import make_subjects
from rashomon.harness.report.consistency import TableBuilder
from rashomon.harness.run_result import Damage
from rashomon.harness.systems.start_lines.lines import FailedRestart
from tests.support.start_lines import describe_operated_store


@pytest.mark.slow
@pytest.mark.parametrize(
    ("after", "target", "left", "open_kinds"),
    [
        (["restart", "kill"], "one", set(), {"crash", "power loss", "restart"}),
        (["restart", "kill"], "all", {("kill", False)}, {"crash", "power loss", "restart"}),
        (["restart"], "one", {("kill", False), ("kill", True)}, {"restart"}),
    ],
)
def test_only_the_faults_that_cause_the_failure_are_left_out(
    tmp_path: Path, after: list[str], target: str, left: set[tuple[str, bool]], open_kinds: set[str]
) -> None:
    failure = {"after": after, "target": target, "error": "sealed"}
    path = describe_operated_store(tmp_path, "8001 one", "8002 two", "8003 three", failed_restart=failure)
    (subject,) = make_subjects([{"systems": str(path), "workloads": "register"}])
    plan = Plan(subject, seed=1)
    faults = [fault for run in plan.first_pass(["register"]) for fault in run.choice.named_faults]
    assert {(name, options.get("target") == "all") for name, options in faults if name in ("kill", "restart")} == left
    assert any(name == "partition" for name, _ in faults)
    assert {kind for kind, reason in excluded_kinds(plan).items() if "(sealed)" in reason} == open_kinds


def test_the_cells_of_those_faults_are_unknown() -> None:
    builder = TableBuilder("kv", {"crash", "pause"}, {"crash": "It is sealed."}, ["crash"])
    builder.add_finding(
        "finding 1", Damage(guarantee="writes are kept", anomaly="lost write", faults=["network"]), "run"
    )
    table = builder.build()
    assert table and [cell.state for cell in table.rows[0].cells] == ["violated", "not tested", "unknown"]


@pytest.mark.parametrize(
    ("error", "same"),
    [("12:00 no lock", "13:05 no lock"), ("lock", "lock"), ("E503", "code E503"), ("сбой 1", "сбой 2")],
)
def test_only_the_same_error_is_known(error: str, same: str) -> None:
    failure = FailedRestart(after=["kill"], target="one", exits=True, error=error)
    assert failure.is_in(f"starting\n{same}\n")
    assert not failure.is_in("panic: bad block")

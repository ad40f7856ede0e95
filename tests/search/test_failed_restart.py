"""A search spends no runs on the restart that `rashomon init` has seen to fail. No replicas are started."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from rashomon.harness.diagnosis.consistency import TableBuilder
from rashomon.harness.diagnosis.held_rules import DECIDED, REACHED_DATA, TRACKED_FILES, HeldRule
from rashomon.harness.run_result import Damage, GuaranteeTest, RunGuarantees
from rashomon.harness.systems.start_lines.lines import FailedRestart
from rashomon.search.real.consistency import excluded_kinds
from rashomon.search.real.plan import Plan
from rashomon.search.real.resume import new_state
from rashomon.search.real.search import Search
from rashomon.search.real.state import Run
from rashomon.search.real.subject import make_subjects
from tests.support.consistency_tables import tally_of
from tests.support.search_runs import (
    STORE,
    no_required_kinds,  # noqa: F401
)
from tests.support.start_lines import describe_operated_store


@pytest.mark.long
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


def finished_search(path: Path, *tests: GuaranteeTest, **keys: Any) -> Search:
    """Return a search whose only run was valid."""
    subjects = make_subjects([{"name": "store", "systems": str(path), "workloads": "register", **keys}])
    search = Search(subjects, new_state(subjects, 1))
    guarantees = RunGuarantees(tests=list(tests))
    search.state.runs.append(
        Run(subject=0, purpose="shape", case="", verdict="valid", reason="", folder="", guarantees=guarantees)
    )
    return search


@pytest.mark.long
@pytest.mark.parametrize(
    ("target", "keys", "untested"),
    [
        ("one", {}, "crash, power loss and restart"),
        ("all", {}, "crash, power loss and restart"),
        ("one", {"faults": ["partition", {"kill": {"target": "leader"}}]}, "crash"),
        ("all", {"faults": ["partition", {"kill": {"power": True}}]}, "power loss"),
        ("all", {"faults": ["partition", {"kill": {"target": "one"}}]}, None),
        ("one", {"faults": ["partition", "pause"]}, None),
    ],
)
@pytest.mark.usefixtures("no_required_kinds")
def test_a_search_is_unknown_unless_the_user_has_left_those_faults_out(
    tmp_path: Path, target: str, keys: dict[str, Any], untested: str | None
) -> None:
    failure = {"after": ["restart", "kill"], "target": target, "error": "sealed"}
    path = describe_operated_store(tmp_path, "8001 one", "8002 two", "8003 three", failed_restart=failure)
    outcome = finished_search(path, **keys).outcome()
    assert outcome.exit_code == (2 if untested else 0)
    if untested:
        reason = outcome.tallies[0].reason
        assert reason.startswith(f"the search could not test {untested}. ")
        assert "(sealed)" in reason and "`faults: [partition, pause]`" in reason


@pytest.mark.long
@pytest.mark.parametrize(("rule", "exit_code"), [(TRACKED_FILES, 2), (DECIDED, 2), (REACHED_DATA, 0)])
@pytest.mark.usefixtures("no_required_kinds")
def test_a_search_is_unknown_if_no_run_could_decide_a_kind_of_fault(rule: HeldRule, exit_code: int) -> None:
    undecided = GuaranteeTest(guarantee="writes are kept", faults="power loss", reason=rule.name)
    assert finished_search(STORE, undecided).outcome().exit_code == exit_code
    held = replace(undecided, outcome="held", reason="")
    assert finished_search(STORE, undecided, held).outcome().exit_code == 0


def test_the_cells_of_those_faults_are_empty_and_have_the_reason() -> None:
    builder = TableBuilder("kv", {"crash", "pause"}, {"crash": "It is sealed."})
    builder.add_finding(
        "finding 1", Damage(guarantee="writes are kept", anomaly="lost write", faults=["network"]), "run"
    )
    table = builder.build(tally_of("violation"))
    assert table and table.columns == ["network"]
    assert table.notes == ("All guarantees under crash: It is sealed.",)


@pytest.mark.parametrize(
    ("error", "same"),
    [("12:00 no lock", "13:05 no lock"), ("lock", "lock"), ("E503", "code E503"), ("сбой 1", "сбой 2")],
)
def test_only_the_same_error_is_known(error: str, same: str) -> None:
    failure = FailedRestart(after=["kill"], target="one", exits=True, error=error)
    assert failure.is_in(f"starting\n{same}\n")
    assert not failure.is_in("panic: bad block")

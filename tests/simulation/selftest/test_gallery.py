"""Operations cost what theory predicts, and the runs of the last self-test have the same findings again."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from docs.tools.parts import formula
from rashomon.node.protocols import PROTOCOLS
from rashomon.simulation.selftest.cases import cases
from rashomon.simulation.selftest.selftest import selftest_run
from rashomon.simulation.selftest.table import SelftestRow, read
from rashomon.studies.cost import Cost, measure_cost, variants_of
from tests.support import selftest_results

COSTS: list[tuple[str, dict[str, Any], str, str, int]] = [
    # protocol, options, operation, messages, message delays
    ("primary-backup", {}, "write", "2(n-1)", 4),
    ("primary-backup", {}, "read", "0", 2),
    ("primary-backup", {"replication": "async"}, "write", "2(n-1)", 2),
    ("log-shipping", {}, "write", "2(n-1)", 4),
    ("two-phase-commit", {}, "write", "3(n-1)", 4),
    ("naive-two-phase", {}, "write", "3(n-1)", 4),
    ("paxos", {}, "write", "5(n-1)", 6),
    ("multi-paxos", {}, "write", "3(n-1)", 4),
    ("raft", {}, "write", "2(n-1)", 4),
    ("raft", {}, "read", "2(n-1)", 4),
    ("leased-primary", {}, "write", "2(n-1)", 4),
    ("leased-primary", {}, "read", "0", 2),
    ("quorum", {}, "read", "2(n-1)", 4),
]


@pytest.mark.long
@pytest.mark.parametrize(("protocol", "options", "function", "messages", "delays"), COSTS, ids=str)
def test_an_operation_costs_what_theory_predicts(
    protocol: str, options: dict[str, Any], function: str, messages: str, delays: int
) -> None:
    (variant,) = [variant for variant in variants_of([protocol]) if variant.options == options]
    costs = {replicas: measure_cost(variant, function, replicas) for replicas in (3, 5)}
    assert formula(costs) == messages
    assert {cost.delays for cost in costs.values()} == {delays}


@pytest.mark.parametrize(
    ("few", "many", "text"),
    [
        (0, 0, "0"),
        (2, 4, "n-1"),
        (4, 8, "2(n-1)"),
        (10, 18, "4(n-1) + 2"),
        (3, 3, "3"),
        (2, 5, "2 of 3, 5 of 5"),
    ],
)
def test_messages_as_a_function_of_the_number_of_replicas(few: int, many: int, text: str) -> None:
    assert formula({3: Cost({"a": few}, 4), 5: Cost({"a": many}, 4)}) == text


@pytest.mark.slow
def test_the_stored_results_have_every_case_of_the_selftest() -> None:
    rows = [(row.sort, row.title) for row in read(selftest_results.TABLE).rows]
    assert rows == [(case.sort, case.title) for case in cases()], (
        "run a new self-test: see tests/support/selftest_results.py"
    )


@pytest.mark.long
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_runs_of_the_last_selftest_have_the_same_findings_again(protocol: str) -> None:
    specs = {(case.sort, case.title): case.spec for case in cases([protocol])}
    for row in read(selftest_results.TABLE).rows:
        if row.protocol == protocol:
            result = selftest_run(specs[row.sort, row.title], row.seed or 1)
            found = {finding.kind.checker for finding in result.findings}
            assert found == set(row.by), (
                f"{row.title}: run `rashomon selftest --system {protocol}`: see tests/support/selftest_results.py"
            )


@pytest.mark.slow
def test_rows_of_a_new_selftest_replace_the_kept_ones() -> None:
    found = ("linearizable: stale read", "linearizable: lost write", "invariants: a term never goes back")
    old, new = (
        SelftestRow("raft", "raft", "bug", "votes-twice", "violation", runs, 1.0, by=found, folder="x")
        for runs in (10, 20)
    )
    other = SelftestRow("paxos", "paxos", "correct", "", "valid", 30, 1.0)
    removed = SelftestRow("raft", "raft", "bug", "a bug that was removed", "valid", 5, 1.0)
    short = replace(new, by=("linearizable", "invariants"), folder=None)
    assert selftest_results.merge_rows([old, removed], [other, new]) == (short, other)

"""Adds the SQL of each transaction to the proofs of a run."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.harness.checkers.isolation.sql_runs import PARTS
from rashomon.harness.checkers.result import CheckResult
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system


def add_statements(spec: RunSpec, checks: Sequence[CheckResult]) -> None:
    findings = [
        finding for check in checks if PARTS in check.statistics for finding in (*check.findings, *check.allowed)
    ]
    if findings and (client := make_system(spec.system.name).client_interface):
        for operation in (operation for finding in findings for operation in finding.operations):
            operation["statements"] = client.statements(spec.system.options, operation)

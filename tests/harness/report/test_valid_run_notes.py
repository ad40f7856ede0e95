"""Notes in the report of a valid run: anomalies that its isolation level allows, and replicas that never recovered."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.cli.output.terminal import console
from rashomon.cli.output.verdict import print_verdict
from rashomon.harness.report import make_report
from rashomon.harness.report.run_directory import read_results
from rashomon.harness.runs.results import RunRecord, write_results
from tests.support.snapshots import wording
from tests.support.specs import spec_of

TRANSACTION = {"process": 3, "f": "transaction", "value": [["w", "left", 1]], "type": "ok", "call": 1, "return": 2}
SKEW = Finding("isolation", "write skew", "T1 and T2 missed each other's writes", None, [TRANSACTION])
CHECKS = [
    CheckResult("isolation", "valid", "snapshot isolation", allowed=[SKEW]),
    CheckResult("liveness", "valid", "it recovered", statistics={"silent_replicas": ["n3"]}),
]


@pytest.mark.slow
def test_both_are_in_the_results_the_summary_and_the_report(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write_results(RunRecord(spec_of(minimum_operations=0), tmp_path, datetime.now(UTC), checks=CHECKS).results())
    results = json.loads((tmp_path / "results.json").read_text())
    assert (results["verdict"], results["findings_total"], results["silent_replicas"]) == ("valid", 0, ["n3"])
    assert results["checks"][0]["allowed"][0]["anomaly"] == "write skew"

    print_verdict(console(), read_results(tmp_path, []))
    summary = capsys.readouterr().out
    assert snapshot("n3 served no operation after healing") in wording(summary)
    assert snapshot("anomalies that this isolation level allows: write skew") in wording(summary)

    page = make_report(tmp_path)[0].read_text()
    section = page.partition('<section id="allowed"')[2].partition("</section>")[0]
    assert "write skew" in section and "left" in section and snapshot("They are not violations") in wording(section)
    assert snapshot("n3 served no operation after healing") in wording(page.partition("</header>")[0])
    assert '<section id="findings"' not in page
    assert snapshot("<h1>Only anomalies that the isolation level allows</h1>") in wording(page)


def test_results_of_earlier_versions_have_neither(tmp_path: Path) -> None:
    (tmp_path / "results.json").write_text(
        json.dumps({"verdict": "valid", "checks": [{"checker": "isolation", "verdict": "valid", "findings": []}]})
    )
    page = make_report(tmp_path)[0].read_text()
    assert "Allowed anomalies" not in page and "served no operation" not in page

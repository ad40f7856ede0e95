"""The harness works without `flows` and `simulation`, and what it knows about them is correct."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from pydantic import BaseModel

from rashomon.harness import extensions
from rashomon.harness.campaign.extension_rules import ClusterRules, WorkloadRules
from rashomon.harness.engine.phases import Phases
from rashomon.harness.extensions import ClusterExtension, WorkloadExtension, load_part
from rashomon.harness.report.page import ReportSection
from rashomon.harness.runs.simulated_steps import SimulatedSteps
from rashomon.harness.systems.system import System
from rashomon.harness.workloads import MAELSTROM_WORKLOADS, WORKLOADS, default_candidates, workloads_with_operation
from rashomon.search.real.flow_search import FlowSearch
from rashomon.search.real.state import SearchFinding
from rashomon.simulation.maelstrom.clients import CLIENTS
from tests.support import ROOT

OPTIONAL_PARTS = ("flows", "simulation")
INTERFACES = {
    WorkloadExtension: {
        "rules": WorkloadRules,
        "phases": Phases,
        "report": ReportSection,
        "search": FlowSearch,
        "finding": SearchFinding,
        "progress": BaseModel,
    },
    ClusterExtension: {"rules": ClusterRules, "steps": SimulatedSteps, "system": System},
}
DESCRIPTION = """
start:
  - mkdir -p data
  - {run: PYTHON store.py 8001 8001, ports: [8001]}
data_paths: [data]
http:
  port: 8001
  learned: true
  operations:
    write: {request: 'PUT /kv/{key}', body: '{value}', acknowledged: [{status: 200, like: ok}]}
    read: {request: 'GET /kv/{key}', result: '', acknowledged: [{status: 200, like: <value>}], missing: [{status: 404}]}
"""
PROGRAM = """
import sys
import rashomon
from rashomon.cli.main import main
from rashomon.harness.systems.external import ExternalSystem

traits = ExternalSystem.traits.fget
ExternalSystem.traits = property(lambda self: traits(self)._replace(needs_client_check=False))  # that would be a second run
assert rashomon.check([{"f": "write", "value": 1, "call": 0, "return": 1}]).verdict == "valid"
campaign = {"systems": "store.yaml", "replicas": 1, "duration_seconds": 1, "minimum_operations": 1}
(run,) = rashomon.run(campaign).runs
assert run.verdict == "valid", run.reason
assert run.report.exists(), run.notes
try:
    main(["explore", "store.yaml", "--dry-run"])
except SystemExit as end:
    assert not end.code
import rashomon.cli.campaign, rashomon.cli.run
print(rashomon.__file__, *sys.modules)
"""


@pytest.mark.long
def test_a_described_store_runs_without_the_optional_parts(tmp_path: Path) -> None:
    package = ROOT / "rashomon"
    shutil.copytree(
        package, tmp_path / "rashomon", ignore=lambda directory, _: OPTIONAL_PARTS if Path(directory) == package else ()
    )
    shutil.copy(ROOT / "tests/support/stale_backup_store.py", tmp_path / "store.py")
    (tmp_path / "store.yaml").write_text(DESCRIPTION.replace("PYTHON", sys.executable))
    ran = subprocess.run([sys.executable, "-c", PROGRAM], cwd=tmp_path, capture_output=True, text=True)
    assert ran.returncode == 0, ran.stderr
    file, *modules = ran.stdout.splitlines()[-1].split()
    assert Path(file).is_relative_to(tmp_path)
    # An editable installation would supply the missing packages.
    assert {f"rashomon.{part}" for part in OPTIONAL_PARTS}.isdisjoint(modules)


@pytest.mark.slow
def test_each_part_of_an_extension_implements_its_interface() -> None:
    found = [value for value in vars(extensions).values() if type(value) in INTERFACES]
    assert len(found) == 4
    for extension in found:
        for part, path in extension._asdict().items():
            assert not path or INTERFACES[type(extension)][part] in load_part(path).__mro__, path


def test_searches_that_skip_the_optional_workloads_miss_nothing() -> None:
    workloads = {name: WORKLOADS[name] for name in WORKLOADS.paths}
    assert default_candidates() == [name for name, workload in workloads.items() if not workload.only_if_named]
    for function in {function for workload in workloads.values() for function in workload.operation_needs}:
        expected = [workload for workload in workloads.values() if function in workload.operation_needs]
        assert workloads_with_operation(function) == expected


def test_the_harness_knows_the_workloads_of_maelstrom() -> None:
    assert MAELSTROM_WORKLOADS.keys() == CLIENTS.paths.keys()

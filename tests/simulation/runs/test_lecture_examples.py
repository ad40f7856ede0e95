"""The campaigns `consistency`, `consensus` and `one-value` show what they say. `test_promised_campaigns` has their verdicts."""

from __future__ import annotations

import re
import threading
from pathlib import Path

import pytest
from click.testing import CliRunner

from rashomon.checking.history.operations import count_operations
from rashomon.cli.main import main
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.run import NoProgress, run
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads import WORKLOADS
from rashomon.simulation.explore.simulate_and_check import check_run
from rashomon.simulation.simulator.run import simulate
from tests.support import ROOT
from tests.support.simulations import STORM, simulated_spec

pytestmark = pytest.mark.slow

EXAMPLES = "rashomon.node.examples"
TOTAL_ORDER = f"{EXAMPLES}.total_order:TotalOrder"


@pytest.mark.parametrize("spec", load_campaign(ROOT / "campaigns" / "consistency.yaml"), ids=lambda spec: spec.case)
def test_report_and_command_name_the_model_that_the_scenario_is_named_after(spec: RunSpec, tmp_path: Path) -> None:
    assert spec.scenario is not None
    strongest = spec.scenario.name.partition(":")[0].replace("not causal", "none")
    run(spec, tmp_path, NoProgress(), threading.Event())
    assert re.search(f"Strongest model</dt><dd>{strongest}<", (tmp_path / "report.html").read_text("utf-8"))
    done = CliRunner().invoke(main, ["check", str(tmp_path), "--consistency", "sequential"])
    assert f"strongest: {strongest}\n" in done.output
    assert done.exit_code == (0 if strongest in ("linearizable", "sequential") else 1)


def stormy(system: dict[str, object], workload: str, seed: int, liveness_seconds: float) -> RunSpec:
    print(f"seed {seed}")
    return simulated_spec(
        system=system,
        machine=WORKLOADS[workload].machine,
        workload={"name": workload},
        seed=seed,
        nemesis=STORM,
        clients={"concurrency": 6, "rate_per_second": 60, "mode": "pinned", "timeout_seconds": 0.5},
        duration_seconds=3.0,
        recovery_seconds=5.0,
        simulation={"lost": 0.05, "duplicated": 0.1, "overtaking": 0.5, "liveness_seconds": liveness_seconds},
    )


@pytest.mark.parametrize(("workload", "seed"), [("log", 1), ("log", 2), ("counter", 3), ("write-once", 4)])
def test_consensus_per_slot_gives_a_total_order_under_faults(workload: str, seed: int) -> None:
    spec = stormy({"name": TOTAL_ORDER, "options": {"snapshot_every": 20}}, workload, seed, 20.0)
    simulated = simulate(spec, statuses=False)
    assert check_run(spec, simulated) == ((), ())
    assert count_operations(simulated.events).ok > 30


def test_the_order_is_only_as_good_as_the_consensus() -> None:
    bug = "rashomon.node.bugs.paxos:MajorityOffByOne"
    spec = stormy({"name": TOTAL_ORDER, "bugs": [bug]}, "log", 1, 0.0)
    findings, _ = check_run(spec, simulate(spec, statuses=False))
    assert "linearizable" in {finding.kind.checker for finding in findings}


@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.parametrize("approach", ["OneAcceptor", "FirstValueWins"])
def test_the_bad_approaches_never_choose_two_values(approach: str, seed: int) -> None:
    spec = stormy({"name": f"{EXAMPLES}.one_value:{approach}"}, "write-once", seed, 0.0)
    simulated = simulate(spec, statuses=False)
    assert check_run(spec, simulated) == ((), ())
    assert count_operations(simulated.events).ok > 30

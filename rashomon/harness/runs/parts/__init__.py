"""Lists the parts of a run, and holds those that need real replicas. `engine/run_part.py` explains the parts."""

from __future__ import annotations

from rashomon.checking.history.scenes import SCENE_SECONDS
from rashomon.harness.campaign.checks import checker_names
from rashomon.harness.engine.run_part import RunPart
from rashomon.harness.extensions import load_part
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.system import System


def parts_of(spec: RunSpec, system: System) -> list[RunPart]:
    """Return the parts of a real or simulated run, in the order in which they act. Raises `BadInput`."""
    kind = spec.cluster_kind
    is_real = not kind.is_simulated
    has_action_logs = is_real and kind.runs_on_this_machine
    condition_by_path = {
        "runs.formation:Formation": is_real and system.client_interface,
        "runs.parts.scenes:SceneRuns": is_real and spec.workload.options.get(SCENE_SECONDS),
        "runs.parts.crash_points:CrashPoints": is_real and spec.nemesis.point_streams,
        "runs.parts.traffic:TrafficRecording": is_real,
        "runs.parts.client_probes:ClientProbes": is_real,
        "runs.parts.action_logs:InvariantCheck": has_action_logs and "invariants" in checker_names(spec),
        "runs.parts.action_logs:SentMessages": is_real and spec.scenario is not None,
        "engine.machine_watch:MachineWatch": spec.require and not kind.has_virtual_time,
        "engine.script_steps:ScriptSteps": True,
        "engine.maintenance:Maintenance": spec.maintenance,
        "engine.ballast:Ballast": spec.ballast_mib,
        "engine.required_operations:RequiredOperations": spec.must_succeed or spec.must_succeed_after or spec.must_read,
        "engine.recovery.probe:ProbeAfterHealing": spec.verifies_recovery,
        "engine.script_steps:AssertionCheck": spec.checks.assertions,
    }
    paths = (path for path, condition in condition_by_path.items() if condition)
    return [load_part(f"rashomon.harness.{path}")(spec, system) for path in paths]

"""The only way from the harness to the packages `flows`, `simulation` and `start_lines`. It is private, and the set is fixed.

The harness imports none of them. A workload or a kind of cluster has an extension, which names each of its parts as
`module:Class`. A part is imported on first use, so a run of another kind needs none of that code. Each part implements an
interface that stands in the package that calls it:

    part                        interface                                 provides
    WorkloadExtension.rules     campaign.extension_rules.WorkloadRules    defaults and validation of a case
    WorkloadExtension.phases    engine.phases.Phases                      the execution of a run
    WorkloadExtension.report    report.page.ReportSection                 a section of the report
    WorkloadExtension.search    search.real.flow_search.FlowSearch        the runs of a search, and their outcomes
    WorkloadExtension.finding   search.real.state.SearchFinding           a finding of these runs
    WorkloadExtension.progress  pydantic.BaseModel                        what a saved search remembers of these runs
    ClusterExtension.rules      campaign.extension_rules.ClusterRules     defaults of a case, and needs of the machine
    ClusterExtension.steps      runs.simulated_steps.SimulatedSteps       the execution and the replay of a run
    ClusterExtension.system     systems.system.System                     the system, if only this kind of cluster runs it
    START_LINES_CLUSTER         clusters.kinds.ClusterFactory             the cluster of a description with `start`

An empty name means that the harness's own behavior applies. Data that both sides need belongs in the harness instead. The
registries `WORKLOADS` and `CHECKERS` name the workloads and the checker of these packages in the same way.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from rashomon.faults.cluster_kinds import ClusterKind
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.registry import Registry


class WorkloadExtension(NamedTuple):
    rules: str = ""
    phases: str = ""
    report: str = ""
    search: str = ""
    finding: str = ""
    progress: str = ""


class ClusterExtension(NamedTuple):
    rules: str = ""
    steps: str = ""
    system: str = ""


FLOWS_EXTENSION = WorkloadExtension(
    rules="rashomon.flows.campaign:FlowRules",
    phases="rashomon.flows.phases:FlowPhases",
    report="rashomon.flows.summary:FlowsSection",
    search="rashomon.flows.search_runs:RaceSearch",
    finding="rashomon.flows.search_state:FlowFinding",
    progress="rashomon.flows.search_state:FlowState",
)
PROTOCOLS_EXTENSION = ClusterExtension(steps="rashomon.simulation.runs.simulated:SimulatedRun")
PROGRAMS_EXTENSION = ClusterExtension(
    rules="rashomon.simulation.runs.rules:ProgramRules",
    steps="rashomon.simulation.runs.programs:ProgramRun",
    system="rashomon.simulation.maelstrom.system:Maelstrom",
)
SERVERS_EXTENSION = ClusterExtension(
    rules="rashomon.simulation.runs.rules:ServerRules",
    steps="rashomon.simulation.runs.servers:ServerRun",
)
START_LINES_CLUSTER = "rashomon.start_lines.cluster:create_cluster"

_PARTS = Registry("part of Rashomon", {})


def workload_extension(workload: str) -> WorkloadExtension:
    return FLOWS_EXTENSION if WORKLOADS[workload].runs_flows else WorkloadExtension()


def cluster_extension(kind: ClusterKind) -> ClusterExtension:
    if kind.runs_programs:
        return PROGRAMS_EXTENSION
    if kind.runs_servers:
        return SERVERS_EXTENSION
    return PROTOCOLS_EXTENSION if kind.is_simulated else ClusterExtension()


def load_part(path: str) -> Any:
    """Import the class that a field of an extension names. Raises `UnknownName`."""
    return _PARTS[path]

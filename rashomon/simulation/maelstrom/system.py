"""The system `maelstrom`: any program that speaks Maelstrom's protocol. `rashomon.simulation.simulator.programs` runs it."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Any, Literal

from pydantic import BeforeValidator, Field, SerializerFunctionWrapHandler, field_validator, model_serializer

from rashomon.checking.history.maelstrom_messages import SERVICE_NAMES
from rashomon.common.errors import BadInput
from rashomon.faults.traits import FaultTraits
from rashomon.harness.mappings import without_keys
from rashomon.harness.spec.run import MAX_PROGRAM_REPLICAS, RunSpec
from rashomon.harness.systems.client import Client
from rashomon.harness.systems.system import Place, System, SystemOptions
from rashomon.harness.systems.traits import CaseDefaults, SystemTraits
from rashomon.node.registry import unknown_name
from rashomon.simulation.maelstrom.clients import CLIENTS
from rashomon.simulation.maelstrom.program import program_problem
from rashomon.simulation.maelstrom.topology import TOPOLOGIES
from rashomon.simulation.updated import updated

_RATE_PER_SECOND = 100.0
_NO_LOCAL_CLUSTER = "a program that speaks Maelstrom's protocol runs only on a simulated cluster: use a campaign"

Argument = Annotated[
    str,
    BeforeValidator(lambda value: str(value) if type(value) in (int, float) else value),
    Field(pattern=r"^[^\x00]*$"),
]


class MaelstromOptions(SystemOptions):
    bin: str = Field(
        default="",
        pattern=r"^[^\x00]*$",
        description="the program to run as each node (required): a path relative to the campaign file, or a command on PATH",
    )
    args: list[Argument] = Field(
        default=[],
        description="the program's arguments; those that name a file relative to the campaign file are made absolute",
    )
    topology: str = Field(
        default="grid", description=f"the neighbors that the workload `broadcast` suggests: {', '.join(TOPOLOGIES)}"
    )
    clock: Literal["auto", "real", "virtual"] = Field(
        default="auto",
        description="the clock that the program sees: this machine's (`real`), or the simulator's (`virtual`), which makes "
        "runs repeatable, and needs Linux on x86-64; `auto` is virtual time where that works and is faster",
    )
    init_timeout_seconds: float = Field(
        default=10.0, gt=0, le=600, description="how long a node may take to start and respond to `init`"
    )
    max_messages_per_second: int = Field(
        default=20_000,
        ge=1,
        description="the number of messages that a node may send per second, averaged over 5 s and not counting responses "
        "to clients; more are a flood, which ends the run",
    )
    may_stay_away: bool = Field(default=False, description="whether a node may stop serving for good after a fault")

    @field_validator("topology")
    @classmethod
    def _check_topology(cls, topology: str) -> str:
        if topology not in TOPOLOGIES:
            raise unknown_name("topology", topology, TOPOLOGIES)
        return topology

    @model_serializer(mode="wrap")
    def _omit_unused(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        """Leave out `may_stay_away` by default, so that a resumed search generates the same runs as before."""
        options: dict[str, Any] = serialize(self)
        return options if self.may_stay_away else without_keys(options, ["may_stay_away"])


class Maelstrom(System):
    """Any program that speaks Maelstrom's protocol: JSON messages on standard input and standard output.

    Each replica is one process of the program. The simulated network carries the messages, so message faults work as they do
    for built-in protocols.
    """

    Options = MaelstromOptions
    options: MaelstromOptions
    clusters = ("simulated",)
    case_defaults = CaseDefaults(
        default_workload="echo",
        # Few programs claim to survive kills, duplicated messages or skewed clocks.
        explored_faults=("partition", "pause", "message-loss", "reorder"),
    )
    summary = "Any program that speaks Maelstrom's protocol: JSON lines on standard input and standard output."

    @property
    def traits(self) -> SystemTraits:
        return SystemTraits(
            max_replicas=MAX_PROGRAM_REPLICAS,
            accepts_replica_names=True,
            accepts_seeded_bugs=False,
            has_clocks=True,  # in virtual time; see `problem_of_fault`
            can_be_watched=False,
            sends_data_in_responses=False,
            replicas_may_stay_away=self.options.may_stay_away,
            redirects_to_leader=False,
            needs_client_check=False,
        )

    @property
    def title_for_people(self) -> str:
        return "maelstrom"

    @property
    def has_own_client(self) -> bool:
        return False

    def command(self, place: Place) -> Sequence[str]:
        raise BadInput(_NO_LOCAL_CLUSTER)

    def client(self) -> Client:
        raise BadInput(_NO_LOCAL_CLUSTER)

    def detached_cluster(self, kind: str | None, replicas: int | None) -> tuple[str, int]:
        raise BadInput(_NO_LOCAL_CLUSTER)

    def isolation_level(self, options: Mapping[str, Any]) -> str:
        return "strict-serializable"

    def isolation_level_reason(self, options: Mapping[str, Any]) -> str:
        return "that is the default for Maelstrom's workloads"

    def problem_of_workload(self, workload: str) -> str | None:
        if workload in CLIENTS:
            return None
        return f"Maelstrom's protocol has no workload {workload!r}: use one of {', '.join(CLIENTS.paths)}"

    def with_defaults(self, case: RunSpec) -> RunSpec:
        """Name the nodes from `n0`, give each node a client, and use Maelstrom's timeout and names of operations."""
        defaults = {
            "concurrency": case.replicas * (2 if case.replicas <= 5 else 1),
            "rate_per_second": _RATE_PER_SECOND,
            "timeout_seconds": CLIENTS[case.workload.name].timeout_seconds(case.simulation.mean_latency_ms / 1000),
            "attempts": 1,
        }
        unstated = without_keys(defaults, case.clients.model_fields_set)
        options = {**CLIENTS[case.workload.name].workload_options, **case.workload.options}
        return updated(
            case,
            workload=updated(case.workload, options=options),
            clients=updated(case.clients, **unstated),
            names=case.names or tuple(f"n{number}" for number in range(case.replicas)),
        )

    def problem_of_case(self, case: RunSpec) -> str | None:
        program = case.system.options.get("bin")
        if not program:
            return "`maelstrom` needs a program: name it as in `maelstrom: {bin: ./node.py}`"
        if os.name != "posix":
            return "programs that speak Maelstrom's protocol need Linux or macOS: on Windows, use WSL"
        return _names_problem(case.replica_names) or program_problem(program)

    def ignored_options(self, case: RunSpec) -> dict[str, str]:
        if CLIENTS[case.workload.name].sends_topology:
            return {}
        return {"topology": f"in the workload `{case.workload.name}`, which suggests no neighbors: remove it"}

    def problem_of_fault(self, case: RunSpec, name: str, traits: FaultTraits, options: Mapping[str, Any]) -> str | None:
        if traits.skews_clocks and not case.cluster_kind.has_virtual_time:
            return f"{name}: a program that runs in real time reads this machine's clock: use the fault `pause`"
        if options.get("power") or options.get("unnoticed"):
            return (
                f"{name}: a program writes to this machine's disk, which Rashomon does not tamper with: use a plain "
                "`kill`, which keeps the node's working directory, or a plain `wipe`, which empties it"
            )
        if traits.category == "packet":
            return (
                f"{name}: programs exchange whole messages, not packets: use `message-loss`, `duplicate` or `reorder`"
            )
        if traits.category == "membership":
            return f"{name}: Maelstrom's protocol has no membership changes: use the fault `kill` or `partition`"
        return None


def _names_problem(names: Iterable[str]) -> str | None:
    for name in names:
        if name in SERVICE_NAMES or (name.startswith("c") and name[1:].isdigit()):
            return f"{name!r} can't name a node, because it is the name of a service or a client: use names such as n1"
    return None

"""Defines `RunSpec`, which holds everything that is needed to repeat a run, with all defaults filled in.

`load_campaign` turns a campaign file into one `RunSpec` per case. Each run stores its spec as `run.yaml` in its
directory. The descriptions of the fields are published as the reference of campaign keys.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Annotated, Any, Literal

import yaml
from pydantic import Field

from rashomon.checking.require import RequireSpec
from rashomon.common.fault_catalog import fault_traits
from rashomon.common.files import write_atomically
from rashomon.faults.cluster_kinds import ClusterKind
from rashomon.harness.sources import hash_command, source_of
from rashomon.harness.spec.accept import AcceptEntry, FilePattern
from rashomon.harness.spec.base import ExtensibleSpec as ExtensibleSpec
from rashomon.harness.spec.base import Named as Named
from rashomon.harness.spec.base import Spec as Spec
from rashomon.harness.spec.clients import ClientsSpec as ClientsSpec
from rashomon.harness.spec.explore import ExploreSpec as ExploreSpec
from rashomon.harness.spec.failover import FailoverPlan
from rashomon.harness.spec.nemesis import FaultChoice as FaultChoice
from rashomon.harness.spec.nemesis import FaultStream as FaultStream
from rashomon.harness.spec.nemesis import NemesisSpec as NemesisSpec
from rashomon.harness.spec.scenario import MAX_SCENARIO_OPERATIONS as MAX_SCENARIO_OPERATIONS
from rashomon.harness.spec.scenario import ScenarioFault as ScenarioFault
from rashomon.harness.spec.scenario import ScenarioOperation as ScenarioOperation
from rashomon.harness.spec.scenario import ScenarioSpec as ScenarioSpec
from rashomon.harness.spec.scenario import ScenarioStep as ScenarioStep
from rashomon.harness.spec.simulation import TRANSATLANTIC_DELAY_MS as TRANSATLANTIC_DELAY_MS
from rashomon.harness.spec.simulation import SimulationSpec as SimulationSpec
from rashomon.harness.spec.trigger import Trigger as Trigger
from rashomon.harness.spec.trigger import TriggerEvent as TriggerEvent
from rashomon.node.protocol import SERVER, SPARE

FORMAT = 3
"""The format version of a run's files, as stored in `run.yaml`. A `run.yaml` without a version has format 1."""
ConsistencyModel = Literal["linearizable", "sequential", "causal", "eventual"]
MAX_REPLICAS = 25
MAX_PROGRAM_REPLICAS = 100
"""The maximum number of replicas that are programs, which need no ports or proxies."""

ReplicaName = Annotated[str, Field(pattern=r"^[A-Za-z0-9][A-Za-z0-9._-]{0,39}$")]


class SystemSpec(Named):
    """The system under test, with its options and its enabled seeded bugs."""

    bugs: list[str] = Field(
        default_factory=list,
        description="The seeded bugs to enable in a built-in protocol. `rashomon list bugs` shows their names.",
    )

    def __str__(self) -> str:
        name, options = source_of(self.name).describe(self.options)
        details = [f"{option}={value}" for option, value in options.items()] + self.bugs
        return f"{name}({', '.join(details)})" if details else name

    @property
    def command(self) -> list[str]:
        """The command line of a program that speaks Maelstrom's protocol. Empty for any other system."""
        return source_of(self.name).command(self.options)

    def cluster_kind(self, cluster: str) -> ClusterKind:
        """Return the capabilities that a kind of cluster has with this system, such as whether runs repeat exactly."""
        return source_of(self.name).cluster_kind(cluster, self.options)


class ChecksSpec(ExtensibleSpec):
    """The checkers that verify a run, with their options and resource limits."""

    added = ("options", "assertions")

    checkers: list[str] = Field(
        default_factory=list,
        description="The checkers to run. The default is the workload's checkers, plus `invariants` for a simulated "
        "protocol. `liveness` always runs, and so does `client` for an external system.",
    )
    assertions: list[str] | None = Field(
        default=None,
        description="The names of the description's assertions to check, by default all.",
    )
    time_limit_seconds: float = Field(
        default=60.0,
        gt=0,
        description="The time limit of each checker, in seconds. A check that exceeds a limit is `unknown`.",
    )
    memory_limit_mb: int = Field(
        default=1024,
        ge=16,
        description="The memory limit of each checker.",
    )
    staleness_limit_ms: float | None = Field(
        default=None,
        ge=0,
        description="The staleness bound for the `staleness` checker, in milliseconds. A read that is staler than this is "
        "a violation.",
    )
    options: dict[str, dict[str, Any]] = Field(
        default_factory=dict,
        description="The options of each checker, such as `{isolation: {level: serializable}}`.",
    )


def assign_parts(replicas: int, sizes: Mapping[str, int]) -> dict[str, str]:
    """Map the name of each replica to its part, given the number of replicas in each part. The others are servers."""
    parts = [part for part, count in sizes.items() for _ in range(count)] + [SERVER] * replicas
    return {f"n{number}": part for number, part in enumerate(parts[:replicas], 1)}


class CodeFile(Spec):
    """The path and checksum of a user's source file or system description at the start of a run."""

    path: str = Field(description="The absolute path of the Python file or system description.")
    sha256: str = Field(
        description="The SHA-256 digest of the file. It also covers the enclosing packages of a Python file, or the client and "
        "compose files of a system description, or the files that a program's arguments name."
    )


class RunSpec(ExtensibleSpec):
    """The complete specification of a run, with everything that is needed to repeat it. It is stored as `run.yaml`."""

    added = (
        "names",
        "parts",
        "patient_final_reads",
        "pinned_replicas",
        "expected_anomalies",
        "tolerated_anomalies",
        "absent_without_faults",
        "accept",
        "require",
        "interactive",
        "failover_plan",
        "must_succeed",
        "skip_idle_time",
        "must_succeed_after",
        "must_read",
        "routes_clients",
        "probes_client",
        "maintenance",
        "consistency",
        "levels",
        "synced_setup",
        "synced_files",
    )

    campaign: str = Field(description="The name of the campaign that the run belongs to.")
    case: str = Field(
        description="The name of the case in tables and directory names, such as `raft, register, kill, seed 1`."
    )
    seed: int = Field(
        description="The random seed. It determines the operations, and the faults with their times and targets."
    )
    cluster: Literal["local", "docker", "simulated"] = Field(
        default="local",
        description="Where the replicas run: as processes on this machine (`local`), in containers (`docker`), or in a "
        "deterministic simulation with virtual time (`simulated`).",
    )
    replicas: int = Field(
        default=5,
        ge=1,
        le=MAX_PROGRAM_REPLICAS,
        description="The number of replicas, which are named `n1`, `n2` and so on. The limit is 25, or 9 in containers. "
        "The system `maelstrom` can have 100 replicas, which are named from `n0`. With more than about 15 local replicas, "
        "raise the system's timeouts. With `{server: 3, spare: 2}`, two spare replicas can join the cluster later. If a "
        "system description fixes the number of replicas, that number is the default.",
    )
    names: tuple[ReplicaName, ...] = Field(
        default=(),
        description="The names of the replicas, such as `[n1, n2, n3]`, which also sets their number. Only for the system "
        "`maelstrom`.",
    )
    parts: dict[str, Annotated[int, Field(ge=1)]] = Field(
        default_factory=dict,
        description="The number of replicas of each kind in the cluster. With `{server: 3, spare: 2}`, n1 to n3 are servers "
        "and n4 and n5 are spares. If empty, all replicas are servers. A shrunk run may have fewer replicas than this lists.",
    )
    system: SystemSpec = Field(description="The system under test, with all of its options and its seeded bugs.")
    machine: str = Field(
        description="The state machine that the replicas implement. The default is that of the workload."
    )
    workload: Named = Field(description="The workload that generates the clients' operations, with all of its options.")
    nemesis: NemesisSpec = Field(default_factory=NemesisSpec, description="The faults to inject, and their schedules.")
    clients: ClientsSpec = Field(
        default_factory=ClientsSpec, description="The number of clients, and their rate, routing, timeout and retries."
    )
    duration_seconds: float = Field(
        default=20.0,
        gt=0,
        description="How long clients send operations and faults are injected, in seconds. A campaign can set at most one day.",
    )
    skip_idle_time: bool = Field(
        default=False,
        description="Whether a run moves on to the next fault as soon as the system has reacted. "
        "The times of the faults and `duration_seconds` are then only upper limits. A fault ends once "
        "clients have worked under a new leader, and the run moves on once all replicas serve again. The faults end when a "
        "replica crashes. In a pause of ten seconds or more between two faults, the recent keys are read back from every "
        "replica, and the faults go on only if the cluster works again. "
        "Runs with crash points or limits, simulated runs and scenarios keep their schedule.",
    )
    maintenance: bool | list[str] = Field(
        default=False,
        description="The `maintenance` tasks of the system description to perform: `true` for all, or a list of names. "
        "Until the faults are healed, about one task per second starts on a random replica. Not available in virtual time. "
        "By default, a search performs them in some runs.",
    )
    consistency: ConsistencyModel | None = Field(
        default=None, description="Replaces the `consistency` of the system description."
    )
    levels: dict[str, str] = Field(
        default_factory=dict,
        description="Replaces entries of the system description's `levels`, as in `{serializable: snapshot-isolation}`.",
    )
    synced_setup: bool = Field(
        default=False,
        description="Whether everything that was written before the first request counts as synced, as if the "
        "cluster had been set up long ago. Not available in virtual time.",
    )
    synced_files: list[FilePattern] | None = Field(
        default=None,
        description="The names of files that a power loss of real replicas spares. By default, these are the files of the "
        "failed starts under `accept`.",
    )
    recovery_seconds: float = Field(
        default=60.0,
        gt=0,
        description="How long the cluster may take to serve requests again after all faults are healed, in seconds. Taking "
        "longer is a violation. A campaign can set at most one hour.",
    )
    patient_final_reads: bool = Field(
        default=False,
        description="Whether the final reads wait for every replica, and are repeated while an acknowledged write is missing, "
        "for up to `recovery_seconds`. It is true for every case of a campaign except scenarios.",
    )
    pinned_replicas: int = Field(
        default=0,
        ge=0,
        description="The number of replicas to which clients are pinned, if `shared_keys` has to give each of them a writer "
        "and a reader. With 0, every second client only reads, whichever replica it uses.",
    )
    routes_clients: bool = Field(
        default=False,
        description="Whether pinned clients send most requests that their replica refuses to a replica that serves them. "
        "Real runs of external systems set it, unless the campaign has `clients.mode` or limits.",
    )
    probes_client: bool = Field(
        default=False,
        description="Whether the run checks the client on a healthy cluster. Instead of the final reads, it then tests whether "
        "the client understands the responses of each replica.",
    )
    minimum_operations: int = Field(
        default=50,
        ge=0,
        description="The number of operations that must succeed for the run to be `valid`. With fewer, the verdict is "
        "`unknown`. 0, the default in a scenario, also drops the conditions that the deciding operations worked and that "
        "the system works again.",
    )
    must_succeed: list[tuple[str, bool]] = Field(
        default_factory=list,
        description="The kinds of operations that must succeed for the run to be `valid`, each as a function and whether "
        "it only reads. `rashomon replay` sets this to the operations that proved the original finding.",
    )
    must_succeed_after: list[tuple[str, bool, int]] = Field(
        default_factory=list,
        description="Like `must_succeed`, with the number of injections and healings that must precede the operation.",
    )
    must_read: list[str] = Field(default_factory=list, description="The keys whose last read must succeed in a replay.")
    simulation: SimulationSpec = Field(
        default_factory=SimulationSpec,
        description="The network, disks and clocks of a simulated cluster. The default is a fast and reliable local network.",
    )
    checks: ChecksSpec = Field(
        default_factory=ChecksSpec, description="The checkers that verify the run, with their options and limits."
    )
    require: RequireSpec = Field(
        default_factory=RequireSpec,
        description="Limits on availability and latency, such as `{failover_seconds: 3}`. A broken limit is a violation.",
    )
    expect: Literal["valid", "violation", "unknown"] = Field(
        default="valid",
        description="The expected verdict: `valid`, `violation` or `unknown`. A campaign can also require a specific anomaly, "
        "as in `{violation: lost write}`, and accept side effects, as in `{violation: lost write, tolerate: [stale read]}`.",
    )
    expected_anomalies: tuple[str, ...] = Field(
        default=(),
        description="The anomalies listed under `expect: {violation: ...}`. The run must show at least one of them, and no "
        "other anomaly unless it is tolerated. If empty, any violation matches `expect: violation`.",
    )
    tolerated_anomalies: tuple[str, ...] = Field(
        default=(),
        description="The anomalies listed under `expect: {tolerate: ...}`. They may occur in addition to an expected anomaly.",
    )
    accept: list[AcceptEntry] = Field(
        default_factory=list,
        description="Known behaviors that are listed but do not fail the run, in addition to those of the system "
        "description.",
    )
    absent_without_faults: list[str] = Field(
        default_factory=list,
        description="The anomalies that the same run without any fault did not show. `rashomon explore` saves this key. If "
        "the only fault is at a message of a request, the findings with these anomalies name that message as their cause.",
    )
    until_violation: bool = Field(
        default=False,
        description="Whether a run on real replicas stops at its first violation, and the remaining seeds of the case are "
        "skipped. Requires that `expect` is a violation.",
    )
    explore: ExploreSpec | None = Field(
        default=None, description="Restricts what `rashomon explore` randomizes. Other commands ignore this key."
    )
    scenario: ScenarioSpec | None = Field(
        default=None,
        description="An explicit list of operations and faults, each with its time, that replaces the randomly generated ones. "
        "The options `--duration` and `--replicas` do not affect a scenario.",
    )
    failover_plan: FailoverPlan | None = Field(
        default=None,
        description="Operations and faults that follow the elections of a program, and replace the randomly timed ones. "
        "`rashomon explore` sets this. The run ends with the plan, or after `duration_seconds`.",
    )
    interactive: bool = Field(
        default=False,
        description="Whether a Python program chose the operations and faults through `rashomon.cluster`. Such a run "
        "ignores `duration_seconds`, and cannot be replayed.",
    )
    code: dict[str, CodeFile] = Field(
        default_factory=dict,
        description="The path and checksum of each user-defined class and system description that the run uses, keyed by name.",
    )

    @property
    def planned_faults(self) -> list[FaultChoice | ScenarioFault]:
        """The faults of the nemesis and of the scenario, each with its name and its options."""
        return [*self.nemesis.choices, *(self.scenario.faults if self.scenario else ())]

    @property
    def allowed_faults(self) -> frozenset[str]:
        """The names of all faults that occur in this run, or in the case from which it was generated."""
        return frozenset(self.nemesis.allowed).union(planned.fault for planned in self.planned_faults)

    @property
    def is_randomized(self) -> bool:
        """Whether a simulated search has randomized the run's faults, or shrinking has derived them from another run."""
        return bool(self.nemesis.allowed)

    @property
    def verifies_recovery(self) -> bool:
        """Whether the run tests after healing that the system works, that all keys can be read, and that replicas catch up."""
        return self.patient_final_reads and not self.probes_client and self.failover_plan is None

    @property
    def ballast_mib(self) -> int:
        """The option of the workload `register`. A check of the client and an interactive run have no ballast."""
        has_ballast = not (self.probes_client or self.interactive)
        return int(self.workload.options.get("ballast_mib", 0)) if has_ballast else 0

    @property
    def needs_sync_tracing(self) -> bool:
        """Whether a fault of the run has to know which writes real replicas have synced."""
        return self.loses_power or any(fault_traits(name).needs_sync_tracing for name in self.allowed_faults)

    @property
    def accepted_files(self) -> list[str]:
        return [entry.file for entry in self.accept if entry.file]

    @property
    def accepts_misses(self) -> bool:
        """Whether `accept` lists lost writes or stale reads."""
        return any(entry.within_seconds or entry.in_memory or entry.stale_seconds for entry in self.accept)

    @property
    def accepts_findings(self) -> bool:
        """Whether `accept` names the file of a finding."""
        return any(entry.finding for entry in self.accept)

    @property
    def repeats_finding(self) -> bool:
        """Whether the run expects an anomaly and skips its idle time, like the saved campaign of a search's finding."""
        return self.skip_idle_time and bool(self.expected_anomalies)

    @property
    def has_request_steps(self) -> bool:
        """Whether the run's faults are triggered by the steps of a request."""
        return any(stream.trigger is not None and stream.trigger.step for stream in self.nemesis.streams)

    @property
    def loses_power(self) -> bool:
        """Whether a fault of the run has `power: true`."""
        return any(planned.options.get("power") for planned in self.planned_faults)

    @property
    def cluster_kind(self) -> ClusterKind:
        return self.system.cluster_kind(self.cluster)

    @property
    def requests_may_be_wrong(self) -> bool:
        return source_of(self.system.name).requests_may_be_wrong

    @property
    def replica_names(self) -> tuple[str, ...]:
        if not self.names:
            return tuple(f"n{number}" for number in range(1, self.replicas + 1))
        # An exploration can choose more replicas than the campaign names.
        spare_names = (f"n{number}" for number in range(len(self.names), 2 * self.replicas))
        return tuple(dict.fromkeys((*self.names, *spare_names)))[: self.replicas]

    @property
    def part_by_replica(self) -> dict[str, str]:
        """Maps each replica's name to its part of the cluster, such as `server` or `spare`."""
        return dict(zip(self.replica_names, assign_parts(self.replicas, self.parts).values(), strict=True))

    @property
    def initial_members(self) -> tuple[str, ...]:
        """The replicas that are members of the cluster when it starts, which excludes spare replicas."""
        return tuple(replica for replica, part in self.part_by_replica.items() if part != SPARE)

    def differs_only_by_seed(self, other: RunSpec) -> bool:
        return self.model_copy(update={"seed": other.seed, "case": other.case}) == other

    def external_code_names(self) -> Iterator[str]:
        """Yield each name in this spec that refers to external code: a `package.module:Class`, or a system
        description's path.
        """
        faults = [planned.fault for planned in self.planned_faults]
        faults += self.failover_plan.faults if self.failover_plan is not None else []
        names = self.system.name, *self.system.bugs, self.machine, self.workload.name, *faults, *self.checks.checkers
        yield from (name for name in dict.fromkeys(names) if source_of(name).is_external)

    def without_symptoms(self) -> RunSpec:
        """Return the spec without its copies of the accepted files, which would fill most of a listing of many cases."""
        return self.model_copy(
            update={"accept": [entry.model_copy(update={"symptoms": None}) for entry in self.accept]}
        )

    def as_yaml(self) -> str:
        """Return the spec as YAML, in the format of `run.yaml`."""
        data = {"format": FORMAT, **self.model_dump(mode="json")}
        return yaml.safe_dump(data, sort_keys=False, allow_unicode=True)

    def save(self, path: Path) -> None:
        """Write the spec to `path`, adding the paths and checksums of the external code that the run uses.

        `runs.replay.read_spec` reads the file back.
        """
        sources = {name: source_of(name).find() for name in self.external_code_names()}
        code = {
            name: CodeFile(path=str(source[0]), sha256=source[1])
            for name, source in sources.items()
            if source is not None
        }
        if command := self.system.command:
            code[self.system.name] = CodeFile(path=command[0], sha256=hash_command(command))
        write_atomically(path, self.model_copy(update={"code": code}).as_yaml())

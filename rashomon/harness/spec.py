"""Defines `RunSpec`, which holds everything that is needed to repeat a run, with all defaults filled in.

`load_campaign` turns a campaign file into one `RunSpec` per case. Each run stores its spec as `run.yaml` in its
directory. The descriptions of the fields are published as the reference of campaign keys.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any, ClassVar, Literal

import yaml
from pydantic import (
    BaseModel,
    ConfigDict,
    Field,
    SerializerFunctionWrapHandler,
    field_validator,
    model_serializer,
    model_validator,
)
from pydantic_core import PydanticCustomError

from rashomon.faults.cluster_kinds import CLUSTER_KINDS, ClusterKind
from rashomon.harness.fault_catalogue import FAULTS, trigger_problem
from rashomon.harness.files import write_atomically
from rashomon.harness.sources import short_name, source_of
from rashomon.node.protocol import SERVER, SPARE
from rashomon.node.registry import unknown_name

FORMAT = 2
"""The format version of a run's files, as stored in `run.yaml`. A `run.yaml` without a version has format 1."""
MAX_SCENARIO_OPERATIONS = 100_000


class Spec(BaseModel):
    """Base class of all parts of a run's specification. Instances are immutable, and unknown fields are rejected."""

    model_config = ConfigDict(extra="forbid", frozen=True, allow_inf_nan=False)


class Named(Spec):
    """The name of a system or workload together with its options, such as `{name: register, options:
    {processes_per_key: 3}}`.
    """

    name: str
    options: dict[str, Any] = Field(default_factory=dict)
    stated: list[str] = Field(
        default_factory=list,
        description="options that the campaign states: neither exploring nor shrinking changes them, also at their defaults",
    )

    def __str__(self) -> str:
        if not self.options:
            return self.name
        return f"{self.name}({', '.join(f'{name}={value}' for name, value in self.options.items())})"


class SystemSpec(Named):
    """The system under test, with its options and its enabled seeded bugs."""

    bugs: list[str] = Field(default_factory=list)

    def __str__(self) -> str:
        details = [f"{name}={value}" for name, value in self.options.items()] + self.bugs
        name = short_name(self.name)
        return f"{name}({', '.join(details)})" if details else name


class FaultChoice(Spec):
    """A fault, with its options and duration, that a `FaultStream` can inject."""

    fault: str
    options: dict[str, Any] = Field(default_factory=dict)
    stated: list[str] = Field(default_factory=list, description="options that the campaign states, as in `Named`")
    for_seconds: float = Field(default=3.0, gt=0, description="from injection to healing")
    weight: float = Field(default=1.0, gt=0, le=1e6, description="how often it is drawn, relative to the other choices")


TriggerEvent = Literal["send", "deliver", "append"]
_REAL_TRIGGER_KEYS = {"log", "file", "is_", "of"}


class Trigger(Spec):
    """An event on a replica that causes a fault to be injected.

    On a local cluster, the trigger event is a line in the replica's log (`log`) or a change to one of its files
    (`file`). On a simulated cluster, it is a message or a journal record (`event` and `kind`).
    """

    log: str = Field(
        default="", max_length=400, description="a part of a line of the log; `*` stands for any characters"
    )
    file: str = Field(
        default="", max_length=400, description="the end of a path in the replica's folder, as `*.dump` or `wal/*`"
    )
    is_: Literal["created", "written", "replaced", "removed"] | None = Field(
        default=None,
        alias="is",
        description="what happens to the file; `replaced`: another is renamed to it; null: anything",
    )
    of: Literal["any", "leader"] = Field(default="any", description="whose log or file")
    event: TriggerEvent = Field(
        default="send",
        description="`send` or `deliver`: a replica sends or receives a message; `append`: it writes a record to its journal, "
        "which is not synced yet",
    )
    kind: str = Field(default="", max_length=80, description="the type of the message or record; empty: any")
    share: float = Field(
        default=1.0, gt=0, le=1, description="the share of these events that trigger the fault, drawn by the seed"
    )
    after_ms: float = Field(default=0.001, ge=0.001, le=60_000, description="from the event to the injection")
    cooldown_seconds: float = Field(default=0.0, ge=0, description="from a healing to the next injection, at least")
    hits: Literal["replica", "peer", "target"] = Field(
        default="replica",
        description="which replica is hit: that of the event, the other end of the message, or the fault's own `target`",
    )

    @property
    def is_of_real_replicas(self) -> bool:
        return bool(self.log or self.file)

    @model_validator(mode="after")
    def _check_event(self) -> Trigger:
        given = self.model_fields_set
        if self.log and self.file:
            problem = "a trigger waits for `log` or for `file`: keep one, or write two faults"
        elif self.is_ and not self.file:
            problem = '`is` says what happens to a file: name it, as in `file: "*.dump"`'
        elif not self.is_of_real_replicas:
            problem = "the trigger names nothing: give it a text as `log`, or a name as `file`" * bool(
                given & _REAL_TRIGGER_KEYS
            )
        elif given & {"event", "kind"} or self.hits == "peer":
            problem = "`event`, `kind` and `hits: peer` are for messages of simulated replicas: leave them out"
        elif "\n" in self.log:
            problem = "`log` is a part of a single line: remove the line break"
        elif self.file and (self.file.startswith("/") or ".." in Path(self.file).parts or not Path(self.file).parts):
            problem = (
                f"file {self.file!r}: only the replica's own folder is watched: name a file in it, as `data/*.dump`"
            )
        else:
            problem = ""
        if problem:
            raise PydanticCustomError("problem", "{sentence}", {"sentence": problem})
        return self

    @model_serializer(mode="wrap")
    def _leave_out_unused(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        """Serialize only the keys that apply to this kind of trigger. Stored simulated runs lack the keys of real
        triggers.
        """
        unused = {"event", "kind"} if self.is_of_real_replicas else _REAL_TRIGGER_KEYS
        return {key.rstrip("_"): value for key, value in serialize(self).items() if key not in unused}


class FaultStream(Spec):
    """A schedule that injects faults repeatedly, choosing each fault at random from `choices`.

    The injection times are periodic (`every_seconds`), fixed (`at_seconds`), or determined by events on the replicas
    (`trigger`). Faults may overlap in time.
    """

    choices: list[FaultChoice] = Field(min_length=1)
    every_seconds: float | None = Field(default=6.0, ge=0.05)
    first_seconds: float = Field(default=2.0, ge=0)
    at_seconds: list[Annotated[float, Field(ge=0)]] | None = None
    trigger: Trigger | None = None


class NemesisSpec(Spec):
    """The nemesis of a run: the faults that it injects, and their schedules."""

    name: str = "none"
    streams: list[FaultStream] = Field(default_factory=list)
    allowed: list[str] = Field(
        default_factory=list,
        description="the kinds of faults in the campaign of a drawn run: shrinking adds no others, since the protocol may not "
        "promise to survive them. Empty: those of the run",
    )


class GrownSpec(Spec):
    """Base class for parts of a spec that gained fields after the current file format was introduced.

    The fields listed in `added` are omitted from `run.yaml` while they have their default values. An older `run.yaml`
    that lacks them is therefore not mistaken for a truncated file.
    """

    added: ClassVar[tuple[str, ...]]

    @model_serializer(mode="wrap")
    def _leave_out_added(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        fields: dict[str, Any] = serialize(self)
        for name in self.added:
            if getattr(self, name) == type(self).model_fields[name].get_default(call_default_factory=True):
                fields.pop(name, None)
        return fields


class ClientsSpec(GrownSpec):
    """The number of clients, and how they send operations."""

    added = ("bursts_at",)

    concurrency: int = Field(default=10, ge=1, le=200, description="clients, each with one open operation at a time")
    rate_per_second: float = Field(default=0.0, ge=0, description="of all clients together; 0: no limit")
    mode: str = Field(
        default="leader",
        description="send to the leader, always to the same replica (`pinned`), or all clients to the one of that name (`n2`)",
    )
    timeout_seconds: float = Field(default=2.0, gt=0, description="after this an operation's outcome is unknown")
    attempts: int = Field(
        default=3,
        ge=1,
        description="how often an operation is sent at most; after a lost attempt its outcome is never `fail`",
    )
    bursts_at: tuple[Annotated[float, Field(ge=0)], ...] = Field(
        default=(),
        description="at these seconds two of three clients send the operations of the next three seconds at once, all to the "
        "replica that they use then",
    )

    @field_validator("mode")
    @classmethod
    def _check_mode(cls, mode: str) -> str:
        if mode not in ("leader", "pinned") and not re.fullmatch(r"n[1-9]\d?", mode):
            sentence = unknown_name("mode of clients:", mode, ["leader", "pinned", "n1"])
            raise PydanticCustomError("problem", "{sentence}", {"sentence": str(sentence)})
        return mode

    @property
    def replica(self) -> str | None:
        """The replica that all clients use, if the campaign names one."""
        return None if self.mode in ("leader", "pinned") else self.mode

    @property
    def least_replicas(self) -> int:
        """The smallest cluster size that includes the replica named in `mode`. It is 1 if `mode` names no replica."""
        return 1 if self.replica is None else int(self.replica[1:])

    def use_all(self, replicas: int) -> bool:
        """Return whether the clients eventually try every replica of a cluster of this size while operations keep failing."""
        return self.mode == "leader" or (self.mode == "pinned" and self.concurrency >= replicas)


class ChecksSpec(GrownSpec):
    """The checkers that verify a run, with their options and resource limits."""

    added = ("options",)

    checkers: list[str] = Field(default_factory=list, description="empty: those of the workload")
    time_limit_seconds: float = Field(default=60.0, gt=0)
    memory_limit_mb: int = Field(default=1024, ge=16)
    staleness_limit_ms: float | None = Field(
        default=None, ge=0, description="for the checker `staleness`: older reads are a violation"
    )
    options: dict[str, dict[str, Any]] = Field(
        default_factory=dict, description="options of single checkers, as `{isolation: {level: serializable}}`"
    )


OCEAN_MS = 40.0  # the one-way delay across the Atlantic


class SimulationSpec(GrownSpec):
    """The behavior of a simulated cluster's network, disks and clocks while no fault is active.

    The defaults describe a fast and reliable local network.
    """

    added = ("minority", "old_answers", "last_requests", "places", "between_places_ms")

    delay_ms: float = Field(default=0.2, ge=0, le=60_000, description="the least delay of a message")
    jitter_ms: float = Field(default=0.3, ge=0, le=60_000, description="additional delay, drawn for each message")
    distribution: Literal["uniform", "exponential"] = Field(
        default="exponential", description="`jitter_ms` is the maximum (uniform) or the mean (exponential)"
    )
    overtaking: float = Field(
        default=0.0, ge=0, le=1, description="share of messages that may overtake others on the same link"
    )
    lost: float = Field(default=0.0, ge=0, lt=1, description="share of messages that are lost")
    duplicated: float = Field(default=0.0, ge=0, le=1, description="share of messages that arrive twice")
    late: float = Field(default=0.0, ge=0, le=1, description="share of messages that are late")
    late_ms: int = Field(
        default=300, ge=1, le=60_000, description="the most that late messages and second copies are late"
    )
    old_copies: float = Field(
        default=0.0,
        ge=0,
        le=1,
        description="share of messages between replicas that may arrive once more, however late: just after their receiver has "
        "restarted, compacted its journal, or was sent a message of a rare type, as in an election",
    )
    uneven_ms: float = Field(
        default=0.0,
        ge=0,
        le=60_000,
        description="the most that messages of one type take longer on one link than others, drawn for each type and link",
    )
    sync_ms: float = Field(
        default=1.0, ge=0, le=60_000, description="duration of a sync of the journal, plus or minus half"
    )
    clock_offset_seconds: float = Field(
        default=0.0, ge=0, description="the most that a clock is ahead, drawn for each replica"
    )
    clock_drift: float = Field(
        default=0.0,
        ge=0,
        lt=1,
        description="how much a clock is too fast or too slow; drawn for each replica, some clocks are right",
    )
    liveness_seconds: float = Field(
        default=60.0,
        ge=0,
        description="after the faults, how long a healthy majority may take to answer; 0: not checked",
    )
    minority: Literal["killed", "isolated", "deaf", "mute"] = Field(
        default="killed",
        description="what happens to the other replicas while that majority has to answer: they are killed, cut off from all "
        "others, reached by no message (`deaf`), or none of their messages arrives (`mute`)",
    )
    old_answers: bool = Field(
        default=False,
        description="when a replica uses a number or an id in its messages again, the old answer to it arrives once more",
    )
    last_requests: bool = Field(
        default=False,
        description="at the end, when all other clients have stopped, one asks each replica in turn for a change: at first "
        "many messages between replicas get lost, then it has to get an answer within `liveness_seconds`",
    )
    places: dict[str, list[str]] = Field(
        default_factory=dict,
        description="the replicas of each place, as `{paris: [n1, n2], boston: [n3]}`. A client is in the place of the "
        "replica that it asks",
    )
    between_places_ms: float | dict[str, float] = Field(
        default=OCEAN_MS,
        description="how much longer a message takes from one place to another; or for each pair, as `{paris-boston: 40}`",
    )

    @field_validator("between_places_ms", mode="before")
    @classmethod
    def _check_distances(cls, between: Any) -> Any:
        # Without this validator, pydantic would report a bad value twice, once for each type of the union.
        for pair, ms in between.items() if isinstance(between, dict) else [("", between)]:
            if not isinstance(pair, str) or type(ms) not in (int, float) or not 0 <= ms <= 60_000:
                raise ValueError(
                    "give milliseconds from 0 to 60000: one number, or one for each pair, as {paris-boston: 40}"
                )
        return between

    def distance_ms(self, source: str, target: str) -> float:
        """Return the extra delay, in addition to `delay_ms`, of a message between two replicas at different sites."""
        here, there = (
            next((place for place, replicas in self.places.items() if end in replicas), None)
            for end in (source, target)
        )
        if here is None or there is None or here == there:
            return 0.0
        between = self.between_places_ms
        if isinstance(between, dict):
            return between.get(f"{here}-{there}", between.get(f"{there}-{here}", OCEAN_MS))
        return between


class ExploreSpec(GrownSpec):
    """Restricts what `rashomon explore` randomizes in the runs of a case. Other commands ignore these settings."""

    added = ("bursts",)

    replicas: list[Annotated[int, Field(ge=1, le=25)]] = Field(
        default_factory=list, description="sizes of the cluster; empty: from 3 to `replicas` of the case"
    )
    network: bool = Field(
        default=True, description="draw delay, loss and duplication of messages, and the speed of disks and clocks"
    )
    timeouts: bool = Field(default=True, description="draw the timeouts of the protocol, all by one factor")
    bursts: bool = Field(
        default=True,
        description="in some runs, send many operations at once to a leader that is cut off, from up to four times as many "
        "clients",
    )
    triggers: (
        dict[
            str, list[Annotated[str, Field(pattern=r"^((send|deliver|append)( \S+)?|isolate-leader)$", max_length=90)]]
        ]
        | None
    ) = Field(
        default=None,
        description="events that trigger a fault, such as `kill: [send vote, append]`; null: any events; `{}`: none",
    )
    options: dict[str, Annotated[list[Any], Field(min_length=1)]] = Field(
        default_factory=dict, description="options of the protocol, with the values to draw from"
    )

    @field_validator("triggers")
    @classmethod
    def _check_faults(cls, triggers: dict[str, list[str]] | None) -> dict[str, list[str]] | None:
        for fault, events in (triggers or {}).items():
            # A spec may come from a stored run, so a user's fault is not imported here. Loading a campaign checks it.
            is_from_user = fault not in FAULTS.paths and (":" in fault or fault in FAULTS)
            if not is_from_user and (problem := trigger_problem(fault, events)):
                raise ValueError(problem)
        return triggers


class ScenarioOperation(Spec):
    """One operation of a scenario. If its client is still waiting for an earlier operation, it starts when that one ends."""

    at_seconds: float = Field(ge=0, description="from the start of the clients")
    process: int = Field(ge=0)
    replica: str = Field(description="the first replica that it is sent to")
    f: str
    key: str
    value: Any = None
    outcome: Literal["ok", "fail", "info"] | None = Field(
        default=None, description="the only right outcome, for the checker `scenario`; null: any"
    )
    results: list[Any] | None = Field(default=None, description="the right results of an `ok`; null: any")


class ScenarioFault(Spec):
    """One fault of a scenario, with fixed times for its injection and healing."""

    fault: str
    options: dict[str, Any] = Field(default_factory=dict)
    at_seconds: float = Field(ge=0, description="from the start of the clients")
    until_seconds: float = Field(ge=0)
    seed: int = Field(default=0, description="of everything that the fault draws")


class ScenarioStep(Spec):
    """One entry in the order of events that is enforced when a scenario runs on real replicas."""

    event: Literal["invoke", "complete", "inject", "heal", "lead"] = Field(
        description="an operation begins (`invoke`) or ends, a fault is injected or healed, a replica becomes leader"
    )
    number: int = Field(default=0, description="of the operation or fault, counted from 1 in the order of their times")
    replica: str = Field(default="", description="for `lead`: the new leader")
    at_seconds: float


class ScenarioSpec(Spec):
    """An explicit list of all operations and faults of a run, used instead of randomly generated ones.

    You can write a scenario by hand, and `rashomon shrink` produces one as its result.
    """

    name: str = Field(default="scenario", max_length=80, description="what happens, in a few words")
    operations: list[ScenarioOperation] = Field(default_factory=list, max_length=MAX_SCENARIO_OPERATIONS)
    faults: list[ScenarioFault] = Field(default_factory=list, max_length=10_000)
    messages: dict[str, Annotated[str, Field(pattern=r"^(lost|on time|(late|duplicated)( \d{1,6}(\.\d+)?)?)$")]] = (
        Field(
            default_factory=dict,
            description="on a simulated cluster: messages that are lost or late. The third `accept` from n1 to n2: "
            "`n1->n2 accept 3: lost`; by milliseconds: `late 731.5`",
        )
    )
    order: list[ScenarioStep] = Field(
        default_factory=list,
        description="on real clusters: the order of events; empty: everything begins at its time",
    )

    def operations_by_time(self) -> list[ScenarioOperation]:
        """Return the operations sorted by start time. `ScenarioStep.number` is a position in this list, counted from 1."""
        return sorted(self.operations, key=lambda operation: operation.at_seconds)


class CodeFile(Spec):
    """The path and checksum of a user's source file or system description at the start of a run."""

    path: str
    sha256: str = Field(description="of the file, after those of the packages around it")


class RunSpec(GrownSpec):
    """The complete specification of a run, with everything that is needed to repeat it. It is stored as `run.yaml`."""

    added = ("parts", "patient_final_reads", "expected_anomalies", "tolerated_anomalies")

    campaign: str
    case: str = Field(description="a name for tables and folders: `raft, register, kill, seed 1`")
    seed: int
    cluster: Literal["local", "docker", "simulated"] = "local"
    replicas: int = Field(default=5, ge=1, le=25)
    parts: dict[str, Annotated[int, Field(ge=1)]] = Field(
        default_factory=dict,
        description="how many replicas have which part, as `{server: 3, spare: 2}`: n1 to n3 have the first one; empty: "
        "all are servers. In a shrunk run the last ones may be missing",
    )
    system: SystemSpec
    machine: str
    workload: Named
    nemesis: NemesisSpec = Field(default_factory=NemesisSpec)
    clients: ClientsSpec = Field(default_factory=ClientsSpec)
    duration_seconds: float = Field(default=20.0, gt=0, description="how long clients and faults work")
    recovery_seconds: float = Field(
        default=60.0, gt=0, description="after healing, how long the cluster may take to answer"
    )
    patient_final_reads: bool = Field(
        default=False,
        description="whether final reads wait for every replica, and are repeated while an acknowledged write is missing, for "
        "up to `recovery_seconds`. Campaigns always set it; runs stored by earlier versions lack it, and are replayed without",
    )
    minimum_operations: int = Field(default=50, ge=0, description="with fewer `ok` operations the verdict is `unknown`")
    simulation: SimulationSpec = Field(default_factory=SimulationSpec)
    checks: ChecksSpec = Field(default_factory=ChecksSpec)
    expect: Literal["valid", "violation", "unknown"] = "valid"
    expected_anomalies: tuple[str, ...] = Field(
        default=(), description="the expected violation has at least one of these anomalies, and no others; empty: any"
    )
    tolerated_anomalies: tuple[str, ...] = Field(
        default=(), description="anomalies that may accompany the expected ones"
    )
    until_violation: bool = Field(
        default=False,
        description="whether a run ends at its first violation, and the other seeds of the case are left out",
    )
    explore: ExploreSpec | None = None
    scenario: ScenarioSpec | None = None
    code: dict[str, CodeFile] = Field(
        default_factory=dict, description="the file of each class or system that isn't part of Rashomon"
    )

    @property
    def allowed_faults(self) -> frozenset[str]:
        """The names of all faults that occur in this run, or in the case from which it was generated."""
        scheduled = {choice.fault for stream in self.nemesis.streams for choice in stream.choices}
        listed = {fault.fault for fault in self.scenario.faults} if self.scenario else set()
        return frozenset(self.nemesis.allowed) | scheduled | listed

    @property
    def loses_power(self) -> bool:
        """Whether a fault of the run has `power: true`."""
        options = [choice.options for stream in self.nemesis.streams for choice in stream.choices]
        options += [fault.options for fault in (self.scenario.faults if self.scenario else ())]
        return any(fault_options.get("power") for fault_options in options)

    @property
    def cluster_kind(self) -> ClusterKind:
        return CLUSTER_KINDS[self.cluster]

    @property
    def replica_names(self) -> tuple[str, ...]:
        return tuple(f"n{number}" for number in range(1, self.replicas + 1))

    @property
    def part_of(self) -> dict[str, str]:
        """Maps each replica's name to its part of the cluster, such as `server` or `spare`."""
        parts = [part for part, count in self.parts.items() for _ in range(count)]
        return dict(zip(self.replica_names, [*parts, *[SERVER] * self.replicas], strict=False))

    @property
    def first_members(self) -> tuple[str, ...]:
        """The replicas that are members of the cluster when it starts, which excludes spare replicas."""
        return tuple(replica for replica, part in self.part_of.items() if part != SPARE)

    def differs_only_by_seed(self, other: RunSpec) -> bool:
        return self.model_copy(update={"seed": other.seed, "case": other.case}) == other

    def code_of_others(self) -> Iterator[str]:
        """Yield each name in this spec that refers to external code: a `package.module:Class`, or a system
        description's path.
        """
        faults = [choice.fault for stream in self.nemesis.streams for choice in stream.choices]
        faults += [fault.fault for fault in self.scenario.faults] if self.scenario is not None else []
        names = self.system.name, *self.system.bugs, self.machine, self.workload.name, *faults, *self.checks.checkers
        yield from (name for name in dict.fromkeys(names) if source_of(name).is_external)

    def as_yaml(self) -> str:
        """Return the spec as YAML, in the format of `run.yaml`."""
        data = {"format": FORMAT, **self.model_dump(mode="json")}
        return yaml.safe_dump(data, sort_keys=False, allow_unicode=True)

    def save(self, path: Path) -> None:
        """Write the spec to `path`, adding the paths and checksums of the external code that the run uses.

        `runs.replay.read_spec` reads the file back.
        """
        sources = {name: source_of(name).find() for name in self.code_of_others()}
        code = {
            name: CodeFile(path=str(source[0]), sha256=source[1])
            for name, source in sources.items()
            if source is not None
        }
        write_atomically(path, self.model_copy(update={"code": code}).as_yaml())

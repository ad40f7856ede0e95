"""Defines `RunSpec`, which holds everything that is needed to repeat a run, with all defaults filled in.

`load_campaign` turns a campaign file into one `RunSpec` per case. Each run stores its spec as `run.yaml` in its
directory. The descriptions of the fields are published as the reference of campaign keys.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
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

from rashomon.faults.cluster_kinds import ClusterKind
from rashomon.harness.fault_catalog import FAULTS, fault_traits, trigger_problem
from rashomon.harness.files import write_atomically
from rashomon.harness.sources import hash_command, source_of
from rashomon.harness.spec.failover import FailoverPlan
from rashomon.harness.spec.point import PointSpec
from rashomon.harness.spec.require import RequireSpec
from rashomon.node.protocol import SERVER, SPARE
from rashomon.node.registry import unknown_name

FORMAT = 2
"""The format version of a run's files, as stored in `run.yaml`. A `run.yaml` without a version has format 1."""
MAX_SCENARIO_OPERATIONS = 100_000
MAX_REPLICAS = 25
MAX_PROGRAM_REPLICAS = 100
"""The maximum number of replicas that are programs, which need no ports or proxies."""

ReplicaName = Annotated[str, Field(pattern=r"^[A-Za-z0-9][A-Za-z0-9._-]{0,39}$")]


class Spec(BaseModel):
    """Base class of all parts of a run's specification. Instances are immutable, and unknown fields are rejected."""

    model_config = ConfigDict(extra="forbid", frozen=True, allow_inf_nan=False)


class Named(Spec):
    """The name of a system or workload together with its options, such as `{name: register, options:
    {processes_per_key: 3}}`.
    """

    name: str = Field(description="The registered name, or `package.module:Class` for your class.")
    options: dict[str, Any] = Field(default_factory=dict, description="The value of each option.")
    stated: list[str] = Field(
        default_factory=list,
        description="The names of the options that the campaign sets explicitly. Exploring and shrinking never change these "
        "options, even if the campaign sets them to their default values.",
    )

    def __str__(self) -> str:
        if not self.options:
            return self.name
        return f"{self.name}({', '.join(f'{name}={value}' for name, value in self.options.items())})"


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


class FaultChoice(Spec):
    """A fault, with its options and duration, that a `FaultStream` can inject."""

    fault: str = Field(description="The name of the fault. `rashomon list faults` shows all names.")
    options: dict[str, Any] = Field(default_factory=dict, description="The options of the fault, such as `target`.")
    stated: list[str] = Field(
        default_factory=list,
        description="The names of the options that the campaign sets explicitly. Exploring and shrinking never change them.",
    )
    for_seconds: float = Field(
        default=3.0,
        gt=0,
        description="How long the fault lasts, in seconds from injection to healing. If written next to a `mix`, it applies "
        "to every fault in the mix that does not set its own duration.",
    )
    weight: float = Field(
        default=1.0,
        gt=0,
        le=1e6,
        description="How often this fault is chosen from a `mix`, relative to the weights of the other faults in the mix.",
    )


TriggerEvent = Literal["send", "deliver", "append"]
_REAL_TRIGGER_KEYS = {"log", "file", "is_", "of"}
_STEP_KEYS = {"step", "from_", "to", "message"}


class Trigger(Spec):
    """An event on a replica that causes a fault to be injected.

    On a local cluster, the trigger event is a line in the replica's log (`log`), a change to one of its files (`file`),
    or a step of a client's request (`step`). On a simulated cluster, it is a message or a journal record (`event` and `kind`).
    """

    log: str = Field(
        default="",
        max_length=400,
        description="Inject the fault when a replica logs a line that contains this string. `*` matches any characters. "
        "Local clusters only. Cannot be combined with `file`.",
    )
    file: str = Field(
        default="",
        max_length=400,
        description="Inject the fault when a file in a replica's directory changes. The value is a pattern for the end of the "
        "file's path, such as `*.dump` or `wal/*.log`. Local clusters on Linux only.",
    )
    is_: Literal["created", "written", "replaced", "removed"] | None = Field(
        default=None,
        alias="is",
        description="The change to `file` that triggers the fault: `created`, `written`, `removed`, or `replaced` (another "
        "file is renamed to this name). By default, any change triggers it.",
    )
    of: Literal["any", "leader"] = Field(
        default="any",
        description="Which replicas can trigger the fault through `log` or `file`: `any` replica, or only the `leader`.",
    )
    step: Literal["request", "response", "acknowledgment"] | None = Field(
        default=None,
        description="Inject the fault once, during a request that a client sends alone: before a message arrives (`request`), "
        "before the `response` to that message arrives, or just after the client's `acknowledgment`. `reset` then loses only "
        "that request, and `lose-response` only that response. Such faults take turns, and the run lasts until all are done.",
    )
    from_: str = Field(
        default="",
        alias="from",
        description="With `step`, the sender of the message: `client` or a service. By default, the fault's own `from`.",
    )
    to: str = Field(
        default="", description="With `step`, the receiver of the message. By default, the fault's own `to`."
    )
    message: int = Field(
        default=1, ge=1, description="With `step`, the position of the message among those from `from` to `to`."
    )
    event: TriggerEvent = Field(
        default="send",
        description="On a simulated cluster, the event that triggers the fault: a replica sends a message (`send`), receives "
        "a message (`deliver`), or appends a record to its journal and has not synced it yet (`append`).",
    )
    kind: str = Field(
        default="",
        max_length=80,
        description="On a simulated cluster, the type of message or journal record that triggers the fault. If empty, every "
        "type does.",
    )
    share: float = Field(
        default=1.0,
        gt=0,
        le=1,
        description="The probability that a matching event triggers the fault. The random choice depends on the run's seed.",
    )
    after_ms: float = Field(
        default=0.001,
        ge=0.001,
        le=60_000,
        description="The delay between the trigger event and the injection, in milliseconds. By default, the fault is "
        "injected immediately.",
    )
    cooldown_seconds: float = Field(
        default=0.0,
        ge=0,
        description="How many seconds must pass after the fault is healed before it can be triggered again.",
    )
    hits: Literal["replica", "peer", "target"] = Field(
        default="replica",
        description="The replica that the fault hits: the replica on which the event occurred (`replica`), the replica at the "
        "other end of the message (`peer`, simulated clusters only), or the fault's `target` option (`target`). With `log` "
        "or `file`, a `target` that the campaign sets explicitly always takes precedence.",
    )
    leader_event: str = Field(
        default="",
        pattern=r"^((send|deliver) .{1,80})?$",
        description="On a simulated cluster, an event that identifies the leader, such as `deliver append_ok`. Only the "
        "replica on which that event occurred last can then trigger the fault.",
    )
    per_replica: bool = Field(
        default=False,
        description="On a simulated cluster, whether a replica can trigger the fault while the fault that another replica "
        "triggered is still active.",
    )

    @property
    def watches_real_replicas(self) -> bool:
        return bool(self.log or self.file or self.step)

    @model_validator(mode="after")
    def _check_event(self) -> Trigger:
        given = self.model_fields_set
        others = [key for key in sorted(given - _STEP_KEYS) if getattr(self, key) != Trigger.model_fields[key].default]
        if self.step:
            problem = f"a trigger with `step` cannot have `{others[0].rstrip('_')}`: remove it" if others else ""
        elif given & _STEP_KEYS:
            problem = "`from`, `to` and `message` describe a step of a request: add `step: request` or `step: response`"
        elif self.log and self.file:
            problem = "a trigger cannot have both `log` and `file`: keep one, or write two faults"
        elif self.is_ and not self.file:
            problem = 'the key `is` describes a change to a file: name the file, as in `file: "*.dump"`'
        elif not self.watches_real_replicas:
            problem = "the trigger has no event: set `log` to part of a log line, or `file` to a file name" * bool(
                given & _REAL_TRIGGER_KEYS
            )
        elif given & {"event", "kind"} or self.hits == "peer":
            problem = "`event`, `kind` and `hits: peer` apply only to simulated replicas: remove them"
        elif self.leader_event or self.per_replica:
            problem = "`leader_event` and `per_replica` apply only to simulated replicas: remove them"
        elif "\n" in self.log:
            problem = "`log` matches part of a single line: remove the line break"
        elif self.file and (self.file.startswith("/") or ".." in Path(self.file).parts or not Path(self.file).parts):
            problem = (
                f"file {self.file!r}: only the replica's directory is watched: name a file in it, such as `data/*.dump`"
            )
        else:
            problem = ""
        if problem:
            raise PydanticCustomError("problem", "{sentence}", {"sentence": problem})
        return self

    @model_serializer(mode="wrap")
    def _omit_unused_keys(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        """Serialize only the keys that apply to this kind of trigger: `event` and `kind` for a simulated cluster, or
        `log`, `file`, `is` and `of` for a real cluster. Keys that both kinds use are always included.
        """
        if self.step:
            return {key.rstrip("_"): value for key, value in serialize(self).items() if key in {*_STEP_KEYS, "from"}}
        unused = {*_STEP_KEYS, "from"} | ({"event", "kind"} if self.watches_real_replicas else _REAL_TRIGGER_KEYS)
        unused = unused | {key for key in ("leader_event", "per_replica") if not getattr(self, key)}
        return {key.rstrip("_"): value for key, value in serialize(self).items() if key not in unused}


class FaultStream(Spec):
    """A schedule that injects faults repeatedly, choosing each fault at random from `choices`.

    The injection times are periodic (`every_seconds`), fixed (`at_seconds`), or determined by events on the replicas
    (`trigger`). Faults may overlap in time.
    """

    choices: list[FaultChoice] = Field(
        min_length=1,
        description="The faults from which each injection is chosen at random, by weight. A campaign lists them under `mix`.",
    )
    every_seconds: float | None = Field(
        default=6.0,
        ge=0.05,
        description="The interval between injections, in seconds. Each interval varies at random by up to 20%. Cannot be "
        "combined with `at_seconds`, or with a `trigger` that watches a log or file.",
    )
    first_seconds: float = Field(
        default=2.0,
        ge=0,
        description="The time of the first injection, in seconds after the clients start. By default, the faults of a list "
        "such as `everything: [partition, kill]` are staggered over their interval. With a `trigger` that watches a log or "
        "file, events before this time are ignored, and the default is 0.",
    )
    at_seconds: list[Annotated[float, Field(ge=0)]] | None = Field(
        default=None,
        description="A list of fixed injection times, in seconds after the clients start. Replaces `every_seconds`.",
    )
    trigger: Trigger | None = Field(
        default=None,
        description="Inject the fault after an event on a replica, such as `{log: snapshot written}`, instead of on a timer. "
        "Events are ignored while the previously triggered fault is still active.",
    )


class NemesisSpec(Spec):
    """The nemesis of a run: the faults that it injects, and their schedules."""

    name: str = Field(default="none", description="The name of this set of faults in case names and tables.")
    streams: list[FaultStream] = Field(
        default_factory=list, description="The fault schedules. They run concurrently and independently of each other."
    )
    allowed: list[str] = Field(
        default_factory=list,
        description="For a run that `rashomon explore` generated, the names of all faults in the original case. Shrinking "
        "never introduces other faults, because the protocol may not promise to tolerate them. If empty, only the run's own "
        "faults are allowed.",
    )


class ExtensibleSpec(Spec):
    """Base class for parts of a spec that gained fields after the current file format was introduced.

    The fields listed in `added` are omitted from `run.yaml` while they have their default values. An older `run.yaml`
    that lacks them is therefore not mistaken for a truncated file.
    """

    added: ClassVar[tuple[str, ...]]

    @model_serializer(mode="wrap")
    def _omit_added_defaults(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        fields: dict[str, Any] = serialize(self)
        for name in self.added:
            if getattr(self, name) == type(self).model_fields[name].get_default(call_default_factory=True):
                fields.pop(name, None)
        return fields


class ClientsSpec(ExtensibleSpec):
    """The number of clients, and how they send operations."""

    added = ("bursts_at", "idle", "resend")

    concurrency: int = Field(
        default=10,
        ge=1,
        le=200,
        description="The number of concurrent clients, at most 200. Each client has one pending operation at a time.",
    )
    rate_per_second: float = Field(
        default=0.0,
        ge=0,
        description="The rate limit for all clients together, in operations per second. 0 means no limit.",
    )
    mode: str = Field(
        default="leader",
        description="Where clients send their requests. `leader`: clients follow the leader, and fail over to another replica "
        "after a failure. `pinned`: each client always uses the same replica. A replica name such as `n2`: all clients use "
        "that replica. The default is `leader` for built-in protocols. For an external system it is `pinned`, unless the "
        "workload has transactions and the system description has a `leader_role`.",
    )
    timeout_seconds: float = Field(
        default=2.0,
        gt=0,
        description="The request timeout, in seconds. The outcome of an attempt that times out is unknown.",
    )
    attempts: int = Field(
        default=3,
        ge=1,
        description="The maximum number of times that an operation is sent, including retries. After an attempt with an "
        "unknown outcome, the operation is retried only with `resend`, or if a built-in protocol deduplicates requests. It is "
        "then never recorded as `fail`.",
    )
    resend: bool = Field(
        default=False,
        description="Whether a client sends an operation with an unknown outcome again, with the same request ID. A change "
        "goes to the next replica. All attempts are one operation in the history, so the system must detect the repetition. "
        "HTTP requests get the ID as `{request_id}`, and a client class as `self.request_id`.",
    )
    bursts_at: tuple[Annotated[float, Field(ge=0)], ...] = Field(
        default=(),
        description="The times of request bursts, in seconds after the clients start, such as `[3, 9]`. At each time, two "
        "thirds of the clients send three seconds' worth of operations within half a second, to the replica that they are "
        "using. This loads a leader that has just been partitioned. Requires `rate_per_second`.",
    )
    idle: bool = Field(
        default=False,
        description="Whether the clients send no operations before the final reads, to show what the replicas do on their "
        "own. Such a run finds little more than crashes.",
    )

    @field_validator("mode")
    @classmethod
    def _check_mode(cls, mode: str) -> str:
        if mode not in ("leader", "pinned") and not re.fullmatch(r"n(0|[1-9]\d?)", mode):
            sentence = unknown_name("mode of clients:", mode, ["leader", "pinned", "n1"])
            raise PydanticCustomError("problem", "{sentence}", {"sentence": str(sentence)})
        return mode

    @property
    def replica(self) -> str | None:
        """The replica that all clients use, if the campaign names one."""
        return None if self.mode in ("leader", "pinned") else self.mode

    @property
    def min_replicas(self) -> int:
        """The smallest cluster size that includes the replica named in `mode`. It is 1 if `mode` names no replica."""
        return 1 if self.replica is None else max(1, int(self.replica[1:]))

    def reach_all_replicas(self, replicas: int) -> bool:
        """Return whether the clients eventually try every replica of a cluster of this size while operations keep failing."""
        return self.mode == "leader" or (self.mode == "pinned" and self.concurrency >= replicas)


class ChecksSpec(ExtensibleSpec):
    """The checkers that verify a run, with their options and resource limits."""

    added = ("options", "assertions")

    checkers: list[str] = Field(
        default_factory=list,
        description="The checkers to run; `rashomon list checkers` shows their names. The default is the workload's checkers, "
        "plus `invariants` on a simulated cluster. `liveness` always runs, and so does `client` for an external system.",
    )
    assertions: list[str] | None = Field(
        default=None,
        description="The names of the assertions in the system description that are checked. The default is all of them.",
    )
    time_limit_seconds: float = Field(
        default=60.0,
        gt=0,
        description="The time limit of each checker, in seconds. A check that cannot finish in time is `unknown`.",
    )
    memory_limit_mb: int = Field(
        default=1024,
        ge=16,
        description="The memory limit of each checker, in megabytes. A check that needs more memory is `unknown`.",
    )
    staleness_limit_ms: float | None = Field(
        default=None,
        ge=0,
        description="The staleness bound for the `staleness` checker, in milliseconds. A read that is staler than this is a "
        "violation. By default there is no bound.",
    )
    options: dict[str, dict[str, Any]] = Field(
        default_factory=dict,
        description="Options for individual checkers, keyed by checker name. For example, `{isolation: {level: serializable}}` "
        "sets the isolation level that transactions must satisfy. That level defaults to the level at which the system runs.",
    )


TRANSATLANTIC_DELAY_MS = 40.0  # the one-way delay across the Atlantic


class SimulationSpec(ExtensibleSpec):
    """The behavior of a simulated cluster's network, disks and clocks while no fault is active.

    The defaults describe a fast and reliable local network.
    """

    added = ("minority", "old_answers", "last_requests", "places", "between_places_ms")

    delay_ms: float = Field(
        default=0.2, ge=0, le=60_000, description="The minimum one-way latency of a message, in milliseconds."
    )
    jitter_ms: float = Field(
        default=0.3,
        ge=0,
        le=60_000,
        description="A random delay that is added to each message, in milliseconds. `distribution` determines whether this "
        "value is the mean or the maximum.",
    )
    distribution: Literal["uniform", "exponential"] = Field(
        default="exponential",
        description="The distribution of the jitter: `exponential` with `jitter_ms` as its mean, or `uniform` with `jitter_ms` "
        "as its maximum.",
    )
    overtaking: float = Field(
        default=0.0,
        ge=0,
        le=1,
        description="The fraction of messages that may be reordered, by overtaking earlier messages on the same link.",
    )
    lost: float = Field(default=0.0, ge=0, lt=1, description="The fraction of messages that are lost. Must be below 1.")
    duplicated: float = Field(
        default=0.0, ge=0, le=1, description="The fraction of messages that are delivered twice, from 0 to 1."
    )
    late: float = Field(
        default=0.0, ge=0, le=1, description="The fraction of messages that get an extra delay of up to `late_ms`."
    )
    late_ms: int = Field(
        default=300,
        ge=1,
        le=60_000,
        description="The maximum extra delay of a `late` message, and of the second copy of a `duplicated` message, in "
        "milliseconds.",
    )
    old_copies: float = Field(
        default=0.0,
        ge=0,
        le=1,
        description="The fraction of messages between replicas that may be delivered again, arbitrarily late. The stale "
        "copy arrives just after its receiver has restarted, has compacted its journal, or was sent a rare type of message, "
        "such as a vote request.",
    )
    uneven_ms: float = Field(
        default=0.0,
        ge=0,
        le=60_000,
        description="The maximum extra delay for one type of message on one link, in milliseconds. The delay is chosen at "
        "random for each type and link, so that messages of other types overtake the slow type.",
    )
    sync_ms: float = Field(
        default=1.0,
        ge=0,
        le=60_000,
        description="The average time to sync (fsync) a replica's journal to disk, in milliseconds. Each sync varies by up to "
        "50%. Messages and replies that depend on the sync wait for it.",
    )
    clock_offset_seconds: float = Field(
        default=0.0,
        ge=0,
        description="The maximum clock skew, in seconds. Each replica's clock is ahead by a random amount up to this value.",
    )
    clock_drift: float = Field(
        default=0.0,
        ge=0,
        lt=1,
        description="The clock drift as a fraction: with 0.01, a clock can run 1% too fast or too slow. Each replica's rate "
        "is chosen at random, and some clocks run at the correct rate.",
    )
    liveness_seconds: float = Field(
        default=60.0,
        ge=0,
        description="The time limit of the liveness check, in seconds. After all faults are healed, only a majority of the "
        "replicas is left working, and an operation must succeed within this time. 0 disables the check. In a scenario the "
        "default is 0.",
    )
    minority: Literal["killed", "isolated", "deaf", "mute"] = Field(
        default="killed",
        description="What happens to the replicas outside the majority during the liveness check. They are `killed`, "
        "partitioned from all others (`isolated`), unable to receive messages (`deaf`), or unable to send messages (`mute`).",
    )
    old_answers: bool = Field(
        default=False,
        description="Whether to replay stale replies. When a replica reuses an ID in a request, the reply to the "
        "earlier request with that ID is delivered again.",
    )
    last_requests: bool = Field(
        default=False,
        description="Whether to test retransmission at the end of the run. After all other clients have stopped, one client "
        "sends an update to each replica in turn, while half of the messages between replicas are lost for up to a second. "
        "Each replica must respond within `liveness_seconds`, even if only with a failure. Steady traffic would hide a "
        "protocol that never resends lost messages. `rashomon explore` enables this for protocols that deduplicate requests.",
    )
    places: dict[str, list[str]] = Field(
        default_factory=dict,
        description="The replicas at each site (region or data center) of a wide-area network, such as `{paris: [n1, n2], "
        "boston: [n3]}`. Every replica must be at exactly one site. A client is at the same site as the replica that it uses.",
    )
    between_places_ms: float | dict[str, float] = Field(
        default=TRANSATLANTIC_DELAY_MS,
        description="The additional one-way latency between two sites of `places`, in milliseconds. Give one number for all "
        "pairs of sites, or one number per pair, such as `{paris-boston: 40}`. Each number applies to both directions.",
    )

    @field_validator("between_places_ms", mode="before")
    @classmethod
    def _check_distances(cls, between: Any) -> Any:
        # Without this validator, pydantic would report a bad value twice, once for each type of the union.
        for pair, ms in between.items() if isinstance(between, dict) else [("", between)]:
            if not isinstance(pair, str) or type(ms) not in (int, float) or not 0 <= ms <= 60_000:
                raise ValueError(
                    "give a latency from 0 to 60000 ms, as one number or for each pair of places, as in {paris-boston: 40}"
                )
        return between

    @property
    def mean_latency_ms(self) -> float:
        """The average one-way latency of a message within one site."""
        return self.delay_ms + self.jitter_ms / (2 if self.distribution == "uniform" else 1)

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
            return between.get(f"{here}-{there}", between.get(f"{there}-{here}", TRANSATLANTIC_DELAY_MS))
        return between


class ExploreSpec(ExtensibleSpec):
    """Restricts what `rashomon explore` randomizes in the runs of a case. Other commands ignore these settings."""

    added = ("bursts", "message_types", "leader_events", "acknowledgments", "election_seconds")

    replicas: list[Annotated[int, Field(ge=1, le=25)]] = Field(
        default_factory=list,
        description="The cluster sizes to choose from, such as `[3, 5]`. By default, simulated runs have sizes up to the "
        "case's `replicas`, most often 3.",
    )
    network: bool = Field(
        default=True,
        description="Whether to randomize the delay, loss and duplication of messages, and the speed of disks and clocks. If "
        "false, the settings under `simulation` apply to every run.",
    )
    timeouts: bool = Field(
        default=True, description="Whether to scale all timeouts of the protocol by a common random factor."
    )
    bursts: bool = Field(
        default=True,
        description="Whether some runs send a burst of operations to a leader that has just been partitioned. Such runs use "
        "more clients than usual.",
    )
    triggers: (
        dict[
            str, list[Annotated[str, Field(pattern=r"^((send|deliver|append)( \S+)?|isolate-leader)$", max_length=90)]]
        ]
        | None
    ) = Field(
        default=None,
        description="The events that may trigger each fault, such as `{kill: [send voted, append]}`. An event is `send`, "
        "`deliver` or `append`, optionally followed by a type of message or journal record. `partition: [isolate-leader]` "
        "isolates the leader repeatedly. By default, any event may be a trigger. `{}` disables triggered faults.",
    )
    message_types: list[Annotated[str, Field(min_length=1, max_length=80)]] = Field(
        default_factory=list,
        description="The types of the messages on which random triggers act. By default, these are the types that a protocol "
        "declares, or that a program sends in a short trial run.",
    )
    leader_events: list[Annotated[str, Field(pattern=r"^(send|deliver) .{1,80}$")]] = Field(
        default_factory=list,
        description="For a program, the events that occur only on its leader, such as `[send append_entries]`. Most runs "
        "use them to cut off one leader after another. By default, they are learned in a trial run.",
    )
    acknowledgments: list[Annotated[str, Field(min_length=1, max_length=80)]] = Field(
        default_factory=list,
        description="For a program, the types of the responses that acknowledge an update, such as `[write_ok]`. Some runs cut "
        "off the leader as soon as it sends one. By default, they are learned in a trial run.",
    )
    election_seconds: float = Field(
        default=0.5,
        ge=0.01,
        le=60,
        description="For a program, roughly how long it takes to elect a leader. Unless the campaign sets this key, it is the "
        "time until the first operation of the trial run succeeds.",
    )
    options: dict[str, Annotated[list[Any], Field(min_length=1)]] = Field(
        default_factory=dict,
        description="Options of the system to randomize, each with the list of values to choose from, such as "
        "`{replication_interval_seconds: [0.05, 0.5]}`.",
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

    at_seconds: float = Field(ge=0, description="When the operation is invoked, in seconds after the clients start.")
    process: int = Field(
        ge=0, description="The number of the client that sends the operation. A client sends one operation at a time."
    )
    replica: str = Field(description="The replica to which the operation is sent first, such as `n1`.")
    f: str = Field(
        description="The function of the state machine to call, such as `read` or `write`, or `transaction`."
    )
    key: str = Field(description="The key that the operation accesses.")
    value: Any = Field(
        default=None,
        description="The argument of the function, such as the value to write. For a transaction, this is a list of steps "
        "such as `[r, x, null]`, `[w, x, 1]` or `[append, x, 1]`.",
    )
    outcome: Literal["ok", "fail", "info"] | None = Field(
        default=None,
        description="The expected outcome: `ok`, `fail`, or `info` (unknown). If the outcome differs, the `scenario` checker "
        "reports `unknown` rather than a violation, because real replicas may be slow. By default, any outcome is accepted.",
    )
    results: list[Any] | None = Field(
        default=None,
        description="The acceptable results of the operation. Requires `outcome: ok`. By default, any result is accepted.",
    )


class ScenarioFault(Spec):
    """One fault of a scenario, with fixed times for its injection and healing."""

    fault: str = Field(description="The name of the fault. `rashomon list faults` shows all names.")
    options: dict[str, Any] = Field(default_factory=dict, description="The options of the fault, such as `target`.")
    at_seconds: float = Field(ge=0, description="When the fault is injected, in seconds after the clients start.")
    until_seconds: float = Field(
        ge=0,
        description="When the fault is healed, in seconds after the clients start. Must be later than `at_seconds`, and no "
        "later than the case's `duration_seconds`.",
    )
    seed: int = Field(
        default=0, description="The seed for the fault's random choices, such as the replica that it hits."
    )


class ScenarioStep(Spec):
    """One entry in the order of events that is enforced when a scenario runs on real replicas."""

    event: Literal["invoke", "complete", "inject", "heal", "lead"] = Field(
        description="The kind of event: an operation starts (`invoke`) or ends (`complete`), a fault is injected (`inject`) or "
        "healed (`heal`), or a replica becomes the leader (`lead`)."
    )
    number: int = Field(
        default=0,
        description="The number of the event's operation or fault. Each kind is numbered from 1 in order of `at_seconds`.",
    )
    replica: str = Field(default="", description="For a `lead` event, the replica that becomes the leader.")
    at_seconds: float = Field(description="The planned time of the event, in seconds after the clients start.")


class ScenarioSpec(ExtensibleSpec):
    """An explicit list of all operations and faults of a run, used instead of randomly generated ones.

    You can write a scenario by hand, and `rashomon shrink` produces one as its result.
    """

    added = ("point", "binds_operations", "workload_resumes_at")

    name: str = Field(
        default="scenario",
        max_length=80,
        description="A short description of the scenario, at most 80 characters. It becomes part of the case name.",
    )
    operations: list[ScenarioOperation] = Field(
        default_factory=list,
        max_length=MAX_SCENARIO_OPERATIONS,
        description="The operations that the clients send. A scenario in a campaign has no other operations or final reads.",
    )
    faults: list[ScenarioFault] = Field(
        default_factory=list, max_length=10_000, description="The faults to inject, each with its start and end time."
    )
    messages: dict[str, Annotated[str, Field(pattern=r"^(lost|on time|(late|duplicated)( \d{1,6}(\.\d+)?)?)$")]] = (
        Field(
            default_factory=dict,
            description="What happens to individual messages on a simulated cluster. A key names a message by link, type and "
            "position: `n1->n2 accept 3` is the third `accept` from n1 to n2, and `n1->n2 accept @1.25` is the first one sent "
            "at or after 1.25 s. The value is `lost`, `on time`, `late` or `duplicated`. The last two accept a delay in "
            "milliseconds, as in `late 400`.",
        )
    )
    order: list[ScenarioStep] = Field(
        default_factory=list,
        description="The order in which events must occur on a real cluster. If empty, each operation and fault simply starts "
        "at its scheduled time.",
    )
    point: PointSpec | None = Field(
        default=None,
        description="What the scenario demonstrates, and the events that show it. The point never changes the verdict.",
    )
    binds_operations: bool = Field(
        default=False,
        description="Whether the workload adapts each operation to its client's earlier results, as `kafka` does with the "
        "offsets of a poll. `rashomon shrink` sets this, so that a smaller run has no request that a client could not send.",
    )
    workload_resumes_at: int | None = Field(
        default=None,
        ge=0,
        description="If set, the run tests recovery: after all faults are healed, clients send the workload's operations "
        "from this sequence number on, until one succeeds. `rashomon shrink` sets this for a program that stalled.",
    )

    def operations_by_time(self) -> list[ScenarioOperation]:
        """Return the operations sorted by start time. `ScenarioStep.number` is a position in this list, counted from 1."""
        return sorted(self.operations, key=lambda operation: operation.at_seconds)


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
        "verifies_recovery",
        "avoids_stopped_replicas",
        "expected_anomalies",
        "tolerated_anomalies",
        "require",
        "interactive",
        "failover_plan",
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
        description="The number of replicas, which are named `n1`, `n2` and so on. The limit is 25, or 9 in containers. The "
        "system `maelstrom` can have 100 replicas, which are named from `n0`. With "
        "more than about 15 local replicas, raise the system's timeouts. A campaign can also give the numbers of servers "
        "and spares, such as `{server: 3, spare: 2}`, where spare replicas can join the cluster later. If a system "
        "description fixes the number of replicas, that number is the default.",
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
        description="The state machine that the replicas implement. It defaults to the workload's state machine, and is empty "
        "if the workload has none."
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
    recovery_seconds: float = Field(
        default=60.0,
        gt=0,
        description="The recovery timeout: how long the cluster may take to serve requests again after all faults are healed, "
        "in seconds. Taking longer is a violation. A campaign can set at most one hour.",
    )
    patient_final_reads: bool = Field(
        default=False,
        description="Whether the final reads wait for every replica, and are repeated while an acknowledged write is missing, "
        "for up to `recovery_seconds`. It is true for every case of a campaign except scenarios. Runs stored by earlier "
        "versions lack this field, and are replayed without waiting.",
    )
    verifies_recovery: bool = Field(
        default=False,
        description="Whether the run tests after healing that the system works again, that all keys can be read, and that "
        "the replicas catch up. Like `patient_final_reads`, it is true except in scenarios and in older runs.",
    )
    avoids_stopped_replicas: bool = Field(
        default=False,
        description="Whether a fault's random target is chosen among the replicas that the fault can affect. It is true "
        "except in the randomized runs of a simulated search and in older runs.",
    )
    minimum_operations: int = Field(
        default=50,
        ge=0,
        description="The number of operations that must succeed for the run to be `valid`. With fewer, the verdict is "
        "`unknown`. 0, the default in a scenario, also drops the conditions that the deciding operations worked and that "
        "the system works again.",
    )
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
    def allowed_faults(self) -> frozenset[str]:
        """The names of all faults that occur in this run, or in the case from which it was generated."""
        scheduled = {choice.fault for stream in self.nemesis.streams for choice in stream.choices}
        listed = {fault.fault for fault in self.scenario.faults} if self.scenario else set()
        return frozenset(self.nemesis.allowed) | scheduled | listed

    @property
    def needs_sync_tracing(self) -> bool:
        """Whether a fault of the run has to know which writes real replicas have synced."""
        return self.loses_power or any(fault_traits(name).needs_sync_tracing for name in self.allowed_faults)

    @property
    def has_request_steps(self) -> bool:
        """Whether the run's faults are triggered by the steps of a request."""
        return any(stream.trigger is not None and stream.trigger.step for stream in self.nemesis.streams)

    @property
    def loses_power(self) -> bool:
        """Whether a fault of the run has `power: true`."""
        options = [choice.options for stream in self.nemesis.streams for choice in stream.choices]
        options += [fault.options for fault in (self.scenario.faults if self.scenario else ())]
        return any(fault_options.get("power") for fault_options in options)

    @property
    def cluster_kind(self) -> ClusterKind:
        return self.system.cluster_kind(self.cluster)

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
        faults = [choice.fault for stream in self.nemesis.streams for choice in stream.choices]
        faults += [fault.fault for fault in self.scenario.faults] if self.scenario is not None else []
        faults += self.failover_plan.faults if self.failover_plan is not None else []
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
        sources = {name: source_of(name).find() for name in self.external_code_names()}
        code = {
            name: CodeFile(path=str(source[0]), sha256=source[1])
            for name, source in sources.items()
            if source is not None
        }
        if command := self.system.command:
            code[self.system.name] = CodeFile(path=command[0], sha256=hash_command(command))
        write_atomically(path, self.model_copy(update={"code": code}).as_yaml())

"""The interface of a replication protocol.

A protocol is a plain object that does no I/O. Its handlers receive a client's request, a peer's message or an expired
timer. They update the object's fields, and do everything else through `self.io`. The same class therefore runs
unchanged in a container, in a local process and in the simulator.

A protocol must follow these rules:

- Handlers must not block. They use `io.now()` instead of a system clock, and `io.random` instead of global random
  numbers. Their output must not depend on the iteration order of a set.
- Messages, records, results and statuses must be JSON values. They are copied when they are passed to `io`, so later
  changes to the objects have no effect.
- Links are fair-loss: messages may be lost, delayed, duplicated or reordered. The protocol is responsible for retries.
- The clocks of different replicas cannot be compared, because any of them may be skewed.

The host, which is the real replica or the simulator, guarantees the following:

- Handlers run one at a time.
- The records that a handler appends to the journal are durable before any message or reply of that handler, or of a
  later handler, leaves the replica. The host may run many handlers, sync once, and then release all their output (group
  commit). A kill loses the records that are not yet synced.
- `recover` is called once, before any other handler, with all durable records in order. The list is empty for a new or
  wiped replica. Timers, pending requests and all other in-memory state do not survive a restart. `recover` may append,
  compact and send like any other handler.
- A reply to a client that is no longer waiting is dropped. A request that gets no reply has the outcome `info` when the
  client's timeout expires. The client then retries it, unless `recognizes_repetitions` is false: see `Request`.

`help(rashomon.Protocol)` describes the handlers, and `help(rashomon.Io)` describes the operations that they can use.
docs/reference/python-api.md also lists the attributes of both classes.

This example is a protocol for a single replica that survives a kill. It omits `on_message`, `on_timer` and `status`,
which every protocol must also define. docs/how-to/write-an-extension.md has a complete example for three replicas::

    class Alone(Protocol):
        name = "alone"
        promises = "linearizable, and unavailable while its one replica is down"

        def recover(self, records):
            for record in records:
                self.machine.apply_effect(record["effect"])

        def on_request(self, request):
            executed = self.machine.execute(request.operation)
            self.io.append({"effect": executed.effect})
            self.machine.apply_effect(executed.effect)
            self.io.reply(request, Outcome.ok(executed.result))

For maintainers: adding a built-in protocol

1. Write a subclass of `Protocol` in `node/protocols/`, and register it in `node/protocols/__init__.py`. Its docstring
   explains the idea, the messages, which failures it survives, where it fails, and its source. `message_templates`
   describes its messages in words, and `traits` (`node/traits.py`) lists its trigger events and the option values to
   randomize.
2. Test it with `tests/support/fake_network.py`, which scripts the simulator step by step: known scenarios first, then
   random schedules. Plant a bug, and confirm that the tests find it. Add the number of failures that the protocol
   survives to `tests/node/test_survival.py`.
3. Write a subclass of `Invariants` in `harness/invariants/`, and name it in the protocol's `invariants_class`. For each
   invariant, add a small bug that violates it to `tests/harness/invariants/test_protocol_invariants.py`.
4. Add a campaign that shows what the protocol promises and where it fails, with a `point` for each scenario. Add the
   protocol to `campaigns/gallery.yaml`.
5. Add the faults that it tolerates to `simulation/selftest/tolerance.yaml`. `rashomon selftest --system NAME` shows
   whether it keeps its promise, and `rashomon cost` what an operation costs.
6. Run `make reference`.
"""

from __future__ import annotations

import functools
import random
from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, ClassVar, Literal, NamedTuple, NotRequired, TypedDict, cast

from pydantic import BaseModel, ConfigDict

from rashomon.node.describe import MessageTemplates, describe_message
from rashomon.node.machine import Machine, Operation
from rashomon.node.observations import Observation, Observations
from rashomon.node.traits import ProtocolTraits

__all__ = ["Io", "Outcome", "Protocol", "Request", "Status"]

Message = dict[str, Any]
"""A JSON object that one replica sends to another. By convention, the key `type` names the kind of message."""

Record = dict[str, Any]
"""A JSON object that a replica writes to its journal. By convention, the key `type` names the kind of record."""


SERVER = "server"
"""The default value in `Io.parts`, for a replica to which the campaign assigns no special purpose."""
SPARE = "spare"
"""The value in `Io.parts` for a replica that is not a member when the cluster starts, and may join later."""

ADMINISTRATOR = "administrator"
"""The client name in membership change requests. Their sequence number is meaningless, because they are safe to repeat."""


class Request(NamedTuple):
    """A client's request to execute `operation`.

    The pair `(client, sequence)` identifies the request. If a client gets no reply, or the outcome `info`, it retries
    with the same pair, possibly at another replica and seconds later. If the request was already executed, the protocol
    must return the original result instead of executing it again. A client has one pending request at a time, and its
    sequence numbers only increase, so a replica only needs to remember each client's last request.
    """

    client: str
    """The name of the client that sent the request, such as `p3`."""
    sequence: int
    """The request's sequence number among the requests of its client. A retry has the same number."""
    operation: Operation
    """The operation to execute on the state machine."""
    token: int
    """A number that identifies this particular delivery of the request. Rashomon uses it to route the reply, and a
    protocol can ignore it.
    """

    @property
    def id(self) -> tuple[str, int]:
        """The client and the sequence number, which are the same in every retry of the request."""
        return self.client, self.sequence


class Outcome(NamedTuple):
    """A replica's reply to a client. Create it with `Outcome.ok`, `Outcome.fail` or `Outcome.info`.

    A client may send the same request, identified by `(client, sequence)`, several times. `fail` means only that the
    current attempt had no effect, and the client knows that an earlier attempt may have been executed. So a replica may
    always reply `fail` to a request that it has neither stored nor forwarded.
    """

    type: Literal["ok", "fail", "info"]
    """`ok` if the operation took effect, `fail` if this request had no effect and will never have an effect on any
    replica, and `info` if the outcome is unknown.
    """
    result: Any = None
    """The operation's result, as a JSON value, if `type` is `ok`."""
    error: str | None = None
    """The reason why the request failed or its outcome is unknown. None if `type` is `ok`."""
    leader: str | None = None
    """The name of the replica that the client should try next, or None if this replica has no suggestion."""

    @classmethod
    def ok(cls, result: Any) -> Outcome:
        """Report that the operation took effect and returned `result`, which must be a JSON value."""
        return cls("ok", result=result)

    @classmethod
    def fail(cls, error: str, leader: str | None = None) -> Outcome:
        """Report that this request certainly had no effect. `leader` optionally names the replica to try next."""
        return cls("fail", error=error, leader=leader)

    @classmethod
    def info(cls, error: str, leader: str | None = None) -> Outcome:
        """Report that the outcome of the request is unknown. `leader` optionally names the replica to try next."""
        return cls("info", error=error, leader=leader)


class Status(TypedDict):
    """The dictionary that `Protocol.status` returns. It is shown to users, and selects fault targets such as `leader`.

    A protocol's correctness must not depend on the status. A protocol without a log reports the number of applied
    changes as both `log_index` and `commit_index`. A replica that restarts with the same indexes must report the same
    digest.
    """

    role: str
    """The replica's current role, which must be in `Protocol.roles`."""
    leader: str | None
    """The name of the replica that this replica believes to be the leader, or None. A replica whose role is the
    protocol's `leader_role` reports its own name.
    """
    term: str | int | None
    """The current view, term or ballot, as a number or a readable string. None if the protocol has no terms."""
    log_index: int
    """The index of the last entry in the replica's log."""
    commit_index: int
    """The index of the last log entry that the replica knows to be committed and has applied."""
    digest: str
    """The hash of the state after the entry at `commit_index`, as returned by `self.machine.digest()`."""
    members: NotRequired[list[str]]
    """The cluster's current members, as far as this replica knows. If this key is missing, all replicas are members."""
    details: NotRequired[dict[str, Any]]
    """Any other information that helps to understand a run. `rashomon availability` reads two optional keys.
    `waits_for_lease` is true while the replica is blocked only by another replica's lease. `to_replay` is the number of
    updates that the replica must execute before it can lead.
    """


class Io(ABC):
    """The interface through which a protocol sends messages, replies to clients, sets timers and writes to disk.

    The real replica and the simulator each implement it, and a protocol accesses it as `self.io`. Messages, records and
    results are copied when they are passed in.
    """

    id: str
    """This replica's name, such as `n1`."""
    peers: tuple[str, ...]
    """The names of all other replicas, in numeric order."""
    random: random.Random
    """A seeded random generator, which must be the protocol's only source of randomness."""
    records_states: bool = False
    """Whether calls of `state_changed` are recorded. If not, a protocol can skip the work of preparing them."""

    @functools.cached_property
    def replicas(self) -> tuple[str, ...]:
        """The names of all replicas, including this replica, in numeric order (`n2` before `n10`)."""
        return tuple(sorted((*self.peers, self.id), key=replica_number))

    @functools.cached_property
    def majority(self) -> int:
        """The size of a majority of all replicas. If the membership can change, use `rashomon.node.members` instead."""
        return (len(self.peers) + 1) // 2 + 1

    @functools.cached_property
    def parts(self) -> Mapping[str, str]:
        """Maps each replica to its purpose, such as `server`, `spare`, `cache` or `group 2`. It is fixed for the whole
        run.
        """
        return dict.fromkeys(self.replicas, SERVER)

    @functools.cached_property
    def first_members(self) -> tuple[str, ...]:
        """The initial members of the cluster, which are all replicas except the spares.

        The tuple is empty on a replica that starts without data in a cluster that is already running. Such a replica
        must wait until a member contacts it.
        """
        return tuple(replica for replica in self.replicas if self.parts[replica] != SPARE)

    @abstractmethod
    def now(self) -> float:
        """Return the time on this replica's clock, in seconds. The time never decreases while the replica runs."""

    @abstractmethod
    def send(self, peer: str, message: Message) -> None:
        """Send a message to another replica, without blocking or retrying. The message may be lost. `peer` must be in
        `peers`.
        """

    @abstractmethod
    def append(self, record: Record) -> None:
        """Append a record to the journal. The record is durable before any later message or reply leaves the replica."""

    @abstractmethod
    def compact(self, records: Sequence[Record]) -> None:
        """Atomically replace the whole journal with `records`. After a kill, the journal holds either all the old
        records or all the new records.
        """

    @abstractmethod
    def reply(self, request: Request, outcome: Outcome) -> None:
        """Reply to a client's request. Only the first reply is sent. If the client retries the request, the retry can
        get its own reply.
        """

    @abstractmethod
    def set_timer(self, name: str, seconds: float) -> None:
        """Call `on_timer(name)` once, after `seconds` on this replica's clock. This replaces any timer with the same name."""

    @abstractmethod
    def cancel_timer(self, name: str) -> None:
        """Cancel the named timer, if it is set. A canceled timer never fires."""

    @abstractmethod
    def log(self, text: str) -> None:
        """Write a line of text to the replica's log file."""

    def state_changed(self, subject: str, before: str, after: str) -> None:  # noqa: B027
        """Report that something in this replica changed its state, as in `state_changed("x", "invalid", "read-only")`.

        The story of a scenario shows these changes, and its point can require them. They have no other effect.
        """


class ProtocolOptions(BaseModel):
    """The base class of a protocol's options. Give every field a default and a description. Unknown options are rejected."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    promise_depends_on: ClassVar[frozenset[str] | None] = None
    """The names of the options that affect the protocol's guarantees.

    `rashomon explore` randomizes every integer, boolean or enumerated option that is not in this set. With the default,
    None, it randomizes only timeouts and the options in `ProtocolTraits.explored_values`.
    """


class _ClassName:
    """The default of `Protocol.name`: a class attribute that evaluates to the name of the class."""

    def __get__(self, instance: object, owner: type) -> str:
        return owner.__name__


class Protocol(ABC):
    """The base class of replication protocols. An instance implements the protocol on one replica.

    A subclass should set `name` and `promises`, and must implement `recover`, `on_request`, `on_message`, `on_timer`
    and `status`. The handlers execute operations on `self.machine`. They use `self.io` to send messages, reply, set
    timers and write to disk: see `help(rashomon.Io)`. `help("rashomon.node.protocol")` lists the rules for handlers,
    and the guarantees that they can rely on.

    `self.machine` holds the state that clients see. A primary may also need a copy of the state that includes
    operations that are not committed yet. It can create a second machine with `type(self.machine)()`, and initialize it
    with `restore(self.machine.snapshot())`.
    """

    name: ClassVar[str] = cast(str, _ClassName())
    """The protocol's name in error messages and reports, such as `multi-paxos`. The default is the name of the class."""
    promises: ClassVar[str] = "no guarantees are stated"
    """One sentence that says which consistency the protocol guarantees, and under which faults."""
    consistency: ClassVar[str] = "linearizable"
    """The protocol's consistency level, in a word or two. A value that starts with `linearizable`,
    `strictly serializable` or `causal` enables additional checks.
    """
    tolerates: ClassVar[str] = "f of 2f + 1 replicas"
    """A phrase that says how many replicas may fail while the protocol stays available."""
    roles: ClassVar[tuple[str, ...]] = ("replica",)
    """Every role that `status()` can report."""
    leader_role: ClassVar[str | None] = None
    """The role of the leader, such as `head`, or None if the protocol has no leader. Faults can target the replica with
    this role, and a run starts only when a replica has this role.
    """
    progresses_with: ClassVar[Literal["majority", "all"]] = "majority"
    """Whether a `majority` or `all` of the replicas must be up and connected for operations to succeed. At the end of a
    simulated run, an operation must succeed within `liveness_seconds`. With `majority`, a minority of the replicas is
    killed before this check. If the value depends on options, override `needs_all`.
    """
    recognizes_repetitions: ClassVar[bool] = True
    """Whether the protocol deduplicates retried requests. If false, clients never retry a request that may have been
    executed.
    """
    may_stay_away: ClassVar[bool] = False
    """Whether a replica may stop serving for good after a fault. In the simulator, such a protocol also needs
    `liveness_seconds: 0`.
    """
    Options: ClassVar[type[ProtocolOptions]] = ProtocolOptions
    """The subclass of `ProtocolOptions` that defines the protocol's options. `self.options` is an instance of it."""
    invariants_class: ClassVar[type | str | None] = None
    """The subclass of `rashomon.Invariants` that checks the replicas' records, messages and replies. It can also be a
    path `package.module:Class`, which only the harness imports. With None, only the generic invariants apply.
    """
    changes_members: ClassVar[bool] = False
    """Whether replicas can join and leave the cluster. See `on_change`."""
    known_parts: ClassVar[tuple[str, ...] | None] = (SERVER, SPARE)
    """The purposes, such as `server` or `spare`, that a campaign may assign to replicas (see `Io.parts`). None allows
    any value.
    """
    machines: ClassVar[Mapping[str, frozenset[str]] | None] = None
    """Maps the name of each supported state machine to its supported functions, as in
    `{"kv": frozenset({"read", "write"})}`. None means that all machines and functions are supported.
    """
    machines_reason: ClassVar[str] = ""
    """A clause for error messages that explains why the protocol supports only the state machines in `machines`."""
    background_messages: ClassVar[frozenset[str]] = frozenset()
    """The types of routine messages, such as heartbeats, that traces omit."""
    message_templates: ClassVar[MessageTemplates] = {}
    """Maps each message or record type to the template that describes it in traces. See `rashomon.node.describe`."""
    traits: ClassVar[ProtocolTraits] = ProtocolTraits()
    """The message and record types that trigger faults in `rashomon explore`, the option values to randomize, and the
    variants that `rashomon cost` and `rashomon availability` measure. Subclasses do not inherit traits.
    """

    def __init__(self, io: Io, machine: Machine, options: ProtocolOptions) -> None:
        self.io = io
        self.machine = machine
        self.options = options
        self.observations = Observations()
        """The buffer of observations that the next call of `observe` returns."""

    @abstractmethod
    def recover(self, records: Sequence[Record]) -> None:
        """Rebuild the state from the durable records, and set the first timers. Called once, before all other handlers."""

    @abstractmethod
    def on_request(self, request: Request) -> None:
        """Handle a client's request. The machine has already validated the operation. The protocol may reply now, later
        or never.
        """

    @abstractmethod
    def on_message(self, sender: str, message: Message) -> None:
        """Handle a peer's message, which may be a duplicate or very late."""

    @abstractmethod
    def on_timer(self, name: str) -> None:
        """Handle a timer that has expired."""

    def on_change(self, request: Request) -> None:
        """Handle a request to add a replica to the cluster's members, or to remove it.

        The operation is `{"f": "join", "key": "n4", "value": None}`, or the same with `leave`. Reply `ok` once the
        change is permanent, or if it was already made. Reply `fail` if the change will certainly not happen, and name
        the leader if it is another replica. Reply `info` if the outcome is unknown.

        This handler is only called if `changes_members` is true. See `rashomon.node.members`.
        """
        self.io.reply(request, Outcome.fail(f"the members of {self.name} can't change"))

    @abstractmethod
    def status(self) -> Status:
        """Return the replica's role, leader and progress as a `Status`.

        This method may be called at any time after `recover`, and must have no side effects.
        """

    def position(self) -> int | None:
        """Return the index of the last log entry that this replica has applied, or None if it has no log.

        The default implementation returns `self.applied` if that attribute exists.
        """
        return getattr(self, "applied", None)

    def observe(self) -> Iterable[Observation]:
        """Return the observations made since the last call. The simulator compares them across replicas to check
        invariants.

        Handlers add observations to `self.observations`. In this example, it is a violation if two replicas report
        different entries for the same index::

            from rashomon.node.observations import Agreed

            self.observations.append(Agreed("an index holds one entry", index, entry))

        `help("rashomon.node.observations")` lists all kinds of observations. A protocol may also override this method,
        which must then be fast when nothing has changed.
        """
        return self.observations.take() if self.observations else ()

    @classmethod
    def needs_all(cls, options: Any) -> bool:
        """Return whether, with these options, a single failed replica can block clients until it recovers."""
        return cls.progresses_with == "all"

    @classmethod
    def stale_seconds(cls, options: Any) -> float:
        """Return how long, with these options, a replica may by design serve a stale value while there are no faults.

        That is the time to live of a cache, or `math.inf` if the replicas do not promise to converge.
        """
        return 0.0

    @classmethod
    def unsupported_reason(cls, machine: type[Machine], functions: Iterable[str] = ()) -> str | None:
        """Return a sentence that says why the protocol cannot replicate these functions of the machine, or None if it can."""
        if cls.machines is None:
            return None
        if machine.name not in cls.machines:
            return f"{cls.name} can't replicate {machine.name!r}, only {_join(cls.machines)}: {cls.machines_reason}"
        offered = cls.machines[machine.name]
        missing = [f for f in functions if f not in offered]
        if missing:
            return (
                f"{cls.name} does not support {missing[0]!r} on {machine.name!r}, only {_join(offered)}: "
                f"{cls.machines_reason}"
            )
        return None

    @classmethod
    def describe(cls, message: Mapping[str, Any]) -> str:
        """Describe a message or journal record in a few words, using `message_templates`."""
        return describe_message(message, cls.message_templates)

    @classmethod
    def routine_traffic(cls, message: Mapping[str, Any]) -> str | None:
        """Return a name for the routine traffic that a message belongs to, such as `replication within group 1`, or None
        if the message matters.

        The story of a scenario counts routine messages under this name instead of showing them. It does the same for
        `background_messages`, without calling this method.
        """
        return None

    def _send_all(self, message: Message) -> None:
        for peer in self.io.peers:
            self.io.send(peer, message)

    def _reply_from_machine(self, request: Request) -> None:
        """Reply with the operation's result in the current state of `self.machine`, without applying its effect."""
        self.io.reply(request, Outcome.ok(self.machine.execute(request.operation).result))

    def _reply_failure(self, request: Request, error: str, leader: str | None = None) -> None:
        """Reply that the request was certainly not executed."""
        self.io.reply(request, Outcome.fail(error, leader))

    def _is_query(self, request: Request) -> bool:
        return self.machine.is_query(request.operation)


def _join(names: Iterable[str]) -> str:
    quoted = [repr(name) for name in sorted(names)]
    return " and ".join(filter(None, [", ".join(quoted[:-1]), *quoted[-1:]]))


@functools.cache
def replica_number(replica: str) -> int:
    """The number in a replica's name: 3 for `n3`."""
    return int(replica.lstrip("n"))

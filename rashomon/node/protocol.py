"""THE CONTRACT of a replication protocol.

A protocol is a plain object without I/O. Its handlers take a client's request, a peer's message or a timer, change the
object's own fields, and act on the world only through the `Io` they were given. The same object, unchanged, runs in a Flask
replica in a container, in the same replica as a local process, and in a simulator on a virtual clock. So a protocol must
keep these rules:

- handlers never block, never read a wall clock (use `io.now()`), never use global randomness (use `io.random`), and
  never iterate over an unordered set where the order could be seen from outside;
- messages, records, results and statuses are JSON values. They are copied in the call: what a handler changes afterwards
  reaches nobody;
- a link is fair-loss: messages may be lost, delayed, repeated or reordered, and retrying is the protocol's task;
- clocks of different replicas can't be compared: any of them may be skewed.

What the host guarantees in return:

- handlers run one at a time;
- what a handler appended to the journal is durable BEFORE anything that the same handler (or a later one) sent or
  replied leaves the replica. The host may run many handlers, sync once, and then let all of their output go (group
  commit). A kill loses what was appended and not yet synced;
- `recover` is called once, before every other handler, with all durable records in order (an empty list for a replica
  that is new or was wiped). Timers, open requests and everything else that was only in memory are gone by then. It may append,
  compact and send as any handler;
- a reply to a client that no longer waits is dropped; a request that is never replied to becomes `info` for its client
  when its timeout expires. Clients repeat such a request, unless `recognizes_repetitions` is false: see `Request`.

`help(rashomon.Protocol)` describes the handlers and the class attributes, `help(rashomon.Io)` what handlers can do.

An example for a single replica, which survives a kill. Its other methods do nothing. docs/api.md has one for three::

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
"""

from __future__ import annotations

import functools
import random
from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, ClassVar, Literal, NamedTuple, NotRequired, TypedDict

from pydantic import BaseModel, ConfigDict

from rashomon.node.describe import MessageTemplates, describe_message
from rashomon.node.machine import Machine, Operation
from rashomon.node.observations import Observation, Observations
from rashomon.node.traits import ProtocolTraits

__all__ = ["Io", "Outcome", "Protocol", "Request", "Status"]

Message = dict[str, Any]
"""What one replica sends to another: a JSON object. By convention, `type` names the kind of message."""

Record = dict[str, Any]
"""What a replica writes to its journal: a JSON object. By convention, `type` names the kind of record."""


SERVER = "server"
"""The part of a replica (`Io.parts`) for which the campaign names no other."""
SPARE = "spare"
"""The part of a replica that is no member when the cluster begins, and may join."""

ADMINISTRATOR = "administrator"
"""The client of all requests that replicas join or leave. Their number means nothing: a change can be asked for again."""


class Request(NamedTuple):
    """A client's request to execute `operation`.

    `(client, sequence)` identifies the request. A client that got no answer, or `info`, sends the same pair again, perhaps to
    another replica and seconds later. It asks whether the request was executed, and must get its result instead of a second
    execution. A client has one request open at a time, and its sequence numbers only grow, so a replica needs to remember only
    the last request of each client.

    `token` identifies this delivery of the request, and tells the host where the reply goes. A protocol only passes it back.
    """

    client: str
    sequence: int
    operation: Operation
    token: int


class Outcome(NamedTuple):
    """What a replica answers a client.

    ok      the operation happened, and returned `result`
    fail    this request has changed nothing, and never will on any replica; `error` has the reason
    info    the outcome is unknown; `error` has the reason

    `fail` speaks of the request that it answers alone, not of earlier ones with the same `(client, sequence)`: the client knows
    that one of these may have been executed. So a replica may always refuse what it has neither stored nor passed on.

    `leader` is a hint which replica to ask instead.
    """

    type: Literal["ok", "fail", "info"]
    result: Any = None
    error: str | None = None
    leader: str | None = None

    @classmethod
    def ok(cls, result: Any) -> Outcome:
        return cls("ok", result=result)

    @classmethod
    def fail(cls, error: str, leader: str | None = None) -> Outcome:
        return cls("fail", error=error, leader=leader)

    @classmethod
    def info(cls, error: str, leader: str | None = None) -> Outcome:
        return cls("info", error=error, leader=leader)


class Status(TypedDict):
    """What a replica reports of itself: for people, and for fault targets such as `leader`. No protocol may rely on it.

    role            one of the protocol's `roles`
    leader          the replica that this one believes to lead; its own name, if its role is the protocol's `leader_role`
    term            its view, term or ballot, as a person would write it; None if it has none
    log_index       the last index of its log
    commit_index    the last index that it knows to be decided, and has applied
    digest          `self.machine.digest()`: of the state after `commit_index`
    members         the replicas that count now, as far as this one knows; may be missing: all of them, always
    details         a dict with anything more that helps to understand a run; may be missing. `rashomon availability` reads
                    `waits_for_lease`, true while only another replica's lease keeps this one from going on, and `to_replay`,
                    how many updates it has to execute before it can lead

    Without a log, both indexes count the changes that the machine has applied. A replica that is killed and restarted with the
    same indexes must have the same digest.
    """

    role: str
    leader: str | None
    term: str | int | None
    log_index: int
    commit_index: int
    digest: str
    members: NotRequired[list[str]]
    details: NotRequired[dict[str, Any]]


class Io(ABC):
    """All that a protocol can do to the world. The host implements it, and the protocol has it as `self.io`.

    id        this replica's name, such as `n1`
    peers     the names of all other replicas, sorted by number
    random    a `random.Random`, the only source of randomness

    Messages, records and results are copied in the call.
    """

    id: str
    peers: tuple[str, ...]
    random: random.Random

    @functools.cached_property
    def replicas(self) -> tuple[str, ...]:
        """All replicas, this one included, sorted by number (`n2` before `n10`)."""
        return tuple(sorted((*self.peers, self.id), key=replica_number))

    @functools.cached_property
    def majority(self) -> int:
        """The smallest size at which any two groups of replicas share a member. See `rashomon.node.members` if they change."""
        return (len(self.peers) + 1) // 2 + 1

    @functools.cached_property
    def parts(self) -> Mapping[str, str]:
        """By replica: what it is for, such as `server`, `spare`, `cache` or `group 2`. It stays so for the whole run."""
        return dict.fromkeys(self.replicas, SERVER)

    @functools.cached_property
    def first_members(self) -> tuple[str, ...]:
        """The replicas that count when the cluster begins: all that aren't spare.

        Empty for a replica that starts without its data in a cluster that has begun: it waits until a member tells it more.
        """
        return tuple(replica for replica in self.replicas if self.parts[replica] != SPARE)

    @abstractmethod
    def now(self) -> float:
        """Seconds on this replica's own clock, which never goes back while the replica runs."""

    @abstractmethod
    def send(self, peer: str, message: Message) -> None:
        """Send one message, once, without waiting. It may be lost. Sending to oneself is an error."""

    @abstractmethod
    def append(self, record: Record) -> None:
        """Add a record to the journal. It is durable before anything sent or replied from now on leaves the replica."""

    @abstractmethod
    def compact(self, records: Sequence[Record]) -> None:
        """Replace the whole journal by `records`, atomically: after a kill it holds all of the old ones or all of these."""

    @abstractmethod
    def reply(self, request: Request, outcome: Outcome) -> None:
        """Answer a request. Only the first reply to a token counts."""

    @abstractmethod
    def set_timer(self, name: str, seconds: float) -> None:
        """Call `on_timer(name)` once, `seconds` from now on this replica's clock; replaces a timer of the same name."""

    @abstractmethod
    def cancel_timer(self, name: str) -> None:
        """Cancel the timer, if there is one. A cancelled timer is never delivered."""

    @abstractmethod
    def log(self, text: str) -> None:
        """Write a line to the replica's log file, for people."""


class ProtocolOptions(BaseModel):
    """The base of a protocol's options: every field has a default and a description; unknown names are refused."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    promise_depends_on: ClassVar[frozenset[str] | None] = None
    """The options on which the protocol's promise depends. `rashomon explore` draws all others: sizes, switches and choices.
    None: the class doesn't say, so only the options in `ProtocolTraits.explored_values` are drawn."""


class Protocol(ABC):
    """One replica's side of a replication protocol.

    Its handlers execute operations on `self.machine`, and send, reply, set timers and write to disk by `self.io`: see
    `help(rashomon.Io)`. `help("rashomon.node.protocol")` has the rules, and what a protocol can rely on.

    `self.machine` has the state that clients see. A primary that also needs the state after undecided operations makes another
    machine, `type(self.machine)()`, and fills it with `restore(self.machine.snapshot())`.

    Class attributes describe the protocol. `name` and `promises` are needed; the others have defaults.

    name                     as in campaigns: `multi-paxos`
    promises                 one sentence for people: the consistency that it promises, and under which faults
    consistency              the promised consistency in a word or two; `linearizable` and `causal` have more checks
    tolerates                for people: how many replicas may fail while the protocol goes on
    roles                    every role that `status()` can report
    leader_role              the role of the replica that leads, in your own word, such as `head`; None: there is none. Faults
                             can have it as their target, and a run begins when a replica has it
    progresses_with          which replicas must be up and connected before clients get answers again: `majority` or `all`. At
                             the end of a simulated run a minority is killed if a majority is enough, else nobody; then an
                             operation has to succeed within `liveness_seconds`. If it depends on options: see `needs_all`
    recognizes_repetitions   False: it would execute a repeated request again. Then clients never repeat one that may have been
                             executed
    Options                  the class of its options, with which `self.options` is made
    invariants_class         the subclass of `rashomon.Invariants` that checks what replicas write, send and reply, or its path
                             as `package.module:Class`, which only the harness imports; None: only generic invariants apply
    changes_members          whether replicas can join and leave: see `on_change`
    known_parts              the parts that a campaign may give its replicas (`Io.parts`); None: any
    machines                 the state machines that it can replicate, by name, each with the functions that it offers, as in
                             `{"kv": frozenset({"read", "write"})}`; None: any, completely
    machines_reason          if `machines` is given: why it can't replicate others, as the rest of a sentence
    background_messages      types of messages that carry no news, such as heartbeats: descriptions of a run leave them out
    message_templates        by type of message or record, how it is described to people: see `rashomon.node.describe`
    traits                   a `ProtocolTraits`: the types of messages and records that trigger faults in `rashomon explore`,
                             the option values to randomize, and the variants that `rashomon cost` and `rashomon availability`
                             measure. Unlike the other attributes, it is not inherited
    """

    name: ClassVar[str]
    promises: ClassVar[str]
    consistency: ClassVar[str] = "linearizable"
    tolerates: ClassVar[str] = "f of 2f + 1 replicas"
    roles: ClassVar[tuple[str, ...]] = ("replica",)
    leader_role: ClassVar[str | None] = None
    progresses_with: ClassVar[Literal["majority", "all"]] = "majority"
    recognizes_repetitions: ClassVar[bool] = True
    Options: ClassVar[type[ProtocolOptions]] = ProtocolOptions
    invariants_class: ClassVar[type | str | None] = None
    changes_members: ClassVar[bool] = False
    known_parts: ClassVar[tuple[str, ...] | None] = (SERVER, SPARE)
    machines: ClassVar[Mapping[str, frozenset[str]] | None] = None
    machines_reason: ClassVar[str] = ""
    background_messages: ClassVar[frozenset[str]] = frozenset()
    message_templates: ClassVar[MessageTemplates] = {}
    traits: ClassVar[ProtocolTraits] = ProtocolTraits()

    def __init__(self, io: Io, machine: Machine, options: ProtocolOptions) -> None:
        self.io = io
        self.machine = machine
        self.options = options
        self.observations = Observations()
        """What the next call of `observe` returns."""

    @abstractmethod
    def recover(self, records: Sequence[Record]) -> None:
        """Rebuild the state from the durable records, and set the first timers. Called once, before all other handlers."""

    @abstractmethod
    def on_request(self, request: Request) -> None:
        """Handle a client's request, whose operation the machine knows. Reply now, later or never."""

    @abstractmethod
    def on_message(self, sender: str, message: Message) -> None:
        """Handle a peer's message, which may be a duplicate or very late."""

    @abstractmethod
    def on_timer(self, name: str) -> None:
        """Handle a timer that has expired."""

    def on_change(self, request: Request) -> None:
        """Handle an administrator's request that a replica becomes a member, or is none any more.

        Its operation is `{"f": "join", "key": "n4", "value": None}`, or `leave`. Reply `ok` when that is so for good, also if
        it has been so before; `fail` if it certainly won't be, with the leader if this replica doesn't lead; `info` if that
        isn't known. Only protocols with `changes_members` are asked. See `rashomon.node.members`.
        """
        self.io.reply(request, Outcome.fail(f"the members of {self.name} can't change"))

    @abstractmethod
    def status(self) -> Status:
        """Report role, leader and progress. No side effects; may be called at any time after `recover`."""

    def position(self) -> int | None:
        """Return the last place of its log that this replica has applied; None if it has no log.

        By default that is the value of `self.applied`, if there is such a field.
        """
        return getattr(self, "applied", None)

    def observe(self) -> Iterable[Observation]:
        """Report what has become true of this replica since the last call, so that a simulator can check invariants.

        A handler adds what it has done; two replicas with different entries in one place are a violation::

            from rashomon.node.observations import Agreed

            self.observations.append(Agreed("a place holds one entry", place, entry))

        `help("rashomon.node.observations")` has all kinds. A protocol may also override this method, which must be cheap when
        nothing has changed.
        """
        return self.observations.take() if self.observations else ()

    @classmethod
    def needs_all(cls, options: Any) -> bool:
        """Return whether with these options clients may get no answers as long as any one replica is down."""
        return cls.progresses_with == "all"

    @classmethod
    def unsupported_reason(cls, machine: type[Machine], functions: Iterable[str] = ()) -> str | None:
        """Return in one sentence why the protocol can't replicate these functions of the machine; None if it can."""
        if cls.machines is None:
            return None
        if machine.name not in cls.machines:
            return f"{cls.name} can't replicate {machine.name!r}, only {_join(cls.machines)}: {cls.machines_reason}"
        offered = cls.machines[machine.name]
        missing = [f for f in functions if f not in offered]
        if missing:
            return f"{cls.name} has no {missing[0]!r} of {machine.name!r}, only {_join(offered)}: {cls.machines_reason}"
        return None

    @classmethod
    def describe(cls, message: Mapping[str, Any]) -> str:
        """A message or a record in a few words."""
        return describe_message(message, cls.message_templates)


def _join(names: Iterable[str]) -> str:
    return " and ".join(map(repr, sorted(names)))


@functools.cache
def replica_number(replica: str) -> int:
    """The number in a replica's name: 3 for `n3`."""
    return int(replica.lstrip("n"))

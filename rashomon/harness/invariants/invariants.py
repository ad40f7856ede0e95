"""The public API for a protocol's invariants. The built-in protocols use the same API: see `raft.py` for a full example."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence, Set
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, ClassVar

from rashomon.node.machine import Machine, Operation
from rashomon.node.observations import Agreed
from rashomon.node.protocol import Message, Outcome, Protocol, Record, Request

if TYPE_CHECKING:  # replica processes import this module along with a user's protocol, and need no checkers
    from rashomon.harness.invariants.service import ModelJudge

CATCHES_UP = "a replica that is reachable catches up"


class Invariants:
    """Checks the invariants of a protocol against what its replicas write, send and reply.

    A correctness proof rests on invariants such as "a replica votes once in a term". Checking them finds a bug when it
    happens, long before a client sees a wrong result. A protocol names its subclass in `invariants_class`::

        class ElectionInvariants(Invariants):
            messages = {"vote"}

            def setup(self):
                self.votes = {}

            def on_message(self, replica, peer, kind, message):
                first = self.votes.setdefault((replica, message["term"]), peer)
                if first != peer:
                    self.violated("a replica votes once in a term", f"{replica} votes for {first} and {peer}", replica)

        class Election(Protocol):
            invariants_class = ElectionInvariants

    A single object watches all replicas for the whole run, across their restarts. Override the `on_...` methods that you
    need. They are called in the order in which the replicas acted: during a simulated run, and after a run on local processes
    if the campaign lists the checker `invariants`. They have no access to the protocol's objects, whose fields would share the
    protocol's bugs. They must be deterministic, so that a run can be replayed.

    Report a violation with `self.violated`. An exception, including a failed `assert`, is a bug in the invariants: the run
    fails with an error that names the line, and the protocol is not blamed.

    Class attributes, all optional:

    messages             the types of messages that are passed to `on_message`. Local replicas don't record the protocol's
                         `background_messages`, so no invariant may depend on seeing those
    broadcasts           those of `messages` that are passed only once if equal copies go to several peers in a row
    received_messages    the types of messages that are passed to `on_receive`
    catches_up           True: all replicas must reach the same `Protocol.position` soon after the faults of a simulated run

    Instance attributes, available from `setup` on:

    replicas             the names of all replicas
    first_members        the replicas that are members when the cluster starts
    majority             the size of a majority of `replicas`
    machine              the class of the replicated state machine
    options              the protocol's options
    clocks               the replicas' clocks, for invariants about leases: see `ReplicaClocks` in this module
    context              the `InvariantsContext` from which the attributes above are taken
    """

    messages: ClassVar[Set[str]] = frozenset()
    broadcasts: ClassVar[Set[str]] = frozenset()
    received_messages: ClassVar[Set[str]] = frozenset()
    catches_up: ClassVar[bool] = False

    def __init__(self, context: InvariantsContext) -> None:
        """Called by the harness. Override `setup` instead."""
        self.context = context
        self.replicas = context.replicas
        self.first_members = context.first_members
        self.majority = len(context.replicas) // 2 + 1
        self.machine = context.machine
        self.options = context.options
        self.clocks = context.clocks
        self.setup()

    def violated(self, invariant: str, sentence: str, *replicas: str) -> None:
        """Report a violation. Only the first violation of each invariant is kept.

        `invariant` states the rule in a few fixed words, by which findings are grouped. `sentence` says what happened, and
        `replicas` are the replicas involved.
        """
        self.context.on_violation(invariant, sentence, *replicas)

    def setup(self) -> None:
        """Initialize the state of this object. Called once, before all other methods."""

    def on_start(self, replica: str, records: Sequence[Record]) -> None:
        """The replica starts or restarts with these records in its journal.

        After a kill, `records` may include some that were not passed to `on_record`, because the kill interrupted the sync.
        """

    def on_record(self, replica: str, record: Record) -> None:
        """A record that the replica appended to its journal has been synced."""

    def on_compact(self, replica: str, records: Sequence[Record]) -> None:
        """The replica has replaced its whole journal by these records."""

    def on_message(self, replica: str, peer: str, kind: str, message: Message) -> None:
        """The replica sends a message whose type, `kind`, is in `messages`. The network may still lose it."""

    def on_receive(self, replica: str, sender: str, message: Message, sent_at: float) -> None:
        """The replica handles a message whose type is in `received_messages`. Called in simulated runs only.

        `sent_at` is what the receiving replica's clock showed when the message was sent.
        """

    def on_request(self, replica: str, request: Request) -> None:
        """A client's request reaches the replica."""

    def on_reply(self, replica: str, request: Request, outcome: Outcome, position: int | None) -> None:
        """The replica replies to a client. `position` is its `Protocol.position` at that time."""

    def on_wipe(self, replica: str) -> None:
        """The replica, which is down, has lost its disk and will return as a new replica under its old name.

        Called only for protocols with `changes_members`. For all others, checking ends when a disk is lost.
        """

    def executed(self) -> Collection[tuple[str, int]]:
        """Return `(client, sequence)` of the requests that were certainly executed.

        At the end of a simulated run, a request in this collection that got only `fail` replies is a violation.
        """
        return ()


@dataclass
class ReplicaClocks:
    """The replicas' own clocks, in seconds that keep counting across restarts. Only a simulation can read them."""

    read: Callable[[str], float] | None = None
    """Returns the current time of a replica's clock. None on real replicas, where invariants about time can't be checked."""
    acted_at: float = 0.0
    """What the acting replica's clock showed when it performed the action that is being checked."""
    are_faulty: bool = False
    """Whether a clock has jumped, or drifted by more than the protocol's option `max_drift`, if it has that option."""
    answers_alone: Callable[[str, Operation, float], bool] = field(default=lambda replica, query, at: False)
    """Returns whether a replica would answer a query at the given time if no message reached it until then."""


@dataclass(frozen=True)
class InvariantsContext:
    """Everything that the harness passes to `Invariants`."""

    protocol: type[Protocol]
    """The class that the replicas run, including its seeded bugs."""
    machine: type[Machine]
    options: Any
    replicas: tuple[str, ...]
    first_members: tuple[str, ...]
    on_violation: Callable[..., None]
    """Takes the arguments of `Invariants.violated`."""
    on_expected_state: Callable[[str, Agreed], None]
    """Takes a source and a state that follows from it, to be compared with what replicas report in `Protocol.observe`."""
    model: ModelJudge | None = None
    """Checks results against the workload's model; None if the workload has no model."""
    clocks: ReplicaClocks = field(default_factory=ReplicaClocks)

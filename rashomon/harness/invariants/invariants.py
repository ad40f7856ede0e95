"""The public API for a protocol's invariants. The built-in protocols use the same API: see `raft.py` for a full example."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence, Set
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, ClassVar

from rashomon.node.machine import Machine, Operation
from rashomon.node.observations import Agreed
from rashomon.node.protocol import Message, Outcome, Protocol, Record, Request

if TYPE_CHECKING:  # replica processes import this module along with a user's protocol, and need no checkers
    from rashomon.harness.invariants.service import ModelVerifier

RequestId = tuple[str, int]
"""A client, and the sequence number of its request."""

CATCHES_UP = "a replica that is reachable catches up"


class Invariants:
    """Checks the invariants of a protocol against what its replicas write to disk, send to peers and reply to clients.

    A correctness proof depends on invariants such as "a replica votes once in a term". Checking them finds a bug when
    it happens, long before a client sees a wrong result. For example:

    ```python
    class ElectionInvariants(Invariants):
        messages = {"vote"}

        def setup(self):
            self.votes = {}

        def on_message(self, replica, peer, kind, message):
            first = self.votes.setdefault((replica, message["term"]), peer)
            if first != peer:
                self.violated("a replica votes once in a term", f"{replica} voted for {first} and {peer}.", replica)
    ```

    A protocol names its subclass in `invariants_class`:

    ```python
    class Election(Protocol):
        invariants_class = ElectionInvariants
    ```

    A single instance watches all replicas for the whole run, across their restarts. Override the `on_...` methods that
    you need. They are called in the order in which the replicas acted. In a simulation this happens during the run. On
    local processes it happens after the run, and only if the campaign lists the checker `invariants`.

    The `on_...` methods cannot read the protocol's own fields, because a bug in the protocol could make those fields
    wrong too. The methods must be deterministic, so that a run can be replayed.

    Report a violation with `self.violated`. An exception, including a failed `assert`, counts as a bug in the
    invariants. The run then fails with an error that names the line, and the protocol is not blamed.

    All class attributes are optional. These instance attributes are available from `setup` on:

    - `replicas`: the names of all replicas.
    - `first_members`: the replicas that are members when the cluster starts.
    - `majority`: the size of a majority of `replicas`.
    - `machine`: the class of the replicated state machine.
    - `options`: the protocol's options.
    - `clocks`: the replicas' clocks, for invariants about leases. See `ReplicaClocks`.
    - `context`: the `InvariantsContext` from which the attributes above are taken.
    """

    messages: ClassVar[Set[str]] = frozenset()
    """The message types that are passed to `on_message`. Local replicas do not record the protocol's
    `background_messages`, so an invariant must not depend on seeing those messages.
    """
    broadcasts: ClassVar[Set[str]] = frozenset()
    """The types in `messages` that are passed to `on_message` only once when a replica sends equal copies to several
    peers in a row.
    """
    received_messages: ClassVar[Set[str]] = frozenset()
    """The message types that are passed to `on_receive`."""
    catches_up: ClassVar[bool] = False
    """If true, all replicas must reach the same `Protocol.position` soon after the faults of a simulated run have been
    healed.
    """

    def __init__(self, context: InvariantsContext) -> None:
        """Store the context and call `setup`. Subclasses should override `setup` instead of this method."""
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

        `invariant` states the rule in a few fixed words, such as "a replica votes once in a term". Findings are grouped
        by this name. `sentence` says what went wrong, such as "n1 voted twice in term 3.". Its first line becomes the
        headline of the finding, and any further lines are shown as details. `replicas` are the replicas involved.
        """
        self.context.on_violation(invariant, sentence, *replicas)

    def _replay(self, replica: str, records: Sequence[Record]) -> None:
        """Pass each record of a journal to `on_record`."""
        for record in records:
            self.on_record(replica, record)

    def setup(self) -> None:
        """Initialize the state of this object. Called once, before all other methods."""

    def on_start(self, replica: str, records: Sequence[Record]) -> None:
        """Called when a replica starts or restarts. `records` is the content of its journal.

        After a kill, `records` may include records that were never passed to `on_record`, because the kill interrupted
        the sync.
        """

    def on_record(self, replica: str, record: Record) -> None:
        """Called when a record that the replica appended to its journal has been synced to disk."""

    def on_compact(self, replica: str, records: Sequence[Record]) -> None:
        """Called when the replica has compacted its journal. `records` replaces the whole previous journal."""

    def on_message(self, replica: str, peer: str, kind: str, message: Message) -> None:
        """Called when the replica sends a message whose type, `kind`, is listed in `messages`. The message may still be
        lost.
        """

    def on_receive(self, replica: str, sender: str, message: Message, sent_at: float) -> None:
        """Called when the replica handles a message whose type is listed in `received_messages`. Only simulated runs
        call this.

        `sent_at` is the time at which the message was sent, measured on the clock of the receiver and not of the
        sender.
        """

    def on_request(self, replica: str, request: Request) -> None:
        """Called when a client's request reaches the replica."""

    def on_reply(self, replica: str, request: Request, outcome: Outcome, position: int | None) -> None:
        """Called when the replica replies to a client. `position` is the replica's `Protocol.position` at that time."""

    def on_wipe(self, replica: str) -> None:
        """Called when a stopped replica has lost its disk. It will return as a new replica under its old name.

        This is called only for protocols that set `changes_members`. For other protocols, invariant checking ends when
        a disk is lost.
        """

    def executed(self) -> Collection[tuple[str, int]]:
        """Return the requests that have definitely been executed, as `(client, sequence)` pairs.

        At the end of a simulated run, it is a violation if one of these requests received only `fail` replies.
        """
        return ()

    def unavailable_reason(self, survivors: Set[str]) -> str | None:
        """Return why the protocol, by design, cannot make progress with only these replicas, or None if it must.

        The simulator's liveness test calls this after a majority has made no progress.
        """
        return None


@dataclass
class ReplicaClocks:
    """The replicas' local clocks, in seconds. They keep counting across restarts, and can be read only in a simulation."""

    read: Callable[[str], float] | None = None
    """Returns the current time on a replica's clock. It is None for real replicas, where timing invariants are not
    checked.
    """
    acted_at: float = 0.0
    """The time on the acting replica's clock when it performed the action that is being checked."""
    are_faulty: bool = False
    """Whether any clock has jumped, or drifted by more than `max_drift`. Always false if the protocol has no such option."""
    answers_alone: Callable[[str, Operation, float], bool] = field(default=lambda replica, query, at: False)
    """Returns whether a replica would still serve a read at the given time if it received no more messages until then."""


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
    """The callback that records a violation. It takes the same arguments as `Invariants.violated`."""
    on_expected_state: Callable[[str, Agreed], None]
    """The callback that records an expected state and its source, for comparison with the replicas' `Protocol.observe`."""
    model: ModelVerifier | None = None
    """Checks results against the workload's model. It is None if the workload has no model."""
    clocks: ReplicaClocks = field(default_factory=ReplicaClocks)

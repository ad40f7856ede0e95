"""THE CONTRACT of a protocol's invariants: what its proof needs, judged from outside.

A correctness proof rests on invariants, such as "a replica never votes for two candidates in one term". Each of them
can be checked in a run. `Invariants` is told what replicas do, in the order in which they do it:

    on_record, on_compact    a record is on the replica's disk
    on_message               a message leaves the replica; every record before it is on disk
    on_request, on_answer    a client's request reaches the replica, and its answer leaves
    on_start                 the replica starts with these records
    on_newcomer              it has lost its disk, and will start as a new replica under its old name
    on_received              in simulated runs: a replica handles a message of a type in `answers`, and when that was sent

It never asks the protocol what it believes: a mistake that is in a protocol would be in such an answer as well. What a replica
tells is compared with what is on its disk, and with what the others have on theirs.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Sequence
from typing import Any, ClassVar

from rashomon.harness.invariants.service import ModelJudge
from rashomon.node.machine import Machine
from rashomon.node.observations import Agreed
from rashomon.node.protocol import Message, Outcome, Protocol, Record, Request

CATCHES_UP = "a replica that is reachable catches up"

Clock = Callable[[str], float]
"""Returns how many seconds have passed on a replica's own clock, in all its lives."""

Violated = Callable[..., None]
"""Called with the invariant, a sentence, and the replicas that it names."""

AddState = Callable[[str, Agreed], None]
"""Called with a state that replicas must have."""


class Invariants:
    """The invariants of one protocol. This base class has none."""

    messages: ClassVar[frozenset[str]] = frozenset()
    """The types of messages that are judged; others are left out, to save time."""
    broadcasts: ClassVar[frozenset[str]] = frozenset()
    """Those of them that are judged once if several peers are sent equal ones in a row."""
    answers: ClassVar[frozenset[str]] = frozenset()
    """The types of messages of which `on_received` is told."""
    catches_up: ClassVar[bool] = False
    """Whether all replicas have applied as much (`Protocol.position`) a while after everything was healed."""

    def __init__(
        self, replicas: Sequence[str], machine: type[Machine], options: Any, violated: Violated, agreed: AddState
    ) -> None:
        self.replicas = tuple(replicas)
        self.majority = len(replicas) // 2 + 1
        self.first_members = self.replicas
        """The replicas that count when the cluster begins."""
        self.machine = machine
        self.options = options
        self.violated = violated
        self.agreed = agreed
        self.protocol: type[Protocol] | None = None
        """The class that the replicas run; it may have seeded bugs."""
        self.model: ModelJudge | None = None
        """The model of the service; None if it has none."""
        self.clock: Clock | None = None
        """The replicas' clocks, as the simulation knows them. None on real replicas, where time is not checked."""
        self.answers_alone: Callable[[str, Any, float], bool] = lambda replica, query, at: False
        """Whether a replica would answer a query when its clock shows `at`, if nobody reached it until then."""
        self.acted_at = 0.0
        """What the clock of the replica showed when it did what is being judged."""
        self.clocks_wrong = False
        """Whether a clock has jumped, or drifts more than the protocol's option `max_drift` allows."""

    def on_start(self, replica: str, records: Sequence[Record]) -> None:
        """The replica starts. After a kill `records` may lack what was never synced, and may have what was."""

    def on_newcomer(self, replica: str) -> None:
        """The replica, which is down, has lost its disk, and will start as a new one. Only if members can change."""

    def on_record(self, replica: str, record: Record) -> None: ...

    def on_compact(self, replica: str, records: Sequence[Record]) -> None: ...

    def on_message(self, replica: str, peer: str, kind: str, message: Message) -> None: ...

    def on_received(self, replica: str, sender: str, message: Message, sent_at: float) -> None:
        """The replica handles a message of `answers`, sent when its clock showed `sent_at`. Only in simulated runs."""

    def on_request(self, replica: str, request: Request) -> None: ...

    def executed(self) -> Container[tuple[str, int]]:
        """All requests that certainly were executed, as clients and sequence numbers."""
        return ()

    def on_clock(self, replica: str, jumps: bool, rate: float) -> None:
        """A fault makes the clock jump, or it runs at this rate from now on."""
        max_drift = getattr(self.options, "max_drift", None)
        if max_drift is not None and (jumps or abs(rate - 1.0) > max_drift + 1e-9):
            self.clocks_wrong = True

    def on_answer(self, replica: str, request: Request, outcome: Outcome, position: int | None) -> None:
        """`position` is the last entry of the log that the replica had applied when it answered; None if it isn't known."""

"""Generic seeded bugs. They break the guarantees that the runtime gives to protocols, so they apply to every protocol.

These bugs sit between the protocol and its runtime, so they behave the same in a container, a local process and the
simulator. A record that a bug holds back has not reached the journal, so a kill loses it.
"""

from __future__ import annotations

import copy
import random
from collections import deque
from collections.abc import Callable, Sequence

from rashomon.node.bugs import Bug
from rashomon.node.machine import Machine
from rashomon.node.protocol import Io, Message, Outcome, ProtocolOptions, Record, Request

WRITE_AFTER_SECONDS = 0.05
RETRY_AFTER_SECONDS = 0.3
RETRIES_KEPT = 1_000
_WRITE = "bug: write"
_RETRY = "bug: retry"


class DelayedJournal(Io):
    """An `Io` wrapper that delays journal writes by `write_after_seconds`, or drops them if that is None."""

    def __init__(self, real: Io, write_after_seconds: float | None) -> None:
        self.id = real.id
        self.peers = real.peers
        self.parts = real.parts
        self.random: random.Random = real.random
        self.records_states = real.records_states
        self._real = real
        self._write_after_seconds = write_after_seconds
        self._held_back: list[Callable[[], None]] = []

    def append(self, record: Record) -> None:
        record = copy.deepcopy(record)
        self._hold_back(lambda: self._real.append(record))

    def compact(self, records: Sequence[Record]) -> None:
        records = copy.deepcopy(list(records))
        self._hold_back(lambda: self._real.compact(records))

    def _hold_back(self, write: Callable[[], None]) -> None:
        if self._write_after_seconds is None:
            return
        if not self._held_back:
            self._real.set_timer(_WRITE, self._write_after_seconds)
        self._held_back.append(write)

    def write(self) -> None:
        """Write the records that were held back."""
        writes, self._held_back = self._held_back, []
        for write in writes:
            write()

    def now(self) -> float:
        return self._real.now()

    def send(self, peer: str, message: Message) -> None:
        self._real.send(peer, message)

    def reply(self, request: Request, outcome: Outcome) -> None:
        self._real.reply(request, outcome)

    def set_timer(self, name: str, seconds: float) -> None:
        self._real.set_timer(name, seconds)

    def cancel_timer(self, name: str) -> None:
        self._real.cancel_timer(name)

    def log(self, text: str) -> None:
        self._real.log(text)

    def state_changed(self, subject: str, before: str, after: str) -> None:
        self._real.state_changed(subject, before, after)


class RepliesBeforeSync(Bug):
    mistake = f"Messages and replies are sent immediately, and the journal is written {WRITE_AFTER_SECONDS} s later."
    rule = "A handler's journal records must be durable before its messages and replies leave the replica."
    shows_under = ("kill",)

    def __init__(self, io: Io, machine: Machine, options: ProtocolOptions) -> None:
        self._journal = DelayedJournal(io, WRITE_AFTER_SECONDS)
        super().__init__(self._journal, machine, options)

    def on_timer(self, name: str) -> None:
        if name == _WRITE:
            self._journal.write()
        else:
            super().on_timer(name)  # type: ignore[safe-super]


class SyncSkipped(Bug):
    mistake = "The journal is never synced, so a killed replica restarts with no data."
    rule = "Records that were appended to the journal and synced must survive a kill."
    shows_under = ("kill",)

    def __init__(self, io: Io, machine: Machine, options: ProtocolOptions) -> None:
        super().__init__(DelayedJournal(io, None), machine, options)


class HandledTwice(Bug):
    mistake = "Every message from a peer is handled twice."
    rule = "A message is handled once each time it arrives."
    harmless = (
        "links may duplicate messages anyway, so a correct protocol survives this bug, and an incorrect protocol "
        "fails sooner"
    )

    def on_message(self, sender: str, message: Message) -> None:
        duplicate = copy.deepcopy(message)
        super().on_message(sender, message)  # type: ignore[safe-super]
        super().on_message(sender, duplicate)  # type: ignore[safe-super]


class RetriedUnderNewName(Bug):
    mistake = (
        f"Every request that may change the state is delivered a second time, {RETRY_AFTER_SECONDS} s later, "
        "under a different client ID."
    )
    rule = "A retried request must keep the ID that its client gave it."

    def __init__(self, io: Io, machine: Machine, options: ProtocolOptions) -> None:
        super().__init__(io, machine, options)
        self._retries: deque[tuple[float, Request]] = deque(maxlen=RETRIES_KEPT)
        """The requests to deliver a second time, as (delivery time, request) pairs."""

    def on_request(self, request: Request) -> None:
        super().on_request(request)  # type: ignore[safe-super]
        if not self.machine.is_query(request.operation):
            if not self._retries:
                self.io.set_timer(_RETRY, RETRY_AFTER_SECONDS)
            duplicate = Request(f"{request.client}'", request.sequence, request.operation, request.token)
            self._retries.append((self.io.now() + RETRY_AFTER_SECONDS, duplicate))

    def on_timer(self, name: str) -> None:
        if name != _RETRY:
            super().on_timer(name)  # type: ignore[safe-super]
            return
        super().on_request(self._retries.popleft()[1])  # type: ignore[safe-super]
        if self._retries:
            self.io.set_timer(_RETRY, max(0.0, self._retries[0][0] - self.io.now()))

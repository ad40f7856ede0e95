"""The base class of workloads for eventually consistent services. Their runs end like this:

    working           healing    quiet period                final reads
    |-----------------|----------|---------------------------|-----------|
    clients and faults           no requests, no faults      one on each replica, for each of its clients

The final reads are not repeated if they miss a write, because the promise is that replicas converge within the quiet period.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import ClassVar

from pydantic import Field

from rashomon.checking.history.events import Event
from rashomon.harness.workloads.pacing import client_of
from rashomon.harness.workloads.workload import FinalOperation, Workload, WorkloadOptions
from rashomon.node.machine import Operation


class EventualOptions(WorkloadOptions):
    quiet_seconds: float = Field(
        default=10.0,
        ge=0,
        le=3_600,
        description="The time that replicas get to converge, in seconds. It begins when all faults are healed and the clients "
        "have stopped, and it ends with the final reads.",
    )


class EventualWorkload(Workload):
    """Base class that adds a quiet period, and a final read for every client at the client's own replica."""

    key: ClassVar[str] = ""
    """The key of the single object that all clients share."""
    machine = ""
    is_eventual = True
    only_if_named = True
    every_function_must_succeed = True
    Options = EventualOptions
    options: EventualOptions

    @property
    def quiet_seconds(self) -> float:
        return self.options.quiet_seconds

    def final_operation(self) -> Operation:
        """Return the operation that reads the whole state of a replica."""
        return {"f": "read", "key": self.key, "value": None}

    def final_operations(self, keys: Sequence[str], replicas: Sequence[str]) -> list[FinalOperation]:
        # A replica without clients must converge too.
        count = max(self.clients, len(replicas))
        return [FinalOperation(self.final_operation(), replicas[client % len(replicas)]) for client in range(count)]

    def keys_with_missing_writes(self, history: Sequence[Event], since: int) -> Collection[str]:
        return ()

    def unique_number(self, process: int, number: int) -> int:
        """Return a small integer, from 0, that no other operation of the run gets."""
        return number * self.clients + client_of(process, self.clients)

"""The clients of the `lock` workload for a lock with leases, and the resource that the lock protects.

    acquire --- write --- hold the lock --- check the lease --- write --- release
                                                             ^
                                                        pause-client

Without the fault, a client checks its lease and writes in one atomic step. A busy machine can therefore make a client skip
a write, but never make it overwrite its successor's.
"""

from __future__ import annotations

import math
import threading
from collections import Counter
from typing import Any

from rashomon.checking.checkers.models.lock.terms import is_number
from rashomon.checking.history.events import RESOURCE
from rashomon.faults.lock_holders import LockHolder, LockHolders
from rashomon.harness.workloads.client_process import ClientContext, ClientProcess, Task, Wait
from rashomon.harness.workloads.lock import Lock
from rashomon.harness.workloads.pacing import Pace, client_of
from rashomon.node.machine import Operation

_POLL_SECONDS = 0.02


class ProtectedResource:
    """The resource to which lock holders write, with a separate part for each lock. Thread-safe."""

    def __init__(self, context: ClientContext, checks_tokens: bool) -> None:
        self._context = context
        self._checks_tokens = checks_tokens
        self._mutex = threading.Lock()
        self._token_by_key: dict[str, float] = {}
        self.accepted_by_key: Counter[str] = Counter()

    def write(self, process: int, acquire: Operation, token: Any, deadline: float = math.inf) -> bool | None:
        """Record a write by the owner in `acquire`, and return whether it was accepted. Does nothing after `deadline`."""
        key = acquire["key"]
        with self._mutex:
            if self._context.now() >= deadline:
                return None
            accepted = True
            if self._checks_tokens and is_number(token):
                self._token_by_key[key] = max(token, self._token_by_key.get(key, token))
                accepted = token == self._token_by_key[key]
            self.accepted_by_key[key] += accepted
            event = {"process": process, **acquire, "f": "write", "replica": RESOURCE}
            self._context.append({"type": "invoke", **event})
            self._context.append({"type": "ok", **event, "result": accepted})
            return accepted


class SharedLocks:
    """The state that the clients of a run share: the resource, the holders, and each group's current lock. Thread-safe."""

    def __init__(self, context: ClientContext) -> None:
        assert isinstance(context.workload, Lock)
        self.workload = context.workload
        self.holders = LockHolders(context.now)
        self.resource = ProtectedResource(context, self.workload.options.fencing)
        self._mutex = threading.Lock()
        self._requests_by_group: Counter[int] = Counter()

    def next_key(self, group: int) -> str:
        """Return the lock for a group's next request.

        A group moves on to a new lock after some requests, so that an orphaned lock with a long lease cannot block it.
        Requests do not count while the lock has a holder, because a paused holder needs a successor.
        """
        with self._mutex:
            self._requests_by_group[group] += not self.holders.is_held(self._key(group))
            return self._key(group)

    def register(self, group: int, holder: LockHolder) -> None:
        """Let faults choose a holder, unless its rivals have already moved on to another lock."""
        with self._mutex:
            if holder.key == self._key(group):
                self.holders.add(holder)

    def _key(self, group: int) -> str:
        requests_per_key = self.workload.options.operations_per_key * len(self.workload.members(group))
        return self.workload.key_name(group, self._requests_by_group[group] // requests_per_key, False)


class LeaseClient(ClientProcess):
    """Requests its group's lock at the configured rate, and writes to the resource whenever it holds the lock."""

    def __init__(self, context: ClientContext, process: int, pace: Pace, locks: SharedLocks) -> None:
        super().__init__(context, process, moves=context.spec.mode == "leader")
        self._pace = pace
        self._locks = locks
        self._client = client_of(process, context.spec.concurrency)
        self._group = locks.workload.group(self._client)

    def run(self) -> Task[None]:
        now = self.context.now
        turn = -1
        began = now()
        while True:
            turn, seconds = self._pace.next_turn(self._client, turn, now() - began)
            if (yield Wait(max(0.0, seconds - (now() - began), self.selector.delay_seconds()))):
                return
            request: Operation = {
                "f": self._locks.workload.plan(self.process, self._number)["f"],
                "key": self._locks.next_key(self._group),
                "value": f"p{self.process}.{self._number}",  # unique, so that a late release cannot free a later grant
            }
            lease_ends_at = now() + self._locks.workload.terms.guaranteed_seconds
            if (outcome := (yield from self.perform(request))) is None:
                return
            if request["f"] == "release" or outcome.type == "fail" or outcome.result is False:
                continue
            if outcome.type == "ok":
                yield from self._hold(
                    request, outcome.result, LockHolder(f"p{self.process}", request["key"], lease_ends_at)
                )
            if (yield Wait(0.0)):
                return
            yield from self.perform(
                {**request, "f": "release"}
            )  # an acquire with an unknown outcome may hold the lock too

    def _hold(self, acquire: Operation, token: Any, holder: LockHolder) -> Task[None]:
        locks = self._locks
        now = self.context.now
        locks.resource.write(self.process, acquire, token, holder.lease_ends_at)
        locks.register(self._group, holder)
        until = min(holder.lease_ends_at, now() + locks.workload.hold_seconds(self.process, self._number))
        while now() < until and not holder.was_chosen:
            if (yield Wait(_POLL_SECONDS)):
                break
        if locks.holders.remove_unless_chosen(holder):
            locks.resource.write(self.process, acquire, token, holder.lease_ends_at)
        else:
            yield from self._pause_and_write(acquire, token, holder)
            locks.holders.remove(holder)

    def _pause_and_write(self, acquire: Operation, token: Any, holder: LockHolder) -> Task[None]:
        resource = self._locks.resource
        writes_before = resource.accepted_by_key[holder.key]
        holder.paused_at = self.context.now()
        is_stopped = False
        while holder.must_pause and not is_stopped:
            is_stopped = yield Wait(_POLL_SECONDS)
        holder.overtaking_writes = resource.accepted_by_key[holder.key] - writes_before
        if not is_stopped:
            holder.write_accepted = resource.write(self.process, acquire, token)
        holder.resumed_at = self.context.now()

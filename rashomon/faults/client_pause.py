"""The fault that pauses a client instead of a replica."""

from __future__ import annotations

import random
from collections.abc import Iterator

from rashomon.faults.cluster import ClusterError
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Fault, Injection, RunContext
from rashomon.faults.lock_holders import LockHolders
from rashomon.faults.traits import FaultTraits

_HOLDER_WAIT_SECONDS = 2.0
_POLL_SECONDS = 0.02


class PauseClient(Fault):
    """Pauses a client that holds a lock, after the client has checked its lease and before it writes to the resource.

    A long garbage collection has this effect. When the fault is healed, the client sends its write without checking the
    lease again. Make `for_seconds` longer than the lease, so that another client gets the lock in the meantime. The fault
    needs the workload `lock` with `lease_seconds`. Background threads of the client's library keep running.

    The evidence is when the client stopped and resumed, relative to its lease, and what became of its write.
    """

    name = "pause-client"
    summary = "Pauses a client while it holds a lock, so that its lease expires before it writes."
    traits = FaultTraits(category="client")

    def unsupported_reason(self, run: RunContext) -> str | None:
        if run.has_lock_holders:
            return None
        return (
            f"{self.name} needs clients that hold a lock with a lease: run a campaign with the workload `lock` on a system "
            "that has the option `lease_seconds`, such as etcd or redlock. To pause a replica, use `pause`"
        )

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        holder = _holders(context).pause(number, random, _HOLDER_WAIT_SECONDS)
        if holder is None:
            raise ClusterError(f"no running client held a lock within {_HOLDER_WAIT_SECONDS:g} s")
        return Injection(self.name, number, (), f"{holder.client}, which holds {holder.key}")

    def finish_injecting(self, context: FaultContext, injection: Injection) -> Iterator[float]:
        while _holders(context).chosen_by_injection[injection.number].paused_at is None:
            yield _POLL_SECONDS

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        holder = _holders(context).chosen_by_injection[injection.number]
        if holder.paused_at is None:
            return Evidence(None, f"{holder.client} has not stopped yet")
        left = round(holder.lease_ends_at - holder.paused_at, 3)
        detail = f"{holder.client} stopped with a write to {holder.key} pending, {_relative_to_lease(left)}"
        return Evidence(True, detail, [{"client": holder.client, "key": holder.key, "lease_left_seconds": left}])

    def heal(self, context: FaultContext, injection: Injection) -> None:
        _holders(context).resume(injection.number)

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        holder = _holders(context).chosen_by_injection[injection.number]
        if holder.paused_at is None or holder.resumed_at is None:
            return Evidence(None, f"{holder.client} has not resumed yet")
        paused, left = (
            round(holder.resumed_at - holder.paused_at, 3),
            round(holder.lease_ends_at - holder.resumed_at, 3),
        )
        fate = {True: "was accepted", False: "was rejected", None: "was never sent"}[holder.write_accepted]
        writes = holder.overtaking_writes
        detail = (
            f"{holder.client} was paused for {paused:.3f} s and resumed {_relative_to_lease(left)}; "
            f"its write {fate}, after {writes} write{'' if writes == 1 else 's'} by other holders"
        )
        measured = {"paused_seconds": paused, "lease_left_seconds": left, "overtaking_writes": writes}
        return Evidence(True, detail, [{"client": holder.client, **measured, "write_accepted": holder.write_accepted}])


def _holders(context: FaultContext) -> LockHolders:
    assert context.lock_holders is not None  # see `unsupported_reason`
    return context.lock_holders


def _relative_to_lease(seconds_left: float) -> str:
    return f"{abs(seconds_left):.3f} s {'before' if seconds_left > 0 else 'after'} the end of its lease"

"""The `lock` workload. `rashomon.harness.workloads.keyed` describes how keys are chosen."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from pydantic import Field

from rashomon.checking.checkers.models.lock.terms import MAX_LEASE_SECONDS, MIN_LEASE_SECONDS, LockTerms, owner_in
from rashomon.faults.randomness import random_share_for
from rashomon.harness.workloads.keyed import KeyedOptions, KeyedWorkload
from rashomon.harness.workloads.workload import SENDS_KEY, FinalOperation, Memory, WorkloadTraits
from rashomon.node.machine import Operation
from rashomon.node.option_types import Count, Share

_FINAL_OWNER = "nobody"
"""The lock owner that the final operations use. No client process has this name."""
_MAX_HELD_SHARE_OF_LEASE = 0.8
_MODEL_WITH_TERMS = "rashomon.checking.checkers.models.lock.leases:LeasedLock"


class LockOptions(KeyedOptions):
    operations_per_key: Count = Field(
        default=20, description="The number of operations after which a client moves on to a new lock."
    )
    wrong_release: Share = Field(
        default=0.05,
        description="The probability (0 to 1) that a client tries to release a lock that it does not hold, instead of trying "
        "to acquire it. The system must reject such a release.",
    )
    lease_seconds: float | None = Field(
        default=None,
        ge=MIN_LEASE_SECONDS,
        le=MAX_LEASE_SECONDS,
        description="The time after which the system may expire a lock. If the system has an option with this name, set "
        "that option instead. By default, locks never expire.",
    )
    refuses_under_contention: bool = Field(
        default=False,
        description="Whether the system may refuse a free lock while other clients request it, as a lock on a quorum of "
        "servers does. If the system has an option with this name, set that option instead.",
    )
    hold_seconds: float = Field(
        default=1.0,
        ge=0,
        le=3600,
        description="With leases, the maximum of the random time for which a client keeps a lock. The time is also limited "
        "to 80% of the lease.",
    )
    fencing: bool = Field(
        default=True,
        description="With leases, whether the resource rejects a write after it has seen a greater fencing token. This has "
        "no effect if `acquire` returns no tokens.",
    )


class Lock(KeyedWorkload):
    """Clients acquire and release distributed locks.

    A client that holds a lock releases it with its next operation on that key. Other clients try to acquire the lock,
    and occasionally try to release it, which the system must reject. After an `acquire` with an unknown outcome, the
    lock may be held forever, so clients move on to a new lock after only a few operations (`operations_per_key`).

    This workload finds violations of mutual exclusion, locks released by the wrong client, and fencing tokens that do
    not increase.

    With `lease_seconds`, a holder keeps its lock for a while and writes to a resource in the harness. The fault
    `pause-client` then shows whether a former holder can overwrite its successor's write. Such a run has no final reads.
    """

    name = "lock"
    summary = "Clients acquire and release locks with fencing tokens, and try to release locks that they do not hold."
    key_prefix = "l"
    processes_per_epoch = 1
    machine = "lock"
    operation_needs = {"acquire": SENDS_KEY, "release": SENDS_KEY}
    model = "lock"
    checkers = ("linearizable", "lock", "availability", "faults")
    Options = LockOptions
    options_from_system = LockTerms._fields
    # Not `BUSY_KEYS`: a busy lock may take minutes to check.
    traits = WorkloadTraits(more_option_values={"operations_per_key": (5, 20, 20), "wrong_release": (0.05, 0.05, 0.3)})
    options: LockOptions

    @property
    def terms(self) -> LockTerms:
        return LockTerms(self.options.lease_seconds, self.options.refuses_under_contention)

    @classmethod
    def model_for(cls, options: Mapping[str, Any]) -> str:
        return _MODEL_WITH_TERMS if _has_terms(options) else cls.model

    @classmethod
    def checkers_for(cls, options: Mapping[str, Any]) -> tuple[str, ...]:
        return tuple(name for name in cls.checkers if name != "linearizable" or not _has_terms(options))

    @classmethod
    def holds_leases(cls, options: Mapping[str, Any]) -> bool:
        return options.get("lease_seconds") is not None

    def hold_seconds(self, process: int, number: int) -> float:
        """Return how long a client keeps a lock with a lease. Most times are short, so that the lock changes hands often."""
        longest = min(self.options.hold_seconds, self.terms.guaranteed_seconds * _MAX_HELD_SHARE_OF_LEASE)
        return longest * random_share_for(self.seed, "hold", process, number) ** 2

    def as_recorded(self, operation: Operation) -> Operation:
        if operation["f"] != "acquire":
            return operation
        return {**operation, "value": self.terms.value_for(operation["value"])}

    def plan(self, process: int, number: int) -> Operation:
        wrong = self.rng(process, number).random() < self.options.wrong_release
        return {
            "f": "release" if wrong else "acquire",
            "key": self.key(process, number),
            "value": self.text(f"p{process}", process),
        }

    def bind(self, planned: Operation, memory: Mapping[str, Any]) -> Operation:
        return {**planned, "f": "release"} if planned["key"] in memory else planned

    def observe(self, operation: Operation, result: Any, memory: Memory) -> None:
        if operation["f"] == "release":
            memory.pop(operation["key"], None)
        elif result is not False:
            memory[operation["key"]] = result

    def planned_part(self, operation: Operation) -> Any:
        if self.options.lease_seconds is not None:
            return operation["key"].partition(".")[0]  # everything but the group depends on who gets the lock
        return operation["key"], owner_in(operation["value"])

    def final_operations(self, keys: Sequence[str], replicas: Sequence[str]) -> list[FinalOperation]:
        return super().final_operations(keys, replicas) if self.options.lease_seconds is None else []

    def final_operation(self, key: str) -> Operation:
        return {"f": "acquire", "key": key, "value": _FINAL_OWNER}


def _has_terms(options: Mapping[str, Any]) -> bool:
    return any(options.get(name) for name in LockTerms._fields)

"""THE CONTRACT of a workload: what the clients do, and which checkers judge it.

For each operation of a process the client calls, in this order::

    planned = workload.plan(process, number)          # depends on the seed, the process and the number only
    operation = workload.bind(planned, memory)        # adds what the process has learned in this run
    ...                                               # the client sends the operation
    workload.observe(operation, result, memory)       # only if the outcome was ok

`memory` is a dict that starts empty with each process and belongs to the workload: what a process has seen. `planned_part`
removes what `bind` added, so that two runs of one seed can be compared. `final_operations` are sent when all faults are
healed: they read what the cluster has kept. Those of `keys_with_missing_writes` are repeated.

One workload object serves all threads: it has no other state.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar, NamedTuple

from pydantic import BaseModel, ConfigDict

from rashomon.harness.checkers.linearizable.explain.gone import keys_with_gone_operations
from rashomon.harness.checkers.models import MODELS
from rashomon.harness.history.events import Event
from rashomon.harness.history.operations import TRANSACTION
from rashomon.node.machine import Operation
from rashomon.node.machines.transactions import Transactions

Memory = dict[str, Any]


class WorkloadOptions(BaseModel):
    """The base class of options. Every field has a default and a description."""

    model_config = ConfigDict(extra="forbid", frozen=True)


@dataclass(frozen=True, kw_only=True)
class WorkloadTraits:
    """How to explore a workload. Assign it to the class attribute `traits`; subclasses do not inherit it."""

    option_values: Mapping[str, Sequence[Any]] = field(default_factory=dict)
    """The values that an exploration chooses from for each option that the campaign does not set. A value that is listed
    twice is chosen twice as often."""
    more_option_values: Mapping[str, Sequence[Any]] = field(default_factory=dict)
    """The same with a separate random source, so that an entry here does not change what a seed gets of `option_values`."""


class FinalOperation(NamedTuple):
    operation: Operation
    replica: str
    """The replica that is asked first."""


def keys_of(operation: Operation) -> list[str]:
    """Return the key of an operation, or the keys of the steps of a transaction."""
    return [key for _, key, _ in operation["value"]] if operation["f"] == TRANSACTION else [operation["key"]]


class Workload(ABC):
    name: ClassVar[str]
    """Its name in campaigns."""
    summary: ClassVar[str]
    """One sentence for `rashomon list workloads`."""
    machine: ClassVar[str]
    """The state machine that it needs. Empty: transactions that only systems can have that are described in a file."""
    model: ClassVar[str]
    """The model that its histories are checked against by `linearizable`; empty if there is none."""
    checkers: ClassVar[tuple[str, ...]]
    """The checkers of its histories, unless the campaign names others."""
    Options: ClassVar[type[WorkloadOptions]] = WorkloadOptions
    traits: ClassVar[WorkloadTraits] = WorkloadTraits()
    """The option values that `rashomon explore` randomizes. Subclasses do not inherit traits."""

    def __init__(self, options: WorkloadOptions, clients: int, seed: int) -> None:
        """`clients` is how many work at the same time."""
        self.options = options
        self.clients = clients
        self.seed = seed

    @abstractmethod
    def plan(self, process: int, number: int) -> Operation:
        """Return operation `number` (0, 1, ...) of the process. A pure function of the seed and the arguments."""

    def bind(self, planned: Operation, memory: Mapping[str, Any]) -> Operation:
        """Return the operation to send."""
        return planned

    def observe(self, operation: Operation, result: Any, memory: Memory) -> None:  # noqa: B027 (most have no memory)
        """Remember what the process learns from an operation with the outcome ok."""

    @classmethod
    def has_transactions(cls) -> bool:
        """Return whether its operations are transactions."""
        return cls.machine in ("", Transactions.name)

    def planned_part(self, operation: Operation) -> Any:
        """Return what depends on the plan only: it is equal for all operations that `bind` can make of one plan."""
        return operation

    def asks_any_replica(self, operation: Operation) -> bool:
        """Return whether the operation may be sent to any replica, also if clients follow the leader."""
        return False

    def final_operations(self, keys: Sequence[str], replicas: Sequence[str]) -> list[FinalOperation]:
        """Return the operations to send when all faults are healed. `keys` are those that were used, the latest last."""
        return []

    def further_final_operations(
        self, keys: Sequence[str], replicas: Sequence[str], history: Callable[[], Sequence[Event]]
    ) -> list[FinalOperation]:
        """Return more final operations, for keys that `final_operations` leaves out. `history` returns the events so far."""
        return []

    def keys_with_missing_writes(self, history: Sequence[Event], since: int) -> Collection[str]:
        """Return the keys whose final reads miss an acknowledged write. The latest round of reads began at position `since`."""
        return keys_with_gone_operations(history, MODELS[self.model]()) if self.model in MODELS.paths else ()

"""The workload interface. A workload generates the clients' operations and names the checkers for the resulting
history.

For each operation of a process, the client calls these methods in order::

    planned = workload.plan(process, number)          # depends only on the seed, the process and the number
    operation = workload.bind(planned, memory)        # fills in values that the process has seen in this run
    ...                                               # the client sends the operation
    workload.observe(operation, result, memory)       # only if the outcome was ok

`memory` is a dict in which the workload stores what a process has seen. It is empty when the process starts.
`planned_part` strips the parts that `bind` added, so that two runs with the same seed can be compared.

After all faults are healed, `final_operations` read the data that the cluster has kept. The final reads are repeated
for the keys that `keys_with_missing_writes` returns.

All threads share one workload object, so a workload must keep mutable state only in `memory`.

For maintainers: adding a built-in workload

1. Write a subclass of `Workload` in a new module of `harness/workloads/`. `harness/workloads/counter.py` is a small
   example. Its base class, `KeyedWorkload`, chooses the keys and the final reads.
2. Set `name`, `machine`, `model`, `checkers`, and a `summary` that ends with a period. Include the checkers
   `availability` and `faults`. The class's docstring and the descriptions of its options are published in the manual.
   Each numeric option needs an upper limit. `rashomon list machines` and `rashomon list models` show the names, which can
   differ: registers use the machine `kv` and the model `register`. For a new service, first add its state machine
   (`node/machine.py`) and its model (`checking/checkers/models/model.py`).
3. Implement `plan`. An operation must follow from the seed, the client and its number alone, so that `rashomon replay`
   can repeat it. Write each value only once if the state machine allows it, since such histories are checked fastest.
4. List each function in `operation_needs`, against which an `http` description is validated. Declare `traits` with the
   option values that `rashomon explore` tries, at least `WorkloadTraits(option_values=BUSY_KEYS)` for a
   `KeyedWorkload`. Traits are not inherited.
5. Add the workload to `HARNESS_WORKLOADS` in `harness/workloads/__init__.py`. If another workload has the same
   functions, set `only_if_named = True`. Otherwise the new workload could become the default for a user's client or
   state machine.
6. Unless the workload has the name of its model, or consists of transactions, add it to `_MODEL_BY_WORKLOAD` in
   `checking/checkers/model_choice.py`. `rashomon check` uses that table to choose a model.
7. If the workload leaves out functions of its state machine, list them in `LEFT_ALONE` in
   `tests/harness/workloads/test_workloads.py`.
8. `tests/harness/runs/test_broken_stores.py` runs the workload against stores that forget, drop, invent and repeat
   writes. Each must be a violation, or be listed in `UNOBSERVABLE` with the reason. For example, a workload that
   overwrites values cannot observe `AppliesWritesTwice`. A workload without a state machine needs an entry in
   `STAND_INS` in `tests/support/broken_stores.py`, and a workload of transactions an entry in `KIND_OF_WORKLOAD` in
   `tests/checking/history/test_defect_matrix.py`.
9. Run `make reference`, which updates `docs/reference/workloads.md`, and add a line under "Unreleased" in CHANGELOG.md.

The job is done when these commands pass, and the run is `valid`. They include tests that `make test` leaves out.

    .venv/bin/pytest tests/harness/workloads/test_workloads.py tests/checking/history/test_directories.py
    .venv/bin/pytest -k NAME tests/harness/runs/test_broken_stores.py tests/node/test_every_machine.py
    .venv/bin/pytest -k NAME tests/simulation/generate/test_generate_run.py
    echo '{systems: raft, replicas: 3, duration_seconds: 10, workloads: NAME, faults: kill}' > /tmp/try.yaml
    .venv/bin/rashomon run /tmp/try.yaml --cluster simulated
    make lint test

`checking/history/functions.py` has the steps for a new operation.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Generator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from typing import Any, ClassVar, NamedTuple

from pydantic import BaseModel, ConfigDict

from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.run.lost_operations import keys_with_lost_operations
from rashomon.checking.history.events import Event
from rashomon.checking.history.operations import TRANSACTION, HistoryOperation
from rashomon.node.machine import Machine, Operation
from rashomon.node.machines import MACHINES
from rashomon.node.machines.transactions import Transactions
from rashomon.node.protocol import Outcome
from rashomon.node.registry import UnknownName

Memory = dict[str, Any]


class WorkloadOptions(BaseModel):
    """The base class for the options of a `Workload`. It is a pydantic model, and every field should have a default and
    a description.
    """

    model_config = ConfigDict(extra="forbid", frozen=True)


@dataclass(frozen=True, kw_only=True)
class WorkloadTraits:
    """Declares how `rashomon explore` randomizes a workload's options.

    Assign an instance to the workload's class attribute `traits`. Subclasses do not inherit it.
    """

    option_values: Mapping[str, Sequence[Any]] = field(default_factory=dict)
    """Maps option names to the values that `rashomon explore` chooses from, unless the campaign sets the option. A
    value that is listed twice is chosen twice as often.
    """
    more_option_values: Mapping[str, Sequence[Any]] = field(default_factory=dict)
    """Like `option_values`, but chosen with a separate random stream. Adding an option here does not change the choices
    that existing seeds make from `option_values`.
    """
    delete_options: Mapping[str, Any] = field(default_factory=dict)
    """The options that make the workload delete keys. `rashomon explore` adds them if the system and the checkers support
    deletes. A campaign adds only the option `delete`, with a lower weight.
    """


class OperationNeeds(NamedTuple):
    """What a workload needs of the HTTP request that a description gives for one of its operations."""

    arguments: tuple[str, ...] = ("key",)
    """The arguments that the request sends."""
    has_result: bool = False
    follows: str = ""
    """The function whose result is this operation's value. The request must use a value that the other one saves."""
    optional: tuple[str, ...] = ()
    """The `arguments` that the request may leave out."""
    is_boolean: bool = False
    """Whether the result is true or false, so that the kind of response can stand for it."""

    @property
    def required(self) -> list[str]:
        return [argument for argument in self.arguments if argument not in self.optional]


SENDS_KEY = OperationNeeds()
SENDS_VALUE = OperationNeeds(("key", "value"))
RETURNS_RESULT = OperationNeeds(has_result=True)


class FinalOperation(NamedTuple):
    operation: Operation
    replica: str
    """The replica that receives the first attempt of the operation."""


def operation_of(event: Event) -> Operation:
    return Operation(f=event["f"], key=event["key"], value=event["value"])


def read_of(workload: Workload, key: str) -> Operation | None:
    """Return an operation that shows the state of a key without changing it, or None if the workload has none."""
    operations = (final.operation for final in workload.final_operations([key], [""]))
    return next(filter(workload.is_read, operations), None)


def keys_of(operation: Operation) -> list[str]:
    """Return the key of an operation, or the keys of the steps of a transaction."""
    return [key for _, key, _ in operation["value"]] if operation["f"] == TRANSACTION else [operation["key"]]


def written_keys(change: Operation) -> list[str]:
    """Return the key of an operation that is not a read, or the keys that a transaction writes."""
    return [key for f, key, _ in change["value"] if f != "r"] if change["f"] == TRANSACTION else [change["key"]]


@cache
def _read_test(machine_name: str, model_name: str) -> Callable[[Operation], bool]:
    """Return the function that recognizes reads: the state machine's if it declares any, and otherwise the model's."""
    with suppress(UnknownName):  # a stored run can be checked without the code of its state machine
        machine: type[Machine] = MACHINES[machine_name]
        if machine.queries or any("is_query" in vars(base) for base in machine.__mro__ if base is not Machine):
            return machine.is_query
    if not model_name:
        return lambda operation: operation["f"] == "read"
    model = MODELS[model_name]()

    def is_pure_whatever_its_result(operation: Operation) -> bool:
        f, key, value = operation["f"], operation["key"], operation["value"]
        return bool(model.pure(HistoryOperation(0, f, key, value, None, "info", 0, None, None, 0, 0, None)))

    return is_pure_whatever_its_result


class ClientPlacement(NamedTuple):
    """Says that the clients below the number `clients` are dealt to the replicas in turn. Any others only read."""

    replicas: int
    clients: int


class Workload(ABC):
    """Generates the operations that clients send, and names the checkers that verify the history.

    Subclass `Workload`, set `name`, `summary`, `machine`, `model` and `checkers`, and implement `plan`. A campaign
    refers to the class as `module:Class` under `workloads`.

    ```python
    class TakeTickets(Workload):
        name = "take-tickets"
        summary = "Clients take tickets."
        machine = "tickets:TicketMachine"
        model = "tickets:Tickets"
        checkers = ("linearizable",)

        def plan(self, process, number):
            return {"f": "take", "key": "", "value": None}
    ```

    For each operation, a client calls `plan` and `bind`, sends the operation, and calls `observe` if it succeeded. All
    client threads share one instance, so keep mutable state only in the `memory` dict that is passed to `bind` and
    `observe`. Each client process has its own `memory`, which starts empty.
    """

    name: ClassVar[str]
    """The name of the workload in campaigns and reports."""
    summary: ClassVar[str]
    """One sentence that describes the workload in `rashomon list workloads`."""
    machine: ClassVar[str]
    """The state machine that built-in replicas run for this workload, as a name or `module:Class`. An empty string
    means that built-in protocols cannot run the workload. Its operations are then `client_functions`, or else transactions.
    """
    client_functions: ClassVar[tuple[str, ...]] = ()
    """The functions of the operations, if the workload has neither a state machine nor transactions."""
    operation_needs: ClassVar[Mapping[str, OperationNeeds]] = {}
    """What each operation of a built-in workload needs of its request, if a description uses `http`."""
    model: ClassVar[str]
    """The model against which the `linearizable` checker verifies the history, or an empty string if there is no model."""
    checkers: ClassVar[tuple[str, ...]]
    """The checkers that verify the history, unless the campaign sets `checks.checkers`."""
    Options: ClassVar[type[WorkloadOptions]] = WorkloadOptions
    """The pydantic model of the options that a campaign can set. The values are available as `self.options`."""
    leader_mode_options: ClassVar[tuple[str, ...]] = ()
    """The options that have an effect only with `clients: {mode: leader}`. A campaign that enables such an option in
    another mode gets a warning.
    """
    options_from_system: ClassVar[tuple[str, ...]] = ()
    """The options that say what an external system promises. Each takes the value of the system's option with the same
    name, if there is one.
    """
    only_if_named: ClassVar[bool] = False
    """Whether the workload runs only if a campaign names it, and is never chosen because it fits a client's methods."""
    runs_flows: ClassVar[bool] = False
    """Whether the run consists of trials of the description's `flows`, instead of clients that follow `plan`."""
    every_function_must_succeed: ClassVar[bool] = False
    """Whether a run is `unknown` if no call of some function succeeded, however few calls there were."""
    is_eventual: ClassVar[bool] = False
    """Whether reads may be stale until the quiet period is over. A shrunk run then keeps that period and the final reads."""
    eventual_checker: ClassVar[str] = ""
    """The checker that replaces `linearizable` for a system with `consistency: eventual`, if there is one."""
    eventual_options: ClassVar[Mapping[str, Any]] = {}
    """The default options for such a system."""
    eventual_workload: ClassVar[str] = ""
    """The workload to run instead on such a system, if this workload has no `eventual_checker`."""
    is_for_applications: ClassVar[bool] = False
    """Whether a system with this workload is an application, so that `rashomon explore` tries the steps of a request."""
    record_headlines: ClassVar[Mapping[str, str]] = {}
    """A headline for each anomaly of a single record. The system's `record_name` takes the place of `{}`."""
    traits: ClassVar[WorkloadTraits] = WorkloadTraits()
    """The option values that `rashomon explore` randomizes. Subclasses do not inherit traits."""
    has_unique_values: ClassVar[bool] = False
    """Whether each value is written once, so that its path between the replicas can explain a finding."""
    distinctive_values = False
    """Whether the values must not look like small numbers. The harness sets it before the first `plan`."""
    placement: ClientPlacement | None = None
    """How the clients are pinned to replicas, if the run records that. The harness sets it before the first `plan`."""

    def __init__(self, options: WorkloadOptions, clients: int, seed: int) -> None:
        """Create the workload for one run. `clients` is the number of concurrent clients, and `seed` is the run's
        random seed.
        """
        self.options = options
        self.clients = clients
        self.seed = seed

    @abstractmethod
    def plan(self, process: int, number: int) -> Operation:
        """Return operation `number` (0, 1, ...) of a client process. The result must depend only on the seed and the
        arguments.
        """

    def plan_in_step(self, process: int, number: int, lag: int) -> Operation:
        """Like `plan`, for a client that has fallen `lag` operations behind the fastest client. The lag never decreases.

        A workload whose keys are short-lived uses `number + lag` to choose the key, so that slow and fast clients still
        compete for the same keys. Its `planned_part` must then omit the key. The default ignores the lag.
        """
        return self.plan(process, number)

    def near_fault(self, planned: Operation) -> Operation:
        """Return what to plan instead if a fault may interrupt the operation. Called only with `keeps_backlog`."""
        return planned

    def bind(self, planned: Operation, memory: Mapping[str, Any]) -> Operation:
        """Return the operation to send, after adapting the planned operation to the results stored in `memory`.

        For example, a compare-and-set can expect the value that the process last read. The default returns `planned`
        unchanged.
        """
        return planned

    @classmethod
    def unbind(cls, operation: Operation) -> Operation:
        """Undo `bind`, if its result is a legal request only after the same earlier results. A shrunk run binds it again."""
        return operation

    def observe(self, operation: Operation, result: Any, memory: Memory) -> None:  # noqa: B027 (most have no memory)
        """Store in `memory` anything that the process needs to remember from the result of a successful operation."""

    def as_recorded(self, operation: Operation) -> Operation:
        """Return the operation as the history records it. The value may include facts that only the checker needs."""
        return operation

    def recorded_result(self, operation: Operation, result: Any) -> Any:
        """Return the result of a successful operation as the history records it."""
        return result

    @classmethod
    def with_run_suffix(cls, operation: Operation, suffix: str) -> Operation:
        """Return the operation to send to an external system, which may have data of earlier runs under the same key.

        `suffix` identifies the run. The operation may come from another workload with the same function.
        """
        return operation

    @classmethod
    def without_run_suffix(cls, operation: Operation, result: Any, suffix: str) -> Any:
        """Return an external system's result as the history records it. This undoes `with_run_suffix`."""
        return result

    @classmethod
    def defaults_for_client(cls, methods: Collection[str]) -> Mapping[str, Any]:
        """Return the default options for an external system whose client has these methods."""
        return {}

    @classmethod
    def model_for(cls, options: Mapping[str, Any]) -> str:
        """Return the model of a run with these options, by default `model`."""
        return cls.model

    @classmethod
    def checkers_for(cls, options: Mapping[str, Any]) -> tuple[str, ...]:
        """Return the default checkers of a run with these options, by default `checkers`."""
        return cls.checkers

    @classmethod
    def holds_leases(cls, options: Mapping[str, Any]) -> bool:
        """Return whether clients hold locks with leases. Only the workload `lock` and its subclasses support that."""
        return False

    @classmethod
    def has_transactions(cls) -> bool:
        """Return whether the workload's operations are transactions."""
        return cls.machine == Transactions.name or not (cls.machine or cls.client_functions)

    @classmethod
    def checker_options(cls, options: Any, system_level: str | None) -> Mapping[str, Mapping[str, Any]]:
        """Return default options for checkers, by the checker's name. A campaign's `checks.options` take precedence.

        `options` has the workload options that the campaign states. `system_level` is the isolation level that the system
        promises, if any.
        """
        return {}

    @property
    def quiet_seconds(self) -> float:
        """The time without requests and faults that the replicas get before the final reads."""
        return 0.0

    @property
    def requires_durability(self) -> bool:
        """Whether the final reads should cover every key, because losing an acknowledged write is a violation."""
        return True

    @classmethod
    def is_read(cls, operation: Operation) -> bool:
        """Return whether an operation counts as a read, and not as a write, for failover times and for limits.

        By default, the reads are the state machine's `queries`. If the state machine declares none, they are the
        operations that the model declares `pure` whatever their result. A transaction is a read if all its steps are.
        """
        if operation["f"] == TRANSACTION:
            return Transactions.is_query(operation)
        return _read_test(cls.machine, cls.model)(operation)

    def planned_part(self, operation: Operation) -> Any:
        """Return the fields of an operation that `plan` chooses and `bind` never changes. They do not depend on earlier
        results, so they are used to compare runs with the same seed.
        """
        return operation

    def asks_any_replica(self, operation: Operation) -> bool:
        """Return whether the operation may be sent to any replica, even if clients normally use the leader."""
        return False

    def is_resting(self, key: str) -> bool:
        """Return whether clients visit a key only briefly, so that a later change rarely hides what happened to it."""
        return False

    def round_trip(self, process: int, number: int) -> Generator[tuple[str, Operation], Outcome, None]:
        """Yield operations until they show that the system works again after healing, if mere success does not show that.

        Each operation comes with a name for its purpose, is passed to `bind`, and has its outcome sent back. `number` and
        all later operation numbers are unused.
        """
        yield from ()

    def final_operations(self, keys: Sequence[str], replicas: Sequence[str]) -> list[FinalOperation]:
        """Return the final reads, which are sent after all faults are healed and show which data the cluster has kept.

        `keys` lists the keys that the clients used, from least to most recently used. The default is no final reads.
        """
        return []

    @property
    def reads_every_replica(self) -> bool:
        """Whether the final reads are also sent to the replicas that `final_operations` leaves out, if they serve reads."""
        return True

    def final_variants(self, final_operation: Operation) -> list[Operation]:
        """Return the operations that together show all data of a key, if its final operation shows only a part."""
        return [final_operation]

    def changes_while_waiting(self, round_number: int, replicas: Sequence[str]) -> list[FinalOperation]:
        """Return changes to send once before the final reads are repeated, to find out why a write is missing."""
        return []

    def has_more(self, final_operation: Operation, result: Any) -> bool:
        """Return whether a final operation showed only a part of its key's data, and has to be sent again."""
        return False

    @property
    def keeps_backlog(self) -> bool:
        """Whether clients remove data only after they have added some, and leave a rest that may arrive late.

        Each round of final reads then repeats an operation for as long as `has_more` applies.
        """
        return False

    def further_final_operations(
        self, keys: Sequence[str], replicas: Sequence[str], history: Callable[[], Sequence[Event]]
    ) -> list[FinalOperation]:
        """Return additional final reads for keys that `final_operations` omits. `history` is a function that returns
        the events so far.
        """
        return []

    def keys_with_missing_writes(self, history: Sequence[Event], since: int) -> Collection[str]:
        """Return the keys for which a write was acknowledged but is missing from the final reads. These keys are read
        again.

        `since` is the index in `history` at which the latest round of final reads began.
        """
        return keys_with_lost_operations(history, MODELS[self.model]()) if self.model in MODELS.paths else ()


def tuples_in(result: Any, length: int) -> list[Sequence[Any]]:
    """Return the items of a result that have this length. A faulty system can return anything, which the checkers report."""
    items = result if isinstance(result, list | tuple) else ()
    return [item for item in items if isinstance(item, list | tuple) and len(item) == length]

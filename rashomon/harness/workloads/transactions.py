"""The `list-append` and `rw-register` workloads, which send short transactions on shared keys.

The transactions of `list-append` and `rw-register` look like this:

    [["r", "x0_3", null], ["append", "x4_0", 30000171], ["r", "x4_0", null]]        list-append
    [["r", "x0_3", null], ["w", "x0_3", 30000171]]                                  rw-register

**Keys.** There are `keys` slots, and each slot has one active key, named `x<slot>_<epoch>`. Slots are chosen from a
Zipf distribution with the exponent `skew`: by default, the second slot is used half as often as the first, and the
third a third as often. Some transactions therefore conflict, while others run concurrently on different keys. After
about `writes_per_key` writes, a key is replaced (`x0_3` by `x0_4`), which keeps lists short.

**Resting keys.** Overwriting a register hides the loss of its previous value. In `rw-register`, half of the
transactions that write therefore also write a new key by default, such as `x10_30000171`. This key is never
overwritten, so the final reads can detect whether the write was lost.

**Catching up.** Each client moves on to new keys according to how many transactions it has run. A delayed client would
thus keep using old keys that no other client uses. To avoid this, a client skips ahead when the values that it reads
show that other clients have run more transactions.

**Values.** No value is written twice to a key. Transaction 17 of process 3 writes 30000171 in its first write to a key,
and 30000172 in its second write to the same key.

**Reads.** By default, a client sends its read-only transactions to each replica in turn, even if it sends its other
transactions to the leader.
"""

from __future__ import annotations

import itertools
from abc import abstractmethod
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import cached_property, lru_cache
from random import Random
from typing import Any, ClassVar, Literal

from pydantic import Field, SerializerFunctionWrapHandler, model_serializer

from rashomon.checking.checkers.isolation.durability import find_missing_writes, keys_with_unseen_appends
from rashomon.checking.history.events import Event
from rashomon.checking.history.operations import TRANSACTION
from rashomon.checking.history.scenes import SCENE_SECONDS, SCENES
from rashomon.checking.history.sql_levels import SQL_LEVELS, key_at_level, level_of_key
from rashomon.faults.randomness import random_share_for, shared_rng_for
from rashomon.harness.workloads.workload import (
    FinalOperation,
    Memory,
    Workload,
    WorkloadOptions,
    WorkloadTraits,
    tuples_in,
)
from rashomon.node.machine import Operation
from rashomon.node.option_types import Share

Step = list[Any]
PlannedStep = tuple[str, int]
"""The function of a step, and the slot of its key."""

_VALUES_PER_PROCESS = 10_000_000
_VALUES_PER_TRANSACTION = 10
_HIGHEST_SEEN = "number"
"""The key under which a process's memory stores the highest transaction number that the process has seen in a read value."""
_MAX_READ_KEYS = 20
"""The maximum number of keys that a read-only transaction reads."""
_EARLIER_KEYS_FACTOR = 100
_KEYS_PER_FINAL_READ = 5
"""The number of keys that each final read transaction reads."""

TRANSACTION_OPTION_VALUES: Mapping[str, Sequence[Any]] = {
    "keys": (2, 5, 5, 10),
    "steps": (2, 4, 4),
    "read_only": (0.3, 0.3, 0.6),
    "writes_per_key": (20, 50, 200),
}
"""The option values that `rashomon explore` chooses from for transaction workloads."""
_LOW_CONTENTION: Mapping[str, Sequence[Any]] = {"keys": (10, 30), "steps": (1, 2, 4, 4), "skew": (0.0, 1.0)}
"""Further values, with which many transactions commit even while a fault keeps some keys locked."""


class TransactionOptions(WorkloadOptions):
    keys: int = Field(
        default=10,
        ge=1,
        le=10_000,
        description="The number of keys in use at the same time. Fewer keys cause more conflicts between transactions.",
    )
    skew: float = Field(
        default=1.0,
        ge=0,
        le=5,
        description="The exponent of the Zipf distribution from which keys are chosen. 0 chooses all keys equally often. "
        "Larger values concentrate the transactions on a few hot keys.",
    )
    steps: int = Field(
        default=4,
        ge=1,
        le=9,
        description="The maximum number of randomly chosen reads and writes in a transaction that is not read-only.",
    )
    read_only: float = Field(default=0.3, ge=0, le=0.95, description="The fraction of transactions that are read-only.")
    read_all: Share = Field(
        default=0.5,
        description="The fraction (0 to 1) of read-only transactions that read all keys in use, instead of a random subset. "
        f"It applies only if `keys` is at most {_MAX_READ_KEYS}. In the `bank` workload, they always read all keys.",
    )
    read_replicas: bool = Field(
        default=True,
        description="If true, clients with `mode: leader` send read-only transactions to all replicas in turn, including "
        "followers and standbys.",
    )
    writes_per_key: int = Field(
        default=50,
        ge=1,
        le=100_000,
        description="The approximate number of writes after which a key is replaced by a new key. This keeps lists short.",
    )
    final_keys: int = Field(
        default=200,
        ge=0,
        le=10_000,
        description="The number of recent keys that are read on every replica after all faults are healed. Up to 100 times "
        "as many older keys are read afterwards. 0 disables the final reads.",
    )


class TransactionWorkload(Workload):
    """Base class that chooses the keys and values of transactions, and whether each is read-only. Subclasses choose the
    steps.
    """

    machine = "transactions"
    leader_mode_options = ("read_replicas",)
    model = "transactions"
    key_prefix: ClassVar[str] = "x"
    Options = TransactionOptions
    options: TransactionOptions

    @abstractmethod
    def steps(self, rng: Random, is_read_only: bool) -> list[PlannedStep]:
        """Return the function and the slot of each step of a transaction.

        A slot identifies one of the keys that are currently in use. Slots are numbered from 0, with the most frequently
        used slot first.
        """

    @property
    def sql_levels(self) -> Sequence[str]:
        """The levels that have their own keys."""
        return ()

    def plan(self, process: int, number: int) -> Operation:
        rng = shared_rng_for(self.seed, process, number)
        level = rng.choice(self.sql_levels) if self.sql_levels else ""
        first_value = self.first_value(process, number)
        writes: Counter[int] = Counter()
        steps: list[Step] = []
        for f, slot in self.steps(rng, rng.random() < self.options.read_only):
            writes[slot] += f != "r"
            value = None if f == "r" else self.value(first_value + writes[slot], steps)
            steps.append([f, key_at_level(self.key_name(slot, self.epoch(slot, number)), level), value])
        return {"f": TRANSACTION, "key": "", "value": steps}

    def first_value(self, process: int, number: int) -> int:
        """Return the integer above which the values of transaction `number` of the process begin."""
        return process * _VALUES_PER_PROCESS + number * _VALUES_PER_TRANSACTION

    def transaction_number(self, value: int) -> int:
        """Return the `number` of the transaction that wrote a value."""
        return abs(value) % _VALUES_PER_PROCESS // _VALUES_PER_TRANSACTION

    def value(self, unique: int, before: Sequence[Step]) -> Any:
        """Return the value that a step writes. `unique` is unique among the writes to the key, and `before` holds the
        earlier steps.
        """
        return unique

    def bind(self, planned: Operation, memory: Mapping[str, Any]) -> Operation:
        """Replace the planned keys with newer keys if other clients have already moved on."""
        if _HIGHEST_SEEN not in memory:
            return planned

        def latest(key: str) -> str:
            slot, epoch = self.parse_key(key)
            if slot == self.options.keys:  # a resting key
                return key
            newest = self.key_name(slot, max(epoch, self.epoch(slot, memory[_HIGHEST_SEEN])))
            return key_at_level(newest, level_of_key(key))

        return {**planned, "value": [[f, latest(key), value] for f, key, value in planned["value"]]}

    def observe(self, operation: Operation, result: Any, memory: Memory) -> None:
        for f, _, value in tuples_in(result, 3):
            newest = value[-1] if isinstance(value, list) and value else value
            if f == "r" and type(newest) is int:
                memory[_HIGHEST_SEEN] = max(self.transaction_number(newest), memory.get(_HIGHEST_SEEN, 0))

    def planned_part(self, operation: Operation) -> Any:
        return [(f, self.parse_key(key)[0], value) for f, key, value in operation["value"]]

    def asks_any_replica(self, operation: Operation) -> bool:
        return self.options.read_replicas and all(f == "r" for f, _, _ in operation["value"])

    def final_operations(self, keys: Sequence[str], replicas: Sequence[str]) -> list[FinalOperation]:
        return self._read_on_each_replica(keys[max(0, len(keys) - self.options.final_keys) :], replicas)

    def further_final_operations(
        self, keys: Sequence[str], replicas: Sequence[str], history: Callable[[], Sequence[Event]]
    ) -> list[FinalOperation]:
        """Return final reads for the older keys.

        If there are too many older keys, prefer keys with an append that reads have missed, and sample the rest evenly.
        """
        count = self.options.final_keys * _EARLIER_KEYS_FACTOR
        earlier = keys[: max(0, len(keys) - self.options.final_keys)] if count else []
        if len(earlier) > count:
            suspects = set(keys_with_unseen_appends(history()))
            chosen = [key for key in earlier if key in suspects][:count]
            others = [key for key in earlier if key not in suspects]
            left = count - len(chosen)
            earlier = chosen + [others[number * len(others) // left] for number in range(left)]
        return self._read_on_each_replica(earlier, replicas)

    def keys_with_missing_writes(self, history: Sequence[Event], since: int) -> Collection[str]:
        # A write counts as missing even if another replica has it. That replica may be a former leader that will soon
        # discard the write.
        return {
            write.key
            for write in find_missing_writes(history)
            if write.is_missing_everywhere or any(read.transaction.began >= since for read in write.missed_by)
        }

    def _read_on_each_replica(self, keys: Sequence[str], replicas: Sequence[str]) -> list[FinalOperation]:
        return [
            FinalOperation({"f": TRANSACTION, "key": "", "value": [["r", key, None] for key in group]}, replica)
            for replica in replicas
            for group in self.read_together(keys)
        ]

    def read_together(self, keys: Sequence[str]) -> Iterable[Sequence[str]]:
        """Split the keys into batches. Each final read transaction reads one batch."""
        groups = [[key for key in keys if level_of_key(key) == level] for level in self.sql_levels] or [list(keys)]
        size = _KEYS_PER_FINAL_READ
        return [group[first : first + size] for group in groups for first in range(0, len(group), size)]

    def epoch(self, slot: int, number: int) -> int:
        """Return how many times the key at index `slot` has been replaced by a new key when the clients reach
        transaction `number`.
        """
        return int(number * self._writes[slot] / self.options.writes_per_key)

    @cached_property
    def _writes(self) -> Sequence[float]:
        """For each of the keys in use, the expected number of writes that it gets while every client sends one
        transaction.
        """
        samples = 1000
        writes = _count_writes(type(self), self.options.model_dump_json(), samples)
        return [writes[slot] * self.clients / samples / (len(self.sql_levels) or 1) for slot in self.slots]

    @cached_property
    def _weights(self) -> Sequence[float]:
        return list(itertools.accumulate((slot + 1) ** -self.options.skew for slot in self.slots))

    @cached_property
    def slots(self) -> range:
        """The numbers of the keys that are in use at the same time."""
        return range(self.options.keys)

    def choose_keys(self, rng: Random, count: int) -> list[int]:
        return rng.choices(self.slots, cum_weights=self._weights, k=count)

    def read_only_steps(self, rng: Random) -> list[PlannedStep]:
        """Return the steps of a read-only transaction. It reads many keys, so that its result reveals the commit order
        of other transactions.
        """
        if self.options.keys <= _MAX_READ_KEYS and rng.random() < self.options.read_all:
            return [("r", slot) for slot in self.slots]
        keys = self.choose_keys(rng, rng.randint(2, _MAX_READ_KEYS))
        return [("r", slot) for slot in dict.fromkeys(keys)]

    def key_name(self, slot: int, epoch: int) -> str:
        return f"{self.key_prefix}{slot}_{epoch}"

    def parse_key(self, key: str) -> tuple[int, int]:
        """Return the slot and the epoch from which `key_name` made a key."""
        slot, _, epoch = key.removeprefix(self.key_prefix).partition("@")[0].partition("_")
        return int(slot), int(epoch)


@lru_cache(maxsize=64)  # sampling takes longer than checking a short run
def _count_writes(workload_class: type[TransactionWorkload], options: str, transactions: int) -> Counter[int]:
    """Generate sample transactions with the given options (as JSON), and count the writes to each key slot."""
    rng = Random(0)
    workload = workload_class(workload_class.Options.model_validate_json(options), 1, 0)
    writes: Counter[int] = Counter()
    for _ in range(transactions):
        steps = workload.steps(rng, rng.random() < workload.options.read_only)
        writes.update(slot for f, slot in steps if f != "r")
    return writes


class ListAppend(TransactionWorkload):
    """Transactions read lists and append unique values to them, as in Elle's list-append test.

    Each read returns a whole list, which reveals the order of all earlier appends to that key. The `isolation` checker
    uses this order to find dependency cycles and other anomalies that the isolation level forbids.
    """

    name = "list-append"
    summary = "Transactions read lists and append values to them; each read reveals the order of the appends."
    checkers = ("isolation", "availability", "faults")
    traits = WorkloadTraits(option_values=TRANSACTION_OPTION_VALUES, more_option_values=_LOW_CONTENTION)

    class Options(TransactionOptions):
        sql_levels: list[Literal[SQL_LEVELS]] = Field(  # type: ignore[valid-type]
            default=[],
            description="The isolation levels among which each transaction chooses. Each level has its own keys, and is "
            "checked on its own. Only for a description with `sql`, where the default follows from the option `isolation`.",
        )

        scene_seconds: float = Field(
            default=0,
            ge=0,
            le=86_400,
            description="How long to run generated interleavings, as `rashomon isolation` does, before the workload "
            "and the faults begin. Only for a description with `sql`.",
        )

        @model_serializer(mode="wrap")
        def _leave_out_unused(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
            optional = ("sql_levels", SCENE_SECONDS)
            return {name: value for name, value in serialize(self).items() if name not in optional or value}

    options: Options

    @classmethod
    def checkers_for(cls, options: Mapping[str, Any]) -> tuple[str, ...]:
        return (*cls.checkers, SCENES) if options.get(SCENE_SECONDS) else cls.checkers

    @property
    def sql_levels(self) -> Sequence[str]:
        return self.options.sql_levels

    def steps(self, rng: Random, is_read_only: bool) -> list[PlannedStep]:
        if is_read_only:
            return self.read_only_steps(rng)
        keys = self.choose_keys(rng, rng.randint(1, self.options.steps))
        functions = ["r" if rng.random() < 0.5 else "append" for _ in keys]
        if "append" not in functions:
            functions[-1] = "append"
        return list(zip(functions, keys, strict=True))


class RwRegister(TransactionWorkload):
    """Transactions read registers and write unique values to them, as in Elle's rw-register test.

    A register holds only its latest value, so reads reveal less about the order of writes than in `list-append`. By
    default, a transaction therefore reads each key before writing it. The `isolation` checker looks for anomalies that
    the isolation level forbids.
    """

    name = "rw-register"
    summary = "Transactions read and write registers."
    checkers = ("isolation", "availability", "faults")
    traits = WorkloadTraits(option_values=TRANSACTION_OPTION_VALUES, more_option_values=_LOW_CONTENTION)

    class Options(TransactionOptions):
        resting_writes: Share = Field(
            default=0.5,
            description="The fraction of writing transactions that also write a fresh key that is never overwritten. The "
            "final reads of these keys reveal lost writes.",
        )
        blind_writes: Share = Field(
            default=0.0,
            description="The fraction of writes that are not preceded by a read of the same key in their transaction. The "
            "value that a blind write replaced is unknown, so the checker may be unable to decide a long run.",
        )

    options: Options

    def plan(self, process: int, number: int) -> Operation:
        planned = super().plan(process, number)
        written = next((value for f, _, value in planned["value"] if f == "w"), None)
        if (
            written is None
            or random_share_for(self.seed, "resting key", process, number) >= self.options.resting_writes
        ):
            return planned
        key = f"{self.key_prefix}{self.options.keys}_{written}"
        return {**planned, "value": [*planned["value"], ["r", key, None], ["w", key, written]]}

    def steps(self, rng: Random, is_read_only: bool) -> list[PlannedStep]:
        if is_read_only:
            return self.read_only_steps(rng)
        steps: list[PlannedStep] = []
        for slot in self.choose_keys(rng, rng.randint(1, self.options.steps)):
            if rng.random() < 0.5:
                steps.append(("r", slot))
                continue
            if slot not in {known for _, known in steps} and rng.random() >= self.options.blind_writes:
                steps.append(("r", slot))
            steps.append(("w", slot))
        return steps

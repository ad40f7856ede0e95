"""The base class of most workloads. It chooses keys with few clients each, and values that are written only once.

**Keys.** Clients are divided into groups of about `processes_per_key`. A group has consecutive client numbers, so its
clients start at different replicas. Each group works on one busy key, `<prefix><group>.<epoch>`, and a client moves on
to the next busy key after `operations_per_key` operations. One fifth of the operations go to rarely used "resting"
keys, `<prefix><group>.r<number>`::

    clients 0, 1, 2     k0.0 ---- k0.r0 -- k0.0 ------ k0.r1 -- k0.0 ------ k0.r0 -- k0.0 --
    clients 3, 4, 5     k1.0 -- k1.r0 -- k1.0 -------- k1.r1 -- k1.0 --- k1.r2 ----- k1.0 --

Busy keys reveal stale reads, because they are read soon after each write. Resting keys reveal lost writes, because no
later write hides the loss. They are read at the end of the run, and occasionally long after they were written.

After an operation with an unknown outcome, a client either keeps its busy key or moves on to the next. In half of the
groups it keeps the key, so that its results can still be compared with those of the other clients. In the other groups
it moves on, so that it does not overwrite the state that the failure left behind.

**Values.** Every value is unique in a run: `<process> * 1,000,000 + <operation number> + 1`. For example, 3000018 was
written by operation 17 of process 3. Small numbers could not be recognized in the traffic between replicas, so with
`distinctive_values`, process 0 counts as 999, and the processes from 999 on count one higher.

A small fraction of values are edge cases instead (see
`rashomon.harness.workloads.odd_values`). The same edge case is not written to a key twice. The only exception is an
empty value, which may be written to a resting key again when the group returns to that key after 120 operations.

With the option `value_kinds`, some values are large integers or strings (see `rashomon.harness.workloads.value_kinds`).

With the option `near_values`, some values are deliberately similar to other values of the same key: equal, off by one,
or an object with a renamed or missing field.

**Final reads.** After all faults are healed, new processes read every key `final_reads_per_key` times, starting at a
different replica each time. If there are more than `final_keys` keys, the most recently used keys and a random sample come
first, and `rashomon.harness.engine.recovery.evidence` reads the others.
"""

from __future__ import annotations

import functools
import random
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from pydantic import Field, SerializerFunctionWrapHandler, field_validator, model_serializer

from rashomon.faults.randomness import random_share_for, rng_for, shared_rng_for
from rashomon.harness.workloads.odd_values import EMPTY_VALUES, near_values, odd_text, odd_value
from rashomon.harness.workloads.pacing import client_of, generation
from rashomon.harness.workloads.value_kinds import ValueKind, kind_of, value_of_kind
from rashomon.harness.workloads.workload import FinalOperation, Workload, WorkloadOptions
from rashomon.node.machine import Operation
from rashomon.node.option_types import OperationsPerKey, Share

_VALUES_PER_PROCESS = 1_000_000
_FIRST_PROCESS_AS = 999
_OPERATIONS_PER_ROUND = 10  # operations per client in a round; a group visits one resting key per round
_OPERATIONS_PER_VISIT = 2  # operations per client in one visit to a resting key
_FINAL_READS_PER_KEY = 3
_REVISIT_FRACTION = 0.25  # fraction of visits that return to a resting key of an earlier round

BUSY_KEYS = {"processes_per_key": (3, 3, 10, 10), "operations_per_key": (20, 300, 1000)}
"""Option values for `rashomon explore`. The large values let a key's log, set or queue grow beyond 128 or 256 elements."""
NEAR_VALUES = {"near_values": (0.0, 0.0, 0.0, 0.3)}
"""Option values for `rashomon explore`. In one of four runs, some written values are nearly equal."""


def has_same_values_everywhere(process: int) -> bool:
    """Return whether a process writes the same values with and without `distinctive_values`."""
    return 0 < process < _FIRST_PROCESS_AS


class KeyedOptions(WorkloadOptions):
    processes_per_key: int = Field(
        default=3,
        ge=1,
        le=1_000_000,
        description="The approximate number of clients that share a key. More clients make the history harder to check.",
    )
    operations_per_key: OperationsPerKey = 100
    final_reads_per_key: int = Field(
        default=_FINAL_READS_PER_KEY,
        ge=0,
        le=1_000,
        description="How many times each key is read after all faults are healed, starting at a different replica each time. "
        "With 3 or more, all other replicas that serve reads are asked too. 0 disables the final reads.",
    )
    final_keys: int = Field(
        default=200,
        ge=1,
        le=10_000,
        description="The number of keys with which the final reads begin, before they read up to 100 times as many keys with "
        "acknowledged changes.",
    )
    odd_values: Share = Field(
        default=0.1,
        description="The fraction of written values that are edge cases, such as Unicode strings, nested JSON and integers "
        'above 2^53. Any fraction above 0 also enables empty values such as `0` and `""`. For external systems, the '
        "default is 0.",
    )
    near_values: Share = Field(
        default=0.0,
        description="The fraction of written values that are similar to other values of the same key: equal, off by one, "
        "or an object with a renamed or missing field. Such values find sloppy comparisons.",
    )

    @model_serializer(mode="wrap")
    def _leave_out_unused(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        """Omit some options from the stored ones if unused, so that reports do not list them."""
        options: dict[str, Any] = serialize(self)
        for name in ("near_values", "value_kinds", "at_least_once", "single_queue"):
            if not options.get(name):
                options.pop(name, None)
        return options


class StoredValueOptions(KeyedOptions):
    """The options of a workload whose values the system only has to store and return."""

    value_kinds: dict[ValueKind, Share] = Field(
        default={},
        description="The fraction of written values of each kind other than small integers, such as `{unicode: 0.1, 64-kib: "
        "0.01}`. The kinds are `large-integers`, `unicode`, and the strings `1-kib`, `8-kib` and `64-kib`. Such values are "
        "never sent as the expected value of a `cas`, or to `contains` or `remove`.",
    )

    @field_validator("value_kinds")
    @classmethod
    def _fit_together(cls, shares: dict[ValueKind, float]) -> dict[ValueKind, float]:
        if round(sum(shares.values()), 9) > 1:
            raise ValueError("the fractions must add up to at most 1")
        return shares


class KeyedWorkload(Workload):
    """Base class that chooses the keys, values and final reads of a workload. Subclasses choose the operations."""

    key_prefix: ClassVar[str]
    processes_per_epoch: ClassVar[int] = 4
    """The number of unknown outcomes after which a client moves to a new key, in half of the client groups.

    In the other groups, a client moves after every unknown outcome. All clients also move after `operations_per_key`
    operations.
    """
    takes_null: ClassVar[bool] = False
    """Whether the workload may write null as an ordinary value."""
    final_function: ClassVar[str] = "read"
    """The function of the default `final_operation`."""
    has_unique_values = True
    Options = KeyedOptions
    options: KeyedOptions

    def final_operation(self, key: str) -> Operation:
        """Return the operation that reads the remaining state of `key` at the end of the run."""
        return {"f": self.final_function, "key": key, "value": None}

    def final_operations(self, keys: Sequence[str], replicas: Sequence[str]) -> list[FinalOperation]:
        # Each pass reads all keys, through a different replica than the previous pass. Reads of one key are thus far
        # apart in time.
        return [
            FinalOperation(self.final_operation(key), replicas[(index + round) % len(replicas)])
            for round in range(self.options.final_reads_per_key)
            for index, key in enumerate(self._final_keys(keys))
        ]

    @property
    def reads_every_replica(self) -> bool:
        return self.options.final_reads_per_key >= _FINAL_READS_PER_KEY

    def key(self, process: int, number: int) -> str:
        """Return the key of operation `number` of the process."""
        client = client_of(process, self.clients)
        group = self.group(client)
        round, position = divmod(number, _OPERATIONS_PER_ROUND)
        if position // _OPERATIONS_PER_VISIT == int(
            random_share_for(self.seed, "visit", group, round) * (_OPERATIONS_PER_ROUND // _OPERATIONS_PER_VISIT)
        ):
            returns = random_share_for(self.seed, "return", group, round)
            visited = int(returns / _REVISIT_FRACTION * round) if returns < _REVISIT_FRACTION else round
            return self.key_name(group, visited, True)
        return self.key_name(group, self.epoch(process, number), False)

    def key_name(self, group: int, index: int, is_resting: bool) -> str:
        """Return the name of a group's busy or resting key with this index."""
        return f"{self.key_prefix}{group}.{'r' if is_resting else ''}{index}"

    def is_resting(self, key: str) -> bool:
        return ".r" in key

    def epoch(self, process: int, number: int) -> int:
        """Return which of its group's successive main keys (`k0.0`, `k0.1`, ...) the process uses at operation
        `number`, from 0.
        """
        epoch = generation(process, self.clients)
        if (self.group(client_of(process, self.clients)) + self.seed) % 2:
            epoch //= self.processes_per_epoch
        return epoch + number // self.options.operations_per_key

    def group(self, client: int) -> int:
        return client * self.group_count // self.clients

    def members(self, group: int) -> range:
        """Return the clients of a group. Their numbers are consecutive, so that they start at different replicas."""
        clients = self.clients
        groups = self.group_count
        return range(-(-group * clients // groups), -(-(group + 1) * clients // groups))

    @functools.cached_property
    def group_count(self) -> int:
        return max(1, self.clients // self.options.processes_per_key)

    def number(self, process: int, number: int) -> int:
        """Return a positive integer that is unique to this operation within the run."""
        if self.distinctive_values and process == 0:
            process = _FIRST_PROCESS_AS
        elif self.distinctive_values and process >= _FIRST_PROCESS_AS:
            process += 1
        return process * _VALUES_PER_PROCESS + number + 1

    @functools.cached_property
    def _share_by_kind(self) -> Mapping[ValueKind, float]:
        return self.options.value_kinds if isinstance(self.options, StoredValueOptions) else {}

    def may_compare(self, value: Any) -> bool:
        """Return whether an operation may ask the system to compare a value that a client has seen."""
        return not self._share_by_kind or kind_of(value) is None

    def value(self, process: int, number: int) -> Any:
        """Return the value that an operation writes."""
        if self._share_by_kind:
            remaining = random_share_for(self.seed, "value kind", process, number)
            for kind, share in sorted(self._share_by_kind.items()):
                remaining -= share
                if remaining < 0:
                    return value_of_kind(kind, self.number(process, number))
        return self.comparable_value(process, number)

    def comparable_value(self, process: int, number: int) -> Any:
        """Return a unique integer, an edge case, or a value similar to other values of its key."""
        unique = self.number(process, number)
        if (near := self.near_number(process, number)) is not None:
            values = near_values(near)
            return values[int(random_share_for(self.seed, "near value", process, number) * len(values))]
        if not self.options.odd_values:
            return unique
        client = client_of(process, self.clients)
        group = self.group(client)
        round, position = divmod(number, _OPERATIONS_PER_ROUND)
        members = self.members(group)
        # In each round, exactly one operation of the group writes the next empty value.
        turn = int(random_share_for(self.seed, "empty value", group, round) * _OPERATIONS_PER_ROUND * len(members))
        if turn == position * len(members) + client - members.start:
            first = int(random_share_for(self.seed, "first empty value", group) * len(EMPTY_VALUES))
            value = EMPTY_VALUES[(first + round) % len(EMPTY_VALUES)]
            return unique if value is None and not self.takes_null else value
        kind = self.odd_kind("odd value", process, number)
        return unique if kind is None else odd_value(unique, kind)

    def near_number(self, process: int, number: int) -> int | None:
        """Return a base number if this operation writes a value similar to other values (see `near_values`), or else
        None.

        The clients of a group share one base number for ten operations each, so most of the similar values are written
        to the same key.
        """
        share = self.options.near_values
        if not share or random_share_for(self.seed, "is near", process, number) >= share:
            return None
        first = self.members(self.group(client_of(process, self.clients))).start
        return self.number(first, number // _OPERATIONS_PER_ROUND * _OPERATIONS_PER_ROUND)

    def text(self, text: str, *purpose: int) -> str:
        """Return `text`, or occasionally an edge-case string that contains it. The same `purpose` always gives the same
        choice.
        """
        kind = self.odd_kind("odd text", *purpose)
        return text if kind is None else odd_text(text, kind)

    def odd_kind(self, *purpose: int | str) -> float | None:
        """Decide at random whether to use an edge-case value. The decision depends only on the seed and `purpose`.

        Returns None for an ordinary value, or otherwise a number in [0, 1) that selects the edge case.
        """
        share = random_share_for(self.seed, *purpose)
        return share / self.options.odd_values if share < self.options.odd_values else None

    def rng(self, process: int, number: int) -> random.Random:
        """Return the random generator for one operation. It is reused, and so is valid only until this thread's next call."""
        return shared_rng_for(self.seed, process, number)

    def choose_function(self, rng: random.Random, *functions: str) -> str:
        """Choose one of the functions at random. The weight of each is the option with its name."""
        return choose_by_weight(rng, {name: getattr(self.options, name) for name in functions})

    def _final_keys(self, keys: Sequence[str]) -> list[str]:
        limit = self.options.final_keys
        if len(keys) <= limit:
            return list(keys)
        latest = limit - limit // 2
        return [*rng_for(self.seed, "final reads").sample(keys[:-latest], limit // 2), *keys[-latest:]]


def choose_by_weight(rng: random.Random, weights: Mapping[str, float]) -> str:
    """Return a random key of `weights`, with probability proportional to its weight."""
    remaining = rng.random() * sum(weights.values())
    for f, weight in weights.items():
        remaining -= weight
        if remaining < 0:
            return f
    return max(weights, key=weights.__getitem__)

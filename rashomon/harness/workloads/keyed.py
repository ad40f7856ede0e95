"""The base of most workloads: busy keys and resting ones, few clients for each, and values that are written once.

**Keys.** Clients are divided into groups of about `processes_per_key`, each with neighbours only: they begin at different
replicas. A group has one busy key, `<prefix><group>.<epoch>`, and moves to the next one after `operations_per_key`
operations of a client. A fifth of its operations go to resting keys, `<prefix><group>.r<number>`::

    clients 0, 1, 2     k0.0 ---- k0.r0 -- k0.0 ------ k0.r1 -- k0.0 ------ k0.r0 -- k0.0 --
    clients 3, 4, 5     k1.0 -- k1.r0 -- k1.0 -------- k1.r1 -- k1.0 --- k1.r2 ----- k1.0 --

Stale reads show in busy keys, which are read soon after each write. Lost writes show in resting keys, where no later write
hides them: they are read in the end, and sometimes by clients that come back after long. When a process ends with an unknown
outcome, its client goes on with the busy key in every other group: clients that saw the failure can still contradict the
others. In the other groups it moves to the next busy key, so that the key rests as the failure left it.

**Values.** Every value is written once in a run: `<process> * 1,000,000 + <number of the operation> + 1`. So a value tells
where it comes from: 3000018 is operation 17 of process 3. A small share is odd instead, as
`rashomon.harness.workloads.odd_values` says, but no key gets the same odd value twice. (Almost: a group that has come back to a
resting key after 120 operations may write an empty value there once more.)

With the option `near_values` some values are near others of their key: the same, one more or less, or an object with a field
renamed or missing.

**Final operations.** When all faults are healed every key is read `final_reads_per_key` times, each time by a new process
that asks another replica first. Of more than `final_keys` keys the latest half of that number is read, and as many others,
drawn by the seed.
"""

from __future__ import annotations

import functools
import random
from abc import abstractmethod
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from pydantic import Field, SerializerFunctionWrapHandler, model_serializer

from rashomon.faults.randomness import random_share_for, rng_for, shared_rng_for
from rashomon.harness.workloads.odd_values import EMPTY_VALUES, near_values, odd_text, odd_value
from rashomon.harness.workloads.pacing import client_of, generation
from rashomon.harness.workloads.workload import FinalOperation, Workload, WorkloadOptions
from rashomon.node.machine import Operation

_VALUES_PER_PROCESS = 1_000_000
_ROUND = 10  # operations of a client; in each round its group visits one resting key
_VISIT = 2  # operations of a client on a resting key in one visit
_RETURNS = 0.25  # share of the visits that go to a key of an earlier round

BUSY_KEYS = {"processes_per_key": (3, 3, 10, 10), "operations_per_key": (20, 300, 1000)}
"""Option values to explore. With many operations a key's log, set or queue gets longer than 128 or 256."""
NEAR_VALUES = {"near_values": (0.0, 0.0, 0.0, 0.3)}
"""Option values to explore: in one run of four, some written values are nearly equal."""


class KeyedOptions(WorkloadOptions):
    processes_per_key: int = Field(default=3, ge=1, le=1_000_000, description="about how many clients share a key")
    operations_per_key: int = Field(
        default=100, ge=1, le=1_000_000_000, description="a process moves to its next key after so many"
    )
    final_reads_per_key: int = Field(
        default=3, ge=0, le=1_000, description="how often each key is asked for after healing"
    )
    final_keys: int = Field(
        default=200, ge=1, le=10_000, description="no more keys than these are asked for after healing"
    )
    odd_values: float = Field(
        default=0.1,
        ge=0,
        le=1,
        description="the share of values such as 0, empty text and numbers above 2**53; by default 0 for systems that aren't "
        "Rashomon's own",
    )
    near_values: float = Field(
        default=0.0,
        ge=0,
        le=1,
        description="the share of values that are near others of their key: the same, one more or less, an object with a field "
        "renamed or missing",
    )

    @model_serializer(mode="wrap")
    def _leave_out_unused(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        """Leave out `near_values: 0`, which older runs don't have."""
        options: dict[str, Any] = serialize(self)
        if not self.near_values:
            del options["near_values"]
        return options


class KeyedWorkload(Workload):
    """Chooses keys, values and final operations. Subclasses choose the operations."""

    key_prefix: ClassVar[str]
    processes_per_epoch: ClassVar[int] = 4
    """In every other group a client moves to the next busy key only after so many processes, each of which ended with an
    unknown outcome."""
    takes_null: ClassVar[bool] = False
    """Whether null is a value like any other, which may be written."""
    Options = KeyedOptions
    options: KeyedOptions

    @abstractmethod
    def final_operation(self, key: str) -> Operation:
        """Return the operation that reads the key, or what is left of it."""

    def final_operations(self, keys: Sequence[str], replicas: Sequence[str]) -> list[FinalOperation]:
        # All keys once, then all again through the next replica: the reads of one key are far apart in time.
        return [
            FinalOperation(self.final_operation(key), replicas[(place + round) % len(replicas)])
            for round in range(self.options.final_reads_per_key)
            for place, key in enumerate(self._final_keys(keys))
        ]

    def key(self, process: int, number: int) -> str:
        """Return the key of operation `number` of the process."""
        client = client_of(process, self.clients)
        group = self.group(client)
        round, place = divmod(number, _ROUND)
        if place // _VISIT == int(random_share_for(self.seed, "visit", group, round) * (_ROUND // _VISIT)):
            returns = random_share_for(self.seed, "return", group, round)
            visited = int(returns / _RETURNS * round) if returns < _RETURNS else round
            return f"{self.key_prefix}{group}.r{visited}"
        return f"{self.key_prefix}{group}.{self.epoch(process, number)}"

    def is_resting(self, key: str) -> bool:
        """Return whether the key is a resting key, which clients visit only briefly."""
        return key.rpartition(".")[2].startswith("r")

    def epoch(self, process: int, number: int) -> int:
        """Return how many busy keys the process has left behind at operation `number`."""
        epoch = generation(process, self.clients)
        if (self.group(client_of(process, self.clients)) + self.seed) % 2:
            epoch //= self.processes_per_epoch
        return epoch + number // self.options.operations_per_key

    def group(self, client: int) -> int:
        return client * self._groups // self.clients

    def members(self, group: int) -> range:
        """Return the clients of a group: neighbours, since a client's number decides which replica it asks first."""
        clients, groups = self.clients, self._groups
        return range(-(-group * clients // groups), -(-(group + 1) * clients // groups))

    @functools.cached_property
    def _groups(self) -> int:
        return max(1, self.clients // self.options.processes_per_key)

    def number(self, process: int, number: int) -> int:
        """Return a whole number above 0 that no other operation of the run has."""
        return process * _VALUES_PER_PROCESS + number + 1

    def value(self, process: int, number: int) -> Any:
        """Return the value that the operation writes: a whole number, an odd value, or one near others."""
        unique = self.number(process, number)
        if (near := self.near_number(process, number)) is not None:
            return _choose(near_values(near), self.seed, process, number)
        if not self.options.odd_values:
            return unique
        group, round, place = self.group(client_of(process, self.clients)), *divmod(number, _ROUND)
        members = self.members(group)
        # One operation of the group in each round writes the next empty value.
        turn = int(random_share_for(self.seed, "empty value", group, round) * _ROUND * len(members))
        if turn == place * len(members) + client_of(process, self.clients) - members.start:
            first = int(random_share_for(self.seed, "first empty value", group) * len(EMPTY_VALUES))
            value = EMPTY_VALUES[(first + round) % len(EMPTY_VALUES)]
            return unique if value is None and not self.takes_null else value
        kind = self.odd_kind("odd value", process, number)
        return unique if kind is None else odd_value(unique, kind)

    def near_number(self, process: int, number: int) -> int | None:
        """Return the number to which the value of the operation is near; None if it is near no other.

        All operations of a group in one round have the same, so that most of them meet in one key.
        """
        share = self.options.near_values
        if not share or random_share_for(self.seed, "is near", process, number) >= share:
            return None
        first = self.members(self.group(client_of(process, self.clients))).start
        return self.number(first, number // _ROUND * _ROUND)

    def text(self, text: str, *purpose: int) -> str:
        """Return the text, or an odd one that contains it: the same each time for the same purpose."""
        kind = self.odd_kind("odd text", *purpose)
        return text if kind is None else odd_text(text, kind)

    def odd_kind(self, *purpose: int | str) -> float | None:
        """Draw whether something is odd: return None if not, else a number from 0 up to 1 that chooses how."""
        share = random_share_for(self.seed, *purpose)
        return share / self.options.odd_values if share < self.options.odd_values else None

    def rng(self, process: int, number: int) -> random.Random:
        """Return the random source of an operation. It is valid until the next call in this thread."""
        return shared_rng_for(self.seed, process, number)

    def _final_keys(self, keys: Sequence[str]) -> list[str]:
        most = self.options.final_keys
        if len(keys) <= most:
            return list(keys)
        latest = most - most // 2
        return [*rng_for(self.seed, "final reads").sample(keys[:-latest], most // 2), *keys[-latest:]]


def _choose(values: Sequence[Any], seed: int, process: int, number: int) -> Any:
    return values[int(random_share_for(seed, "near value", process, number) * len(values))]


def choose_by_weight(rng: random.Random, weights: Mapping[str, float]) -> str:
    """Draw one of the functions, with probabilities in proportion to the weights."""
    place = rng.random() * sum(weights.values())
    for f, weight in weights.items():
        place -= weight
        if place < 0:
            return f
    return max(weights, key=lambda f: weights[f])

"""The `register` workload. `rashomon.harness.workloads.keyed` describes how keys, values and final reads are chosen.

**Compare-and-set.** The key and the new value are generated from the seed. The expected value is the value that the
process last saw for that key. If the process has not seen a value, it sends a plain write instead. After a rejected
`cas`, it forgets the value. Occasionally the expected value is replaced by a look-alike, such as `5.0` for `5` (equal)
or `0` for `false` (not equal). With the option `near_values`, it may also be slightly different, for example off by
one. The compare-and-sets that must fail, described next, follow none of these rules.

**Compare-and-sets that must fail.** The fraction `failing_cas` of compare-and-sets expects 999,999, which no client
writes. A system that applies such an operation has ignored the expected value. Some systems have this bug only for
missing keys. The fraction is therefore five times as large when the key is likely to be missing, that is, on a rarely
used (resting) key for which the process has not seen a value.

**Readers.** With the option `readers`, some clients only read. They keep reading from a partitioned replica while other
clients are blocked on writes that get no response. At least one client in each group writes.

**Shared keys.** Many systems serve reads from a replica's local copy, which can be stale. Such reads are much faster
than writes, so readers would soon move on to keys that no client writes yet. With the option `shared_keys`, each group
of clients keeps the same busy key for the whole run. Unless `readers` is set, every second client of each replica then
only reads. Neighboring clients use different replicas, so a reader can detect that its replica has missed a neighbor's
write.

**Mixed keys.** On a shared key, another client's write soon hides a lost write. With the option `mixed_keys`, half of the
operations on busy keys therefore go to keys that only one client writes. The others go to the group's shared key.

**Deletes and single writes.** With the option `delete`, clients also write, read and delete private keys,
`k<client>.d<number>` (see below). With `single_write`, they write keys that are never changed again,
`k<client>.w<number>`. With `single_overwrite`, they write a key twice, read it, and leave it alone: `k<client>.o<number>`. The
final reads have to read all these keys on every replica, so only the first 20 clients use them.

This module also schedules the operations on the keys that the `register` workload deletes.

A client's operations are divided into cycles. The first operation of a cycle writes a new key. The last two read a key and
delete it::

    cycle 0                       cycle 1                       cycle 2
    write d0 ... read, delete d0  write d1 ... read, delete d1  write d2 ... (d2 is deleted some cycles later)

A client thus nearly always has a key that was written before the next fault, and will be deleted during it. The read shows
that the deleting replica had the value. Each key has one write, one delete and one client, so it is cheap to check however many
operations time out, and no later write hides its return.
"""

from __future__ import annotations

import math
import sys
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple, Self

from pydantic import Field, SerializerFunctionWrapHandler, model_serializer, model_validator

from rashomon.checking.checkers.run.lost_operations import MIN_FINAL_READS
from rashomon.checking.history.ballast import is_ballast_key
from rashomon.checking.history.functions import DELETE
from rashomon.faults.randomness import random_share_for
from rashomon.harness.spec.explore import MAX_BALLAST_MIB
from rashomon.harness.workloads.keyed import NEAR_VALUES, KeyedWorkload, StoredValueOptions
from rashomon.harness.workloads.odd_values import look_alike, near_value
from rashomon.harness.workloads.pacing import client_of
from rashomon.harness.workloads.workload import (
    RETURNS_RESULT,
    SENDS_KEY,
    SENDS_VALUE,
    FinalOperation,
    Memory,
    OperationNeeds,
    WorkloadTraits,
)
from rashomon.node.machine import Operation
from rashomon.node.option_types import Share, Weight

NEVER_WRITTEN = 999_999
"""The expected value of a compare-and-set that must fail. It is a plain integer, so that every system can store and
compare it.
"""
_MISSING_KEY_FACTOR = 5
_PRIVATE_SHARE = 0.5
_MAX_CLIENTS_WITH_OWN_KEYS = 20
_OVERWRITE_STEPS = 3
_GOLDEN_RATIO = (5**0.5 - 1) / 2

_STEPS = 3
_MAX_BEFORE_FIRST_DELETE = 14
"""The number of other operations in the first cycle is limited, so that even rare deletes begin before the first fault."""
_LATE_EVERY = 3
"""One in this many keys is deleted in a later cycle, when its value may have reached a snapshot."""
_DELAYS = (1, 3, 10)
"""The delays of such deletes, in multiples of `_LATE_EVERY` cycles. Each client has one delay."""


class RegisterOptions(StoredValueOptions):
    read: Weight = Field(
        default=5.0, description="The weight of reads in the operation mix, relative to `write` and `cas`."
    )
    write: Weight = Field(
        default=3.0, description="The weight of writes in the operation mix, relative to `read` and `cas`."
    )
    cas: Weight = Field(
        default=2.0,
        description="The weight of compare-and-set operations in the operation mix, relative to `read` and `write`. Use 0 for "
        "a system without compare-and-set.",
    )
    delete: Weight = Field(
        default=0.0,
        description="The weight of deletes, relative to `read`, `write` and `cas`. Each delete has a separate key, which its "
        "client writes and reads first, and which then stays deleted. This finds the anomaly `resurrected key`. Only the "
        "first 20 clients delete keys. If the client and the checkers support deletes, a campaign sets it to 0.2, "
        "or to less if the run is longer than a minute. `rashomon explore` sets it to 1.",
    )
    single_write: Weight | None = Field(
        default=None,
        description="The weight of writes to keys that are written only once, relative to `read`, `write` and `cas`. No "
        "conflict can explain the loss of such a write. Only the first 20 clients send them. The default is the weight of "
        "`delete`, or 1 with `consistency: eventual`. A campaign without deletes sets it instead of `delete`.",
    )
    single_overwrite: Weight = Field(
        default=0.0,
        description="The weight of keys that are written twice and then read, relative to `read`, `write` and `cas`. No "
        "conflict can explain a return to the first value. The default is 1 with `consistency: eventual`, except in a "
        "search in virtual time.",
    )
    failing_cas: Share = Field(
        default=0.1,
        description="The fraction of compare-and-sets that must fail, because they expect 999999, which no client writes. "
        "The fraction is five times as large on keys that may not exist yet, so the client's `cas` must return false for a "
        "missing key.",
    )
    readers: Share = Field(
        default=0.0,
        description="The fraction of clients that only read. They find stale reads on a partitioned replica while the "
        "writing clients are blocked. At least one client per key still writes.",
    )
    shared_keys: bool = Field(
        default=False,
        description="If true, each group of clients keeps the same main key for the whole run, and every second client only "
        "reads (unless `readers` is set). This finds stale reads in systems that read from a replica's local copy. For a "
        "system description, the default is true.",
    )
    mixed_keys: bool = Field(
        default=False,
        description="If true, each client uses both a key that its group shares for the whole run, and private keys, on which "
        "no other client's write can hide a lost write. `shared_keys` then has no effect.",
    )
    ballast_mib: int = Field(
        default=0,
        ge=0,
        le=MAX_BALLAST_MIB,
        description="How many MiB of large values to write first, so that the store rotates and compacts its files.",
    )

    @model_serializer(mode="wrap")
    def _leave_out_unused(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        """Omit `readers: 0` from the stored options if `shared_keys` is set, because `shared_keys` then decides which
        clients only read. Omit the defaults of rarely used options. The base class omits `near_values: 0`.
        """
        options = super()._leave_out_unused(serialize)
        if self.shared_keys and not self.readers:
            del options["readers"]
        if self.single_write is None:
            del options["single_write"]
        for name in ("mixed_keys", "delete", "single_overwrite", "ballast_mib"):
            if not getattr(self, name):
                del options[name]
        return options

    @model_validator(mode="after")
    def _something_to_do(self) -> Self:
        if self.write + self.cas == 0:
            raise ValueError("`write` and `cas` cannot both be 0, because no operation would change a value")
        return self


class Register(KeyedWorkload):
    """Clients read, write and compare-and-set (CAS) registers in a key-value store.

    There are many keys, and only a few clients share each key. Every written value is unique, which makes the history
    fast to check. A compare-and-set normally expects the value that its client last saw. After all faults are healed,
    final reads show which writes the system has kept.

    This workload finds violations of linearizability: lost writes, stale reads, values that were never written, and two
    successful compare-and-sets that expected the same value. With the option `delete`, it also finds deleted keys that
    return. The client then needs `delete(key)`, whose result is ignored.
    """

    name = "register"
    summary = "Clients read, write and compare-and-set unique values, on many keys with a few clients each."
    key_prefix = "k"
    takes_null = True
    machine = "kv"
    operation_needs = {
        "read": RETURNS_RESULT,
        "write": SENDS_VALUE,
        "cas": OperationNeeds(("key", "old", "new"), has_result=True, is_boolean=True),
        DELETE: SENDS_KEY,
    }
    model = "register"
    checkers = ("linearizable", "availability", "faults")
    eventual_checker = "staleness"
    eventual_options = {"cas": 0.0, "single_write": 1.0, "single_overwrite": 1.0}
    Options = RegisterOptions
    traits = WorkloadTraits(
        option_values={
            "read": (1.0, 5.0, 5.0),
            "write": (1.0, 3.0, 3.0),
            "cas": (0.0, 2.0, 6.0),
            "processes_per_key": (2, 3, 5, 10, 10),
            "operations_per_key": (20, 100, 100),
            "final_reads_per_key": (1, 3),
            "readers": (0.0, 0.5, 0.5),
        },
        more_option_values=NEAR_VALUES,
        delete_options={"delete": 1},
    )
    options: RegisterOptions

    def plan(self, process: int, number: int) -> Operation:
        client = client_of(process, self.clients)
        if step := self._deletion_step(client, number):
            value = self.number(process, number) if step.f == "write" else None
            return {"f": step.f, "key": f"{self.key_prefix}{client}.d{step.cycle}", "value": value}
        if operation := self._overwrite_step(process, number):
            return operation
        if self._is_single_write(client, number):
            return {"f": "write", "key": f"{self.key_prefix}{client}.w{number}", "value": self.number(process, number)}
        key = self.key(process, number)
        f = (
            "read"
            if self._only_reads(client)
            else self.choose_function(self.rng(process, number), "read", "write", "cas")
        )
        if f == "cas":
            return {"f": f, "key": key, "value": [None, self.comparable_value(process, number)]}
        return {"f": f, "key": key, "value": self.value(process, number) if f == "write" else None}

    def _deletion_step(self, client: int, number: int) -> DeletionStep | None:
        options = self.options
        if not (options.delete and self._has_own_keys(client)):
            return None
        other_operations = (options.read + options.write + options.cas) / options.delete
        return deletion_step(self.seed, client, number, math.ceil(min(other_operations, sys.maxsize)))

    def _overwrite_step(self, process: int, number: int) -> Operation | None:
        """A cycle begins with two writes of a new key, and ends with its read, by which time they have usually arrived."""
        options = self.options
        client = client_of(process, self.clients)
        if not (options.single_overwrite and self._has_own_keys(client)):
            return None
        other_operations = (options.read + options.write + options.cas) / options.single_overwrite
        # With the length of a cycle of deletes, the two could collide in every cycle.
        length = _OVERWRITE_STEPS + math.ceil(min(other_operations, sys.maxsize)) + 1
        cycle, position = divmod(number, length)
        key = f"{self.key_prefix}{client}.o{cycle}"
        if position in (1, 2):  # the first operation of a client belongs to its deletes
            return {"f": "write", "key": key, "value": self.number(process, number)}
        return {"f": "read", "key": key, "value": None} if position == length - 1 else None

    def _is_single_write(self, client: int, number: int) -> bool:
        options = self.options
        weight = options.delete if options.single_write is None else options.single_write
        if not (weight and self._has_own_keys(client)):
            return False
        # Unlike random numbers, multiples of the golden ratio leave no long gaps, so every fault meets such writes.
        position = (random_share_for(self.seed, "single write", client) + number * _GOLDEN_RATIO) % 1
        return position < weight / (weight + options.read + options.write + options.cas)

    def _has_own_keys(self, client: int) -> bool:
        return client < _MAX_CLIENTS_WITH_OWN_KEYS and not self._only_reads(client)

    def _only_reads(self, client: int) -> bool:
        if not (self.options.readers or (self.options.shared_keys and not self.options.mixed_keys)):
            return False
        members = self.members(self.group(client))
        if not self.options.readers and self.placement is None:
            return (client + self.seed) % 2 == 1 and len(members) > 1
        if not self.options.readers:
            return self._is_second_on_replica(client) and not all(map(self._is_second_on_replica, members))
        writer = members[int(random_share_for(self.seed, "writer", members.start) * len(members))]
        return client != writer and random_share_for(self.seed, "reader", client) < self.options.readers

    def _is_second_on_replica(self, client: int) -> bool:
        """Return true for every second client of each replica, unless that would leave the replica without a writer."""
        assert self.placement is not None
        replicas, clients = self.placement
        turn, replica = divmod(client, replicas)
        is_alone = replica + replicas >= clients
        return (turn + replica + self.seed) % 2 == 1 and not is_alone

    def key(self, process: int, number: int) -> str:
        key = super().key(process, number)
        if not self.options.mixed_keys or self.is_resting(key):
            return key
        if random_share_for(self.seed, "private key", process, number) >= _PRIVATE_SHARE:
            return key
        own_group = self.group_count + client_of(process, self.clients)
        return self.key_name(own_group, super().epoch(process, number), False)

    def epoch(self, process: int, number: int) -> int:
        return 0 if self.options.shared_keys or self.options.mixed_keys else super().epoch(process, number)

    def bind(self, planned: Operation, memory: Mapping[str, Any]) -> Operation:
        if planned["f"] != "cas":
            return planned
        key, (_, value) = planned["key"], planned["value"]
        if self._must_fail(key, value, memory):
            return {"f": "cas", "key": key, "value": [NEVER_WRITTEN, value]}
        if key not in memory or not self.may_compare(memory[key]):
            return {"f": "write", "key": key, "value": value}
        seen = memory[key]
        if self._expects_near_value(seen, value):
            seen = near_value(seen, random_share_for(self.seed, "near value", str(value)))
        elif type(value) is not int or (seen is not None and type(seen) is not int and value % 2):
            seen = look_alike(seen)
        return {"f": "cas", "key": key, "value": [seen, value]}

    def _must_fail(self, key: str, new: Any, memory: Mapping[str, Any]) -> bool:
        """Return whether the compare-and-set that writes `new` expects `NEVER_WRITTEN`."""
        share = self.options.failing_cas
        if memory.get(key) is None and self.is_resting(key):
            share *= _MISSING_KEY_FACTOR
        return share > 0 and random_share_for(self.seed, "failing cas", key, str(new)) < share

    def _expects_near_value(self, seen: Any, new: Any) -> bool:
        share = self.options.near_values
        # Objects are rare, so every object is used for this test.
        return share > 0 and (isinstance(seen, dict) or random_share_for(self.seed, "is near", str(new)) < share)

    def observe(self, operation: Operation, result: Any, memory: Memory) -> None:
        f, key, value = operation["f"], operation["key"], operation["value"]
        if f == "read":
            memory[key] = result
        elif f in ("write", DELETE):
            memory[key] = value
        elif result is True:
            memory[key] = value[1]
        elif value[0] != NEVER_WRITTEN:  # a `cas` that must fail says nothing about the current value
            memory.pop(key, None)

    def final_operations(self, keys: Sequence[str], replicas: Sequence[str]) -> list[FinalOperation]:
        finals = super().final_operations(keys, replicas)
        if not self.options.ballast_mib:
            return finals
        needed = []
        reads_by_key: Counter[str] = Counter()
        for final in finals:
            key = final.operation["key"]
            reads_by_key[key] += 1
            if not is_ballast_key(key) or reads_by_key[key] <= max(MIN_FINAL_READS, len(replicas)):
                needed.append(final)
        return needed

    def recorded_result(self, operation: Operation, result: Any) -> Any:
        # False would mean that nothing was changed, but stores disagree on what a delete returns.
        return None if operation["f"] == DELETE else result

    def planned_part(self, operation: Operation) -> Any:
        f, key, value = operation["f"], operation["key"], operation["value"]
        return (key, None) if f == "read" else (key, value[1] if f == "cas" else value)


class DeletionStep(NamedTuple):
    f: str
    cycle: int
    """The cycle in which the key is written."""


def deletion_step(seed: int, client: int, number: int, other_operations: int) -> DeletionStep | None:
    """Return the step that is operation `number` of a client, or None if that is one of a cycle's `other_operations`."""
    length = _STEPS + other_operations
    # The first cycle is shortened, so that deletes begin early and clients do not delete in step with each other.
    skippable = min(other_operations, _MAX_BEFORE_FIRST_DELETE)
    skipped = other_operations - skippable + int(random_share_for(seed, "first delete", client) * (skippable + 1))
    cycle, position = divmod(number + skipped, length) if number else (0, 0)
    if position == 0:
        return DeletionStep("write", cycle)
    if cycle % _LATE_EVERY == _LATE_EVERY - 1:
        cycle -= _LATE_EVERY * _DELAYS[(seed + client) % len(_DELAYS)]
    if position < length - 2 or cycle < 0:
        return None
    return DeletionStep("read" if position == length - 2 else DELETE, cycle)

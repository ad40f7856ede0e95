"""The `kafka` workload.

Keys are `"0"`, `"1"` and so on. There are `keys` active logs at any time. The first gets half of the sends, the second a
quarter, and so on, and several clients in a row send to the same log. A log that has had `writes_per_key` sends is replaced by
a new log. A client that falls behind skips ahead to the logs that the other clients use.

Every 32nd operation of a client is an `assign` of up to three logs that are in use at about that time. Its polls then ask for
these logs, starting at the client's own offset if it already had the log, else at the committed offset, else at 0. One in four
assignments replaces the consumer, which then has no offsets of its own.
"""

from __future__ import annotations

from collections.abc import Collection, Generator, Mapping, Sequence
from itertools import count
from typing import Any

from pydantic import Field

from rashomon.checking.checkers.models.kafka.lost import keys_with_missing_messages
from rashomon.checking.checkers.models.kafka.steps import ASSIGN, POLL, POLL_ALL, SEND, all_steps, highest_offsets
from rashomon.checking.history.events import Event
from rashomon.checking.history.operations import pair_events
from rashomon.faults.randomness import random_share_for
from rashomon.harness.workloads.eventual import EventualOptions, EventualWorkload
from rashomon.harness.workloads.pacing import client_of
from rashomon.harness.workloads.workload import SENDS_KEY, FinalOperation, Memory, WorkloadTraits
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome

_OPERATIONS_PER_ASSIGNMENT = 32
_KEYS_PER_ASSIGNMENT = 3
_REPLACED_FRACTION = 0.25
_SENDS_IN_A_ROW = 4
_MAX_FINAL_POLLS_PER_KEY = 3


class KafkaOptions(EventualOptions):
    keys: int = Field(default=10, ge=1, le=10_000, description="The number of logs that are in use at any time.")
    writes_per_key: int = Field(
        default=16, ge=1, le=1_000_000, description="The maximum number of messages that are sent to one log."
    )


class KafkaWorkload(EventualWorkload):
    """Clients send unique integers to append-only logs, and consume the logs by polling from an offset. Half of the operations
    are sends.

    After the quiet period, each log is polled from its start to its end on up to three replicas. A log that lacks an
    acknowledged message is polled again on every replica, for up to `recovery_seconds`.

    The client of an external system needs these methods. The `key` of `poll` and `assign` is the empty string.

    - `send(key, message)` returns the message's offset.
    - `poll(key, offsets)` takes an offset for each log, and returns `[offset, message]` pairs for each log. It commits them.
    - `assign(key, logs)` returns the committed offset of each log that has one.
    - `poll_all(key, limit)` returns all pairs of one log. It may stop once it has `limit` pairs.
    """

    name = "kafka"
    summary = "Clients send messages to Kafka-style logs, and poll them from an offset."
    client_functions = (SEND, POLL, ASSIGN, POLL_ALL)
    operation_needs = dict.fromkeys(client_functions, SENDS_KEY)
    model = "kafka"
    checkers = ("kafka", "availability", "faults")
    Options = KafkaOptions
    traits = WorkloadTraits(option_values={"keys": (1, 3, 10), "writes_per_key": (16, 16, 256)})
    options: KafkaOptions

    def plan(self, process: int, number: int) -> Operation:
        return self.plan_in_step(process, number, 0)

    def plan_in_step(self, process: int, number: int, lag: int) -> Operation:
        place = number % _OPERATIONS_PER_ASSIGNMENT
        client = client_of(process, self.clients)
        # One operation of each pair is a send, so every send has its own place in the order, and no log gets too many.
        pair, is_second = divmod(number, 2)
        if place and is_second == (random_share_for(self.seed, "send", client, pair) < 0.5):
            key = self._key_of_send(self.unique_number(process, pair + lag // 2))
            return {"f": SEND, "key": key, "value": self.unique_number(process, number)}
        keys = self._assigned_keys(client, number - place + lag)
        if place == 0:
            return {"f": ASSIGN, "key": "", "value": keys}
        return {"f": POLL, "key": "", "value": dict.fromkeys(keys, 0)}

    def bind(self, planned: Operation, memory: Mapping[str, Any]) -> Operation:
        """Make a poll continue at the client's offsets. A client that has none keeps the planned keys, and starts at 0."""
        if planned["f"] == POLL and memory.get("offsets"):
            return {**planned, "value": dict(memory["offsets"])}
        return planned

    @classmethod
    def unbind(cls, operation: Operation) -> Operation:
        return {**operation, "value": dict.fromkeys(operation["value"], 0)} if operation["f"] == POLL else operation

    def observe(self, operation: Operation, result: Any, memory: Memory) -> None:
        if operation["f"] == ASSIGN:
            self._assign(operation["value"], result if isinstance(result, dict) else {}, memory)
        elif operation["f"] == POLL:
            highest_by_key = highest_offsets(result)
            starts = operation["value"].items()
            memory["offsets"] = {key: max(start, highest_by_key.get(key, -1) + 1) for key, start in starts}

    def planned_part(self, operation: Operation) -> Any:
        return operation["f"], operation["value"] if operation["f"] == SEND else None

    def round_trip(self, process: int, number: int) -> Generator[tuple[str, Operation], Outcome, None]:
        """Consume a message from the start of a new log, and then a second message from the consumer's offset.

        Any single poll may return nothing, so a consumer that is stuck forever would otherwise go unnoticed.
        """
        messages = (self.unique_number(process, later) for later in count(number))
        while True:
            key = str(message := next(messages))
            poll: tuple[str, Operation] = "poll of a new message", {"f": POLL, "key": "", "value": {key: 0}}
            while (yield ASSIGN, {"f": ASSIGN, "key": "", "value": [key]}).type != "ok":
                pass
            if (yield SEND, {"f": SEND, "key": key, "value": message}).type != "ok":
                continue
            while key not in highest_offsets((yield poll).result):
                pass
            outcome = yield SEND, {"f": SEND, "key": key, "value": next(messages)}
            while outcome.type == "ok":  # after an error, the consumer may start at 0 again
                if key in highest_offsets((outcome := (yield poll)).result):
                    return

    def final_operations(self, keys: Sequence[str], replicas: Sequence[str]) -> list[FinalOperation]:
        limit = 2 * self.options.writes_per_key + 1  # leaves room for duplicates
        return [
            FinalOperation({"f": POLL_ALL, "key": key, "value": limit}, replicas[(index + round_) % len(replicas)])
            for round_ in range(min(len(replicas), _MAX_FINAL_POLLS_PER_KEY))
            for index, key in enumerate(filter(None, keys))
        ]

    def keys_with_missing_writes(self, history: Sequence[Event], since: int) -> Collection[str]:
        record = pair_events(history, lambda operation: operation.f in (SEND, POLL, POLL_ALL))
        return keys_with_missing_messages(all_steps(record.operations))

    def _assign(self, keys: Sequence[str], committed_by_key: Mapping[str, Any], memory: Memory) -> None:
        memory["assignments"] = count = memory.get("assignments", 0) + 1
        is_replaced = random_share_for(self.seed, "replaced", count, *keys) < _REPLACED_FRACTION
        # Some systems report -1 for a log without a committed offset.
        known = {key: max(0, offset) for key, offset in committed_by_key.items() if type(offset) is int}
        known |= {} if is_replaced else memory.get("offsets", {})
        memory["offsets"] = {key: known.get(key, 0) for key in keys}

    def _assigned_keys(self, client: int, start: int) -> list[str]:
        """Return the keys of a few random sends during the assignment that begins with operation `start`, or shortly before."""
        shares = (random_share_for(self.seed, "key", client, start, draw) for draw in range(_KEYS_PER_ASSIGNMENT))
        numbers = (max(0.0, start + (1.5 * share - 0.5) * _OPERATIONS_PER_ASSIGNMENT) for share in shares)
        return sorted({self._key_of_send(int(number * self.clients / 2)) for number in numbers})

    def _key_of_send(self, send: int) -> str:
        """Return the key for the run's sends, which are numbered from 0.

        Rows of sends go to the active logs in the order 0, 1, 0, 2, 0, 1, 0, 3 and so on, like the marks of a ruler.
        """
        row, place = divmod(send, _SENDS_IN_A_ROW)
        last_slot = self.options.keys - 1
        mark = row + 1
        slot = min((mark & -mark).bit_length() - 1, last_slot)
        earlier_rows = (mark >> slot) - 1 if slot == last_slot else mark >> (slot + 1)
        generation = (earlier_rows * _SENDS_IN_A_ROW + place) // self.options.writes_per_key
        return str(generation * self.options.keys + slot)

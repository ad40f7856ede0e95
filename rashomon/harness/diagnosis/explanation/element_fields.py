"""Finds the messages that carry an element of a set, without knowing the program's message format.

Elements are small integers, and so are sequence numbers, terms and counts. A field of a message type is an *element field* only
if every integer that it ever holds is an element that its sender had been told before. A counter soon fails that test.

A program can also send elements as ranges, as a bitmap or compressed. Some node then reads an element that it has not
received in any element field, and `is_readable` is false.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from typing import Any

from rashomon.harness.diagnosis.explanation.traffic import SentMessage, Traffic
from rashomon.harness.history.message_bodies import ENVELOPE_FIELDS
from rashomon.harness.history.operations import HistoryOperation

_Field = tuple[str, ...]
"""The type of a message, followed by the object keys that lead to a value."""

_INTEGER = re.compile(r"0|[1-9][0-9]{0,17}")
_ANY_KEY, _KEYS = "*", "(keys)"


class ElementFields:
    """Follows the `wanted` elements through the messages of a run. Implements `missing_update.Carriers`."""

    def __init__(self, traffic: Traffic, operations: Sequence[HistoryOperation], wanted: Iterable[int]) -> None:
        self._traffic = traffic
        self._nodes = traffic.nodes
        self._wanted = set(wanted)
        self._mentions: dict[int, list[tuple[SentMessage, _Field]]] = defaultdict(list)
        self._received: dict[tuple[str, _Field], set[int]] = defaultdict(set)
        adds = [operation for operation in operations if type(operation.value) is int]
        self._untraced = {add.value for add in adds if add.call_ns <= traffic.complete_from_ns}
        self._fields = self._find_fields(traffic.messages, adds)
        self._types = {field[0] for field in self._fields}
        self.is_readable = self._explains_reads(operations, adds)
        """Whether the element fields show how each node got every element that it read."""

    def carriers(self, element: int) -> list[SentMessage]:
        """Return the messages that have a wanted element in an element field, in the order in which they were sent."""
        return list(dict.fromkeys(message for message, field in self._mentions[element] if field in self._fields))

    def may_have_received(self, node: str, first_ns: float, last_ns: float) -> bool:
        return any(
            message.target == node and message.arrival_ns <= last_ns and self._may_hide_elements(message)
            for message in self._traffic.between(first_ns, last_ns)
        )

    def may_have_sent(self, node: str, first_ns: float, last_ns: float) -> bool:
        sent = self._traffic.between(first_ns, last_ns)
        return any(message.source == node and self._may_hide_elements(message) for message in sent)

    def _may_hide_elements(self, message: SentMessage) -> bool:
        """Return whether a message has data, although its type has no element field."""
        return message.type not in self._types and any(
            value and not (isinstance(value, str) and value in self._nodes)
            for name, value in message.body.items()
            if name not in ENVELOPE_FIELDS
        )

    def _find_fields(self, messages: Sequence[SentMessage], adds: Sequence[HistoryOperation]) -> set[_Field]:
        told: dict[str | None, set[int]] = defaultdict(self._untraced.copy)
        later_adds = sorted(adds, key=lambda add: -add.call_ns)
        is_element_field: dict[_Field, bool] = {}
        for message in messages:
            while later_adds and later_adds[-1].call_ns <= message.time_ns:
                add = later_adds.pop()
                told[add.replica].add(add.value)
            for field, integers in _integers_by_field(message, self._nodes).items():
                known = integers & told[message.source]
                is_element_field[field] = is_element_field.get(field, True) and len(known) == len(integers)
                for element in known & self._wanted:
                    self._mentions[element].append((message, field))
                if message.delivery.arrival_ns is not None:
                    told[message.target] |= known
                    self._received[message.target, field] |= known
        return {field for field, holds_elements in is_element_field.items() if holds_elements}

    def _explains_reads(self, operations: Sequence[HistoryOperation], adds: Sequence[HistoryOperation]) -> bool:
        origins = {add.value: add.replica for add in adds if add.value not in self._untraced}
        last_reads = {read.replica: read.result for read in operations if isinstance(read.result, list | tuple)}
        unexplained = {
            node: {value for value in values if type(value) is int and origins.get(value, node) != node}
            for node, values in last_reads.items()
        }
        for (node, field), elements in self._received.items():
            if field in self._fields and node in unexplained:
                unexplained[node] -= elements
        return not any(unexplained.values())


def _integers_by_field(message: SentMessage, nodes: Collection[str]) -> dict[_Field, set[int]]:
    """Return the integers in each field. Programs also write an integer as `5.0`, as `"5"`, or as the key of an object."""
    integers: dict[_Field, set[int]] = defaultdict(set)
    pending: list[tuple[_Field, Any]] = [((message.type,), message.body)]
    while pending:
        field, value = pending.pop()
        if type(value) is dict:
            for name, part in value.items():
                if is_integer := _INTEGER.fullmatch(name):
                    integers[(*field, _KEYS)].add(int(name))
                if name not in ENVELOPE_FIELDS:
                    pending.append(((*field, _ANY_KEY if is_integer or name in nodes else name), part))
        elif type(value) is list and set(map(type, value)) == {int}:
            integers[field].update(value)
        elif type(value) is list:
            pending.extend((field, part) for part in value)
        elif _is_integer(value):
            integers[field].add(int(value))
    return integers


def _is_integer(value: Any) -> bool:
    if type(value) is str:
        return _INTEGER.fullmatch(value) is not None
    return type(value) is int or (type(value) is float and value.is_integer())

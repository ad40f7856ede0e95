"""Selects the messages behind the operations of a proof.

A trace does not say which request made a node send a message. The selection goes by time, and by the keys and values that a
message mentions, so it can include messages of a concurrent operation.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import islice

from rashomon.checking.history.formats.jepsen import is_transaction
from rashomon.checking.history.message_bodies import describe_body, payload, words_in
from rashomon.checking.history.operations import HistoryOperation
from rashomon.harness.diagnosis.explanation.traffic import SentMessage, Traffic

_NUMBER = re.compile("[0-9]+")
_MAX_EXCHANGES = 4
_MAX_SEARCHED = 500
_UNFINISHED_NS = 1_000_000_000
"""How long an operation without a response is taken to have been in progress."""


def written_values(operation: HistoryOperation) -> set[str]:
    """Return the values that an operation writes, as words."""
    value = operation.value
    if isinstance(value, dict):  # the offsets of a poll
        return set()
    if is_transaction(value):
        return set(words_in([step[2] for step in value if step[0] != "r"]))
    return set() if operation.is_final else set(words_in(value))


def overwrites(operation: HistoryOperation) -> bool:
    """Return whether an operation replaces a value, whatever that value is."""
    return operation.f == "write" or (
        is_transaction(operation.value) and any(step[0] == "w" for step in operation.value)
    )


def end_ns(operation: HistoryOperation) -> int:
    return operation.call_ns + _UNFINISHED_NS if operation.return_ns is None else operation.return_ns


def sent_during(traffic: Traffic, operation: HistoryOperation) -> list[SentMessage]:
    """Return the messages, other than responses, that a node sent while it worked on an operation."""
    sent = [
        message
        for message in traffic.between(operation.call_ns, end_ns(operation))[-_MAX_SEARCHED:]
        if message.source == operation.replica and message.request is None
    ]
    awaited = [message for message in sent if message.response and message.response.arrival_ns <= end_ns(operation)]
    keys = _keys(operation)
    candidates = awaited or sent
    return [message for message in candidates if _mentions_key(message, keys)] or candidates


def shown_for(traffic: Traffic, operation: HistoryOperation) -> list[SentMessage]:
    """Return the last few different messages of `sent_during`, with their responses."""
    different = {(message.target, describe_body(message.body)): message for message in sent_during(traffic, operation)}
    last = sorted(different.values(), key=lambda message: message.number)[-_MAX_EXCHANGES:]
    return [part for message in last for part in message.exchange]


def sent_between(traffic: Traffic, operations: Sequence[HistoryOperation]) -> Iterator[SentMessage]:
    """Yield the first message with a key and a value of each write, to each other node of the proof."""
    last_ns = max(map(end_ns, operations))
    for write in operations:
        keys = _keys(write)
        values = written_values(write)
        for node in {operation.replica for operation in operations if values} - {write.replica}:
            sent = (message for message in traffic.between(write.call_ns, last_ns) if message.target == node)
            for message in islice(sent, _MAX_SEARCHED):
                if not values.isdisjoint(words_in(payload(message.body))) and _mentions_key(message, keys):
                    yield message
                    break


def received_before(traffic: Traffic, read: HistoryOperation) -> list[SentMessage]:
    """Return the last message with data that each peer or service sent to the node of a read, up to that read."""
    sent = (message for message in reversed(traffic.between(0, read.call_ns)) if message.target == read.replica)
    last_by_source: dict[str, SentMessage] = {}
    for message in islice(sent, _MAX_SEARCHED):
        if message.source not in last_by_source and payload(message.body):
            last_by_source[message.source] = message
    return list(last_by_source.values())[:_MAX_EXCHANGES]


def _keys(operation: HistoryOperation) -> set[str]:
    value = operation.value
    if is_transaction(value):
        return {str(step[1]) for step in value}
    return set(value) if isinstance(value, dict) else {operation.key} - {""}


def _mentions_key(message: SentMessage, keys: set[str]) -> bool:
    """Return whether a message names one of the keys, perhaps as a part of a name such as `log-7`."""
    body = payload(message.body)
    words = words_in(body.get("key", body))
    return any(word in keys or not keys.isdisjoint(_NUMBER.findall(word)) for word in words)

"""Validates the operations on a Kafka-style log, and converts both of their notations into steps.

Rashomon's operations state where each poll starts:

    f          key    value              result
    send       "a"    7                  3                          the offset of the message 7
    poll              {"a": 3, "b": 0}   {"a": [[3, 7], [5, 8]]}    [offset, message] pairs
    assign            ["a", "b"]         {"a": 5}                   the committed offsets
    poll_all   "a"    100                [[0, 6], [3, 7], [5, 8]]   the log from its beginning, up to a limit

Jepsen and Maelstrom write lists of micro-operations, and leave the start of a poll to the consumer:

    send              [["send", "a", 7]]    [["send", "a", [3, 7]]]
    poll              [["poll"]]            [["poll", {"a": [[3, 7], [5, 8]]}]]

A poll that completes as `["poll"]` has no recorded response. It may have returned anything, so its outcome is unknown.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple, TypeVar

from rashomon.checking.history.operations import TXN, HistoryOperation, with_unknown_outcome
from rashomon.checking.history.values import show

SEND, POLL, POLL_ALL, ASSIGN, SUBSCRIBE = "send", "poll", "poll_all", "assign", "subscribe"

Pairs = Sequence[Sequence[Any]]
"""The `[offset, message]` pairs that a poll returned for one key."""


class SendStep(NamedTuple):
    operation: HistoryOperation
    key: str
    message: Any
    offset: int | None
    """None if the send was not acknowledged, or was acknowledged without an offset."""


class PollStep(NamedTuple):
    operation: HistoryOperation
    start_by_key: Mapping[str, int] | None
    """The requested offsets, or None if the history does not record them."""
    pairs_by_key: Mapping[str, Pairs]
    """The response, which is empty unless the poll succeeded."""
    lacks_response: bool = False
    """Whether the poll was recorded as successful, but without its response."""


class AssignStep(NamedTuple):
    """An `assign` or a `subscribe`."""

    operation: HistoryOperation
    keys: Sequence[str]
    committed_by_key: Mapping[str, int]


Step = SendStep | PollStep | AssignStep


_Kind = TypeVar("_Kind")


class Malformed(Exception):
    """An operation has the wrong shape. The message says which shape is expected."""


def steps_of(operation: HistoryOperation) -> list[Step]:
    """Return the steps of an operation. Only a transaction has several. Raises `Malformed`."""
    f = operation.f
    if f == TXN or (f in (SEND, POLL) and _has_micro_operations(operation)):
        return _micro_operations(operation)
    if f == SEND:
        is_acknowledged = operation.type == "ok"
        _expect(not is_acknowledged or type(operation.result) is int, "a send returns an offset", operation.result)
        return [SendStep(operation, operation.key, operation.value, operation.result if is_acknowledged else None)]
    if f == POLL:
        starts = None if operation.value is None else _offsets(operation.value, "the value of a poll")
        return [PollStep(operation, starts, _response(operation.result))]
    if f == POLL_ALL:
        limit = operation.value
        _expect(limit is None or type(limit) is int, "the value of poll_all is a number of messages, or null", limit)
        return [PollStep(operation, {operation.key: 0}, _response({operation.key: operation.result}))]
    if f in (ASSIGN, SUBSCRIBE):
        _expect(type(operation.value) is list, f"the value of {f} is a list of keys", operation.value)
        committed = _offsets(operation.result, f"the result of {f}") if type(operation.result) is dict else {}
        return [AssignStep(operation, list(map(_key, operation.value)), committed)]
    return []


def all_steps(operations: Iterable[HistoryOperation]) -> list[Step]:
    """Return the steps of the operations. Malformed operations, which validation allows if they failed, have none."""
    steps: list[Step] = []
    for operation in operations:
        with suppress(Malformed):
            steps += steps_of(operation)
    return steps


def of_kind(steps: Iterable[Step], kind: type[_Kind]) -> list[_Kind]:
    return [step for step in steps if isinstance(step, kind)]


def highest_offsets(response: Any) -> dict[str, int]:
    """Return the highest offset of each key in the response to a poll. A malformed response has none."""
    with suppress(Malformed):
        return {key: max(offset for offset, _ in pairs) for key, pairs in _response(response).items()}
    return {}


def _has_micro_operations(operation: HistoryOperation) -> bool:
    value = operation.value
    if type(value) is not list or type(operation.result) is int:
        return False
    return bool(value) and all(type(part) is list and part[:1] in ([SEND], [POLL]) for part in value)


def _micro_operations(operation: HistoryOperation) -> list[Step]:
    shape = "[[:send key message] [:poll] ...]"
    _expect(_has_micro_operations(operation), f"the value of {operation.f} has the form {shape}", operation.value)
    requests, results = operation.value, operation.result
    if results is None:
        return [_micro_operation(operation, request, None) for request in requests]
    _expect(
        type(results) is list and len(results) == len(requests) and all(type(part) is list for part in results),
        f"the result of {operation.f} has one entry for each micro-operation",
        results,
    )
    return [_micro_operation(operation, request, result) for request, result in zip(requests, results, strict=True)]


def _micro_operation(operation: HistoryOperation, request: list[Any], result: list[Any] | None) -> Step:
    if request[0] == POLL:
        done = request if result is None else result  # a table may have the response in its only column of values
        _expect(done[:1] == [POLL] and len(done) <= 2, "a poll returns [:poll {key [[offset message] ...]}]", done)
        if operation.type != "ok":
            return PollStep(operation, None, {})
        if not done[1:] or done[1] is None:
            return PollStep(with_unknown_outcome(operation), None, {}, lacks_response=True)
        return PollStep(operation, None, _response(done[1]))
    _expect(len(request) == 3, "a send has the form [:send key message]", request)
    _, key, message = request
    if result is None or result == request:
        return SendStep(operation, _key(key), message, None)
    pair = result[2] if len(result) == 3 and result[:2] == request[:2] else None
    _expect(
        type(pair) is list and len(pair) == 2 and (pair[0] is None or type(pair[0]) is int) and pair[1] == message,
        f"the send of {show(message)} returns [:send key [offset {show(message)}]]",
        result,
    )
    return SendStep(operation, _key(key), message, result[2][0])


def _response(response: Any) -> dict[str, Pairs]:
    if response is None:
        return {}
    _expect(type(response) is dict, "a poll returns an object with [offset, message] pairs for each key", response)
    for pairs in response.values():
        _expect(pairs is None or type(pairs) is list, "a poll returns a list of [offset, message] pairs", pairs)
        for pair in pairs or ():
            if type(pair) is not list or len(pair) != 2 or type(pair[0]) is not int:
                raise Malformed(f"a poll returns [offset, message] pairs with integer offsets, not {show(pair)}")
    return {_key(key): pairs for key, pairs in response.items() if pairs}


def _offsets(offsets: Any, name: str) -> dict[str, int]:
    is_valid = type(offsets) is dict and all(type(offset) is int for offset in offsets.values())
    _expect(is_valid, f"{name} is an object with an offset for each key", offsets)
    return {_key(key): offset for key, offset in offsets.items()}


def _key(key: Any) -> str:
    """Return a key as a string. Jepsen's keys are integers, which become strings where they are the keys of a map."""
    return key if type(key) is str else json.dumps(key, sort_keys=True)


def _expect(condition: bool, rule: str, actual: Any) -> None:
    if not condition:
        raise Malformed(f"{rule}, not {show(actual)}")

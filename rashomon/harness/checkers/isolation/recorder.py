"""Turns the steps of transactions into columns of numbers while a history is read.

All reads of one key should return prefixes of the same list. The recorder therefore keeps only the longest list of each key,
and the lengths of the others. A million transactions would otherwise take gigabytes.
"""

from __future__ import annotations

from array import array
from collections.abc import Hashable, Sequence
from contextlib import suppress
from typing import Any

import numpy as np
from msgspec import MsgspecError
from msgspec.json import encode

from rashomon.harness.checkers.isolation.transactions import (
    APPEND,
    FAIL,
    FIRST_CODE,
    INFO,
    OK,
    OTHER_LIST,
    READ_LIST,
    READ_NULL,
    READ_UNKNOWN,
    READ_VALUE,
    WRITE,
    Numbers,
    Transactions,
    own_code,
)
from rashomon.harness.history.events import BadHistory
from rashomon.harness.history.formats.transactions import describe_missing_steps
from rashomon.harness.history.operations import Operation, PairedOperations
from rashomon.harness.history.values import PLAIN_TYPES, canonical, is_too_deep, json_value, show, show_steps

_KINDS = {
    "append": APPEND,
    "w": WRITE,
    "write": WRITE,
    "r": READ_VALUE,
    "read": READ_VALUE,
    ":append": APPEND,  # in JSON, keywords may have kept their colons
    ":w": WRITE,
    ":r": READ_VALUE,
}
_OUTCOMES = {"ok": OK, "info": INFO, "fail": FAIL}
_MOST_OTHER_LISTS = 1000
"""How many lists are kept that contradict others. In a broken history there may be thousands."""


class Recorder:
    """Collects the transactions of one history. It is the `StepCollector` of the shared reader."""

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        """Forget all transactions."""
        self._operations: list[Operation] = []
        self._numbers = array("q")
        """For each transaction, the number of its last event or of its row."""
        self._first_step = array("q", [0])
        self._kind = bytearray()
        self._key, self._value = array("q"), array("q")
        self._keys: dict[Hashable, int] = {}
        self._key_names: list[Any] = []
        self._longest: list[list[Any]] = []
        """The longest list that was read of each key."""
        self._lookalikes: list[list[int]] = []
        """For each key, the positions in its longest list where `==` may differ from equality in JSON, as in `0 == False`."""
        self._other_lists: dict[int, list[Any]] = {}
        self._versions: dict[int, int] = {}
        self._codes: dict[Hashable, int] = {}
        self._coded: list[Any] = []

    @property
    def are_all_committed_empty(self) -> bool:
        """Whether transactions have committed, but none of them has a step."""
        ends = self._first_step
        sizes = (ends[at + 1] - ends[at] for at, operation in enumerate(self._operations) if operation.type == "ok")
        return next(sizes, None) == 0 and not any(sizes)

    def add(self, operation: Operation, number: int) -> None:
        """Take the steps out of an operation whose outcome is known. Raises `BadHistory` if they are not steps."""
        steps, result = operation.value, operation.result
        requested, steps = (None, steps) if result is None else (steps, result)
        if type(steps) is not list and not isinstance(steps, list | tuple):
            raise BadHistory(describe_missing_steps(steps))
        try:
            self._add_steps(steps, operation.type == "ok")
            if requested:
                _require_same_steps(requested, steps)
        except RecursionError as error:
            raise BadHistory("a value in the transaction is nested too deeply") from error
        except BadHistory:
            raise
        except (TypeError, ValueError) as error:  # from `json_value`, or from comparing arrays of numpy
            raise BadHistory(f"{error}: use None, bool, int, float, str, list and dict") from error
        operation.value = operation.result = None
        self._operations.append(operation)
        self._numbers.append(number)

    def _add_steps(self, steps: Sequence[Any], is_committed: bool) -> None:
        kinds, keys, values, key_numbers = self._kind, self._key, self._value, self._keys
        for step in steps:
            try:
                f, name, value = step
                kind = _KINDS[f]
            except (ValueError, TypeError, KeyError):
                kind, name, value, version = _parse_step(step)
                if version is not None:
                    self._versions[len(kinds)] = version
            key = key_numbers.get(name) if type(name) is int or type(name) is str else None
            if key is None:
                key = self._key_number(name)
            if kind != READ_VALUE:
                code = value if type(value) is int and -FIRST_CODE < value < FIRST_CODE else self._code(value)
            elif not is_committed:
                kind, code = READ_UNKNOWN, 0
            elif type(value) is list:
                kind, code = READ_LIST, self._add_list(key, value)
            elif value is None:
                kind, code = READ_NULL, 0
            elif isinstance(value, list | tuple):
                kind, code = READ_LIST, self._add_list(key, list(value))
            else:
                code = self._code(value)
            kinds.append(kind)
            keys.append(key)
            values.append(code)
        self._first_step.append(len(kinds))

    def _key_number(self, name: Any) -> int:
        name = _plain(name)
        key = self._keys.setdefault(canonical(name), len(self._key_names))
        if key == len(self._key_names):
            self._key_names.append(name)
            self._longest.append([])
            self._lookalikes.append([])
        return key

    def _add_list(self, key: int, elements: list[Any]) -> int:
        """Return the length of a list that was read, or `OTHER_LIST` if it contradicts the longest list of its key."""
        longest, length = self._longest[key], len(elements)
        known_length = len(longest)
        if length == known_length:
            read, known = elements, longest
        elif length < known_length:
            read, known = elements, longest[:length]
        else:
            read, known = elements[:known_length], longest
        agrees = read == known
        for position in self._lookalikes[key]:
            if position >= length:
                break
            kind = type(known[position])
            if kind is not type(read[position]) or (kind is not int and kind is not bool):
                agrees = _are_equal_in_json(read, known, agrees)
                break
        if not agrees:
            if len(self._other_lists) < _MOST_OTHER_LISTS:
                self._other_lists[len(self._value)] = _plain(elements)
            return OTHER_LIST
        if length > known_length:
            for element in elements[known_length:]:
                if type(element) is not int or 0 <= element <= 1:
                    element = _plain(element)
                    if element in (0, 1) or element != element or type(element) not in PLAIN_TYPES:
                        self._lookalikes[key].append(len(longest))
                longest.append(element)
        return length

    def _code(self, value: Any) -> int:
        """Return the code of a value: the same for equal JSON values, and for no others."""
        if type(value) is int and -FIRST_CODE < value < FIRST_CODE:
            return value
        value = _plain(value)
        code = own_code(value)
        if code is None:
            code = self._codes.setdefault(canonical(value), FIRST_CODE + len(self._coded))
            if code == FIRST_CODE + len(self._coded):
                self._coded.append(value)
        return code

    def finish(self, record: PairedOperations, line_name: str) -> Transactions:
        """Return all transactions, after the reader has returned their `record`.

        If the record has no lines, events or rows are counted from 1.
        """
        operations = self._operations
        first_step = _numbers(self._first_step)
        lengths = np.fromiter(map(len, self._longest), np.int64, len(self._longest))
        first_element = np.concatenate([[0], np.cumsum(lengths)])
        element_value = _numbers([self._code(element) for elements in self._longest for element in elements])
        processes: dict[int | str, int] = {}
        replicas = [operation.replica for operation in operations]
        numbers = _numbers(self._numbers)
        return Transactions(
            outcome=_numbers([_OUTCOMES[operation.type] for operation in operations]),
            process=_numbers([processes.setdefault(operation.process, len(processes)) for operation in operations]),
            called=_numbers([operation.began for operation in operations]),
            returned=_numbers([operation.ended if operation.type == "ok" else -1 for operation in operations]),
            has_times=record.has_invocations,
            first_step=first_step,
            step_transaction=np.repeat(np.arange(len(first_step) - 1), np.diff(first_step)),
            step_kind=_numbers(self._kind),
            step_key=_numbers(self._key),
            step_value=_numbers(self._value),
            first_element=first_element,
            element_value=element_value,
            other_lists={step: list(map(self._code, elements)) for step, elements in self._other_lists.items()},
            step_version=self._versions,
            key_names=self._key_names,
            process_names=list(processes),
            coded_values=self._coded,
            line=_numbers(record.lines)[numbers] if record.lines else numbers + 1,
            line_name=line_name,
            call_ns=_times([operation.call_ns for operation in operations]),
            return_ns=_times([operation.return_ns if operation.type == "ok" else -1 for operation in operations]),
            replicas=[None if name is None else str(name) for name in replicas] if any(replicas) else (),
            has_clock_times=record.has_times,
            notes=record.notes,
            warning=record.warning,
        )


def _numbers(column: Sequence[Any]) -> Numbers:
    return np.array(column, np.int64)


def _times(column: Sequence[int | None]) -> Numbers:
    """Return times as an array, which holds Python's integers if 64 bits are too few. Such times are only displayed."""
    try:
        return _numbers(column)
    except OverflowError:
        return np.array(column, object)


def _plain(value: Any) -> Any:
    """Return a value as `json_value` does. Raises `TypeError` or `RecursionError` if that is impossible."""
    if type(value) in PLAIN_TYPES:
        return value
    plain = json_value(value)
    if is_too_deep(plain):
        raise RecursionError
    return plain


def _are_equal_in_json(read: list[Any], known: list[Any], are_equal_in_python: bool) -> bool:
    if are_equal_in_python:
        with suppress(TypeError, ValueError, OverflowError, MsgspecError):
            if encode(read) == encode(known):  # much faster than `canonical`
                return True
    return canonical(json_value(read)) == canonical(known)


def _require_same_steps(requested: Any, completed: Sequence[Any]) -> None:
    """Raise `BadHistory` unless a completion has the steps of its invocation. Only read results and versions may differ."""
    if not isinstance(requested, list | tuple):
        return  # the value is an argument of the client's own, and only the result has steps
    if len(requested) == len(completed):
        for position, step in enumerate(requested):
            outcome = completed[position]
            if step == outcome:
                continue
            if type(step) is list and len(step) == 3 and step[0] == "r" == outcome[0] and step[1] == outcome[1]:
                continue
            if _step_identity(step) != _step_identity(outcome):
                break
        else:
            return
    raise BadHistory(
        f"the transaction was invoked with the steps `{show_steps(requested)[:200]}`, but completes with "
        f"`{show_steps(completed)[:200]}`: a completion must repeat every step of its invocation"
    )


def _step_identity(step: Any) -> Hashable:
    kind, name, value, _ = _parse_step(step)
    return kind, canonical(_plain(name)), None if kind == READ_VALUE else canonical(_plain(value))


def _parse_step(step: Any) -> tuple[int, Any, Any, int | None]:
    """Return the kind, key, value and version of a step. Raises `BadHistory` if it is no step."""
    if not isinstance(step, list | tuple) or len(step) not in (3, 4):
        raise BadHistory(f'{show(step)} is no step such as ["append", "x", 1], ["w", "x", 1] or ["r", "x", null]')
    f, name, value, *rest = step
    if not isinstance(f, str) or f.lower() not in _KINDS:
        raise BadHistory(f"a transaction has the step {show(step)}, but only append, w and r are known")
    version = _plain(rest[0]) if rest else None
    if version is not None and type(version) is not int:
        raise BadHistory(f"the version in the step {show(step)} is no whole number")
    return _KINDS[f.lower()], name, value, version

"""Converts the steps of transactions into integer arrays while a history is being read.

All reads of one key should return prefixes of the same list. The recorder therefore stores only the longest list of
each key, and the lengths of the others. A million transactions would otherwise take gigabytes.
"""

from __future__ import annotations

from array import array
from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import chain, islice
from operator import attrgetter
from typing import Any

import numpy as np
from msgspec import MsgspecError, structs
from msgspec.json import encode

from rashomon.checking.checkers.isolation.transactions import (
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
    TransactionHistory,
    integer_code,
)
from rashomon.checking.history.events import BadHistory
from rashomon.checking.history.formats import HistoryReader
from rashomon.checking.history.formats.python import record_from
from rashomon.checking.history.formats.rows import is_operation
from rashomon.checking.history.formats.transactions import describe_missing_steps
from rashomon.checking.history.gc_pause import garbage_collection_paused
from rashomon.checking.history.operations import HistoryOperation, PairedOperations
from rashomon.checking.history.values import PLAIN_TYPES, canonical, is_array, is_too_deep, json_value, show, show_steps
from rashomon.common.errors import BadInput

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
_NULL = canonical(None)
_MAX_OTHER_LISTS = 1000
"""The maximum number of stored lists that contradict the longest list of their key. A broken history can have thousands."""


class TransactionCollector:
    """Collects the transactions of one history. It is the `StepCollector` of the shared reader."""

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        """Forget all transactions."""
        self._operations: list[HistoryOperation] = []
        self._numbers = array("q")
        """For each transaction, the index of its last event, or of its row in a table."""
        self._first_step = array("q", [0])
        self._kind = bytearray()
        self._key, self._value = array("q"), array("q")
        self._keys: dict[Hashable, int] = {}
        self._key_names: list[Any] = []
        self._longest: list[list[Any]] = []
        """The longest list that was read of each key."""
        self._lookalikes: list[list[int]] = []
        """For each key, the positions in its longest list where Python's `==` may differ from JSON equality, as in
        `0 == False`.
        """
        self._other_lists: dict[int, list[Any]] = {}
        self._versions: dict[int, int] = {}
        self._codes: dict[Hashable, int] = {}
        self._coded: list[Any] = []
        self._has_computed_writes = False
        """Whether any write had the value null in its invocation and got its real value only in the completion."""
        self._has_added_writes = False
        """Whether a completion has a write that its invocation lacks."""

    @property
    def are_all_committed_empty(self) -> bool:
        """Whether transactions have committed, but none of them has a step."""
        ends = self._first_step
        sizes = (
            ends[index + 1] - ends[index] for index, operation in enumerate(self._operations) if operation.type == "ok"
        )
        return next(sizes, None) == 0 and not any(sizes)

    def add(self, operation: HistoryOperation, number: int) -> None:
        """Move the steps of a finished operation into the arrays. Raises `BadHistory` if they are malformed."""
        steps, result = operation.value, operation.result
        requested, steps = (None, steps) if result is None else (steps, result)
        if type(steps) is not list and not is_array(steps):
            raise BadHistory(describe_missing_steps(steps))
        try:
            self._add_steps(steps, operation.type == "ok")
            if requested is not None:
                self._compare_with_invocation(requested, steps, operation.type == "ok")
        except RecursionError as error:
            raise BadHistory("a value in the transaction is nested too deeply") from error
        except BadHistory:
            raise
        except (TypeError, ValueError) as error:  # from `json_value`, or from comparing arrays of numpy
            raise BadHistory(f"{error}: use None, bool, int, float, str, list and dict") from error
        operation.value = operation.result = None
        self._operations.append(operation)
        self._numbers.append(number)

    def _compare_with_invocation(self, requested: Any, completed: Sequence[Any], is_committed: bool) -> None:
        """Raise `BadHistory` if a completion omits a step of its invocation, or changes the value of a write.

        A null value in the invocation is a placeholder, and may be changed.
        """
        if not is_array(requested) or _differ_only_in_results(requested, completed):
            return  # a value that is not a list is a client-specific argument
        invoked, done = _count_steps(requested, is_committed), _count_steps(completed, is_committed)
        missing = invoked - done
        added = Counter((kind, key, _NULL) for kind, key, _ in (done - invoked).elements() if kind != READ_VALUE)
        if missing - added:
            raise BadHistory(
                f"the transaction was invoked with the steps `{show_steps(requested)[:200]}`, but completes with "
                f"`{show_steps(completed)[:200]}`: a completion must repeat every step of its invocation"
            )
        self._has_computed_writes |= bool(missing)
        self._has_added_writes |= bool(added - missing)

    def resolve_unrecorded_writes(self, initial: Any) -> None:
        """Handle writes whose values appear only in completions, for transactions that are not known to have committed.

        The null value of such a write is a placeholder, so it gets a code that matches no read. Raises `BadHistory` if
        a value that was read has no recorded writer and could have come from such a transaction.
        """
        if not self._has_computed_writes and not self._has_added_writes:
            return
        null = self._code(None)
        uncertain_keys: set[int] = set()
        for number, operation in enumerate(self._operations):
            steps = range(self._first_step[number], self._first_step[number + 1])
            for step in steps if operation.type != "ok" and self._has_computed_writes else ():
                if self._kind[step] in (APPEND, WRITE) and self._value[step] == null:
                    self._value[step] = FIRST_CODE + len(self._coded)
                    self._coded.append(None)
                    if operation.type == "info":
                        uncertain_keys.add(self._key[step])
        if self._has_added_writes and any(operation.type == "info" for operation in self._operations):
            uncertain_keys.update(range(len(self._key_names)))
        if uncertain_keys:
            self._require_recorded_writers(uncertain_keys, self._code(initial))

    def _require_recorded_writers(self, keys: set[int], initial_code: int) -> None:
        read = {(key, self._code(element)) for key in keys for element in self._longest[key]}
        written = set()
        for kind, key, code in zip(self._kind, self._key, self._value, strict=True):
            if kind in (APPEND, WRITE):
                written.add((key, code))
            elif kind == READ_VALUE and key in keys:
                read.add((key, code))
        if unexplained := read - written - {(key, initial_code) for key in keys}:
            raise BadHistory(
                f"a value that was read in {show(self._key_names[min(unexplained)[0]])} may come from a transaction with an "
                "unknown outcome, because some writes are recorded only on completion: record the writes of such "
                "transactions in their invocations"
            )

    def _add_steps(self, steps: Sequence[Any], is_committed: bool) -> None:
        kinds, keys, values, key_numbers = self._kind, self._key, self._value, self._keys
        for step in steps:
            try:
                f, name, value = step
                kind = _KINDS[f]
            except (ValueError, TypeError, KeyError):
                kind, name, value, version = _parse_step(step, is_committed)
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
            elif is_array(value):
                kind, code = READ_LIST, self._add_list(key, list(value))
            else:
                code = self._code(value)
            kinds.append(kind)
            keys.append(key)
            values.append(code)
        self._first_step.append(len(kinds))

    def _key_number(self, name: Any) -> int:
        name = _as_json_value(name)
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
            if len(self._other_lists) < _MAX_OTHER_LISTS:
                self._other_lists[len(self._value)] = _as_json_value(elements)
            return OTHER_LIST
        if length > known_length:
            for element in elements[known_length:]:
                if type(element) is not int or 0 <= element <= 1:
                    element = _as_json_value(element)
                    if element in (0, 1) or element != element or type(element) not in PLAIN_TYPES:
                        self._lookalikes[key].append(len(longest))
                longest.append(element)
        return length

    def _code(self, value: Any) -> int:
        """Return the integer code of a value. Two values have the same code exactly if they are equal as JSON."""
        if type(value) is int and -FIRST_CODE < value < FIRST_CODE:
            return value
        value = _as_json_value(value)
        code = integer_code(value)
        if code is None:
            code = self._codes.setdefault(canonical(value), FIRST_CODE + len(self._coded))
            if code == FIRST_CODE + len(self._coded):
                self._coded.append(value)
        return code

    def finish(self, record: PairedOperations, line_name: str) -> TransactionHistory:
        """Return the collected transactions. `record` is the result of the history reader.

        If the record has no line numbers, events or rows are numbered from 1 instead.
        """
        operations = self._operations
        first_step = _numbers(self._first_step)
        lengths = np.fromiter(map(len, self._longest), np.int64, len(self._longest))
        first_element = np.concatenate([[0], np.cumsum(lengths)])
        element_value = _numbers([self._code(element) for elements in self._longest for element in elements])
        processes: dict[int | str, int] = {}
        replicas = [operation.replica for operation in operations]
        numbers = _numbers(self._numbers)
        return TransactionHistory(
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
            has_processes=record.has_processes,
            notes=record.notes,
            has_rounded_times=record.has_rounded_times,
        )


def _numbers(column: Sequence[Any]) -> Numbers:
    return np.array(column, np.int64)


def _times(column: Sequence[int | None]) -> Numbers:
    """Convert timestamps to an array, for display only. The array holds Python integers if a value exceeds 64 bits."""
    try:
        return _numbers(column)
    except OverflowError:
        return np.array(column, object)


def _as_json_value(value: Any) -> Any:
    """Convert a value to plain JSON types. Raises `TypeError` or `RecursionError` if that is impossible."""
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


def _differ_only_in_results(requested: Sequence[Any], completed: Sequence[Any]) -> bool:
    """Quickly recognize the usual completion, which repeats the steps of its invocation with the results of the reads."""
    if len(requested) != len(completed):
        return False
    for position, step in enumerate(requested):
        outcome = completed[position]
        if step != outcome and not (
            type(step) is list and len(step) > 1 and step[0] == "r" == outcome[0] and step[1] == outcome[1]
        ):
            return False
    return True


def _count_steps(steps: Sequence[Any], with_reads: bool) -> Counter[tuple[int, Hashable, Hashable]]:
    """Count steps by kind, key and value. A read, and a write without a value, count with the value null."""
    counts: Counter[tuple[int, Hashable, Hashable]] = Counter()
    for step in steps:
        if is_array(step) and len(step) > 1 and (kind := _KINDS.get(str(step[0]).lower())) is not None:
            value = step[2] if len(step) > 2 and kind != READ_VALUE else None
            if with_reads or kind != READ_VALUE:
                counts[kind, canonical(_as_json_value(step[1])), canonical(_as_json_value(value))] += 1
    return counts


def _parse_step(step: Any, is_committed: bool) -> tuple[int, Any, Any, int | None]:
    """Return the kind, key, value and version of a transaction step. Raises `BadHistory` if the step is malformed."""
    is_pair = is_array(step) and len(step) == 2
    if is_pair and not is_committed and _KINDS.get(str(step[0]).lower()) == READ_VALUE:
        return READ_VALUE, step[1], None, None
    if not is_array(step) or len(step) not in (3, 4):
        raise BadHistory(f'{show(step)} is not a step such as ["append", "x", 1], ["w", "x", 1] or ["r", "x", null]')
    f, name, value, *rest = step
    if not isinstance(f, str) or f.lower() not in _KINDS:
        raise BadHistory(f"a transaction has the step {show(step)}, but only append, w and r are supported")
    version = _as_json_value(rest[0]) if rest else None
    if version is not None and type(version) is not int:
        raise BadHistory(f"the version in the step {show(step)} is not an integer")
    return _KINDS[f.lower()], name, value, version


def read_file(
    reader: HistoryReader, report: Callable[[int], None], whole: bool = True, initial: Any = None
) -> TransactionHistory:
    """Read the transactions in a file. `initial` is the initial value of registers. See `HistoryReader.read` for the rest."""
    recorder = TransactionCollector()
    with garbage_collection_paused():
        record = reader.read(report, whole, recorder)
        _require_steps(recorder, str(reader.path), initial)
        return recorder.finish(record, "line" if record.lines else "operation" if reader.has_intervals else "event")


def read_list(
    items: Iterable[Mapping[str, Any] | HistoryOperation], is_run: bool = False, initial: Any = None
) -> TransactionHistory:
    """Read the transactions in a list of operations or events. Raises `BadInput` if the list is malformed.

    If `is_run` is true, timestamps may be out of order, and findings identify transactions by process and time.
    """
    rest = iter(items)
    first = list(islice(rest, 1))
    recorder = TransactionCollector()
    with garbage_collection_paused():
        record = record_from(chain(first, rest), recorder, "any" if is_run else "sorted")
    if is_run:
        return recorder.finish(record, "")
    _require_steps(recorder, "the history", initial)
    has_events = any(isinstance(item, Mapping) and not is_operation(item) for item in first)
    return recorder.finish(record, "event" if has_events else "operation")


def transactions_from(record: PairedOperations, initial: Any = None) -> TransactionHistory:
    """Return the transactions among operations that are already paired, numbered in the order of their invocations."""
    recorder = TransactionCollector()
    for number, operation in enumerate(sorted(record.with_failed(), key=attrgetter("began"))):
        try:
            recorder.add(structs.replace(operation), number)
        except BadHistory as error:
            raise BadInput(f"operation {number} of the history: {error}") from error
    _require_steps(recorder, "the history", initial)
    return recorder.finish(replace(record, lines=()), "operation")


def _require_steps(recorder: TransactionCollector, name: str, initial: Any) -> None:
    """Raise `BadInput` if the history lacks steps on which the verdict depends."""
    if recorder.are_all_committed_empty:
        raise BadInput(f"{name}: no committed transaction has a step, so there is nothing to check: record their steps")
    try:
        recorder.resolve_unrecorded_writes(initial)
    except BadHistory as error:
        raise BadInput(f"{name}: {error}") from error

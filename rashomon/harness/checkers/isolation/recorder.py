"""Collects the transactions of a history, and compares lists while they are read.

All reads of one key should show the same list, each up to some place. So only the longest list of each key is kept, and of all
others their lengths. A million transactions would else take gigabytes.
"""

from __future__ import annotations

from array import array
from collections.abc import Hashable, Sequence
from typing import Any

import numpy as np

from rashomon.harness.checkers.isolation.transactions import (
    APPEND,
    FIRST_CODE,
    OK,
    OTHER_LIST,
    READ_LIST,
    READ_NULL,
    READ_UNKNOWN,
    READ_VALUE,
    WRITE,
    Numbers,
    Transactions,
)
from rashomon.harness.history.events import BadHistory
from rashomon.harness.history.values import canonical, show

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
_MOST_OTHER_LISTS = 1000
"""How many lists are kept that contradict others. In a broken history there may be thousands."""


class Recorder:
    """Collects the transactions of one history."""

    def __init__(self) -> None:
        self._outcome = bytearray()
        self._replicas: list[str | None] = []
        self._process, self._line = array("q"), array("q")
        self._called, self._returned = array("q"), array("q")
        self._call_ns, self._return_ns = array("q"), array("q")
        self._first_step = array("q", [0])
        self._kind = bytearray()
        self._key, self._value = array("q"), array("q")
        self._keys: dict[Hashable, int] = {}
        self._key_names: list[Any] = []
        self._processes: dict[int | str, int] = {}
        self._longest: list[list[Any]] = []
        """By key."""
        self._other_lists: dict[int, list[Any]] = {}
        self._versions: dict[int, int] = {}
        self._codes: dict[Hashable, int] = {}
        self._coded: list[Any] = []

    def add(
        self,
        process: int | str,
        outcome: int,
        steps: Sequence[Any],
        *,
        called: int,
        returned: int,
        line: int,
        call_ns: int,
        return_ns: int,
        replica: str | None = None,
    ) -> None:
        """Add a transaction. Raises `BadHistory` if one of its steps is unknown."""
        self._outcome.append(outcome)
        self._replicas.append(replica)
        self._process.append(self._processes.setdefault(process, len(self._processes)))
        self._line.append(line)
        self._called.append(called)
        self._returned.append(returned)
        self._call_ns.append(call_ns)
        self._return_ns.append(return_ns)
        kinds, keys, values, longest = self._kind, self._key, self._value, self._longest
        for step in steps:
            try:
                f, name, value = step
                kind = _KINDS[f]
                key = self._keys.get(name, -1)
            except (ValueError, TypeError, KeyError):
                kind, name, value, version = _parse_unusual(step)
                if version is not None:
                    self._versions[len(kinds)] = version
                key = self._keys.get(canonical(name), -1)
            if key < 0:
                key = self._add_key(name)
            if kind != READ_VALUE:
                code = value if type(value) is int and -FIRST_CODE < value < FIRST_CODE else self._code(value)
            elif outcome != OK:
                kind, code = READ_UNKNOWN, 0
            elif type(value) is list:
                kind, known, code = READ_LIST, longest[key], len(value)
                if code <= len(known):
                    if known[:code] != value:
                        code = self._keep_other(value)
                elif value[: len(known)] == known:
                    longest[key] = value
                else:
                    code = self._keep_other(value)
            elif value is None:
                kind, code = READ_NULL, 0
            else:
                code = self._code(value)
            kinds.append(kind)
            keys.append(key)
            values.append(code)
        self._first_step.append(len(kinds))

    def _add_key(self, name: Any) -> int:
        key = self._keys[canonical(name)] = len(self._key_names)
        self._key_names.append(name)
        self._longest.append([])
        return key

    def _keep_other(self, value: list[Any]) -> int:
        if len(self._other_lists) < _MOST_OTHER_LISTS:
            self._other_lists[len(self._value)] = value
        return OTHER_LIST

    def _code(self, value: Any) -> int:
        """Return the code of a value: the same for equal JSON values, and for no others."""
        plain = canonical(value)
        if isinstance(plain, int | float) and plain == int(plain) and abs(plain) < FIRST_CODE:
            return int(plain)
        code = self._codes.get(plain)
        if code is None:
            code = self._codes[plain] = FIRST_CODE + len(self._codes)
            self._coded.append(value)
        return code

    def finish(self, has_times: bool, line_name: str = "line") -> Transactions:
        """Return all transactions. The arguments are fields of `Transactions`."""
        first_step = _numbers(self._first_step)
        lengths = np.fromiter(map(len, self._longest), np.int64, len(self._longest))
        first_element = np.concatenate([[0], np.cumsum(lengths)])
        elements = (self._code(value) for one in self._longest for value in one)
        return Transactions(
            outcome=_numbers(self._outcome),
            process=_numbers(self._process),
            called=_numbers(self._called),
            returned=_numbers(self._returned),
            has_times=has_times,
            first_step=first_step,
            step_transaction=np.repeat(np.arange(len(first_step) - 1), np.diff(first_step)),
            step_kind=_numbers(self._kind),
            step_key=_numbers(self._key),
            step_value=_numbers(self._value),
            first_element=first_element,
            element_value=np.fromiter(elements, np.int64, int(first_element[-1])),
            other_lists={step: list(map(self._code, one)) for step, one in self._other_lists.items()},
            step_version=self._versions,
            key_names=self._key_names,
            process_names=list(self._processes),
            coded_values=self._coded,
            line=_numbers(self._line),
            line_name=line_name,
            call_ns=_numbers(self._call_ns),
            return_ns=_numbers(self._return_ns),
            replicas=self._replicas if any(self._replicas) else (),
        )


def _numbers(column: array[int] | bytearray) -> Numbers:
    kind = np.uint8 if isinstance(column, bytearray) else np.int64
    return np.frombuffer(bytes(column) if isinstance(column, bytearray) else column, kind).astype(np.int64)


def _parse_unusual(step: Any) -> tuple[int, Any, Any, int | None]:
    """Return kind, key, value and version of a step that has a version, or whose key is a list.

    Raises `BadHistory` if it is no step.
    """
    if not isinstance(step, list | tuple) or len(step) not in (3, 4):
        raise BadHistory(f'{show(step)} is no step such as ["append", "x", 1], ["w", "x", 1] or ["r", "x", null]')
    f, name, value, *rest = step
    if not isinstance(f, str) or f not in _KINDS:
        raise BadHistory(f"a transaction has the step {show(step)}, but only append, w and r are known")
    version = rest[0] if rest else None
    if version is not None and type(version) is not int:
        raise BadHistory(f"the version in the step {show(step)} is no whole number")
    return _KINDS[f], name, value, version

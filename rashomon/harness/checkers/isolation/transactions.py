"""The transactions of a history as columns of numbers: there may be a million, too many for an object each.

A transaction is a list of steps, each on one key:

    ["append", "x", 5]      adds 5 to the list x            ["r", "x", [3, 5]]      reads the list x
    ["w", "x", 5]           writes 5 to the register x      ["r", "x", 5]           reads the register x

A step on a register may end with the store's own version of the value, a number that grows with each write: ["r", "x", 5, 17].

Transactions, steps, keys and processes are numbered from 0. Values have codes: small whole numbers are their own.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from rashomon.harness.checkers.describe import seconds
from rashomon.harness.history.events import BadHistory
from rashomon.harness.history.values import canonical, show

Numbers = NDArray[np.int64]
Flags = NDArray[np.bool_]

OK: Final = 0
INFO: Final = 1
FAIL: Final = 2

APPEND: Final = 0
WRITE: Final = 1
READ_LIST: Final = 2
READ_VALUE: Final = 3
READ_NULL: Final = 4
"""An empty list, or the initial value of a register."""
READ_UNKNOWN: Final = 5
"""A read in a transaction of unknown outcome."""

READ_KINDS: Final = (READ_LIST, READ_VALUE, READ_NULL, READ_UNKNOWN)

NOWHERE: Final = -1
"""In place of the number of a step: there is none."""
OTHER_LIST: Final = -1
"""In place of a length: this list contradicts the longest one of its key."""
FIRST_CODE: Final = 1 << 62
"""Values that aren't small whole numbers have codes from here on."""


def own_code(value: Any) -> int | None:
    """Return the code of a small whole number, which is that number. Other values have no code of their own."""
    is_whole = type(value) is int or (type(value) is float and value.is_integer())
    return int(value) if is_whole and abs(value) < FIRST_CODE else None


@dataclass
class TransactionHistory:
    """All transactions of a history."""

    outcome: Numbers
    process: Numbers
    called: Numbers
    """When it was called: a position in the history, or a time. Only the order matters."""
    returned: Numbers
    """When it returned; -1 if the outcome is unknown."""
    has_times: bool
    """Whether these tell which transactions overlapped. Else they only order those of one process."""
    first_step: Numbers
    """By transaction. One more entry marks the end of the last one."""

    step_transaction: Numbers
    step_kind: Numbers
    step_key: Numbers
    step_value: Numbers
    """Of a write, an append, or a read of a register: the code of the value. Of a read of a list: how long that was."""

    step_version: dict[int, int]
    """By step, the store's own number of the value that it wrote or read, if the history has that."""

    first_element: Numbers
    """By key: where its list begins in `element_value`. One more entry marks the end of the last one."""
    element_value: Numbers
    """The longest list that was read of each key, one list behind the other."""
    other_lists: dict[int, list[int]]
    """By step, the codes of what was read where the length is `OTHER_LIST`. If there are many, some are missing."""

    key_names: Sequence[Any]
    process_names: Sequence[int | str]
    coded_values: Sequence[Any]
    line: Numbers
    """Where it stands in the history: the line of its end, or its number in a list."""
    line_name: str
    """What `line` counts: `line`, `event` or `operation`. Empty if processes and times say more, as in a run."""
    call_ns: Numbers
    return_ns: Numbers
    replicas: Sequence[str | None] = ()
    """The replica that each transaction was sent to. Empty if the history names no replicas."""
    has_clock_times: bool = True
    """Whether `call_ns` and `return_ns` are real times. If not, they count the events or rows, as seconds."""
    notes: str = ""
    """How the reader interpreted the columns and times of a table."""
    warning: str = ""
    """Why the history may prove less than it seems."""
    initial: Any = None
    """The value that every register holds at first, and that a `READ_NULL` of a register returned."""

    def __len__(self) -> int:
        return len(self.outcome)

    def steps_of(self, transaction: int) -> range:
        """Return the numbers of its steps."""
        return range(int(self.first_step[transaction]), int(self.first_step[transaction + 1]))

    def place(self, transaction: int) -> str:
        """Return where it stands in the history, such as `line 7`, or `p3 at 1.204 s`."""
        if not self.line_name:
            name = self.process_names[int(self.process[transaction])]
            return f"{f'p{name}' if isinstance(name, int) else name} at {seconds(int(self.call_ns[transaction]))}"
        return f"{self.line_name} {self.line[transaction]}"

    def replica(self, transaction: int) -> str | None:
        """Return the replica that the transaction was sent to, or None if the history does not name it."""
        return self.replicas[transaction] if self.replicas else None

    def value(self, code: int) -> Any:
        """Return the value with this code."""
        return code if code < FIRST_CODE else self.coded_values[code - FIRST_CODE]

    def set_initial(self, value: Any) -> None:
        """Set the value that registers hold at first. Raises `BadHistory` if it is also written, which makes reads ambiguous.

        Reads of that value become `READ_NULL`. If it is not null, a read of null becomes a read of an ordinary value.
        """
        has_value = self.step_value == self._code_of(value)
        for step in np.flatnonzero(has_value & (self.step_kind == WRITE)).tolist():
            key, place = show(self.as_written(step)[1]), self.place(int(self.step_transaction[step]))
            raise BadHistory(
                f"{show(value)} is written to {key} ({place}), which holds it at first: write another value, else nobody can "
                "tell whose it was"
            )
        if canonical(value) == canonical(self.initial) or value == []:
            return
        is_list = np.isin(self.step_key, self.step_key[np.isin(self.step_kind, (APPEND, READ_LIST))])
        is_register = ~is_list
        if is_list.any():  # a key that was only read as null may be an empty list
            is_register &= np.isin(self.step_key, self.step_key[np.isin(self.step_kind, (WRITE, READ_VALUE))])
        former_reads = is_register & (self.step_kind == READ_NULL)
        self.step_kind[is_register & has_value & (self.step_kind == READ_VALUE)] = READ_NULL
        self.step_kind[former_reads] = READ_VALUE
        self.step_value[former_reads] = self._code_of(self.initial)
        self.initial = value

    def _code_of(self, value: Any) -> int:
        """Return the code of a value, and give it one if it does not occur in the history."""
        code = own_code(value)
        if code is not None:
            return code
        wanted = canonical(value)
        for code, known in enumerate(self.coded_values, FIRST_CODE):
            if canonical(known) == wanted:
                return code
        self.coded_values = [*self.coded_values, value]
        return FIRST_CODE + len(self.coded_values) - 1

    def as_written(self, step: int) -> list[Any]:
        """Return a step as it stood in the history."""
        kind, key, code = int(self.step_kind[step]), int(self.step_key[step]), int(self.step_value[step])
        name = self.key_names[key]
        if kind in (APPEND, WRITE):
            return ["append" if kind == APPEND else "w", name, self.value(code)]
        if kind == READ_LIST:
            first = int(self.first_element[key])
            codes = self.other_lists.get(step, []) if code == OTHER_LIST else self.element_value[first : first + code]
            return ["r", name, [self.value(int(one)) for one in codes]]
        if kind == READ_NULL:
            return ["r", name, self.initial]
        return ["r", name, self.value(code) if kind == READ_VALUE else None]

"""Stores the transactions of a history in integer arrays, because a million transactions are too many for one object
each.

A transaction is a list of steps (Elle's micro-operations), each on one key:

    ["append", "x", 5]      appends 5 to the list x         ["r", "x", [3, 5]]      reads the list x
    ["w", "x", 5]           writes 5 to the register x      ["r", "x", 5]           reads the register x

A step on a register may end with the database's version number for the value, which must grow with each write, as in
["r", "x", 5, 17].

Transactions, steps, keys and processes are numbered from 0. Each value is stored as an integer code, and the code of a
small integer is the integer itself.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from rashomon.checking.checkers.text.describe import seconds
from rashomon.checking.history.events import BadHistory
from rashomon.checking.history.values import canonical, show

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
"""The kind of a step that read an empty list, or the initial value of a register."""
READ_UNKNOWN: Final = 5
"""The kind of a read step whose result is unknown, because its transaction failed or has an unknown outcome."""


NOWHERE: Final = -1
"""The index that stands for a step, transaction or list element that does not exist."""
OTHER_LIST: Final = -1
"""The length that is stored for a list read that is not a prefix of the longest list of its key."""
FIRST_CODE: Final = 1 << 62
"""The lowest code for values that are not small integers."""


def integer_code(value: Any) -> int | None:
    """Return the code of a small integer, which is the integer itself. Returns None for any other value."""
    is_whole = type(value) is int or (type(value) is float and value.is_integer())
    return int(value) if is_whole and abs(value) < FIRST_CODE else None


@dataclass
class TransactionHistory:
    """All transactions of a history."""

    outcome: Numbers
    process: Numbers
    called: Numbers
    """The call time of each transaction, as a position in the history or a timestamp. Only the order matters."""
    returned: Numbers
    """The return time of each transaction, or -1 if it was not acknowledged."""
    has_times: bool
    """Whether `called` and `returned` show which transactions overlapped. If not, they give only the order within a
    process.
    """
    first_step: Numbers
    """The index of each transaction's first step. An additional entry marks the end of the last transaction."""

    step_transaction: Numbers
    step_kind: Numbers
    step_key: Numbers
    step_value: Numbers
    """For each step, the code of the value that it wrote, appended or read. For a read of a list, the length of the list."""

    step_version: dict[int, int]
    """Maps a step to the database's version number for the value that it wrote or read, if the history records one."""

    first_element: Numbers
    """The index in `element_value` at which each key's list starts. An additional entry marks the end of the last list."""
    element_value: Numbers
    """The value codes of the longest list that was read for each key, concatenated."""
    other_lists: dict[int, list[int]]
    """Maps each read that contradicts its key's longest list to the codes that it returned. Incomplete if there are many."""

    key_names: Sequence[Any]
    process_names: Sequence[int | str]
    coded_values: Sequence[Any]
    line: Numbers
    """The location of each transaction in the input: the line number of its completion, or its position in a list."""
    line_name: str
    """The unit of `line`: `line`, `event` or `operation`. Empty in a run, which identifies transactions by process and
    time.
    """
    call_ns: Numbers
    return_ns: Numbers
    replicas: Sequence[str | None] = ()
    """The replica that each transaction was sent to. Empty if the history names no replicas."""
    has_clock_times: bool = True
    """Whether `call_ns` and `return_ns` are real times. If not, each event or row counts as one second."""
    has_processes: bool = True
    """Whether the history names the process of every committed transaction."""
    notes: str = ""
    """How the reader interpreted the columns and times of a table."""
    has_rounded_times: bool = False
    """See `PairedOperations.has_rounded_times`."""
    initial: Any = None
    """The initial value of every register. A `READ_NULL` step on a register returned this value."""

    def __len__(self) -> int:
        return len(self.outcome)

    def steps_of(self, transaction: int) -> range:
        """Return the indexes of a transaction's steps."""
        return range(int(self.first_step[transaction]), int(self.first_step[transaction + 1]))

    def transaction_of(self, step: int) -> int:
        return int(self.step_transaction[step])

    def has_kind(self, *kinds: int) -> Flags:
        """Return for each step whether it has one of the kinds."""
        return np.isin(self.step_kind, kinds)

    def has_outcome(self, outcome: int) -> Flags:
        """Return for each step whether its transaction has the outcome."""
        return np.equal(self.outcome[self.step_transaction], outcome)

    def by_transaction_and_key(self, is_chosen: Flags) -> tuple[Numbers, Numbers]:
        """Return the chosen steps, grouped by transaction and key, and the group of each."""
        steps = np.flatnonzero(is_chosen)
        groups = self.step_transaction[steps] * len(self.key_names) + self.step_key[steps]
        order = np.argsort(groups, kind="stable")
        return steps[order], groups[order]

    def last_steps(self, kind: int) -> Flags:
        """Return, for each step, whether it is its transaction's last step of this kind on its key."""
        steps, groups = self.by_transaction_and_key(self.step_kind == kind)
        is_last = np.zeros(len(self.step_kind), np.bool_)
        is_last[steps] = np.diff(groups, append=NOWHERE) != 0
        return is_last

    def is_in_longest_list(self, append: int) -> bool:
        """Return whether the longest list of its key contains the element that a step appended."""
        key = self.step_key[append]
        return self.step_value[append] in self.element_value[self.first_element[key] : self.first_element[key + 1]]

    def location(self, transaction: int) -> str:
        """Format the location of a transaction in the history, such as `line 7` or `p3 at 1.204 s`."""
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
        """Set the initial value of the registers.

        Reads of that value become `READ_NULL` steps. If the value is not null, a read of null becomes a read of an
        ordinary value.

        Raises `BadHistory` if a transaction writes the initial value, because reads of it would be ambiguous.
        """
        has_value = self.step_value == self._code_of(value)
        for step in np.flatnonzero(has_value & (self.step_kind == WRITE)).tolist():
            key = show(self.as_written(step)[1])
            location = self.location(self.transaction_of(step))
            raise BadHistory(
                f"{show(value)} is written to {key} ({location}), but is also its initial value, so a read of it is ambiguous: "
                "write a different value"
            )
        if canonical(value) == canonical(self.initial) or value == []:
            return
        is_list = np.isin(self.step_key, self.step_key[self.has_kind(APPEND, READ_LIST)])
        is_register = ~is_list
        if is_list.any():  # a key that was only read as null may be an empty list
            is_register &= np.isin(self.step_key, self.step_key[self.has_kind(WRITE, READ_VALUE)])
        former_reads = is_register & (self.step_kind == READ_NULL)
        self.step_kind[is_register & has_value & (self.step_kind == READ_VALUE)] = READ_NULL
        self.step_kind[former_reads] = READ_VALUE
        self.step_value[former_reads] = self._code_of(self.initial)
        self.initial = value

    def _code_of(self, value: Any) -> int:
        """Return the code of a value, assigning a new code if the value does not occur in the history."""
        code = integer_code(value)
        if code is not None:
            return code
        wanted = canonical(value)
        for code, known in enumerate(self.coded_values, FIRST_CODE):
            if canonical(known) == wanted:
                return code
        self.coded_values = [*self.coded_values, value]
        return FIRST_CODE + len(self.coded_values) - 1

    def as_written(self, step: int) -> list[Any]:
        """Return a step in its original form, such as `["append", "x", 5]`."""
        kind, key, code = int(self.step_kind[step]), int(self.step_key[step]), int(self.step_value[step])
        name = self.key_names[key]
        if kind in (APPEND, WRITE):
            return ["append" if kind == APPEND else "w", name, self.value(code)]
        if kind == READ_LIST:
            first = int(self.first_element[key])
            codes = self.other_lists.get(step, []) if code == OTHER_LIST else self.element_value[first : first + code]
            return ["r", name, [self.value(int(element)) for element in codes]]
        if kind == READ_NULL:
            return ["r", name, self.initial]
        return ["r", name, self.value(code) if kind == READ_VALUE else None]

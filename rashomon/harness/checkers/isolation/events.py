"""Makes transactions of events, as Jepsen and Elle write them: an `invoke`, then `ok`, `fail` or `info`.

The steps of an `ok` say what was read. They stand in its `result`, or in its `value` as in Elle's histories. Some tools write
only completions. Then nothing tells which transactions overlapped.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from rashomon.harness.checkers.isolation.recorder import Recorder
from rashomon.harness.checkers.isolation.transactions import FAIL, INFO, OK, Transactions
from rashomon.harness.history.events import HARNESS, NEMESIS, BadHistory
from rashomon.harness.history.formats.text import SECOND
from rashomon.harness.history.values import show

_OUTCOMES = {"ok": OK, "info": INFO, "fail": FAIL}


class _Open(NamedTuple):
    position: int
    time: int
    line: int
    steps: Any
    replica: str | None


class EventRecorder:
    """Takes the events of one history, in their order."""

    def __init__(self, line_name: str = "line") -> None:
        self._recorder = Recorder()
        self._line_name = line_name
        self._open: dict[int | str, _Open] = {}
        """By process."""
        self._position = 0
        self._has_invocations = False

    def add(self, line: int, event: Mapping[str, Any]) -> None:
        """Take one event. Raises `BadHistory` if it can't be right."""
        kind = event.get("type")
        self.take(
            line,
            event.get("process"),
            kind,
            event.get("value"),
            event.get("result"),
            event.get("time"),
            event.get("replica"),
        )

    def take(self, line: int, process: Any, kind: Any, value: Any, result: Any, time: Any, replica: Any) -> None:
        """Do what `add` does, for the parts of an event."""
        if type(process) is not int and type(process) is not str:
            raise BadHistory(f"process {show(process)} is neither a number nor a name")
        if process in (NEMESIS, HARNESS):
            return
        self._position = position = self._position + 1
        if type(time) is not int:
            time = position * SECOND
        if kind == "invoke":
            if process in self._open:
                raise BadHistory(
                    f"process {process} begins a transaction while that of line {self._open[process].line} is open: a process "
                    "has one at a time, and an `info` ends one whose outcome is unknown"
                )
            if type(value) is not list:
                raise BadHistory(_no_steps(value))
            self._open[process] = _Open(position, time, line, value, replica)
            self._has_invocations = True
            return
        outcome = _OUTCOMES.get(kind) if isinstance(kind, str) else None
        if outcome is None:
            raise BadHistory(f"type {show(kind)} is none of invoke, ok, fail, info")
        call = self._open.pop(process, None)
        if call is None:
            if self._has_invocations:
                raise BadHistory(f"process {show(process)} ends a transaction that it didn't begin")
            call = _Open(position, time, line, value, replica)
        steps = call.steps
        if outcome == OK:
            steps = value if result is None else result
        if type(steps) is not list:
            raise BadHistory(_no_steps(steps))
        self._recorder.add(
            process,
            outcome,
            steps,
            called=call.position,
            returned=position if outcome == OK else -1,
            line=line,
            call_ns=call.time,
            return_ns=time if outcome == OK else -1,
            replica=replica or call.replica,
        )

    def finish(self) -> Transactions:
        """Return the transactions. The outcome of those that have no end is unknown."""
        for process, call in self._open.items():
            self._recorder.add(
                process,
                INFO,
                call.steps,
                called=call.position,
                returned=-1,
                line=call.line,
                call_ns=call.time,
                return_ns=-1,
                replica=call.replica,
            )
        return self._recorder.finish(self._has_invocations, self._line_name)


def _no_steps(value: Any) -> str:
    return (
        f'{show(value)} is no transaction: its value is a list of steps such as [["append", "x", 1], ["r", "y", null]]'
    )

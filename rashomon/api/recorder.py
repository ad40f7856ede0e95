"""Records the operations of an existing test as a history, which `check` can then verify."""

from __future__ import annotations

import asyncio
import math
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from os import PathLike
from pathlib import Path
from types import TracebackType
from typing import Any, NoReturn, Self
from weakref import WeakKeyDictionary

from rashomon.checking.checkers.check import AUTO, check
from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.history.events import HARNESS, NEMESIS, Event
from rashomon.checking.history.formats.jepsen import RETURNING
from rashomon.checking.history.formats.writer import write_history
from rashomon.checking.history.operations import TRANSACTION, TXN, Outcome
from rashomon.checking.history.values import json_value
from rashomon.common.errors import BadInput

ExceptionTypes = type[BaseException] | tuple[type[BaseException], ...]
_Process = int | str
_NEEDS_RESULT = RETURNING | {"cas", TRANSACTION, TXN}
_UNSET: Any = object()


class Recorder:
    """Records the operations that your own test performs, and checks them. Threads and asyncio tasks can share a recorder.

    Example:

        recorder = rashomon.Recorder()
        with recorder.operation("write", key="x", value=1):
            store.put("x", 1)
        with recorder.operation("read", key="x") as read:
            read.result = store.get("x")
        recorder.check().assert_valid()

    Operations are ordered by the sequence in which their calls and returns are recorded. The clock only supplies the
    times in findings, so equal timestamps do no harm.
    """

    def __init__(
        self, *, clock: Callable[[], float | datetime] = time.monotonic, not_done: ExceptionTypes = ()
    ) -> None:
        """Create a recorder with an empty history.

        - `clock`: a function that returns the current time, in seconds or as a `datetime`. Pass your simulator's clock if
          the test simulates time. It must not go backward.
        - `not_done`: the exceptions that prove that an operation had no effect, such as `ConnectionRefusedError`. After
          any other exception, the outcome is unknown.
        """
        if not callable(clock):
            raise BadInput(
                f"clock={clock!r:.80}: give a function that returns the time, such as `lambda: simulator.now`"
            )
        types = not_done if isinstance(not_done, tuple) else (not_done,)
        if not all(isinstance(kind, type) and issubclass(kind, BaseException) for kind in types):
            raise BadInput(f"not_done={not_done!r:.80}: give an exception class, or a tuple of them")
        self._clock = clock
        self._not_done = types
        self._lock = threading.RLock()
        self._events: list[Event] = []
        self._origin: float | None = None
        self._latest = -math.inf
        self._processes = _ProcessAssigner()
        self._keys_by_text: dict[str, Any] = {}
        self._misuse: str | None = None
        """The first error in the use of the recorder. It is kept because the test's own threads may swallow exceptions."""

    def operation(
        self,
        f: str,
        *,
        key: Any = None,
        value: Any = None,
        process: int | str | None = None,
        replica: str | None = None,
    ) -> RecordedOperation:
        """Record that an operation is being called. Use the result as a context manager around the call.

        - `f`: the name of the operation in the model, such as "read", "write" or "cas".
        - `key`: the key that it accesses, if there are several.
        - `value`: its argument, such as `[expected, new]` for a `cas`. Keys, values and results must be JSON values. They
          are copied, so the test may change them afterwards.
        - `process`: the name of the client. By default, each thread and each asyncio task is a client. A client whose
          previous operation is pending or has an unknown outcome continues under a new name.
        - `replica`: the replica that receives the request, for use in findings.
        """
        if not isinstance(f, str) or not f:
            self._reject(f'the name of an operation must be a string such as "read", not {f!r:.80}')
        if isinstance(process, bool) or not isinstance(process, int | str | None):
            self._reject(f"process={process!r:.80}: give an integer or a string")
        fields = {"f": str(f), "key": "" if key is None else self._copy(key, f"the key of a {f}")}
        fields["value"] = self._copy(value, f"the value of a {f}")
        if replica is not None:
            fields["replica"] = str(replica)
        with self._lock:
            self._check_key(fields["key"])
            invocation = {"type": "invoke", "process": self._processes.acquire(process), **fields}
            self._append(invocation)
        return RecordedOperation(self, invocation)

    @property
    def history(self) -> list[dict[str, Any]]:
        """A copy of the events so far, in the format of `history.jsonl`."""
        events: list[Event] = json_value(self._snapshot())
        return events

    def check(
        self,
        model: Model | type[Model] | str = AUTO,
        *,
        initial: Any = None,
        consistency: str | None = None,
        limits: Limits | None = None,
    ) -> CheckResult:
        """Check the operations so far. The arguments are those of `rashomon.check`.

        Operations that are still pending count as having an unknown outcome. Raises `BadInput` if an operation could
        not be recorded, even if the test caught that error.
        """
        events = self._snapshot()
        if self._misuse is not None:
            raise BadInput(self._misuse)
        return check(events, model, initial=initial, consistency=consistency, limits=limits)

    def save(self, path: str | PathLike[str], format: str = "jsonl") -> Path:
        """Write the history to a file for `rashomon check`, in any format of `rashomon convert`. Return its path."""
        file = Path(path)
        file.parent.mkdir(parents=True, exist_ok=True)
        write_history(self._snapshot(), file, format)
        return file

    def _check_key(self, key: Any) -> None:
        """Reject a key such as 1 after "1". A history identifies keys by their text, so it would merge the two."""
        earlier = self._keys_by_text.setdefault(str(key), key)
        if earlier != key:
            self._reject(f"a history cannot distinguish the keys {earlier!r:.40} and {key!r:.40}: rename either key")

    def _snapshot(self) -> list[Event]:
        with self._lock:
            return list(self._events)

    def _complete(self, invocation: Event, outcome: Outcome, fields: Event) -> None:
        with self._lock:
            self._append({**invocation, "type": outcome, **fields})
            if (
                outcome != "info"
            ):  # an operation with an unknown outcome may still take effect, so its process stays busy
                self._processes.release(invocation["process"])

    def _append(self, event: Event) -> None:
        """Add an event. The caller holds the lock, so the times are in the order of the events."""
        now = self._read_clock()
        self._origin = now if self._origin is None else self._origin
        if (step := self._latest - now) > 0:
            self._reject(f"the clock went backward by {step:g} s: use a single monotonic clock for all clients")
        self._latest = now
        # Equal times are separated by a nanosecond, so that timelines and saved tables keep the order of the events.
        nanoseconds = max(round((now - self._origin) * 1e9), self._events[-1]["time"] + 1 if self._events else 0)
        self._events.append({"index": len(self._events), "time": nanoseconds, **event})

    def _read_clock(self) -> float:
        now = self._clock()
        seconds = math.nan
        with suppress(TypeError, ValueError):
            seconds = now.timestamp() if isinstance(now, datetime) else float(now)
        if not math.isfinite(seconds):
            self._reject(f"the clock returned {now!r:.80}: it must return a number of seconds or a datetime")
        return seconds

    def _copy(self, value: Any, description: str) -> Any:
        try:
            return json_value(value)
        except (TypeError, RecursionError) as error:
            advice = "convert it first, for example with `.decode()` for bytes or `sorted()` for a set"
            self._reject(
                f"{description} cannot be recorded ({error}): {'await it' if _is_awaitable(value) else advice}"
            )

    def _reject(self, problem: str) -> NoReturn:
        self._misuse = self._misuse or problem
        raise BadInput(problem) from None


def _is_awaitable(value: object) -> bool:
    return hasattr(value, "__await__")


class RecordedOperation:
    """An operation that has been called, as `Recorder.operation` returns it.

    As a context manager, it records the outcome when the block ends: success, unless the block raises an exception. The
    exception is not suppressed. Code with callbacks can call `ok`, `fail` or `unknown` instead.
    """

    __slots__ = ("_invocation", "_outcome", "_recorder", "_result")  # so that a misspelled `result` is an error

    def __init__(self, recorder: Recorder, invocation: Event) -> None:
        self._recorder = recorder
        self._invocation = invocation
        self._result = _UNSET
        self._outcome: Outcome | None = None

    @property
    def result(self) -> Any:
        """The value that the operation returned. Assign it within the block. A read or a `cas` must have a result."""
        return None if self._result is _UNSET else self._result

    @result.setter
    def result(self, result: Any) -> None:
        if self._outcome not in (None, "info"):
            self._recorder._reject(f"the result of a {self._f} was set after it ended: set it within the `with` block")
        self._result = self._recorder._copy(result, f"the result of a {self._f}")

    def ok(self, result: Any = _UNSET) -> None:
        """Record that the operation took effect and has returned, optionally with its result."""
        if result is not _UNSET and self._outcome is None:
            self.result = result
        if self._result is _UNSET and self._f in _NEEDS_RESULT and self._outcome is None:
            self._recorder._reject(
                f"a {self._f} ended without a result: write `with recorder.operation(...) as operation:`, and assign "
                "`operation.result` within the block"
            )
        self._end("ok", {"result": self.result})

    def fail(self, reason: object = "failed") -> None:
        """Record that the operation certainly had no effect, and never will. A timeout does not prove that."""
        self._end("fail", {"error": _describe(reason)})

    def unknown(self, reason: object = "unknown outcome") -> None:
        """Record that the operation may have taken effect, or may do so later. A response after this call is ignored."""
        self._end("info", {"error": _describe(reason)})

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._outcome is not None:
            return
        if error is None:
            self.ok()
        elif isinstance(error, self._recorder._not_done) and self._result is _UNSET and not _is_abandoned(error):
            self.fail(error)
        else:
            self.unknown(error)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.__exit__(kind, error, trace)

    @property
    def _f(self) -> str:
        return str(self._invocation["f"])

    def _end(self, outcome: Outcome, fields: Event) -> None:
        with self._recorder._lock:
            if self._outcome is None:
                self._outcome = outcome
                self._recorder._complete(self._invocation, outcome, fields)
            elif "info" not in (self._outcome, outcome):  # a timeout and a response may race
                self._recorder._reject(f"a {self._f} ended twice: call only one of `ok` and `fail`, and only once")


def _is_abandoned(error: BaseException) -> bool:
    """Return whether an error means that the caller stopped waiting. That never proves a failure, even if `not_done`
    lists a base class such as `OSError`. Many libraries, such as requests and redis, define timeout classes that do not
    derive from `TimeoutError`, so timeouts are recognized by the names of their classes.
    """
    return not isinstance(error, Exception) or any("Timeout" in kind.__name__ for kind in type(error).__mro__)


def _describe(reason: object) -> str:
    if isinstance(reason, BaseException):
        return f"{type(reason).__name__}: {reason}".removesuffix(": ")
    return str(reason)


class _ProcessAssigner:
    """Assigns a process to each operation, so that a process never has more than one operation that may take effect."""

    def __init__(self) -> None:
        self._by_name: dict[_Process, _Process] = {}
        self._by_task: WeakKeyDictionary[object, _Process] = WeakKeyDictionary()
        """The current process of each thread and asyncio task."""
        self._used: set[_Process] = {NEMESIS, HARNESS}  # the checkers ignore events with these names
        self._busy: set[_Process] = set()
        self._next_number = 0

    def acquire(self, name: _Process | None) -> _Process:
        """Return the process for the next operation of the named client, or else of the current task or thread."""
        current: Any = self._by_task if name is None else self._by_name
        client = _current_task() if name is None else name
        process: _Process | None = current.get(client)
        if process is None or process in self._busy:
            process = current[client] = self._unused(name)
            self._used.add(process)
        self._busy.add(process)
        return process

    def release(self, process: _Process) -> None:
        self._busy.discard(process)

    def _unused(self, name: _Process | None) -> _Process:
        process = name
        while process is None or process in self._used:
            process = self._next_number if name is None else f"{name}.{self._next_number + 1}"
            self._next_number += 1
        return process


def _current_task() -> object:
    try:
        return asyncio.current_task() or threading.current_thread()
    except RuntimeError:  # no event loop is running
        return threading.current_thread()

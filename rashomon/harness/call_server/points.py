"""Counts the crash points that a replica reaches, and holds the replica at those that the harness has selected.

While a call is held, all later changes of that replica's files wait too, but its other threads and its network keep running.
That exposes a server that acknowledges a write before storing it. There is no point within a write, and none for a write
through a mapping, a change of a file's mode, owner or times, or the `ioctl` that clones a file.
"""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from enum import Enum, auto
from typing import NamedTuple, TypeVar

from rashomon.common.crash_points import (
    ANY,
    MAX_POINTS,
    START,
    HeldCall,
    PassedPoint,
    digest_of,
    is_selected,
    masked_path,
)
from rashomon.harness.call_server.files import FileCall
from rashomon.harness.call_server.notifications import SuspendedCall
from rashomon.harness.call_server.process import process_id

_SEQUENCE_SECONDS = 0.25
"""Calls that come within this time belong to one sequence, such as a snapshot."""

_CONTENT_CALLS = ("write", "sync")
_MAX_NAMES_PER_DIRECTORY = 40
_MAX_REMEMBERED = 10_000

_Key = TypeVar("_Key")


class PointWatch:
    """The crash points of one replica.

    Once a call is held, so is every later change of the replica's files, while its other threads and its network keep
    running. A slow disk has the same effect, so a kill then leaves a state that a real crash can leave.
    """

    def __init__(self, replica: str) -> None:
        self._replica = replica
        self._patterns: Sequence[str] = ()
        self._skipped: Collection[int] = ()
        self._is_minor_by_point: dict[str, bool] = {}
        self._passed_at_first: set[Risk] = set()
        self._reported: set[str] = set()
        self._cleared_at: dict[str, float] = {}
        """When each point was passed without a hold at a risky point later in its sequence."""
        self._is_selected_by_point: dict[str, bool] = {}
        self._names = PointNames()
        self._loses_power = False
        self._waiting_by_thread: dict[int, SuspendedCall] = {}
        self._passed: Counter[str] = Counter()
        self.held: HeldCall | None = None

    def begin(self, loses_power: bool) -> None:
        """Count from now on. The earlier calls have only served to name the later ones."""
        self._loses_power = loses_power
        self._names.forget_points()
        self._passed.clear()
        self._is_minor_by_point.clear()

    def select(self, patterns: Sequence[str], skipped: Collection[int], is_eager: bool = False) -> None:
        """Hold the next point that matches a pattern, unless its digest is among `skipped`.

        If all points match, the risky points of a sequence of calls are held first, and the other points only after the
        sequence has been completed once. By then, the harness has also learned which of them are minor.
        With `is_eager`, the sequence may not come again, so only minor points are passed. A point whose full name is a
        pattern is held at once.
        """
        if patterns != self._patterns:
            self._is_selected_by_point.clear()
        self._patterns = patterns
        self._skipped = set(skipped)
        self._passed_at_first = set()
        if ANY in patterns:
            self._passed_at_first = {Risk.MINOR} if is_eager else {Risk.MINOR, Risk.NORMAL}

    def holds(self, call: SuspendedCall, change: FileCall) -> bool:
        """Return whether the call has to wait. Otherwise it counts as executed."""
        if self.held is None:
            point = self._names.point_of(change, call.tid)
            risk = self._names.risk_of(change, self._loses_power)
            is_new = point not in self._reported or point not in self._cleared_at
            self._is_minor_by_point[point] = risk is Risk.MINOR and self._is_minor_by_point.get(point, True)
            is_early = is_new and risk in self._passed_at_first and point not in self._patterns
            if is_early or not self._is_wanted(point):
                self._passed[point] += 1
                if self._patterns:
                    self._cleared_at.setdefault(point, time.monotonic())
                self._names.add(change, call.tid)
                return False
            if risk is Risk.HIGH:
                began = time.monotonic() - _SEQUENCE_SECONDS
                self._cleared_at = {other: moment for other, moment in self._cleared_at.items() if moment < began}
            self.held = HeldCall(self._replica, point, str(change), str(self._names.last or START))
        self._waiting_by_thread[call.tid] = call
        return True

    @property
    def waiting(self) -> list[SuspendedCall]:
        """The held call, and the later calls that wait with it."""
        return list(self._waiting_by_thread.values())

    def take_passed(self) -> list[PassedPoint]:
        """Return the points that were passed since the last call."""
        points = list(self._passed)
        self._reported.update(points)
        return [PassedPoint(point, self._passed.pop(point), self._is_minor_by_point[point]) for point in points]

    def release(self) -> list[SuspendedCall]:
        """Stop holding any point. Return the calls that are still waiting, which the caller has to handle again."""
        waiting = [call for call in self.waiting if call.is_pending()]
        self.select((), ())
        self._end_hold()
        return waiting

    def forget_processes(self) -> None:
        """Note that the replica's processes have ended."""
        self._names.begin_again()
        self._end_hold()

    def _end_hold(self) -> None:
        self.held = None
        self._waiting_by_thread.clear()

    def _is_wanted(self, point: str) -> bool:
        if point not in self._is_selected_by_point:
            self._is_selected_by_point[point] = is_selected(point, self._patterns)
        return self._is_selected_by_point[point] and digest_of(point) not in self._skipped


class Risk(Enum):
    MINOR = auto()
    """A crash at another point leaves the same files, or the call only begins a sequence of calls."""
    NORMAL = auto()
    HIGH = auto()
    """The previous change has destroyed some old state."""


class _Destruction(NamedTuple):
    """A rename, a truncation or a deletion, after which its thread has not written yet."""

    call: str
    thread: int
    is_synced: bool = False


class PointNames:
    """Remembers the earlier calls of one replica.

    A write or a sync is named after the previous call on its file. A structural call (a creation, rename, truncation or
    deletion) is named after the previous structural call of its process. The very last call would make a new point of each
    interleaving of two threads. A thread's last call would be no better, because runtimes move tasks between threads.
    """

    def __init__(self) -> None:
        self._points: set[str] = set()
        self._names_by_directory: defaultdict[str, set[str]] = defaultdict(set)
        self._is_scratch_by_name: dict[str, bool] = {}
        """Whether files of this name are only created, written and deleted, as in a test of permissions."""
        self.begin_again()

    def begin_again(self) -> None:
        """Forget the calls of the replica's previous start."""
        self.last: FileCall | None = None
        """The last call other than a sync."""
        self._last_verb = START
        """The verb of that call, or `START` if it has only changed a scratch file."""
        self._structural_by_process: dict[int, str] = {}
        self._destruction: _Destruction | None = None
        """The next write and the next sync of its thread are named after this call."""
        self._has_synced_old_file = False
        """Whether the last call has synced a file that had no other call since the start."""
        self._last_by_file: dict[str, str] = {}
        self._new_file = ""
        """The file that was just created, if no other file has changed since."""

    def forget_points(self) -> None:
        """Make room for new names. The first start of a database can use up the limits."""
        self._points.clear()
        self._names_by_directory.clear()

    def point_of(self, change: FileCall, thread: int) -> str:
        kind = self._kind_of(change)
        if change.verb != "rename" and self._is_scratch_by_name.get(name := _base_name(kind)):
            return f"{kind.verb} *{name}"
        earlier = self._earlier_call(change, thread)
        if self._has_synced_old_file and (change.verb, earlier) == ("sync", START):
            return f"sync * after {START}"  # a recovery may sync hundreds of files that it has not changed
        point = f"{kind} after {earlier}"
        if len(self._points) < MAX_POINTS:
            self._points.add(point)
        return point if point in self._points else f"{kind.verb} *"

    def _earlier_call(self, change: FileCall, thread: int) -> str:
        if change.verb not in _CONTENT_CALLS:
            return self._structural_by_process.get(_process_of(thread), START)
        destruction = self._destruction
        if destruction and destruction.thread == thread and not (destruction.is_synced and change.verb == "sync"):
            return destruction.call
        return self._last_by_file.get(change.names[0], START)

    def risk_of(self, change: FileCall, loses_power: bool) -> Risk:
        """Estimate from the previous change how likely a crash before this call is to do harm.

        A sync changes nothing that a kill leaves behind. A power loss discards the most data just before a sync.
        """
        is_sync = change.verb == "sync"
        if is_sync != loses_power or self._last_verb == START:
            return Risk.MINOR
        if self._last_verb in ("rename", "truncate", "delete"):
            return Risk.HIGH
        return Risk.MINOR if (self._last_verb, change.verb) == ("write", "create") else Risk.NORMAL

    def add(self, change: FileCall, thread: int) -> None:
        """Remember a call that is executed."""
        if change.verb != "sync":
            self.last = change
            self._last_verb = change.verb
        self._has_synced_old_file = change.verb == "sync" and change.names[0] not in self._last_by_file
        kind = self._kind_of(change)
        if self._learn_scratch_file(change, _base_name(kind)):
            self._last_verb = START
            return
        if change.verb not in _CONTENT_CALLS:
            _remember(self._structural_by_process, _process_of(thread), str(kind))
            self._destruction = None if kind.verb == "create" else _Destruction(str(kind), thread)
        elif self._destruction and self._destruction.thread == thread:
            self._destruction = self._destruction._replace(is_synced=True) if change.verb == "sync" else None
        _remember(self._last_by_file, change.names[-1], kind.verb)

    def _learn_scratch_file(self, change: FileCall, name: str) -> bool:
        """Return whether the call changes a scratch file."""
        if change.verb in ("sync", "rename"):
            self._is_scratch_by_name[name] = False
        elif change.verb == "delete":
            self._is_scratch_by_name.setdefault(name, change.names[0] == self._new_file)
        if change.verb in ("create", "truncate"):
            self._new_file = change.names[0]
        elif change.names[0] != self._new_file:
            self._new_file = ""
        return self._is_scratch_by_name.get(name, False)

    def _kind_of(self, change: FileCall) -> FileCall:
        verb = "create" if change.may_create else change.verb  # an earlier crash may have left the file behind
        return FileCall(verb, [self._masked(name) for name in change.names])

    def _masked(self, path: str) -> str:
        """Mask the numbers in a path. In a directory with very many names, such as random ones, mask the new names too."""
        masked = ""
        for name in masked_path(path).split("/"):
            names = self._names_by_directory[masked]
            if len(names) < _MAX_NAMES_PER_DIRECTORY:
                names.add(name)
            masked += f"{name}/" if name in names else "*/"
        return masked.removesuffix("/")


def _base_name(change: FileCall) -> str:
    return change.names[0].rpartition("/")[2]


def _process_of(thread: int) -> int:
    try:
        return process_id(thread)
    except OSError:  # the thread has been killed
        return thread


def _remember(calls: dict[_Key, str], key: _Key, call: str) -> None:
    """Store a call, and forget the oldest if there are too many."""
    calls.pop(key, None)
    calls[key] = call
    if len(calls) > _MAX_REMEMBERED:
        del calls[next(iter(calls))]

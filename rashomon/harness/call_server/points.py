"""Counts the crash points that a replica reaches, and holds the replica at those that the harness has selected."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Sequence

from rashomon.harness.call_server.files import FileCall
from rashomon.harness.call_server.notifications import SuspendedCall
from rashomon.harness.crash_points import MAX_POINTS, START, HeldCall, digest_of, is_selected, masked_path

_CONTENT_CALLS = ("write", "sync")
_MAX_NAMES_PER_DIRECTORY = 40
_MAX_REMEMBERED_FILES = 10_000


class _EarlierCalls:
    """The calls since a replica's start that the names of later points refer to.

    The very last call would make a new point of each interleaving of two threads. A thread's last call would be no
    better, because runtimes move tasks between threads.
    """

    def __init__(self) -> None:
        self.last: FileCall | None = None
        self._last_structural = START
        """The last creation, rename, truncation or deletion."""
        self._last_by_file: dict[str, str] = {}

    def before(self, change: FileCall) -> str:
        follows_structural = self.last is not None and self.last.verb in ("rename", "truncate", "delete")
        if follows_structural or change.verb not in _CONTENT_CALLS:
            return self._last_structural
        return self._last_by_file.get(change.names[0], START)

    def add(self, change: FileCall, kind: str) -> None:
        self.last = change
        if change.verb not in _CONTENT_CALLS:
            self._last_structural = kind
        self._last_by_file.pop(change.names[-1], None)
        self._last_by_file[change.names[-1]] = change.verb
        if len(self._last_by_file) > _MAX_REMEMBERED_FILES:
            del self._last_by_file[next(iter(self._last_by_file))]


class PointWatch:
    """The crash points of one replica.

    Once a call is held, so is every later change of the replica's files, while its other threads and its network keep
    running. A slow disk has the same effect, so a kill then leaves a state that a real crash can leave.
    """

    def __init__(self, replica: str) -> None:
        self._replica = replica
        self._patterns: Sequence[str] = ()
        self._skipped: Collection[int] = ()
        self._is_selected_by_point: dict[str, bool] = {}
        self._points: set[str] = set()
        self._names_by_directory: defaultdict[str, set[str]] = defaultdict(set)
        self._earlier = _EarlierCalls()
        self._waiting_by_thread: dict[int, SuspendedCall] = {}
        self._passed: Counter[str] = Counter()
        self.held: HeldCall | None = None

    def select(self, patterns: Sequence[str], skipped: Collection[int]) -> None:
        """Hold the next point that matches a pattern, unless its digest is among `skipped`."""
        if patterns != self._patterns:
            self._is_selected_by_point.clear()
        self._patterns = patterns
        self._skipped = set(skipped)

    def holds(self, call: SuspendedCall, change: FileCall) -> bool:
        """Return whether the call has to wait. Otherwise it counts as executed."""
        if self.held is None:
            kind = str(FileCall(change.verb, [self._masked(name) for name in change.names]))
            point = f"{kind} after {self._earlier.before(change)}"
            if point not in self._points and len(self._points) >= MAX_POINTS:
                point = f"{change.verb} *"
            self._points.add(point)
            if not self._is_wanted(point):
                self._passed[point] += 1
                self._earlier.add(change, kind)
                return False
            self.held = HeldCall(self._replica, point, str(change), str(self._earlier.last or START))
        self._waiting_by_thread[call.tid] = call
        return True

    def take_passed(self) -> Counter[str]:
        """Return how often each point was passed since the last call."""
        passed = self._passed
        self._passed = Counter()
        return passed

    def release(self) -> list[SuspendedCall]:
        """Stop holding any point. Return the calls that are still waiting, which the caller has to handle again."""
        waiting = [call for call in self._waiting_by_thread.values() if call.is_pending()]
        self.select((), ())
        self._end_hold()
        return waiting

    def forget_processes(self) -> None:
        """Note that the replica's processes have ended."""
        self._earlier = _EarlierCalls()
        self._end_hold()

    def _end_hold(self) -> None:
        self.held = None
        self._waiting_by_thread.clear()

    def _is_wanted(self, point: str) -> bool:
        if point not in self._is_selected_by_point:
            self._is_selected_by_point[point] = is_selected(point, self._patterns)
        return self._is_selected_by_point[point] and digest_of(point) not in self._skipped

    def _masked(self, path: str) -> str:
        """Mask the numbers in a path. In a directory with very many names, such as random ones, mask the new names too."""
        masked = ""
        for name in masked_path(path).split("/"):
            names = self._names_by_directory[masked]
            if len(names) < _MAX_NAMES_PER_DIRECTORY:
                names.add(name)
            masked += f"{name}/" if name in names else "*/"
        return masked.removesuffix("/")

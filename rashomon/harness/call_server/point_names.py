"""Names the crash point of each call, so that the calls from one place in a program have one name."""

from __future__ import annotations

from collections import defaultdict
from enum import Enum, auto

from rashomon.harness.call_server.files import FileCall
from rashomon.harness.crash_points import MAX_POINTS, START, masked_path

_CONTENT_CALLS = ("write", "sync")
_MAX_NAMES_PER_DIRECTORY = 40
_MAX_REMEMBERED_FILES = 10_000


class Risk(Enum):
    MINOR = auto()
    """A kill at another point leaves the same files, or the call only begins a sequence of calls."""
    NORMAL = auto()
    HIGH = auto()
    """The previous change has destroyed some old state."""


class PointNames:
    """Remembers the earlier calls of one replica.

    A write or a sync is named after the previous call on its file. A structural call (a creation, rename, truncation or
    deletion) is named after the previous structural call. The very last call would make a new point of each interleaving
    of two threads. A thread's last call would be no better, because runtimes move tasks between threads.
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
        self._last_structural = START
        self._thread_after_structural: int | None = None
        """The thread whose next write is the first after a rename, a truncation or a deletion."""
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
        earlier = self._last_structural
        if change.verb in _CONTENT_CALLS and thread != self._thread_after_structural:
            earlier = self._last_by_file.get(change.names[0], START)
        point = f"{kind} after {earlier}"
        if len(self._points) < MAX_POINTS:
            self._points.add(point)
        return point if point in self._points else f"{kind.verb} *"

    def risk_of(self, change: FileCall) -> Risk:
        """Estimate from the previous change how likely a crash before this call is to do harm."""
        if change.verb == "sync" or self._last_verb == START:
            return Risk.MINOR
        if self._last_verb in ("rename", "truncate", "delete"):
            return Risk.HIGH
        return Risk.MINOR if (self._last_verb, change.verb) == ("write", "create") else Risk.NORMAL

    def add(self, change: FileCall, thread: int) -> None:
        """Remember a call that is executed."""
        if change.verb != "sync":
            self.last = change
            self._last_verb = change.verb
        kind = self._kind_of(change)
        if self._learn_scratch_file(change, _base_name(kind)):
            self._last_verb = START
            return
        if change.verb not in _CONTENT_CALLS:
            self._last_structural = str(kind)
            self._thread_after_structural = None if kind.verb == "create" else thread
        elif change.verb == "write" and thread == self._thread_after_structural:
            self._thread_after_structural = None
        self._last_by_file.pop(change.names[-1], None)
        self._last_by_file[change.names[-1]] = kind.verb
        if len(self._last_by_file) > _MAX_REMEMBERED_FILES:
            del self._last_by_file[next(iter(self._last_by_file))]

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

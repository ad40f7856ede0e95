"""What replicas wrote in starts that failed, for `rashomon logs`.

A cluster whose start fails removes its files, and the error can quote only a few lines of them. So the logs are kept, without
passwords, until a start succeeds in the same folder, or `rashomon down` stops a cluster there.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.records import present_folder, state_folder
from rashomon.harness.systems.death import first_error_of
from rashomon.harness.systems.redact import redact

_MOST_STARTS = 10
"""Of all folders. Older ones are removed."""
_MOST_BYTES = 1024**2
"""Of each log: half of them of its beginning, half of its end."""
_MOST_FILE_BYTES = 64 * 1024
"""Of the end of a log that a program keeps itself."""
_FACTS = "start.json"
_REPLICA = re.compile(r"\bn\d+\b")


class FailedStart(NamedTuple):
    """A start that failed, or was refused."""

    path: Path
    """The folder of the logs: `n1.log`, ..."""
    folder: str
    """Where the command was called."""
    title: str
    """What people call the system."""
    by_hand: bool
    """Whether it is an entry of `rashomon up`, which has no logs: those of the cluster are in an entry before."""

    def logs(self) -> dict[str, str]:
        return read_logs(self.path)


def keep(title: str, save_logs: Callable[[Path], Any] | None = None) -> FailedStart | None:
    """Keep the logs of a start that failed in the present folder. Without `save_logs`, only note that `rashomon up` failed."""
    folder, by_hand = present_folder(), save_logs is None
    try:
        path = _root() / f"{time.time_ns()}-{os.getpid()}"
        path.mkdir()
        if save_logs is not None:
            with suppress(ClusterError, OSError):  # what could be saved is still worth having
                save_logs(path)
            if not (logs := list(path.glob("*.log"))):
                path.rmdir()  # it failed before anything ran: an earlier start has more to tell
                return None
            for log in logs:
                _shorten(log)
        facts = {"folder": folder, "title": title, "by_hand": by_hand}
        (path / _FACTS).write_text(json.dumps(facts), "utf-8")
    except (ClusterError, OSError):
        return None  # the error of the start counts more
    _remove([start for start in failed_starts() if start.folder == folder and start.by_hand == by_hand], own=False)
    for old in sorted(_root().iterdir())[:-_MOST_STARTS]:
        shutil.rmtree(old, ignore_errors=True)
    return FailedStart(path, folder, title, by_hand)


def failed_starts() -> list[FailedStart]:
    """Return the starts that are kept, the last one first."""
    found = []
    for path in sorted(_root().iterdir(), reverse=True):
        with suppress(OSError, ValueError, TypeError):  # another command is removing it, or has not written it yet
            found.append(FailedStart(path, **json.loads((path / _FACTS).read_text("utf-8"))))
    return found


def forget(own: bool = False) -> list[FailedStart]:
    """Remove what is kept of the present folder, but `own` entries of this process only if told so. Returns what was removed.

    A campaign may go on with a system that starts, after one that didn't: then the logs of that one are still to be read.
    """
    here = present_folder()
    return _remove([start for start in failed_starts() if start.folder == here], own)


def forget_notes() -> bool:
    """Remove the notes that `rashomon up` has failed in the present folder, but no logs. Returns whether there was one."""
    here = present_folder()
    return bool(_remove([start for start in failed_starts() if start.folder == here and start.by_hand], own=True))


def _remove(starts: Sequence[FailedStart], own: bool) -> list[FailedStart]:
    gone = [start for start in starts if own or not start.path.name.endswith(f"-{os.getpid()}")]
    for start in gone:
        shutil.rmtree(start.path, ignore_errors=True)
    return gone


def explain(start: FailedStart, error: ClusterError, option: str = "") -> str:
    """Return what to add to the error of a start: the line of a log that names the error, and the command for the rest."""
    logs = start.logs()
    written = [name for name, log in logs.items() if log.strip()]
    named = [name for name in _REPLICA.findall(str(error)) if name in written]
    if not written:
        return ""
    # If one replica is to blame, the errors of others are mostly that they can't reach it.
    candidates = [error.replica] if error.replica in written else [*named, *written]
    lines = {name: first_error_of(logs[name]) for name in candidates}
    name = next((name for name, line in lines.items() if line), candidates[0])
    quoted = f"; the first error in the log of {name}: {lines[name]}" if lines[name] not in str(error) else ""
    return f"{quoted}; `rashomon logs {option}{name}` shows the rest"


def append_files(log: Path, folder: Path) -> None:
    """Append to a replica's log the ends of the logs that its programs keep in files of its folder."""
    for path in sorted(folder.rglob("*")):
        if path.suffix not in (".log", ".err", ".out") or path.is_symlink() or not path.is_file():
            continue
        with suppress(OSError), path.open("rb") as file:  # it may be gone, or closed to this user
            file.seek(max(0, path.stat().st_size - _MOST_FILE_BYTES))
            end = file.read() if file.tell() == 0 else file.read().partition(b"\n")[2]
            if end.strip() and b"\0" not in end:  # else it is a journal
                with log.open("a", encoding="utf-8", errors="surrogateescape") as appended:
                    text = redact(end.decode("utf-8", "surrogateescape"))
                    appended.write(f"==> {path.relative_to(folder)} <==\n{text}\n")


def read_logs(folder: Path) -> dict[str, str]:
    """Return the logs that people want to see, by name: of the replicas, and unless empty, of `assemble` and the clients."""
    replicas = [path.stem for path in folder.glob("n*.log") if _REPLICA.fullmatch(path.stem)]
    logs = {}
    for name in [*sorted(replicas, key=lambda name: int(name[1:])), "assemble", "client"]:
        with suppress(OSError):  # there is none, or it is being removed
            log = (folder / f"{name}.log").read_text("utf-8", "replace")
            if log or name in replicas:
                logs[name] = log
    return logs


def _root() -> Path:
    root = state_folder() / "failed-starts"
    root.mkdir(exist_ok=True)
    return root


def _shorten(log: Path) -> None:
    """Leave out the middle of a long log. Whole lines go, so that no half of a word is left that was a password's."""
    if (size := log.stat().st_size) <= _MOST_BYTES:
        return
    with log.open("rb+") as file:
        beginning = file.read(_MOST_BYTES // 2).rpartition(b"\n")[0]
        file.seek(size - _MOST_BYTES // 2)
        end = file.read().partition(b"\n")[2]
        left_out = size - len(beginning) - len(end)
        file.seek(0)
        file.write(b"%s\n... %d bytes are left out ...\n%s" % (beginning, left_out, end))
        file.truncate()

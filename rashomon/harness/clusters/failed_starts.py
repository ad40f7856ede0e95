"""Keeps the logs of clusters that failed to start, for `rashomon logs`.

A cluster removes its files after a failed start, and the error message can quote only a few log lines. A redacted copy
of the logs is therefore kept until a start succeeds in the same directory, or `rashomon down` stops a cluster there.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.records import current_directory, find_detached, state_directory
from rashomon.harness.systems.death import first_error_of
from rashomon.secrets.redact import redact, without_middle

_MAX_STARTS = 10
"""The number of failed starts to keep, across all directories. Older entries are removed."""
MAX_LOG_BYTES = 1024**2
"""The maximum size of a saved log. If a log is longer, its beginning and its end are kept in equal parts."""
_NOTE_BYTES = 100
"""Room for the line that says how much was omitted, so that a shortened log is not shortened again."""
_MAX_PROGRAM_LOG_BYTES = 64 * 1024
"""The number of bytes to keep from the end of each log file that a program writes in its replica's directory."""
_FACTS = "start.json"
_REPLICA = re.compile(r"\bn\d+\b")


class FailedStart(NamedTuple):
    """A saved record of a cluster start that failed or was rejected."""

    path: Path
    """The directory that holds the saved logs, such as `n1.log`."""
    folder: str
    """The working directory of the command that failed."""
    title: str
    """The name of the system in messages."""
    by_hand: bool
    """Whether this entry only records that `rashomon up` failed, and has no logs. If that start produced logs, they are
    stored in a separate entry.
    """

    services: Sequence[str] = ()
    """The names of the containers of a Compose project."""

    def logs(self) -> dict[str, str]:
        return read_logs(self.path, self.services)


def keep(
    title: str, save_logs: Callable[[Path], Any] | None = None, services: Sequence[str] = ()
) -> FailedStart | None:
    """Save the logs of a start that failed in the current directory. Without `save_logs`, only record that
    `rashomon up` failed.

    Returns the new entry, or None if `save_logs` wrote no logs or the entry could not be written.
    """
    directory = current_directory()
    by_hand = save_logs is None
    try:
        path = _root() / f"{time.time_ns()}-{os.getpid()}"
        path.mkdir()
        if save_logs is not None:
            with suppress(ClusterError, OSError):  # keep the logs that could be saved
                save_logs(path)
            if not (logs := list(path.glob("*.log"))):
                path.rmdir()  # nothing ran, so the logs of an earlier start are more useful
                return None
            for log in logs:
                _shorten(log)
        facts = {"folder": directory, "title": title, "by_hand": by_hand, "services": list(services)}
        (path / _FACTS).write_text(json.dumps(facts), "utf-8")
    except (ClusterError, OSError):
        return None  # do not hide the error of the start itself
    _remove([start for start in failed_starts() if start.folder == directory and start.by_hand == by_hand], own=False)
    for old in sorted(_root().iterdir())[:-_MAX_STARTS]:
        shutil.rmtree(old, ignore_errors=True)
    return FailedStart(path, directory, title, by_hand, services)


def failed_starts() -> list[FailedStart]:
    """Return the saved failed starts, newest first."""
    starts = []
    for path in sorted(_root().iterdir(), reverse=True):
        with suppress(OSError, ValueError, TypeError):  # another command is removing it, or has not written it yet
            starts.append(FailedStart(path, **json.loads((path / _FACTS).read_text("utf-8"))))
    return starts


def forget(own: bool = False) -> list[FailedStart]:
    """Remove the failed starts of the current directory, and return the removed entries. Entries that this process
    wrote are kept unless `own` is true.

    A campaign may continue with a working system after another system has failed to start. The logs of that failure
    must remain available.
    """
    here = current_directory()
    return _remove([start for start in failed_starts() if start.folder == here], own)


def forget_notes() -> bool:
    """Remove the markers of a failed `rashomon up` in the current directory, but keep the logs. Returns whether there
    was a marker.
    """
    here = current_directory()
    return bool(_remove([start for start in failed_starts() if start.folder == here and start.by_hand], own=True))


def _remove(starts: Sequence[FailedStart], own: bool) -> list[FailedStart]:
    removed = [start for start in starts if own or not start.path.name.endswith(f"-{os.getpid()}")]
    for start in removed:
        shutil.rmtree(start.path, ignore_errors=True)
    return removed


@contextmanager
def explaining(
    title: str,
    save_logs: Callable[[Path], Any],
    services: Callable[[], Sequence[str]],
    with_cause: Callable[[str], str] = str,
) -> Iterator[None]:
    """If the enclosed startup step fails, `keep` the logs, and extend the error with a log excerpt and the command that
    shows the rest. `with_cause` adds a likely cause to the message.
    """
    try:
        yield
    except BaseException as error:
        start = keep(title, save_logs, services())
        if start is None or not isinstance(error, ClusterError):
            raise
        up = find_detached("local")  # without `--last`, `rashomon logs` would print this cluster's logs
        option = "--last " if up and up.folder == current_directory() else ""
        raise ClusterError(with_cause(f"{error}{explain(start, error, option)}")) from error


def explain(start: FailedStart, error: ClusterError, option: str = "") -> str:
    """Return text to append to a startup error: the first error line from a log, and the command that shows the whole log."""
    logs = start.logs()
    written = [name for name, log in logs.items() if log.strip()]
    named = [name for name in _REPLICA.findall(str(error)) if name in written]
    if not written:
        return ""
    # If the error names a replica, use only its log. The other replicas mostly just report that they cannot reach it.
    # A healthy database logs errors while it initializes, so another service's log counts only if the error names it.
    own = [name for name in written if name not in start.services or _REPLICA.fullmatch(name)]
    candidates = [error.replica] if error.replica in written else [*named, *own]
    if not candidates or (error.replica in start.services and error.replica not in written):
        return f"; `rashomon logs{f' {option}'.rstrip()}` shows all logs"
    lines = {name: first_error_of(logs[name]) for name in candidates}
    name = next((name for name, line in lines.items() if line), candidates[0])
    quoted = f"; the first error in the log of {name}: {lines[name]}" if lines[name] not in str(error) else ""
    return f"{quoted}; `rashomon logs {option}{name}` shows the rest"


def append_files(log: Path, directory: Path) -> None:
    """Append to `log` the end of each log file that the replica's programs have written in `directory`."""
    for path, text in program_logs(directory):
        with suppress(OSError), log.open("a", encoding="utf-8", errors="surrogateescape") as appended:
            appended.write(f"==> {path.relative_to(directory)} <==\n{redact(text)}\n")


def program_logs(directory: Path) -> Iterator[tuple[Path, str]]:
    """Yield the log files in a replica's directory, each with the end of its text."""
    for path in sorted(directory.rglob("*")):
        if path.suffix not in (".log", ".err", ".out") or path.is_symlink() or not path.is_file():
            continue
        with suppress(OSError), path.open("rb") as file:  # the file may have been deleted, or be unreadable
            file.seek(max(0, path.stat().st_size - _MAX_PROGRAM_LOG_BYTES))
            end = file.read() if file.tell() == 0 else file.read().partition(b"\n")[2]
            if end.strip() and b"\0" not in end:  # skip binary files, such as write-ahead logs
                yield path, end.decode("utf-8", "surrogateescape")


def read_logs(directory: Path, more: Sequence[str] = ()) -> dict[str, str]:
    """Return the text of the logs in `directory`, by name. The result has the log of every replica. It also has the
    logs named in `more`, and those of the `assemble` script and of the client process, if they are not empty.
    """
    replicas = [path.stem for path in directory.glob("n*.log") if _REPLICA.fullmatch(path.stem)]
    logs = {}
    for name in dict.fromkeys([*sorted(replicas, key=lambda name: int(name[1:])), *more, "assemble", "client"]):
        with suppress(OSError):  # the log does not exist, or is being removed
            log = (directory / f"{name}.log").read_text("utf-8", "replace")
            if log or name in replicas:
                logs[name] = log
    return logs


def _root() -> Path:
    root = state_directory() / "failed-starts"
    root.mkdir(exist_ok=True)
    return root


def _shorten(log: Path) -> None:
    if (size := log.stat().st_size) > MAX_LOG_BYTES + _NOTE_BYTES:
        with log.open("rb") as file:
            shortened = without_middle(file, size, MAX_LOG_BYTES)
        log.write_bytes(shortened)

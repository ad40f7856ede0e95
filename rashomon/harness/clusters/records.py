"""Records of running clusters, so that a command can clean up after an earlier one that was killed (`cleanup.py`).

A cluster writes its record before it starts anything, adds every process that it starts, and removes the record when it
ends.

Each user has one folder under the system's temporary folder: `records/<name>.json`, and `data/<name>/` with the replicas'
journals and logs. A record without an owner belongs to a cluster that `rashomon up` left running.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import secrets
import shutil
import tempfile
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Any

from rashomon.faults.cluster import ClusterError
from rashomon.faults.cluster_kinds import CLUSTER_KINDS, ClusterKind
from rashomon.harness.clusters.process_ids import ProcessId, find_marked, identify, is_alive, kill
from rashomon.harness.files import write_atomically

_STOP_SECONDS = 5.0
_MARK = "RASHOMON_CLUSTER"
_MEMORY = Path("/dev/shm")


def state_folder() -> Path:
    """Return this user's folder, and make it if needed. Raises `ClusterError` if other users have access to it."""
    folder = Path(tempfile.gettempdir()) / f"rashomon-{os.getuid()}"
    try:
        folder.mkdir(mode=0o700, exist_ok=True)
        owner = folder.lstat()
    except OSError as error:
        raise ClusterError(
            f"cannot make the folder {folder} ({error.strerror}): set TMPDIR to one that works"
        ) from error
    if folder.is_symlink() or owner.st_uid != os.getuid() or owner.st_mode & 0o077:
        raise ClusterError(
            f"the folder {folder} is not this user's alone, so nothing is kept in it: remove it, or set TMPDIR"
        )
    return folder


def present_folder() -> str:
    """Return the folder in which the command was called; empty if it was removed meanwhile."""
    try:
        return str(Path.cwd())
    except OSError:
        return ""


@dataclass
class ClusterRecord:
    """What is needed to clean up after one cluster. Changes of its fields are written by `save`."""

    name: str
    kind: str
    owner: ProcessId | None
    """The process of the harness; None for a cluster that was left running on purpose."""
    children: dict[str, ProcessId] = field(default_factory=dict)
    """The processes of the cluster by name: `n1`, `proxy`."""
    facts: dict[str, Any] = field(default_factory=dict)
    """JSON values that this kind of cluster needs in addition for cleaning up."""
    _writing: threading.Lock = field(default_factory=threading.Lock, repr=False, compare=False)

    @classmethod
    def begin(cls, kind: str, **facts: Any) -> ClusterRecord:
        """Write the record of a cluster that this process is about to start."""
        facts["folder"] = present_folder()
        record = cls(f"{kind}-{os.getpid()}-{secrets.token_hex(4)}", kind, identify(os.getpid()), facts=facts)
        record.save()
        return record

    @property
    def traits(self) -> ClusterKind:
        """The traits of its kind. A kind that only another version of Rashomon knows has none."""
        return CLUSTER_KINDS.get(self.kind, ClusterKind())

    @property
    def folder(self) -> str:
        """Where the command was called that started the cluster; empty if an earlier version of Rashomon did it."""
        return str(self.facts.get("folder", ""))

    @property
    def title(self) -> str:
        """What people call its system."""
        return str(self.facts.get("title") or Path(self.facts.get("system", "a cluster")).name)

    @property
    def is_alive(self) -> bool:
        """Whether any of its processes still runs."""
        return any(is_alive(process) for process in self.children.values())

    @property
    def path(self) -> Path:
        return _subfolder("records") / f"{self.name}.json"

    @property
    def data(self) -> Path:
        """The folder for the cluster's files. It is removed together with the record."""
        return _subfolder("data") / self.name

    @property
    def memory(self) -> Path:
        """A folder that Linux keeps in memory. `data` may be a link to it."""
        return _MEMORY / f"rashomon-{os.getuid()}-{self.name}"

    def add_process(self, name: str, pid: int) -> None:
        """Record a process. It replaces an earlier process of the same name."""
        process = identify(pid)
        if process:
            with self._writing:
                self.children[name] = process
                self._write()

    def save(self) -> None:
        """Write the record atomically. Raises `ClusterError` if that fails."""
        with self._writing:
            self._write()

    def _write(self) -> None:
        text = json.dumps(
            {"kind": self.kind, "owner": self.owner, "children": self.children, "facts": self.facts}, indent=1
        )
        try:
            write_atomically(self.path, text)
        except OSError as error:
            raise ClusterError(
                f"cannot write in {self.path.parent} ({error.strerror}): free some space there, or set TMPDIR to another folder"
            ) from error

    def remove_data(self) -> None:
        shutil.rmtree(self.memory, ignore_errors=True)
        if self.data.is_symlink():
            self.data.unlink(missing_ok=True)
        else:
            shutil.rmtree(self.data, ignore_errors=True)

    def remove(self) -> None:
        """Remove the cluster's files and the record itself."""
        self.remove_data()
        self.path.unlink(missing_ok=True)

    @property
    def mark(self) -> dict[str, str]:
        """Environment variables for every process of the cluster, by which those are found that a replica itself starts."""
        return {_MARK: self.name}

    def stop_children(self) -> int:
        """Kill every process that is still alive, paused ones too, and return their number."""
        killed, deadline = set[ProcessId](), time.monotonic() + _STOP_SECONDS
        while time.monotonic() < deadline:
            known = {*self.children.values(), *find_marked(f"{_MARK}={self.name}")}
            alive = [process for process in known if kill(process)]
            if not alive:
                break
            killed.update(alive)
            time.sleep(0.01)
        return len(killed)

    @classmethod
    def load(cls, path: Path) -> ClusterRecord:
        """Read a record. Raises `ValueError`, `KeyError` or `TypeError` if the file isn't one."""
        value = json.loads(path.read_text("utf-8"))
        owner = ProcessId(*value["owner"]) if value["owner"] else None
        children = {name: ProcessId(*process) for name, process in value["children"].items()}
        return cls(path.stem, str(value["kind"]), owner, children, dict(value["facts"]))


def record_files() -> list[Path]:
    """Return the files of all records, including unreadable ones."""
    return list(_subfolder("records").glob("*.json"))


def records() -> Iterator[ClusterRecord]:
    """Yield all readable records."""
    for path in sorted(record_files(), key=lambda path: path.name):
        with contextlib.suppress(OSError, ValueError, KeyError, TypeError):
            yield ClusterRecord.load(path)


def find_detached(kind: str) -> ClusterRecord | None:
    """Return the record of the cluster of that kind that `rashomon up` left running, or None.

    That of the present folder comes before those of others.
    """
    found = [record for record in records() if record.kind == kind and record.owner is None]
    return min(found, key=lambda record: record.folder != present_folder(), default=None)


def try_lock(name: str) -> IO[str] | None:
    """Take the lock of that name, or return None if another process of this user has it.

    The lock is released when the returned file is closed, or when this process ends.
    """
    lock = (state_folder() / f"{name}.lock").open("w")
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        lock.close()
        return None
    return lock


def _subfolder(name: str) -> Path:
    folder = state_folder() / name
    folder.mkdir(exist_ok=True)
    return folder

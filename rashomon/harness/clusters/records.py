"""Records of running clusters, which let a command clean up after an earlier command that was killed (see
`cleanup.py`).

A cluster writes its record before it starts anything, adds every process that it starts, and removes the record when it
stops.

Each user has a state directory under the system's temporary directory. It contains `records/<name>.json`, and
`data/<name>/` with the replicas' journals and logs. A record without an owner belongs to a cluster that `rashomon up`
left running.
"""

from __future__ import annotations

import fcntl
import json
import os
import secrets
import shutil
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Any

from rashomon.common.files import write_atomically
from rashomon.faults.cluster import ClusterError
from rashomon.faults.cluster_kinds import CLUSTER_KINDS, ClusterKind
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.process_ids import ProcessId, find_marked, identify, is_alive, kill
from rashomon.harness.clusters.rescued_logs import LOGS, logs_of_run

CONTROLLER = "controller"
"""The key of `ClusterRecord.facts` that identifies the cluster's controller process."""
_STOP_SECONDS = 5.0
_MARK = "RASHOMON_CLUSTER"
_MEMORY = Path("/dev/shm")


def state_directory() -> Path:
    """Return this user's state directory, and create it if needed. Raises `ClusterError` if other users can access it."""
    directory = Path(tempfile.gettempdir()) / f"rashomon-{os.getuid()}"
    try:
        directory.mkdir(mode=0o700, exist_ok=True)
        owner = directory.lstat()
    except OSError as error:
        raise ClusterError(
            f"cannot create the directory {directory} ({error.strerror}): set TMPDIR to a writable directory"
        ) from error
    if directory.is_symlink() or owner.st_uid != os.getuid() or owner.st_mode & 0o077:
        raise ClusterError(
            f"the directory {directory} is not private to this user, so it is not used: remove it, or set TMPDIR"
        )
    return directory


def current_directory() -> str:
    """Return the command's working directory, or an empty string if that directory has been deleted."""
    try:
        return str(Path.cwd())
    except OSError:
        return ""


@dataclass
class ClusterRecord:
    """The information needed to clean up after one cluster. Call `save` to write changes to disk."""

    name: str
    kind: str
    owner: ProcessId | None
    """The harness process that owns the cluster, or None for a cluster that was left running on purpose."""
    children: dict[str, ProcessId] = field(default_factory=dict)
    """The processes of the cluster, by name (such as `n1` or `proxy`)."""
    facts: dict[str, Any] = field(default_factory=dict)
    """Additional JSON values that later commands need in order to use or clean up this kind of cluster."""
    _writing: threading.Lock = field(default_factory=threading.Lock, repr=False, compare=False)

    @classmethod
    def begin(cls, kind: str, **facts: Any) -> ClusterRecord:
        """Write the record of a cluster that this process is about to start."""
        facts |= {"folder": current_directory(), LOGS: logs_of_run.get()}
        record = cls(f"{kind}-{os.getpid()}-{secrets.token_hex(4)}", kind, identify(os.getpid()), facts=facts)
        record.save()
        return record

    @property
    def traits(self) -> ClusterKind:
        """The capabilities of this kind of cluster, such as whether it needs Docker. A kind that this version of
        Rashomon does not know gets the defaults.
        """
        return CLUSTER_KINDS.get(self.kind, ClusterKind())

    @property
    def cluster_name(self) -> str:
        """The cluster's name for users. The containers of a Compose project are managed like local processes."""
        return "docker" if "compose_project" in self.facts else self.kind

    @property
    def folder(self) -> str:
        """The working directory of the command that started the cluster. Empty if it is unknown."""
        return str(self.facts.get("folder", ""))

    @property
    def is_from_here(self) -> bool:
        """Whether the cluster was started in the current directory."""
        return self.folder == current_directory()

    @property
    def title(self) -> str:
        """The name of the cluster's system in messages."""
        return str(self.facts.get("title") or Path(self.facts.get("system", "a cluster")).name)

    @property
    def controller(self) -> ProcessId | None:
        """The process that holds the faults of `rashomon fault` (see `controller_client.py`). It may have exited."""
        return ProcessId(*self.facts[CONTROLLER]) if self.facts.get(CONTROLLER) else None

    @property
    def is_alive(self) -> bool:
        """Whether any process of the cluster is still running."""
        return any(map(is_alive, self.children.values()))

    @property
    def path(self) -> Path:
        return _subdirectory("records") / f"{self.name}.json"

    @property
    def data(self) -> Path:
        """The directory for the cluster's files. It is removed together with the record."""
        return _subdirectory("data") / self.name

    @property
    def memory(self) -> Path:
        """The path of the cluster's in-memory directory under /dev/shm. `data` may be a symbolic link to it."""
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
                f"cannot write in {self.path.parent} ({error.strerror}): free some space, or set TMPDIR to another directory"
            ) from error

    def remove_data(self) -> None:
        shutil.rmtree(self.memory, ignore_errors=True)
        if self.data.is_symlink():
            self.data.unlink(missing_ok=True)
        else:
            _remove_tree(self.data)

    def remove(self) -> None:
        """Remove the cluster's files and the record itself."""
        self.remove_data()
        self.path.unlink(missing_ok=True)

    @property
    def mark(self) -> dict[str, str]:
        """The environment variable, as a mapping of its name to its value, that marks every process of the cluster.
        Child processes inherit it, so processes that the replicas start can be found too.
        """
        return {_MARK: self.name}

    def stop_children(self) -> int:
        """Kill all remaining processes of the cluster, including paused processes. Returns the number of processes killed."""
        killed = set[ProcessId]()
        deadline = time.monotonic() + _STOP_SECONDS
        # The controller goes first, because it could restart a process or write the record again.
        controller = self.controller
        while controller and controller.pid != os.getpid() and kill(controller) and time.monotonic() < deadline:
            time.sleep(0.01)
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
        """Read a record from a file. Raises `ValueError`, `KeyError` or `TypeError` if the file is not a valid record."""
        value = json.loads(path.read_text("utf-8"))
        owner = ProcessId(*value["owner"]) if value["owner"] else None
        children = {name: ProcessId(*process) for name, process in value["children"].items()}
        return cls(path.stem, str(value["kind"]), owner, children, dict(value["facts"]))


def _remove_tree(directory: Path) -> None:
    """Remove a directory, also if a replica has write-protected some of its subdirectories."""
    shutil.rmtree(directory, ignore_errors=True)
    for parent, names, _ in os.walk(directory):
        for path in (Path(parent, name) for name in names):
            with suppress(OSError):
                if not path.is_symlink():
                    path.chmod(0o700)
    shutil.rmtree(directory, ignore_errors=True)


def record_files() -> list[Path]:
    """Return the files of all records, including unreadable ones."""
    return list(_subdirectory("records").glob("*.json"))


def records() -> Iterator[ClusterRecord]:
    """Yield all readable records."""
    for path in sorted(record_files()):
        with suppress(OSError, ValueError, KeyError, TypeError):
            yield ClusterRecord.load(path)


def find_detached(kind: str) -> ClusterRecord | None:
    """Return the record of a detached cluster of this kind, or None. A cluster of the current directory is preferred."""
    detached = [record for record in records() if record.kind == kind and record.owner is None]
    return min(detached, key=lambda record: not record.is_from_here, default=None)


def try_lock(name: str) -> IO[str] | None:
    """Acquire the named lock, or return None if another process of this user holds it.

    The lock is released when the returned file is closed, or when this process exits.
    """
    lock = (state_directory() / f"{name}.lock").open("w")
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        lock.close()
        return None
    return lock


@contextmanager
def waiting_lock(name: str, activity: str, timeout_seconds: float) -> Iterator[None]:
    """Hold the named lock within the block, and wait for it if necessary. `activity` describes the block in an error."""
    if (lock := wait_until(lambda: try_lock(name), timeout_seconds)) is None:
        raise ClusterError(
            f"another rashomon command has been {activity} for {timeout_seconds:.0f} s: wait for it, or stop it"
        )
    with lock:
        yield


def _subdirectory(name: str) -> Path:
    directory = state_directory() / name
    directory.mkdir(exist_ok=True)
    return directory

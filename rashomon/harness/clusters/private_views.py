"""Gives programs a private view of this machine's files, which `clusters/executables/private_files.py` mounts.

Each start line has its own view, because its data may be anywhere. Scripts and clients otherwise share one view for the
whole cluster (`clusters/networks/namespaces.py`): their data belongs in the cluster's directory, and a file elsewhere may
be meant for all of them, as that of an embedded database is. An overlay also hides the sockets that have a path, because a
connection needs the socket's own inode.
"""

from __future__ import annotations

import json
import os
import secrets
import shutil
import stat
import subprocess
import tempfile
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.disks.files import cache_directories
from rashomon.harness.clusters.executables import executable_command
from rashomon.harness.clusters.executables.private_files import COVERED, can_rename_directories, copy_permissions
from rashomon.harness.systems.death import last_line

STEPS = "shared"
"""The directory with the changes of the set-up's steps. It is `Place.shared`."""
_WRITTEN_DIRECTORIES = ("/tmp", "/var/tmp", "/var/lib", "/run/lock")
"""The directories that stay writable even if they contain mounts, as `/var/lib` does on a machine with Docker."""


_MAX_DIRECTORIES = 500
"""The number of directories to examine, nearest to the project first."""


class PrivateViews(NamedTuple):
    """The views of one cluster."""

    cluster: Path
    project: Path
    data_paths: Sequence[str]
    """The paths that every view lacks at first, relative to `project`."""

    def new_view(self, name: str) -> dict[str, Any]:
        """Return a view whose changes go to the cluster's subdirectory `name`. If that is empty, it first gets the changes
        of the steps. Raises `ClusterError`.
        """
        cluster = self.cluster.resolve()
        changes = cluster / name
        work = cluster / "overlays" / secrets.token_hex(8)
        try:
            work.mkdir(parents=True)
            changes.mkdir(exist_ok=True)
            if not any(changes.iterdir()):
                self._initialize(changes, work)
        except OSError as error:
            raise ClusterError(f"cannot prepare the private files of {name}: {error}") from error
        return {
            "changes": str(changes),
            "cluster": str(cluster),
            "work": str(work),
            "project": str(self.project),
            "needed": list(map(str, self._needed_directories())),
            "data": list(map(str, self.hidden_paths())),
            "caches": list(map(str, cache_directories())),
        }

    def copy_changes(self, name: str, new_name: str) -> None:
        """Copy the changes of a view for another view. Raises `ClusterError`."""
        try:
            _copy_layer(self.cluster / name, self.cluster / new_name)
        except OSError as error:
            raise ClusterError(f"cannot copy the private files of {name}: {error}") from error

    def hidden_paths(self) -> list[Path]:
        """Return the real locations of the data paths, with parents before their children."""
        return sorted((self.project / os.path.expanduser(name)).resolve() for name in self.data_paths)  # noqa: PTH111

    def covered_directories(self) -> set[Path]:
        """Return the real directories that got an overlay. Each has a copy among the changes, even if nothing has changed."""
        lists = self.cluster.glob(f"overlays/*/{COVERED}")
        return {Path(os.fsdecode(name)) for file in lists for name in file.read_bytes().split(b"\0")}

    def _initialize(self, changes: Path, work: Path) -> None:
        steps = changes.with_name(STEPS)
        if steps.exists() and any(steps.iterdir()):
            _copy_layer(steps, changes)
            return
        # Without root, the kernel cannot copy up a directory that belongs to another user.
        for directory in self._needed_directories():
            _mirror(directory, changes)
        for path in self.hidden_paths():
            self._hide(path, changes)
        if not can_rename_directories(work):
            for directory in empty_directories(self.project, self.hidden_paths(), spared=self.cluster.resolve()):
                self._detach(directory, changes)

    def _detach(self, directory: Path, changes: Path) -> None:
        """Copy a real directory, and cut the copy off from the original. Even without root, it can then be renamed."""
        hidden = self.hidden_paths()
        copy = changes / directory.relative_to("/")
        _mirror(directory, changes)
        try:
            os.setxattr(copy, "user.overlay.opaque", b"y")
        except OSError:  # the file system has no such attributes
            return
        for whiteout in list(filter(Path.is_char_device, copy.rglob("*"))):
            whiteout.unlink()  # it would become visible

        def hidden_names(parent: str, names: list[str]) -> list[str]:
            return [name for name in names if Path(parent, name) in hidden]

        shutil.copytree(directory, copy, ignore=hidden_names, dirs_exist_ok=True)

    def _hide(self, path: Path, changes: Path) -> None:
        """Hide a path, also if it does not exist, since the owner's own cluster may create it during the run."""
        is_needed = any(directory.is_relative_to(path) for directory in (self.cluster, *self._needed_directories()))
        if is_needed or path.is_mount() or path.parent == Path("/"):
            raise ClusterError(f"cannot hide {path}: list the files or subdirectories in it under `data_paths`")
        whiteout = changes / path.relative_to("/")
        if path.parent.is_dir() and not any(entry.is_char_device() for entry in (whiteout, *whiteout.parents)):
            _mirror(path.parent, changes)
            os.mknod(whiteout, stat.S_IFCHR, 0)

    def _needed_directories(self) -> list[Path]:
        names = [str(self.project), os.path.expanduser("~"), tempfile.gettempdir(), *_WRITTEN_DIRECTORIES]  # noqa: PTH111
        names += filter(None, [os.environ.get("XDG_RUNTIME_DIR")])
        return [Path(name).resolve() for name in names if os.path.isdir(name)]  # noqa: PTH112 (it never raises)


@contextmanager
def with_private_files(command: Sequence[str], project: Path) -> Iterator[list[str]]:
    """Yield the command line that runs a command outside any cluster, and discards its changes. Raises `ClusterError`."""
    with tempfile.TemporaryDirectory(prefix="rashomon-view-") as directory:
        view = PrivateViews(Path(directory), project, data_paths=()).new_view("changes") | {"in_memory": True}
        yield [*executable_command("private_files"), json.dumps(view), *command]


def _copy_layer(source: Path, target: Path) -> None:
    copy = subprocess.run(["cp", "-a", "--reflink=auto", f"{source}/.", target], capture_output=True, check=False)
    if copy.returncode:
        raise OSError(last_line(copy.stderr.decode(errors="replace")))


def _mirror(directory: Path, changes: Path) -> None:
    """Create a real directory and its parents below `changes`, with their owners and permissions."""
    for real in reversed([directory, *directory.parents]):
        if not (copy := changes / real.relative_to("/")).exists():
            copy.mkdir()
            copy_permissions(real, copy)


# Finds the directories that a project provides for data, and that contain only placeholders such as `.gitkeep`.


def empty_directories(project: Path, hidden: Collection[Path], spared: Path) -> Iterator[Path]:
    """Yield the outermost directories of a project that have only placeholders and `hidden` paths, except for `spared`."""
    pending = [project]
    for parent in islice(pending, _MAX_DIRECTORIES):  # the list grows
        for directory in _entries(parent):
            if directory.name.startswith(".git") or directory in hidden or directory == spared:
                continue
            if not _is_own_directory(directory):
                continue
            if not spared.is_relative_to(directory) and _is_empty(directory, hidden):
                yield directory
            else:
                pending.append(directory)


def is_untouched_placeholder(copy: Path, real: Path) -> bool:
    """Return whether an entry of a view is the unchanged copy of a placeholder."""
    return _is_placeholder(real) and copy.is_file() and copy.lstat().st_mtime_ns == real.lstat().st_mtime_ns


def _is_empty(directory: Path, hidden: Collection[Path]) -> bool:
    return all(
        entry in hidden or _is_placeholder(entry) or (_is_own_directory(entry) and _is_empty(entry, hidden))
        for entry in _entries(directory)
    )


def _is_placeholder(path: Path) -> bool:
    if path.is_symlink() or not path.is_file() or not os.access(path, os.R_OK):
        return False
    return path.name == ".gitignore" or not path.stat().st_size


def _is_own_directory(path: Path) -> bool:
    if path.is_symlink() or not path.is_dir():
        return False
    return os.access(path, os.R_OK | os.W_OK | os.X_OK) and not path.is_mount()


def _entries(directory: Path) -> list[Path]:
    try:
        return sorted(directory.iterdir())
    except OSError:
        return []

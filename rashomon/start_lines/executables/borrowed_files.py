"""Lets a step of the start lines and the running replicas see each other's changes, although each has a private view.

    pull    Each file that a replica has written becomes a hard link in the step's view, so both use the same file. Sockets and
            locked files are mounted instead, because they work only through the replica's own overlay.
    push    Each other change of the step is copied to the view of every replica.

A view's *layer* is the directory that receives its changes; see `private_files.py`. Every replica's layer begins as a copy
of the steps' layer, and gets all later changes of steps. Whatever differs between the two is therefore the replica's own.

`neighbors.py` imports this file inside the step's view, so it uses only the standard library.
"""

from __future__ import annotations

import ctypes
import json
import os
import secrets
import shutil
import stat
from collections.abc import Collection, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import NamedTuple

_OPEN_TREE, _MOVE_MOUNT, _AT_FDCWD, _OPEN_TREE_CLONE, _MOVE_MOUNT_F_EMPTY_PATH, _MNT_DETACH = 428, 429, -100, 1, 4, 2
_ORIGIN = "trusted.overlay.origin"
"""The attribute that links a changed copy to its real file. An overlay takes all files with the same origin for one file."""

_libc = ctypes.CDLL(None, use_errno=True)


class ReplicaView(NamedTuple):
    layer: str
    root: int
    """A descriptor of the view's root directory."""
    mounts: int
    """A descriptor of its mount namespace."""
    locked_paths: Sequence[str]
    is_listening: bool


class EntryVersion(NamedTuple):
    """The state of an entry of a layer. Copies have the same version."""

    mode: int
    owner: int = 0
    group: int = 0
    size: int = 0
    modified_ns: int = 0


_WHITEOUT = EntryVersion(stat.S_IFCHR)
"""The entry with which an overlay hides a real file."""


def _scan(layer: str) -> dict[str, tuple[EntryVersion, int]]:
    """Return the version and the inode of each entry, by the path at which programs see it. Parents come first."""
    entries = {}
    directories = [""]
    for directory in directories:  # the list grows
        with suppress(OSError), os.scandir(layer + directory) as listing:
            for entry in listing:
                if entry.name.startswith("hsperfdata_"):  # Java would inspect the processes of other replicas
                    continue
                try:
                    status = entry.stat(follow_symlinks=False)
                except FileNotFoundError:
                    continue
                path = f"{directory}/{entry.name}"
                entries[path] = _version_of(status), status.st_ino
                if stat.S_ISDIR(status.st_mode):
                    directories.append(path)
    return entries


def _version_of(status: os.stat_result) -> EntryVersion:
    if stat.S_ISCHR(status.st_mode):
        return _WHITEOUT
    if stat.S_ISDIR(status.st_mode):
        return EntryVersion(status.st_mode, status.st_uid, status.st_gid)
    return EntryVersion(status.st_mode, status.st_uid, status.st_gid, status.st_size, status.st_mtime_ns)


class BorrowedFiles:
    """The exchange for one step. `notes` is a directory of the cluster that all steps share."""

    def __init__(self, layer: str, replicas: Sequence[ReplicaView], notes: Path) -> None:
        self.inode_by_path: dict[str, int] = {}
        """The files of replicas that are linked into the step's view."""
        self.owner_by_path: dict[str, str] = {}
        """The replica of each file that has been linked."""
        self.mounted: set[str] = set()
        self._layer = layer
        self._replicas = replicas
        self._notes = notes
        self._common = {path: version for path, (version, _) in _scan(layer).items()}
        """The entries that the steps have given to all replicas."""
        self.has_used_directory = False
        """Whether the step has written to a directory that a replica has created."""
        self._directories: set[str] = set()
        """The directories of replicas that were created in the step's view."""
        self._originals: dict[str, Path | None] = {}
        """For each path that a pull has changed, the file that the step's layer had there."""
        self._sender_by_copy: dict[tuple[str, EntryVersion], str] = {}
        """The layer from which each copy was pushed. In a trial, that may have turned out to be a replica's."""
        with suppress(FileNotFoundError):
            records = map(json.loads, (notes / "pushed").read_text("ascii").splitlines())
            self._sender_by_copy = {(path, EntryVersion(*version)): sender for sender, path, version in records}

    def pull(self) -> None:
        """Show the current files of the replicas in the step's view."""
        wanted: dict[str, tuple[ReplicaView, EntryVersion, int]] = {}
        removed: set[str] = set()
        for replica in self._replicas:
            entries = _scan(replica.layer)
            removed |= self._common.keys() - entries.keys()
            for path, (version, inode) in entries.items():
                if version in (self._common.get(path), _WHITEOUT):
                    continue
                if (
                    stat.S_ISDIR(version.mode)
                    or self._sender_by_copy.get((path, version), replica.layer) == replica.layer
                ):
                    wanted[path] = replica, version, inode
        removed = {path for path in removed - self._originals.keys() if stat.S_ISREG(self._common[path].mode)}
        for path in (removed | self.inode_by_path.keys()) - wanted.keys():
            self._set_aside(path)
            self.inode_by_path.pop(path, None)
            with suppress(OSError):
                Path(path).unlink()
        for path, (replica, version, inode) in wanted.items():
            with suppress(OSError):  # the replica has just removed it
                if stat.S_ISDIR(version.mode):
                    self._borrow_directory(path, version)
                elif self.inode_by_path.get(path) != inode:
                    self._borrow_file(path, replica, version, inode)

    def owner_of(self, path: str) -> tuple[str, str] | None:
        """Return the replica to which a file of the step belongs, and its path there, even after a link or a rename."""
        with suppress(OSError):
            inode = Path(self._layer + path).lstat().st_ino
            for original, borrowed_inode in self.inode_by_path.items():
                if borrowed_inode == inode:
                    return self.owner_by_path[original], original
        return None

    def _borrow_directory(self, path: str, version: EntryVersion) -> None:
        if path not in self._directories and not os.path.lexists(path):
            Path(path).mkdir()
            self._directories.add(path)
            _set_permissions(path, version)

    def _borrow_file(self, path: str, replica: ReplicaView, version: EntryVersion, inode: int) -> None:
        self._set_aside(path)
        self._link(Path(replica.layer + path), path)
        self.inode_by_path[path] = inode
        self.owner_by_path[path] = Path(replica.layer).name
        if path in replica.locked_paths or (stat.S_ISSOCK(version.mode) and replica.is_listening):
            _mount_from(replica.mounts, path)
            self.mounted.add(path)

    def _set_aside(self, path: str) -> None:
        """Prepare a path for its replacement."""
        if path in self.mounted:
            _libc.umount2(os.fsencode(path), _MNT_DETACH)
            self.mounted.remove(path)
        if path not in self._originals:
            original = self._notes / secrets.token_hex(8)
            try:
                os.link(self._layer + path, original, follow_symlinks=False)
                self._originals[path] = original
            except OSError:
                self._originals[path] = None

    def _link(self, source: Path, path: str) -> None:
        """Give a file a second name in the step's view. The overlay has cached `path`, so it has to do the last step itself."""
        os.utime(Path(path).parent)  # copies the directory to the layer
        temporary = Path(path).with_name(f".rashomon-{secrets.token_hex(8)}")
        link = Path(f"{self._layer}{temporary}")
        os.link(source, link, follow_symlinks=False)
        with ExitStack() as stack:
            stack.callback(link.unlink, missing_ok=True)
            inode = link.lstat().st_ino
            with suppress(OSError):  # most files have no origin
                origin = os.getxattr(link, _ORIGIN, follow_symlinks=False)
                file = os.open(link, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
                stack.callback(os.close, file)
                os.removexattr(file, _ORIGIN)
                stack.callback(os.setxattr, file, _ORIGIN, origin)
            temporary.replace(path)
        if Path(self._layer + path).lstat().st_ino != inode:  # the overlay has seen an origin, and has done nothing
            raise FileExistsError(path)

    def push(self) -> list[str]:
        """Copy the step's own changes to the replicas. Returns the copies of files, as paths of this process."""
        entries = _scan(self._layer)
        changed = {
            path
            for path, (version, inode) in entries.items()
            if version not in (self._common.get(path), _WHITEOUT) and self.inode_by_path.get(path) != inode
        } - self._directories
        if used := {str(parent) for path in changed for parent in Path(path).parents} & self._directories:
            changed |= used
            self.has_used_directory = True
        copies = []
        for path in sorted(changed):
            version, _ = entries[path]
            with suppress(FileNotFoundError):  # the step has just removed it
                for target in self._in_replicas(path):
                    _copy(self._layer + path, target, version)
                    copies += [target] if stat.S_ISREG(version.mode) else []
                self._record(path, version)
        present = {path for path, (version, _) in entries.items() if version != _WHITEOUT}
        for path in self._shown_paths(entries) - present:
            for target in self._in_replicas(path):
                shutil.rmtree(target, ignore_errors=True)
                with suppress(OSError):
                    Path(target).unlink()
            self._record(path, _WHITEOUT if path in entries else None)
        return copies

    def _shown_paths(self, paths_in_layer: Collection[str]) -> set[str]:
        """Return the paths that the step sees, unless it has removed them."""
        hidden = {path for path, version in self._common.items() if version == _WHITEOUT} | self._originals.keys()
        return {*self._common, *paths_in_layer} - hidden | self.inode_by_path.keys() | self._directories

    def _in_replicas(self, path: str) -> list[str]:
        return [f"/proc/self/fd/{replica.root}{path}" for replica in self._replicas]

    def _record(self, path: str, version: EntryVersion | None) -> None:
        """Note that a path now has the step's own version everywhere."""
        self.inode_by_path.pop(path, None)
        self._originals.pop(path, None)
        self._directories.discard(path)
        self._common.pop(path, None)
        if version:
            self._common[path] = version
            with (self._notes / "pushed").open("a", encoding="ascii") as pushed:
                print(json.dumps([self._layer, path, version]), file=pushed)

    def give_back(self) -> None:
        """Leave only the step's own changes in its layer, with which later replicas begin."""
        for path, original in self._originals.items():
            self._set_aside(path)
            with suppress(OSError):
                if original and original.is_char_device():
                    original.replace(self._layer + path)
                elif original:
                    self._link(original, path)
                else:
                    Path(path).unlink()
                    Path(self._layer + path).unlink()  # the whiteout that now hides a real file
        for directory in sorted(self._directories, reverse=True):
            with suppress(OSError):  # the step has a file there
                Path(directory).rmdir()


def _copy(source: str, target: str, version: EntryVersion) -> None:
    """Copy an entry, so that the copy has exactly this version. Otherwise it would look like a change by the replica."""
    if stat.S_ISDIR(version.mode):
        Path(target).mkdir(exist_ok=True)
    elif stat.S_ISREG(version.mode) and not Path(target).is_symlink():
        shutil.copyfile(source, target)  # in place, since a server may have it open
        os.truncate(target, version.size)  # the step may still be writing
    else:
        Path(target).unlink(missing_ok=True)
        if stat.S_ISREG(version.mode) or stat.S_ISLNK(version.mode):
            shutil.copyfile(source, target, follow_symlinks=False)
        else:
            os.mknod(target, version.mode)
    if not stat.S_ISDIR(version.mode):
        os.utime(target, ns=(version.modified_ns, version.modified_ns), follow_symlinks=False)
    _set_permissions(target, version)


def _set_permissions(path: str, version: EntryVersion) -> None:
    with suppress(OSError):  # without root, a real directory may belong to another user
        os.chown(path, version.owner, version.group, follow_symlinks=False)
        if not stat.S_ISLNK(version.mode):
            Path(path).chmod(stat.S_IMODE(version.mode))


def _mount_from(namespace: int, path: str) -> None:
    """Mount a file of another mount namespace at the same path in this one. The current directory becomes `/`."""
    with Path("/proc/self/ns/mnt").open("rb") as own_namespace:
        _libc.setns(namespace, 0)
        mount = _libc.syscall(_OPEN_TREE, _AT_FDCWD, os.fsencode(path), _OPEN_TREE_CLONE)
        _libc.setns(own_namespace.fileno(), 0)
    if mount < 0:
        raise FileNotFoundError(path)
    _libc.syscall(_MOVE_MOUNT, mount, b"", _AT_FDCWD, os.fsencode(path), _MOVE_MOUNT_F_EMPTY_PATH)
    os.close(mount)

"""The checkpoints of the files in volumes. Symbolic links are never followed, and each content is stored once.

A program that keeps a file open for writing also has its state in memory, so restoring the file would corrupt that state. Such
files are left out, usually with their directory.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import re
import shutil
import stat
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from rashomon.flows.checkpoints.store import INITIAL, CheckpointStore, MappingVersions, RestoreError

SQLITE_HEADER = b"SQLite format 3\0"
SQLITE = "an SQLite database"
_MAX_FILES = 100_000
_MAX_GIGABYTES = 2
_OPEN_SECONDS = 1.0
"""A file that is closed within this time was merely being written."""
_CLOCK_TICK_NS = 20_000_000
"""Two writes within this time can give a file the same timestamps."""
_PACKAGES = ("node_modules", "site-packages")
_STANDALONE = re.compile(r"(?!\d+\.log$).*(log|\.(out|err|txt|jsonl|pid|lock))")
"""The names of open files that do not belong together with their neighbors. `000001.log` is part of a LevelDB."""
_KEPT_OPEN = "the application keeps files open there"


class _FileVersion(NamedTuple):
    mode: int
    user: int
    group: int
    content: str = ""
    """The hash of a regular file, or the target of a link."""
    modified_ns: int = 0


class FileStore(CheckpointStore):
    """Directories and single files. `names_by_root` has their names in messages, and the directory `contents` gets the copies.

    The process must ignore SIGIO (see `_is_open_for_writing`). After an `OSError`, a call can be repeated.
    """

    def __init__(self, names_by_root: Mapping[str, str], contents: str) -> None:
        super().__init__()
        self._names_by_root = names_by_root
        self._contents = Path(contents)
        self._contents.mkdir(exist_ok=True)
        self._versions = MappingVersions[str, _FileVersion]()
        self._cache: dict[str, tuple[tuple[int, ...], _FileVersion]] = {}
        self._skipped: set[str] = set()
        """The paths that are left out, with everything below them."""
        self._shallow: set[str] = set()
        """The roots of which only the subdirectories are restored."""

    def save(self, number: int) -> list[str]:
        if number == INITIAL:
            self._skip_large_roots()
        changed = set()
        for path, (old, new) in self._versions.add(number, self._scan(keeps_contents=True)).items():
            is_touched = old and new and old._replace(modified_ns=new.modified_ns) == new
            if (version := new or old) and not is_touched and not self._is_skipped(path, version):
                changed.add(self._names_by_root[self._root_of(path)])
        return sorted(changed)

    def restore(self, number: int) -> None:
        self._versions.move_to(number)
        wanted = self._versions.current
        present = self._scan(keeps_contents=False)
        differing = sorted(
            {path for path, version in wanted.items() ^ present.items() if not self._is_skipped(path, version)}
        )
        for path in reversed(differing):
            if path in present and (path not in wanted or stat.S_IFMT(wanted[path].mode ^ present[path].mode)):
                if not stat.S_ISDIR(present.pop(path).mode):
                    Path(path).unlink()
                elif path in wanted or not any(skipped.startswith(f"{path}/") for skipped in self._skipped):
                    shutil.rmtree(path)
        for path in differing:
            if path in wanted:
                self._write(Path(path), wanted[path], present.get(path))

    def reset(self) -> None:
        self._versions.reset()
        self.restore(INITIAL)

    def _write(self, path: Path, wanted: _FileVersion, present: _FileVersion | None) -> None:
        if stat.S_ISDIR(wanted.mode):
            if present is None:
                path.mkdir()
            _set_attributes(path, wanted)
        elif str(path) in self._names_by_root:  # a mounted file cannot be replaced
            shutil.copyfile(self._contents / wanted.content, path)
            _set_attributes(path, wanted)
        else:  # readers never see a partial file, and other hard links keep their content
            new = path.with_name(".rashomon-restored")
            new.unlink(missing_ok=True)
            if stat.S_ISLNK(wanted.mode):
                new.symlink_to(wanted.content)
            else:
                shutil.copyfile(self._contents / wanted.content, new)
            _set_attributes(new, wanted)
            new.replace(path)

    def _walk(self, root: str) -> Iterator[tuple[str, os.stat_result]]:
        pending = [root]
        while pending:
            if (path := pending.pop()) in self._skipped:
                continue
            parent, _, name = path.rpartition("/")
            try:
                status = os.lstat(path)
                if not stat.S_ISDIR(status.st_mode):
                    if parent not in self._shallow and (stat.S_ISREG(status.st_mode) or stat.S_ISLNK(status.st_mode)):
                        yield path, status
                elif name in _PACKAGES:
                    self._skip(path, "installed packages")
                elif name != "__pycache__":
                    with os.scandir(path) as entries:
                        pending += [entry.path for entry in entries]
                    yield path, status
            except FileNotFoundError:  # the application has just removed it
                continue

    def _scan(self, keeps_contents: bool) -> dict[str, _FileVersion]:
        """Return the present files. Only those that have changed since the last scan are read."""
        deadline = None
        while True:
            found = {}
            opened = []
            for root in self._names_by_root:
                for path, status in self._walk(root):
                    with suppress(FileNotFoundError):
                        if version := self._version_of(path, status, keeps_contents):
                            found[path] = version
                        elif path not in self._skipped:
                            opened.append(path)
            if not opened:
                return found
            deadline = deadline or time.monotonic() + _OPEN_SECONDS
            if time.monotonic() < deadline:
                time.sleep(0.01)
            else:
                for path in opened:
                    self._skip_open_file(Path(path))
                deadline = None

    def _version_of(self, path: str, status: os.stat_result, keeps_contents: bool) -> _FileVersion | None:
        """Return the version of a file, or None if the file is open for writing or an SQLite database."""
        signature = status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns
        if (cached := self._cache.get(path)) and cached[0] == signature:
            return cached[1]
        is_cacheable = time.time_ns() - status.st_ctime_ns > _CLOCK_TICK_NS
        version = _FileVersion(status.st_mode, status.st_uid, status.st_gid)
        if stat.S_ISLNK(status.st_mode):
            version = version._replace(content=os.readlink(path))  # noqa: PTH115 (a `Path` would normalize the target)
        elif stat.S_ISREG(status.st_mode):
            with os.fdopen(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
                is_open = _is_open_for_writing(file.fileno(), status.st_uid)
                # Tools leave databases such as `.coverage` in a source tree. They matter only once they are used.
                if file.read(len(SQLITE_HEADER)) == SQLITE_HEADER and (
                    is_open or "/." not in path or self._versions.current
                ):
                    self.unrestored[self._name_of(path)] = SQLITE
                    self._skipped |= {path + suffix for suffix in ("", "-wal", "-shm", "-journal")}
                    return None
                if is_open:
                    return None
                file.seek(0)
                digest = hashlib.file_digest(file, "sha256").hexdigest()
                if keeps_contents and not (self._contents / digest).exists():
                    file.seek(0)
                    with (self._contents / "new").open("w+b") as copy:
                        shutil.copyfileobj(file, copy)
                        copy.seek(0)
                        digest = hashlib.file_digest(copy, "sha256").hexdigest()  # the file may have changed
                    (self._contents / "new").replace(self._contents / digest)
            is_cacheable &= (self._contents / digest).exists()
            version = version._replace(content=digest, modified_ns=status.st_mtime_ns)
        if is_cacheable:
            self._cache[path] = signature, version
        return version

    def _skip_open_file(self, file: Path) -> None:
        directory = str(file.parent)
        is_at_top = directory in self._names_by_root
        has_other_data = is_at_top or any(path.is_dir() for path in file.parent.iterdir())
        if str(file) in self._names_by_root or (has_other_data and _STANDALONE.fullmatch(file.name)):
            self._skip(str(file), _KEPT_OPEN)
        elif is_at_top:
            self._shallow.add(directory)
            self.left_out[f"the files directly in {self._name_of(directory)}"] = _KEPT_OPEN
        else:
            self._skip(directory, _KEPT_OPEN)

    def _skip_large_roots(self) -> None:
        for root, name in self._names_by_root.items():
            sizes = [status.st_size for _, status in self._walk(root)]
            if len(sizes) > _MAX_FILES or sum(sizes) > _MAX_GIGABYTES * 10**9:
                self._skipped.add(root)
                self.unrestored[name] = f"a volume with more than {_MAX_FILES:,} files or {_MAX_GIGABYTES} GB"

    def _skip(self, path: str, reason: str) -> None:
        self._skipped.add(path)
        self.left_out[self._name_of(path)] = reason

    def _is_skipped(self, path: str, version: _FileVersion) -> bool:
        if path.rpartition("/")[0] in self._shallow and not stat.S_ISDIR(version.mode):
            return True
        return any(f"{path}/".startswith(f"{skipped}/") for skipped in self._skipped)

    def _root_of(self, path: str) -> str:
        return next(root for root in self._names_by_root if f"{path}/".startswith(f"{root}/"))

    def _name_of(self, path: str) -> str:
        root = self._root_of(path)
        return self._names_by_root[root] + os.fsencode(path.removeprefix(root)).decode(errors="replace")


def _set_attributes(path: Path, version: _FileVersion) -> None:
    os.lchown(path, version.user, version.group)
    if not stat.S_ISLNK(version.mode):
        path.chmod(stat.S_IMODE(version.mode))
    if stat.S_ISREG(version.mode):
        os.utime(path, ns=(version.modified_ns, version.modified_ns))


def _is_open_for_writing(descriptor: int, owner: int) -> bool:
    """Return whether a process in any container has a file open for writing. Linux then denies a read lease.

    The file's owner needs no capability for a lease. A writer that arrives during the lease causes a SIGIO.
    """
    assert sys.platform == "linux"
    user = os.geteuid()
    os.seteuid(owner)
    try:
        fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_RDLCK)
        fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_UNLCK)
    except BlockingIOError:
        return True
    except OSError as error:
        raise RestoreError(
            f"open files cannot be detected, because the file system has no leases: {error.strerror}"
        ) from None
    finally:
        os.seteuid(user)
    return False

"""Flips bits in a file of a stopped replica, or truncates the file. Nothing outside the replica's directory is changed.

Databases preallocate their logs, so most of a file may be zeros that are never read. Bits are therefore flipped only in
bytes that are not zero, and a truncation counts from the last such byte.
"""

from __future__ import annotations

import os
import random
import stat
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from itertools import compress, count
from pathlib import Path

from rashomon.faults.cluster import ClusterError
from rashomon.faults.real_disks import DamagedFile, FileDamage
from rashomon.harness.file_content import data_chunks, regular_files

_MAX_LISTED = 5


def damage_file(directory: Path, damage: FileDamage, spared: Collection[str] = ()) -> DamagedFile:
    """Damage one matching file, and measure the result. `spared` names entries of `directory` that are never chosen.

    Raises `ClusterError` if no file can be chosen. May also raise `OSError`.
    """
    if directory.is_symlink():
        raise ClusterError("its directory has been replaced by a symbolic link, which is never followed")
    paths_by_name = {path.relative_to(directory): path for path in regular_files(directory)}
    links = (path.relative_to(directory) for path in directory.rglob("*") if path.is_symlink())
    return damage_one_of(paths_by_name, damage, spared, links)


def damage_one_of(
    paths_by_name: Mapping[Path, Path], damage: FileDamage, spared: Collection[str] = (), links: Iterable[Path] = ()
) -> DamagedFile:
    """Do the same for a replica with these files. `links` are its symbolic links, which an error message mentions."""
    rng = random.Random(damage.seed)
    candidates = _matching_names(paths_by_name, damage.pattern, spared, links)
    for name in rng.sample(candidates, len(candidates)):
        with _opened(path := paths_by_name[name]) as descriptor:
            if not (end := _end_of_data(descriptor)):
                continue
            size = os.fstat(descriptor).st_size
            flipped = []
            amount = min(end, damage.amount or rng.randint(1, end))
            if damage.kind == "truncate":
                os.ftruncate(descriptor, end - amount)
            else:
                flipped = _flip_bits(descriptor, amount, rng)
        return DamagedFile(_display_name(name), size, path.stat().st_size, flipped)
    raise ClusterError(f"the files that match {damage.pattern!r} contain no data yet: inject the fault later")


def _matching_names(
    paths_by_name: Mapping[Path, Path], pattern: str, spared: Collection[str], links: Iterable[Path]
) -> list[Path]:
    statuses = {name: path.lstat() for name, path in sorted(paths_by_name.items())}
    names_by_inode = Counter(status.st_ino for status in statuses.values())
    files = [path for path in statuses if path.parts[0] not in spared]
    matching = [path for path in files if path.match(pattern)]
    if inside := [path for path in matching if statuses[path].st_nlink == names_by_inode[statuses[path].st_ino]]:
        return inside
    if matching:
        name = _display_name(matching[0])
        raise ClusterError(f"{name} has a hard link outside the replica's directory: set `file` to another file")
    largest = sorted(files, key=lambda path: -statuses[path].st_size)[:_MAX_LISTED]
    examples = ", ".join(map(_display_name, largest))
    advice = f"set `file` to a file such as {examples}" if files else "keep the system's data in that directory"
    if link := next(iter(links), None):
        advice += f" (symbolic links such as {_display_name(link)} are never followed)"
    raise ClusterError(f"no file in its directory matches {pattern!r}: {advice}")


def _display_name(name: Path) -> str:
    return bytes(name).decode("utf-8", "replace")


@contextmanager
def _opened(path: Path) -> Iterator[int]:
    """Open a file for reading and writing, even if it is read-only."""
    mode = path.stat().st_mode
    path.chmod(mode | stat.S_IRUSR | stat.S_IWUSR)
    try:
        with os.fdopen(os.open(path, os.O_RDWR | os.O_NOFOLLOW), "r+b", buffering=0) as file:
            yield file.fileno()
    finally:
        path.chmod(mode)


def _end_of_data(descriptor: int) -> int:
    ends = (offset + length for offset, data in data_chunks(descriptor) if (length := len(data.rstrip(b"\0"))))
    return max(ends, default=0)


def _flip_bits(descriptor: int, bits: int, rng: random.Random) -> list[int]:
    """Flip one bit in each of up to `bits` bytes. Returns the offsets at which the file then reads differently."""
    chunks = [(offset, len(data), len(data) - data.count(0)) for offset, data in data_chunks(descriptor)]
    used_bytes = [used for _, _, used in chunks]
    bits_by_chunk = Counter(rng.sample(chunks, min(bits, sum(used_bytes)), counts=used_bytes))
    flipped = []
    for (start, length, _), chunk_bits in bits_by_chunk.items():
        data = os.pread(descriptor, length, start)
        for index in rng.sample(list(compress(count(), data)), chunk_bits):
            os.pwrite(descriptor, bytes([data[index] ^ (1 << rng.randrange(8))]), start + index)
            if os.pread(descriptor, 1, start + index)[0] != data[index]:
                flipped.append(start + index)
    return sorted(flipped)

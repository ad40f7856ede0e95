"""Compares the changes of a trial start with the real files, to find the data of the replicas."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from rashomon.harness.clusters.private_views import is_untouched_placeholder

_INSTALLED = ("/usr/bin", "/usr/lib", "/usr/libexec", "/usr/sbin")
_CACHE_MARKER = "CACHEDIR.TAG"
"""The file with which build tools such as Cargo mark their directories."""
_BYTECODE = "__pycache__"
"""Any Python program may write there, including the one with which Rashomon runs a step."""


@dataclass
class ChangedPaths:
    """The real paths that lines have changed in their private views."""

    created: set[Path] = field(default_factory=set)
    """The new files and directories whose parents exist. A hidden path counts as new."""
    modified: set[Path] = field(default_factory=set)
    """The existing files that a replica has changed or removed. They are usually data from an earlier start."""
    outputs: set[Path] = field(default_factory=set)
    """The files to which servers write their output, instead of the logs that Rashomon keeps."""

    @property
    def modified_data(self) -> list[Path]:
        """The modified files without installed ones, whose owner or mode a set-up script may set."""
        return [path for path in self.modified if not any(map(path.is_relative_to, _INSTALLED))]

    def add(self, changes: Path, steps: Path, hidden: Collection[Path]) -> None:
        """Add the changes of one view. Those of the steps do not count as modifications."""
        for copy, real in _compare(changes, Path("/"), hidden):
            if real in hidden or not os.path.lexists(real):
                if not copy.is_char_device():  # a whiteout
                    self.created.add(real)
            elif not os.path.lexists(steps / real.relative_to("/")) and not is_untouched_placeholder(copy, real):
                self.modified.add(real)


def _compare(copies: Path, directory: Path, hidden: Collection[Path]) -> Iterator[tuple[Path, Path]]:
    """Yield each entry of an upper layer with its real path, except for the directories that exist on both sides."""
    for copy in copies.iterdir():
        if copy.name == _BYTECODE:
            continue
        real = directory / copy.name
        if real in hidden or copy.is_symlink() or not (copy.is_dir() and real.is_dir()):
            yield copy, real
        elif not os.path.lexists(real / _CACHE_MARKER):
            yield from _compare(copy, real, hidden)


def base_of(path: Path, project: Path) -> Path | None:
    """Return the project or the temporary directory that contains a path, or None. Only such paths are ever hidden."""
    bases = [project, *(Path(name).resolve() for name in (tempfile.gettempdir(), "/tmp", "/var/tmp"))]
    return next((base for base in bases if base in path.parents), None)


def paths_to_hide(modified: Collection[Path], project: Path) -> Iterator[frozenset[Path]]:
    """Yield sets of paths that cover the modified files, from whole directories down to single files.

    The widest set comes first, because a replica may not start if only a part of its old data is missing.
    """
    chains = []
    for path in modified:
        if base := base_of(path, project):
            below_base = [parent for parent in reversed(path.parents) if base in parent.parents]
            chains.append([*(parent for parent in below_base if not project.is_relative_to(parent)), path])
    for depth in range(max(map(len, chains), default=0)):
        yield frozenset(chain[min(depth, len(chain) - 1)] for chain in chains)

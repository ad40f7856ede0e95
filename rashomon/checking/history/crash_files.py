"""Which written values the files of the killed replicas had. The `inject` event of a kill records this as `crash_files`.

The record has no content of any file. A value is identified by the index of the event that invoked its write, and a set of
values is a hexadecimal bit mask whose lowest bit stands for the index `first`.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple


class FileValues(NamedTuple):
    """A file that had changed since the workload began."""

    name: str
    """The name within the replica, or "" for all further files together."""
    is_log: bool
    """Whether the file looks like a log of messages, from which a store recovers nothing."""
    held: frozenset[int]
    """The values that the file had at the crash."""
    discarded: frozenset[int]
    """The values that a power loss then removed from the file."""


class ReplicaValues(NamedTuple):
    files: Sequence[FileValues]
    is_complete: bool
    """False if the files were too large to be searched completely."""
    has_all_places: bool
    """False if the replica may have written files elsewhere, which were not searched."""


@dataclass(frozen=True)
class CrashFiles:
    searched: frozenset[int]
    by_replica: Mapping[str, ReplicaValues]

    def replicas_with(self, write_index: int) -> set[str]:
        """Return the replicas that had the value of a write in any file at the crash."""
        return {name for name, file in self.files() if write_index in file.held}

    def replicas_keeping(self, write_index: int) -> set[str]:
        """Return the replicas that still had the value of a write in a data file after the crash."""
        return {name for name, file in self.files() if not file.is_log and write_index in file.held - file.discarded}

    def files(self) -> list[tuple[str, FileValues]]:
        """Return all files, each with the name of its replica."""
        return [(name, file) for name, replica in self.by_replica.items() for file in replica.files]

    def to_json(self) -> dict[str, Any]:
        first = min(self.searched, default=0)

        def mask(indexes: Collection[int]) -> str:
            return f"{sum(1 << index - first for index in indexes):x}"

        def of_file(file: FileValues) -> dict[str, Any]:
            return {**file._asdict(), "held": mask(file.held), "discarded": mask(file.discarded)}

        replicas = {
            name: {**replica._asdict(), "files": list(map(of_file, replica.files))}
            for name, replica in self.by_replica.items()
        }
        return {"first": first, "searched": mask(self.searched), "replicas": replicas}


def read_crash_files(recorded: Any) -> CrashFiles | None:
    """Return the `crash_files` of an event, or None if the record is missing or malformed."""

    def indexes(mask: str) -> frozenset[int]:
        bits = reversed(f"{int(mask, 16):b}")
        return frozenset(index for index, bit in enumerate(bits, recorded["first"]) if bit == "1")

    def of_replica(replica: Any) -> ReplicaValues:
        files = [
            FileValues(str(file["name"]), bool(file["is_log"]), indexes(file["held"]), indexes(file["discarded"]))
            for file in replica["files"]
        ]
        return ReplicaValues(files, bool(replica["is_complete"]), bool(replica["has_all_places"]))

    try:
        replicas = {name: of_replica(replica) for name, replica in recorded["replicas"].items()}
        return CrashFiles(indexes(recorded["searched"]), replicas)
    except (AttributeError, KeyError, TypeError, ValueError):
        return None

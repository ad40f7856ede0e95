"""Says what the replicas' files had of a missed write when the replicas were killed. See `checking/history/crash_files.py`.

A finding says that no file had the value, or that a file still had it, only if the search also finds the values that
survived the kill, or if no data file had changed. The search reads text, Base64, hexadecimal, zlib and binary integers,
in at most 8 MB for each replica. The history records which values were found, and nothing else of the files' contents.
A failed start is blamed on a power loss only if its error names a file that has lost data.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from pathlib import PurePosixPath

from rashomon.checking.history.crash_files import CrashFiles, FileValues
from rashomon.checking.history.faults import RecordedInjection, describe_undoing
from rashomon.common.text import list_first
from rashomon.harness.diagnosis.explanation.missing_update import name_replicas
from rashomon.harness.diagnosis.explanation.write_path import WritePath

_MIN_SURVIVORS = 2
_MAX_LISTED = 2


@dataclass(frozen=True)
class StoredValue:
    """The value of a missed write in the files of the replicas that one fault has killed."""

    path: WritePath
    fault: RecordedInjection
    files: CrashFiles

    @classmethod
    def at(cls, path: WritePath, fault: RecordedInjection | None) -> StoredValue | None:
        """Return None unless the files were searched for the value at this fault."""
        files = fault and fault.crash_files
        return cls(path, fault, files) if fault and files and path.missed.write.index in files.searched else None

    def is_discarded(self, replica: str) -> bool:
        """Return whether the power loss removed the value from all data files of a replica that had it."""
        holding = [file for node, file in self._holding() if node == replica and not file.is_log]
        return bool(holding) and all(map(self._is_discarded_from, holding))

    def describe_effect(self, replica: str) -> str:
        """Return how the power loss removed the value from a replica that `is_discarded` applies to."""
        holding = [PurePosixPath(file.name) for node, file in self._holding() if node == replica]
        for name, entry in self.fault.undone_entries(replica).items():
            if any(file.is_relative_to(name) for file in holding):
                return describe_undoing(entry)
        return "discarded its unsynced writes"

    def describe(self) -> str:
        """Return a sentence about the files that had the value, or "" if the search proves nothing."""
        tracer = self.path.missed.tracer
        data = [(node, file) for node, file in self._holding() if not file.is_log]
        keepers = self.path.keepers(self.path.read_end_ns)
        own = [(node, file) for node, file in data if node != self.path.origin or node in keepers]
        kept = [(node, file) for node, file in own if not self._is_discarded_from(file)]
        discarded = [(node, file) for node, file in own if self._is_discarded_from(file)]
        sentences = [f"The power loss discarded {tracer} from {_name_files(discarded)}."] if discarded else []
        survivors = self._survivors()
        if not survivors <= {index for _, file in self.files.files() for index in file.held}:
            return "".join(sentences)
        if kept:
            sentences.append(f"{tracer} was still in {_name_files(kept)} after the kill.")
        elif not data and self._can_prove_absence(len(survivors)):
            sentences.append(self._describe_absence())
        return " ".join(sentences)

    def _holding(self) -> list[tuple[str, FileValues]]:
        return [(node, file) for node, file in self.files.files() if self.path.missed.write.index in file.held]

    def _is_discarded_from(self, file: FileValues) -> bool:
        return self.path.missed.write.index in file.discarded

    def _survivors(self) -> set[int]:
        """Return the searched writes that were acknowledged before the kill, and whose values were read after it."""
        survivors = self.path.run.values.survivors(self.fault.begun_at, self.fault.began)
        return {write.index for write in survivors} & self.files.searched

    def _can_prove_absence(self, survivor_count: int) -> bool:
        """Either the search has shown that it recognizes this store's values, or no data file had changed at all."""
        if not all(replica.is_complete for replica in self.files.by_replica.values()):
            return False
        return survivor_count >= _MIN_SURVIVORS or all(file.is_log for _, file in self.files.files())

    def _describe_absence(self) -> str:
        replicas = self.files.by_replica
        nodes = "any replica" if replicas.keys() >= self.path.run.replicas else name_replicas(replicas)
        place = "of" if all(replica.has_all_places for replica in replicas.values()) else "in the directory of"
        exception = f", except for {_name_files(logs)}" if (logs := self._holding()) else ""
        return f"No file {place} {nodes} had {self.path.missed.tracer} at the kill{exception}."


def describe_stored_value(path: WritePath) -> str:
    """Describe the files at the first kill of a node with the write since the write was last seen, or return ""."""
    seen_ns = max([path.proved_ns, *(read.call_ns for read in path.earlier_reads)])
    timeline = path.timeline
    stops = filter(None, (timeline.restart(node, seen_ns, path.read_end_ns) for node in path.keepers(path.read_end_ns)))
    stop = min(stops, key=lambda stop: stop.time_ns, default=None)
    stored = stop and StoredValue.at(path, timeline.fault_of(stop))
    return stored.describe() if stored else ""


def _name_files(files: Collection[tuple[str, FileValues]]) -> str:
    """Return a phrase such as `data/journal on n1 and n2`."""
    nodes_by_name: dict[str, list[str]] = {}
    for node, file in files:
        nodes_by_name.setdefault(file.name or "another file", []).append(node)
    names = [f"{name} on {name_replicas(nodes)}" for name, nodes in nodes_by_name.items()]
    return list_first(names, _MAX_LISTED, "file")

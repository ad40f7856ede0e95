"""Decides from the surveys of the killed replicas whether a power loss reached the store's data.

Files are told apart by their content and their use, so a journal may be named `000003.log`. Every mapped
file may have data, except for known formats that are rebuilt at a start, such as SQLite's `-shm` file and
PostgreSQL's shared memory.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence

from rashomon.checking.history.crash_files import FileValues, ReplicaValues
from rashomon.checking.history.faults import PowerReach
from rashomon.harness.clusters.disks.survey import ReplicaSurvey, SurveyedFile
from rashomon.secrets.redact import redact

_MIN_WRITES = 5
"""Files without recognizable values have changed with the workload only if they were written this often, unlike a PID file."""
_MIN_DATA_BYTES = 128
"""Smaller files without several values are counters or metadata."""
_MAX_NUMBER_BYTES = 8
"""The size of a process ID and a newline."""
_MIN_QUOTED_SHARE = 0.8
"""The share of the values in an untracked log of messages that the data files must have too."""
_MAX_LISTED = 8


def power_reach(survey_by_replica: Mapping[str, ReplicaSurvey], has_tracers: bool) -> PowerReach:
    """`has_tracers` says whether the workload has written values that can be recognized."""
    data = {replica: _data_files(survey.files, has_tracers) for replica, survey in survey_by_replica.items()}
    records = (file for files in data.values() for file in files if file.kind in ("text", "binary"))
    stored = {tracer for file in records for tracer in file.held}
    untracked = {
        replica: _untracked_files(survey.files, stored, has_tracers) for replica, survey in survey_by_replica.items()
    }
    if any(untracked.values()):
        return PowerReach("untracked", _names(untracked))
    return PowerReach("reached", _names(data)) if any(data.values()) else PowerReach("no data")


def _is_log(file: SurveyedFile) -> bool:
    """A program that syncs a file with values or timestamps probably recovers from that file."""
    if file.kind == "messages":
        return not (file.is_synced and file.held)
    return file.kind == "timestamps" and not file.is_synced


def _data_files(files: Sequence[SurveyedFile], has_tracers: bool) -> list[SurveyedFile]:
    """Return the tracked files of one replica that changed with the writes."""
    changed = [file for file in files if file.is_tracked and file.writes and file.kind != "scratch"]
    changed = [file for file in changed if not _is_log(file)]
    with_values = [file for file in changed if file.held]
    if len({tracer for file in with_values for tracer in file.held}) > 1:
        return with_values
    # Text without values and syncs is probably a log in an unusual format.
    encoded = [file for file in changed if file.held or file.is_synced or file.kind == "binary"]
    size = sum(_MIN_DATA_BYTES if file.size is None else file.size for file in encoded)
    is_data = sum(file.writes for file in encoded) >= _MIN_WRITES and (size >= _MIN_DATA_BYTES or not has_tracers)
    return encoded if is_data else []


def _untracked_files(files: Sequence[SurveyedFile], stored: Collection[str], has_tracers: bool) -> list[SurveyedFile]:
    """Return the untracked files of one replica that may have data. `stored` are the tracers in the data files."""
    changed = [file for file in files if not file.is_tracked and (file.writes or file.has_unseen_changes)]
    changed = [file for file in changed if file.size != 0 and not _has_no_data(file, stored)]
    changed = [file for file in changed if not (has_tracers and _is_marker(file, stored))]
    if sum(file.writes for file in changed) >= _MIN_WRITES:
        return changed
    return [file for file in changed if file.held or file.has_unseen_changes]


def _is_marker(file: SurveyedFile, stored: Collection[str]) -> bool:
    """Return whether a file has a few bytes without any value, and is rarely written, as a PID file is.

    Unless the values were found in the data files, a file with more than a number may be the encoded value of one key.
    """
    limit = _MIN_DATA_BYTES if len(stored) > 1 else _MAX_NUMBER_BYTES
    is_small = file.size is not None and file.size <= limit
    return is_small and file.writes < _MIN_WRITES and not (file.held or file.has_unseen_changes)


def _has_no_data(file: SurveyedFile, stored: Collection[str]) -> bool:
    """A file that looks like a log may still be the only copy of the data, unless the values were found in the data files."""
    if file.is_output and file.kind == "messages" and not (file.held or file.is_synced or file.has_unseen_changes):
        return True  # such as the file of `pg_ctl -l`
    are_values_tracked = len(stored) >= _MIN_WRITES  # metadata may quote a few
    if file.kind == "messages" and are_values_tracked:
        return sum(tracer in stored for tracer in file.held) >= _MIN_QUOTED_SHARE * len(file.held)
    is_plain_output = file.kind in ("text", "timestamps") and not (file.is_synced or file.has_unseen_changes)
    if is_plain_output and are_values_tracked and not file.held:
        return file.writes > len(stored)  # a log of all requests, unlike a list of deleted keys
    return file.kind == "scratch" and len(file.held) <= 1


def _names(files_by_replica: Mapping[str, Sequence[SurveyedFile]]) -> tuple[str, ...]:
    """Return names such as `n1/data/journal` and `n1:/tmp/journal`."""
    return tuple(
        redact(f"{replica}{':' if file.name.startswith(('/', '~')) else '/'}{file.name}")
        for replica, files in files_by_replica.items()
        for file in files[:_MAX_LISTED]
    )


def replica_values(survey: ReplicaSurvey, index_by_tracer: Mapping[str, int]) -> ReplicaValues:
    """Return the part of a survey that the history records."""

    def indexes(tracers: Iterable[str]) -> frozenset[int]:
        return frozenset(index_by_tracer[tracer] for tracer in tracers if tracer in index_by_tracer)

    def merged(name: str, files: Sequence[SurveyedFile]) -> FileValues:
        held = indexes(tracer for file in files for tracer in file.held)
        kept = indexes(tracer for file in files for tracer in {*file.held} - {*file.discarded})
        return FileValues(redact(name), all(map(_is_log, files)), held, held - kept)

    changed = [file for file in survey.files if file.held or (file.size != 0 and file.kind != "scratch")]
    changed.sort(key=lambda file: (not file.discarded, -len(file.held), file.name))
    listed = [merged(file.name, [file]) for file in changed[:_MAX_LISTED]]
    for is_log in (False, True):
        if others := [file for file in changed[_MAX_LISTED:] if _is_log(file) == is_log]:
            listed.append(merged("", others))
    return ReplicaValues(listed, survey.is_complete, survey.has_all_places)

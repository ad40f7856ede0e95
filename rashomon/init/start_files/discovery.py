"""Finds the replicas, the ports and the data of a file's lines, with as many trials as that takes."""

from __future__ import annotations

import math
import re
import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from rashomon.common.text import list_first
from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters import failed_starts
from rashomon.harness.clusters.disks.files import name_in_project
from rashomon.harness.clusters.waiting import WaitNotices
from rashomon.harness.systems.start_lines.lines import StartLine, ports_by_replica
from rashomon.init.start_files.lessons import Lessons, NewLesson
from rashomon.init.start_files.procfile import PastedLine
from rashomon.init.start_files.trial import LINE_SECONDS, LinesTrial
from rashomon.init.start_files.whole_clusters import SeveralServers
from rashomon.start_lines.data_paths import paths_to_hide

_READY_FACTOR = 3
"""How much slower than in the trial a line may be in a run."""
_LEFTOVER_SECONDS = 20.0
"""The time after which no further attempt is made to start without the data of an earlier start."""
_NUMBERED_MEMORY = re.compile(r"/dev/shm/.*\d{6}.*")
"""Shared memory that has another name at every start."""
_MAX_LISTED = 4


class Discovery(NamedTuple):
    lines: list[StartLine]
    data_paths: list[str]
    hidden: list[str]
    """The data paths that exist already."""
    reused: list[str]
    """The existing files that the replicas change, and without which they do not start."""
    ready_seconds: int | None
    """The time that a run should allow for each line, or None if the default is enough."""
    outputs: list[str]
    """See `ChangedPaths.outputs`."""


def discover(file: Path, pasted: Sequence[PastedLine], project: Path, client_port: int | None = None) -> Discovery:
    """Try the lines of `file` in the directory `project`. Raises `ClusterError` with the line that has failed.

    A `client_port` and its counterparts get time to open, even if the replicas are idle.
    """
    notices = WaitNotices()
    lessons = Lessons(list(pasted))

    def run_trial(hidden: Collection[Path]) -> LinesTrial:
        while True:
            trial = LinesTrial(file, project, hidden, lessons, client_port)
            with suppress(NewLesson):
                trial.run(notices)
                return trial

    first = chosen = run_trial(hidden=())
    deadline = time.monotonic() + _LEFTOVER_SECONDS
    for hidden in paths_to_hide(first.paths.modified, project):
        trial = run_trial(hidden)
        is_alike = first.error is not None or ports_by_replica(trial.lines) == ports_by_replica(first.lines)
        if trial.error is None and is_alike and hidden <= trial.paths.created:
            chosen = trial
            break
        if time.monotonic() > deadline:
            break

    def names(paths: Collection[Path]) -> list[str]:
        return sorted(name_in_project(path, project) for path in paths)

    reused = names(chosen.paths.modified_data)
    if chosen.error and reused and not isinstance(chosen.error, SeveralServers):
        advice = f"If an earlier start has left {list_first(reused, _MAX_LISTED)}, move that data away"
        raise ClusterError(f"{chosen.error}. {advice}")
    if chosen.error:
        raise chosen.error
    failed_starts.forget(own=True)
    needed_seconds = math.ceil(_READY_FACTOR * chosen.longest_seconds)
    ready_seconds = needed_seconds if needed_seconds > LINE_SECONDS else None
    data_paths = [name for name in names(chosen.paths.created) if not _NUMBERED_MEMORY.fullmatch(name)]
    return Discovery(chosen.lines, data_paths, names(chosen.hidden), reused, ready_seconds, names(chosen.paths.outputs))

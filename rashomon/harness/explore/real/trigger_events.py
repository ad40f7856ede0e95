"""Learns trigger events by watching a running system: patterns of log lines and file changes that can trigger a fault.

Examples of an observation and the resulting trigger:

    2026-03-01 10:00:02 INFO wrote snapshot 4711 in 12ms     {"log": "INFO wrote snapshot * in"}
    data/00af31.tmp is renamed to data/00af31.snap           {"file": "data/*.snap", "is": "replaced"}
"""

from __future__ import annotations

import logging
import re
from collections import Counter
from collections.abc import Collection
from contextlib import ExitStack, closing
from functools import lru_cache

from rashomon.faults.cluster import ClusterError
from rashomon.faults.services import targets_of
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.watches import DirectoryWatch, LogWatch
from rashomon.harness.engine.watched_triggers import contains
from rashomon.harness.systems.death import ANSI_COLOR
from rashomon.harness.systems.executables.clients import PROBE_KEY
from rashomon.harness.systems.log_text import readable
from rashomon.harness.workloads.client_process import Task, Wait
from rashomon.secrets.redact import redact

_log = logging.getLogger(__name__)

MAX_TRIGGER_EVENTS = 300
_SPARE_FILE_EVENTS = 20
_POLL_SECONDS = 0.2
_MAX_LINES = 200  # per replica and poll, so that a flood of log lines does not take CPU time from the clients
_MAX_WORDS = 8
_MIN_LETTERS = 8  # a shorter pattern would match many different kinds of lines
_MAX_CHARACTERS = 200
# Matches a word that contains a digit, or a whole UUID, since a part of a UUID may have no digit.
_WITH_DIGIT = re.compile(r"[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}|[^\W_]*\d[^\W_]*")
_HARNESS_NAMES = (PROBE_KEY, ".rashomon-")

TriggerKey = tuple[tuple[str, str], ...]
"""A trigger in hashable form, as pairs of key and value, such as `(("log", "wrote snapshot"),)`."""


class TriggerEventCounter:
    """Counts how often each pattern of log lines and file changes occurs during one run."""

    def __init__(self) -> None:
        self.counts: Counter[TriggerKey] = Counter()

    def observe(self, cluster: RealCluster) -> Task[None]:
        """Watch the logs and files of all replicas until the task is stopped. Return at once if the replicas run on
        another machine.
        """
        try:
            with ExitStack() as stack:
                host = cluster.host
                with_files = cluster.replicas if cluster.system.has_local_files else ()
                # A fault hits the container that logs the line, and Toxiproxy forgets its proxies when it is killed.
                names = [name for name in targets_of(cluster) if name not in cluster.network.own_proxy_containers]
                logs = [stack.enter_context(closing(LogWatch(host.log_file(name)))) for name in names]
                directories = [stack.enter_context(closing(DirectoryWatch(host.paths(name)[1]))) for name in with_files]
                while not (yield Wait(_POLL_SECONDS)):
                    for log in logs:
                        for pattern in filter(None, map(line_pattern, log.poll()[:_MAX_LINES])):
                            self._count((("log", pattern),))
                    for directory in directories:
                        for change, path in directory.poll():
                            if name := file_pattern(path):
                                self._count((("file", name), ("is", change)))
        except (ClusterError, OSError) as error:
            _log.info("cannot learn trigger events: %s", error)

    def _count(self, key: TriggerKey) -> None:
        if key in self.counts or has_room_for(key, self.counts):
            self.counts[key] += 1


def has_room_for(key: TriggerKey, known: Collection[TriggerKey]) -> bool:
    """Return whether another event is kept. A varied log must not hide that the system changes files."""
    return len(known) < MAX_TRIGGER_EVENTS + (_SPARE_FILE_EVENTS if "file" in dict(key) else 0)


def is_from_harness(*texts: str) -> bool:
    """Return whether a path or log line names one of the harness's own keys or files, which no workload uses."""
    return any(name in text for text in texts for name in _HARNESS_NAMES)


def line_pattern(line: str) -> str | None:
    """Return a pattern that matches this log line and similar ones, or None if the line has too little constant text.

    Indented lines, such as those of a traceback, also give None, because they belong to the preceding line.
    """
    line = ANSI_COLOR.sub("", line)
    if line.startswith(("  ", "\t")) or is_from_harness(line):
        return None
    words = _WITH_DIGIT.sub("*", readable(redact(line))[:_MAX_CHARACTERS]).split()[:_MAX_WORDS]
    while words and not contains(line, " ".join(words)):  # In a JSON log line, only the message field appears verbatim.
        words.pop()
    pattern = re.sub(r"\*[\W_]*\*", "*", " ".join(words)).strip("* ")
    return pattern if sum(map(str.isalpha, pattern)) >= _MIN_LETTERS and pattern.isprintable() else None


@lru_cache(maxsize=1024)
def file_pattern(path: str) -> str | None:
    """Return a pattern that matches this file path and similar ones, or None if the path is unprintable, too long, or
    the harness's own.
    """
    if is_from_harness(path):
        return None
    pattern = re.sub(r"[*?[]+", "*", _WITH_DIGIT.sub("*", redact(path)))
    return pattern if pattern.isprintable() and len(pattern) <= _MAX_CHARACTERS else None

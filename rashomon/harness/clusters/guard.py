"""A guard process that stops a local cluster if the harness dies. It also saves the logs, and removes the containers and
in-memory data.

    python -m rashomon.harness.clusters.guard RECORD SECRETS

`RECORD` is the file of the cluster's `ClusterRecord`, and `SECRETS` the descriptor of a `journal_of_secrets`.
The guard's standard input is a pipe from the harness, which closes when the harness exits, even after SIGKILL. The
replicas cannot be relied on to notice that: they may be paused, and external programs do not watch their input. The guard
is never paused.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from rashomon.common.files import python_path
from rashomon.harness.clusters.process_ids import identify
from rashomon.harness.clusters.records import ClusterRecord
from rashomon.harness.clusters.rescued_logs import rescue_logs
from rashomon.harness.systems.place import Environment
from rashomon.secrets.redact import journal_of_secrets, learn_from_journal

_START_SECONDS = 0.5
"""The delay between the guard's two searches for processes to stop. The second search finds a process that the harness
was still starting when it died.
"""
_AT_END_OF_INPUT = ("/bin/sh", "-c", 'read -r line; exec "$@"', "guard")
"""Delays the start of Python, which most guards never need."""


class Guard:
    """A process whose standard input closes when this process exits."""

    def __init__(
        self, command: Sequence[str], environment: Environment | None = None, gets_secrets: bool = False
    ) -> None:
        """If the process `gets_secrets`, its last argument is the descriptor of a `journal_of_secrets`."""
        self._resources = ExitStack()
        files = [self._resources.enter_context(journal_of_secrets())] if gets_secrets else []
        self._process = subprocess.Popen(
            [*command, *map(str, files)],
            pass_fds=files,
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            env=environment,
            start_new_session=True,  # a signal from the terminal that stops the harness must not stop the guard
        )

    def close(self) -> None:
        """Kill the guard, which is no longer needed. This may be called more than once."""
        with self._resources, self._process:  # closes the pipe, and waits for the process
            self._process.kill()


def start_guard(record: ClusterRecord) -> Guard:
    """Start the guard that stops the recorded cluster if this process exits."""
    command = [*_AT_END_OF_INPUT, sys.executable, "-m", __name__, str(record.path)]
    return Guard(command, {**os.environ, "PYTHONPATH": python_path()}, gets_secrets=True)


def main() -> None:
    while os.read(0, 4096):
        pass
    for _ in range(2):
        path = Path(sys.argv[1])
        try:
            record = ClusterRecord.load(path)
        except FileNotFoundError:
            # A test runner may have removed the whole directory. The processes can still be found by their environment mark.
            record = ClusterRecord(path.stem, "local", identify(os.getpid()))
        if record.owner is None:  # left running on purpose
            return
        record.stop_children()
        if "compose_project" not in record.facts and learn_from_journal(int(sys.argv[2])):
            rescue_logs(record.facts, record.data)
        time.sleep(_START_SECONDS)
    # Free the memory now, since the next command may not run for a long time.
    shutil.rmtree(record.memory, ignore_errors=True)
    if "compose_project" in record.facts:  # containers keep running until they are removed
        os.execv(sys.executable, [sys.executable, "-m", "rashomon.harness.clusters.cleanup", *sys.argv[1:]])


if __name__ == "__main__":
    main()

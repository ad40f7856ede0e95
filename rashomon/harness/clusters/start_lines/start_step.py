"""Runs the command `after_each_start` of a description, such as one that unseals a server."""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextlib import closing

from rashomon.faults.cluster import ClusterError
from rashomon.faults.scripts import ScriptResult
from rashomon.harness.clusters.hosts.script_process import ScriptProcess
from rashomon.harness.clusters.waiting import POLL_SECONDS

RETRY_SECONDS = 0.5
"""The pause before a failed step is repeated. A step such as a join fails until the replicas before it are ready."""


class StartStep:
    """Repeats the command for one start of a replica until it succeeds. It has its own thread, so that it delays no fault."""

    def __init__(self, is_listening: Callable[[], bool], start: Callable[[], ScriptProcess]) -> None:
        self.problem = "has not run, because the replica does not listen"
        """What has become of the command. Empty once it has succeeded."""
        self._is_listening = is_listening
        self._start = start
        self._cancelled = threading.Event()
        self._thread = threading.Thread(target=self._repeat, name="after each start", daemon=True)
        self._thread.start()

    def cancel(self) -> None:
        self._cancelled.set()
        self._thread.join()

    def _repeat(self) -> None:
        while not self._is_listening():
            if self._cancelled.wait(POLL_SECONDS):
                return
        self.problem = "did not end in time"
        while problem := self._run_once():
            self.problem = problem
            if self._cancelled.wait(RETRY_SECONDS):
                return
        self.problem = ""

    def _run_once(self) -> str:
        try:
            with closing(self._start()) as process:
                while process.exit_code() is None and not self._cancelled.wait(POLL_SECONDS):
                    pass
                result = ScriptResult(process.exit_code(), process.output())
        except (ClusterError, OSError) as error:
            return f"could not be started: {error}"
        return "" if result.exit_code == 0 else str(result)

"""Executes the run behind `rashomon.cluster` in a background thread, and connects the program's threads to it."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from concurrent.futures import Future, wait
from contextlib import ExitStack
from pathlib import Path
from typing import Any, TypeVar

from rashomon.api.campaigns import check_clients, run_error
from rashomon.api.machine import require_abilities, using_machine
from rashomon.common.errors import BadInput, RashomonError, RunFailed
from rashomon.harness.engine.interactive import InteractivePhases, WorkEnded
from rashomon.harness.report import ensure_index, write_index
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.client_check import ClientCheck
from rashomon.harness.runs.directories import make_run_directory
from rashomon.harness.runs.harness_log import only_to_files
from rashomon.harness.runs.run import NoProgress, public_errors, run
from rashomon.harness.sources import importable
from rashomon.harness.spec.run import RunSpec

_log = logging.getLogger(__name__)

POLL_SECONDS = 0.05
"""Waits are split into steps of this length, because a signal that reaches another thread does not end a wait."""
_Value = TypeVar("_Value")


def wait_for(future: Future[_Value]) -> _Value:
    """Return the result of a future. Ctrl-C and the timeout of a test interrupt the wait."""
    while not future.done():
        wait([future], POLL_SECONDS)
    return future.result()


class ClusterSession:
    """One interactive run, from the start of its cluster to its report. Thread-safe after `start` has returned."""

    def __init__(self, spec: RunSpec, base: Path, results: Path, checks_client: bool) -> None:
        """Prepare the run without starting anything. `base` is the directory that holds the user's classes."""
        self.spec = spec
        self.client_bugs: dict[str, str] = {}
        self._base = base
        self._results = results
        self._checks_client = checks_client
        self._directory: Path | None = None
        self._phases: InteractivePhases | None = None
        self._interrupt = threading.Event()
        self._result: Future[RunResult] = Future()
        self.was_ended = False
        """Whether the program has asked for the end of the run."""

    @property
    def has_started(self) -> bool:
        return self._directory is not None

    @property
    def directory(self) -> Path:
        if self._directory is None:
            raise BadInput("the cluster has not been started: write `with rashomon.cluster(...) as cluster:`")
        return self._directory

    @property
    def replicas(self) -> tuple[str, ...]:
        return self.spec.replica_names if self._phases is None else self._phases.cluster.replicas

    def start(self) -> None:
        """Start the cluster, and return when it is ready. Nothing is left running if this raises an exception."""
        with public_errors(), ExitStack() as stack:
            stack.enter_context(importable(self._base))
            stack.enter_context(only_to_files())
            require_abilities([self.spec])
            if self._checks_client:
                self.client_bugs = check_clients([self.spec], self._results).bug_by_system
            stack.enter_context(using_machine(self.spec.cluster_kind))
            directory = make_run_directory(self._results, self.spec)
            ensure_index(directory.parent)
            # A daemon thread cannot keep a program alive that never leaves its block. The guard then cleans up.
            threading.Thread(target=self._run, args=(directory, stack.pop_all()), name="cluster", daemon=True).start()
            self._directory = directory
        try:
            while not (self._phases and self._phases.has_begun.wait(POLL_SECONDS)):
                if wait([self._result], 0 if self._phases else POLL_SECONDS).done:
                    raise self.ended_error()
        except BaseException:
            self.abort()
            raise

    def _run(self, directory: Path, resources: ExitStack) -> None:
        try:
            with resources:
                result = run(
                    self.spec,
                    directory,
                    NoProgress(),
                    self._interrupt,
                    make_phases=self._make_phases,
                    client_bug=self.client_bugs.get(self.spec.system.name),
                )
                result = self._with_checked_client(result)
                _try_to_write_index(directory.parent)
        except RashomonError as error:
            self._result.set_exception(run_error(self.spec, error, directory))
        except BaseException as error:
            self._result.set_exception(error)
        else:
            self._result.set_result(result)

    def _with_checked_client(self, result: RunResult) -> RunResult:
        """Check the client thoroughly if it could have caused a finding, and return the result with that verdict."""
        runs = [result]
        if self._checks_client and not result.interrupted:
            self.client_bugs |= ClientCheck(self._results, self._interrupt).check_after(runs, [self.spec])
        return runs[0]

    def _make_phases(self, *args: Any, **kwargs: Any) -> InteractivePhases:
        self._phases = InteractivePhases(*args, **kwargs)
        return self._phases

    def use(self, function: Callable[[InteractivePhases], _Value]) -> _Value:
        """Call a function on the running cluster. Raises an error that says why, if the cluster is not running."""
        __tracebackhide__ = True  # for pytest
        _ = self.directory
        try:
            if self._phases is None or not self._phases.is_working:
                raise WorkEnded
            with public_errors():
                return function(self._phases)
        except WorkEnded:
            raise self.ended_error() from None

    @property
    def is_working(self) -> bool:
        return self._phases is not None and self._phases.is_working

    def ended_error(self) -> BaseException:
        """Return the exception for a request that arrives after the working phase."""
        if self.was_ended:
            return BadInput(
                "the cluster has stopped, because `check()` was called or its `with` block has ended: send all "
                "operations and inject all faults before that"
            )
        self._wait_for_end()
        return self._result.exception() or RunFailed(f"the run ended unexpectedly: see {self.directory}")

    def finish(self) -> RunResult:
        """Complete the run with its remaining phases, and return its result. Later calls return the same result."""
        _ = self.directory
        try:
            self.was_ended = True
            if self._phases is not None:
                self._phases.end_work()
            self._wait_for_end()
        except BaseException:
            self.abort()
            raise
        return self._result.result()

    def abort(self) -> None:
        """End the run without waiting for recovery. The recorded history is still checked and reported."""
        self.was_ended = True
        self._interrupt.set()
        if self._phases is not None:
            self._phases.end_work()
        self._wait_for_end()

    def _wait_for_end(self) -> None:
        while not self._result.done():
            wait([self._result], POLL_SECONDS)


def _try_to_write_index(campaign: Path) -> None:
    try:
        write_index(campaign)
    except Exception:  # the verdict does not depend on the index page
        _log.exception("the list of all runs could not be written")

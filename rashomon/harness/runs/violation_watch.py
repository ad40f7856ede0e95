"""Checks the history while the run is still in progress, to show its first violation at once, or to stop there."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Protocol, runtime_checkable

from rashomon.checking.checkers.checker import Checker, CheckOptions, Limits, run_checker
from rashomon.checking.checkers.guarantees import LOSSES
from rashomon.checking.checkers.isolation.of_runs import Isolation
from rashomon.checking.checkers.linearizable.checker import Linearizable
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.run.client_errors import ClientErrors
from rashomon.checking.history.events import Event, SavedHistory
from rashomon.harness.campaign.checks import check_options, checker_names, make_checkers, run_checkers
from rashomon.harness.campaign.expectation import anomalies_of
from rashomon.harness.spec.run import RunSpec

_PAUSE_SECONDS = 0.5
_MAX_CHECKING_FRACTION = 0.1  # of the elapsed time; checking competes with the clients for the processor


@runtime_checkable
class ViolationDisplay(Protocol):
    """The additional method of a `ProgressDisplay` that shows a violation while its run continues."""

    def violation(self, result: CheckResult) -> None:
        """Show the run's first violation. Its name may still change. This is called from another thread."""


class ViolationWatch:
    """Periodically checks a run's growing history in a thread. At the first violation, it sets the event `found` and calls
    `announce`.

    It checks only linearizability and transaction isolation. If a prefix of the history violates these, so does the
    complete history. If the case expects specific anomalies, only those anomalies count: a fault may cause a stale read
    long before it loses a write.
    """

    def __init__(self, spec: RunSpec, history: Path, announce: Callable[[CheckResult], None] | None = None) -> None:
        self.found = threading.Event()
        self._spec = spec
        self._history = history
        self._announce = None if spec.require else announce  # the checks would delay the operations that are measured
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._watch, name="violation watch", daemon=True)
        # A run with steps is short, and records a step only after healing its fault. Only the final reads show whether a
        # missed write is an accepted loss, or a known finding.
        is_early = not (spec.has_request_steps or spec.accepts_misses or spec.accepts_findings)
        if (spec.until_violation or self._announce) and is_early and self._checkers():
            self._thread.start()

    @property
    def ends_run(self) -> bool:
        return self._spec.until_violation and self.found.is_set()

    def stop(self) -> None:
        self._stop.set()
        if self._thread.ident is not None:
            self._thread.join()

    def _checkers(self) -> list[Checker]:
        """Create the run's linearizability and isolation checkers, whose violations cannot be undone by later operations."""
        checkers: list[Checker] = [
            checker for checker in make_checkers(self._spec) if isinstance(checker, Linearizable | Isolation)
        ]
        if self._spec.expected_anomalies or self._announce:  # anomaly names require a full check with findings
            return checkers
        return [
            Linearizable(verdict_only=True) if isinstance(checker, Linearizable) else checker for checker in checkers
        ]

    def _watch(self) -> None:
        pause = _PAUSE_SECONDS
        history = SavedHistory(self._history)
        valid_events = 0
        while not self._stop.wait(pause):
            began = time.monotonic()
            limits = Limits(time_seconds=10, cancelled=self._stop.is_set, jobs=1)
            options = check_options(self._spec, limits)
            history.refresh()
            if self._is_still_valid(history, valid_events, options):
                valid_events = len(history)
            elif (violation := self._find(history, options)) is not None:
                self.found.set()
                if self._announce:
                    self._announce(violation)
                return
            pause = max(_PAUSE_SECONDS, (time.monotonic() - began) / _MAX_CHECKING_FRACTION)

    def _is_still_valid(self, history: SavedHistory, valid_events: int, options: CheckOptions) -> bool:
        """Check only the keys that were used after the first `valid_events`. False means that a full check is needed."""
        if options.model is None or type(options.model).partition is not Model.partition:
            return False
        if not history.is_cached or not all(isinstance(checker, Linearizable) for checker in self._checkers()):
            return False
        keys = {str(event.get("key")) for event in history[valid_events:]}
        events = [event for event in history if str(event.get("key")) in keys]
        return run_checker(Linearizable(verdict_only=True), events, options).verdict == "valid"

    def _find(self, history: Sequence[Event], options: CheckOptions) -> CheckResult | None:
        """Return the result of a checker that has found a violation that counts, or None.

        A bug in the client can cause a false violation. If the run has the `client` checker, a violation is therefore
        confirmed by a second check that includes this checker.
        """
        checkers = self._checkers()
        if self._first_violation(run_checker(checker, history, options) for checker in checkers) is None:
            return None
        if ClientErrors.name in checker_names(self._spec):
            checkers.append(ClientErrors())
        return self._first_violation(run_checkers(checkers, history, options))

    def _first_violation(self, results: Iterable[CheckResult]) -> CheckResult | None:
        expected = self._spec.expected_anomalies
        # Before the final reads, a stale read can look like a loss. Such a run skips its idle time, so it need not end early.
        may_mistake_loss = self._spec.repeats_finding and "stale read" in self._spec.tolerated_anomalies
        counted = [name for name in expected if not (may_mistake_loss and name in LOSSES)]
        for result in results:
            if any(name in counted or not expected for name in anomalies_of([result])):
                return result
        return None

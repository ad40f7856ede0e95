"""Checks the history while the run is still in progress, for cases that stop at their first violation."""

from __future__ import annotations

import threading
import time
from collections.abc import Sequence
from pathlib import Path

from rashomon.harness.campaign.checks import check_options, checker_names, make_checkers, run_checkers
from rashomon.harness.campaign.expectation import anomalies_of
from rashomon.harness.checkers.checker import Checker, CheckOptions, Limits
from rashomon.harness.checkers.isolation.of_runs import Isolation
from rashomon.harness.checkers.linearizable.checker import Linearizable
from rashomon.harness.checkers.run.client_errors import ClientErrors
from rashomon.harness.history.events import Event, SavedHistory
from rashomon.harness.spec.run import RunSpec

_PAUSE_SECONDS = 0.5
_MAX_CHECKING_FRACTION = 0.2  # of the elapsed time; checking competes with the clients for the processor


class ViolationWatch:
    """Periodically checks a run's growing history in a thread, and sets the event `found` at the first violation.

    It checks only linearizability and transaction isolation. If a prefix of the history violates these, so does the
    complete history. If the case expects specific anomalies, only those anomalies count: a fault may cause a stale read
    long before it loses a write.
    """

    def __init__(self, spec: RunSpec, history: Path) -> None:
        self.found = threading.Event()
        self._spec = spec
        self._history = history
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._watch, name="violation watch", daemon=True)
        # A run with steps is short, and records a step only after healing its fault.
        if spec.until_violation and not spec.has_request_steps and self._checkers():
            self._thread.start()

    def stop(self) -> None:
        self._stop.set()
        if self._thread.ident is not None:
            self._thread.join()

    def _checkers(self) -> list[Checker]:
        """Create the run's linearizability and isolation checkers, whose violations cannot be undone by later operations."""
        checkers: list[Checker] = [
            checker for checker in make_checkers(self._spec) if isinstance(checker, Linearizable | Isolation)
        ]
        if self._spec.expected_anomalies:  # anomaly names require a full check with findings
            return checkers
        return [
            Linearizable(verdict_only=True) if isinstance(checker, Linearizable) else checker for checker in checkers
        ]

    def _watch(self) -> None:
        pause = _PAUSE_SECONDS
        while not self._stop.wait(pause):
            began = time.monotonic()
            limits = Limits(time_seconds=10, cancelled=self._stop.is_set, jobs=1)
            history, options = SavedHistory(self._history), check_options(self._spec, limits)
            if self._is_found(history, options):
                self.found.set()
                return
            pause = max(_PAUSE_SECONDS, (time.monotonic() - began) / _MAX_CHECKING_FRACTION)

    def _is_found(self, history: Sequence[Event], options: CheckOptions) -> bool:
        """Return whether the history contains a violation that should end the run.

        A bug in the client can cause a false violation. If the run has the `client` checker, a violation is therefore
        confirmed by a second check that includes this checker.
        """
        if not self._shows_violation(self._checkers(), history, options):
            return False
        if ClientErrors.name not in checker_names(self._spec):
            return True
        return self._shows_violation([*self._checkers(), ClientErrors()], history, options)

    def _shows_violation(self, checkers: Sequence[Checker], history: Sequence[Event], options: CheckOptions) -> bool:
        found, expected = anomalies_of(run_checkers(checkers, history, options)), self._spec.expected_anomalies
        return any(name in expected for name in found) if expected else bool(found)

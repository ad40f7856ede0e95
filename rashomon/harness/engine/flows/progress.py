"""Passes the steps and findings of flows from the thread of the trials to the display, while the run continues."""

from __future__ import annotations

import logging
from collections import deque
from typing import Protocol, runtime_checkable

from rashomon.harness.checkers.checker import CheckOptions
from rashomon.harness.checkers.flows.checker import FlowsChecker
from rashomon.harness.checkers.flows.finding_keys import FindingKey, keyed_findings
from rashomon.harness.engine.runtime import History
from rashomon.harness.text import counted

_log = logging.getLogger(__name__)


@runtime_checkable
class FlowDisplay(Protocol):
    """The additional methods of a `ProgressDisplay` that can follow flows."""

    def steps(self, text: str) -> None:
        """Show how far the current flow is, as in `coupons: 12 of 40 steps`."""

    def finding(self, key: FindingKey, sentence: str) -> None:
        """Show a finding that has just been confirmed."""


class FlowProgress:
    """Collects news in the thread of the trials. The run's main thread calls `show`."""

    def __init__(self, display: object, history: History) -> None:
        self._display = display if isinstance(display, FlowDisplay) else None
        self._history = history
        self._steps = "learning the serial orders"
        self._known: set[FindingKey] = set()
        self._unshown = deque[tuple[FindingKey, str]]()

    def set_steps(self, flow: str, done: int, total: int) -> None:
        self._steps = f"{flow}: {done:,} of {counted(total, 'step')}"

    def collect_findings(self) -> None:
        if self._display is None:
            return
        for key, finding in keyed_findings([FlowsChecker().check(self._history.recorded(), CheckOptions())]):
            if key not in self._known:
                self._known.add(key)
                self._unshown.append((key, finding.sentence))

    def show(self) -> None:
        if self._display is None:
            return
        try:
            self._display.steps(self._steps)
            while self._unshown:
                self._display.finding(*self._unshown.popleft())
        except Exception:
            _log.exception("the progress display failed")

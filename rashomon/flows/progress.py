"""Passes the steps and findings of flows from the thread of the trials to the display, while the run continues."""

from __future__ import annotations

import logging
from collections import deque
from typing import Protocol, runtime_checkable

from rashomon.checking.history.flow_trials import FindingKey
from rashomon.common.text import counted
from rashomon.flows.checkers.checker import finding_of
from rashomon.flows.checkers.details import key_of_race
from rashomon.flows.checkers.harm import Harm
from rashomon.flows.checkers.merging import MergedCause, merge_causes
from rashomon.flows.checkers.serial import SerialModel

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

    def __init__(self, display: object) -> None:
        self._display = display if isinstance(display, FlowDisplay) else None
        self._examined: list[SerialModel] = []
        self.causes: list[MergedCause] = []
        """The causes that have been confirmed so far."""
        self._steps = "learning the serial orders"
        self._known: set[FindingKey] = set()
        self._unshown = deque[tuple[FindingKey, str]]()

    def set_steps(self, flow: str, done: int, total: int) -> None:
        self._steps = f"{flow}: {done:,} of {counted(total, 'step')}"

    def set_text(self, text: str) -> None:
        self._steps = text

    def collect_findings(self, model: SerialModel) -> None:
        """Look for new findings after the trials of a flow. The mild findings of a recording wait for the end."""
        if model not in self._examined:
            self._examined.append(model)
        self.causes[:] = merge_causes(self._examined)
        for merged in self.causes:
            if merged.model is not model or (model.plan.recording and merged.harm > Harm.REPEATED_DATA):
                continue
            finding, details = finding_of(merged)
            if (key := key_of_race(finding, details)) not in self._known:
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

"""Shares the time of a run among the flows of a recording, breadth first.

1. Each promising pair gets its best schedule. A share of this time may confirm wrong data, to print it early.
2. The promising pairs get the other trials that `valid` needs, beginning with those that have shown an anomaly.
3. The mild anomalies are confirmed.
4. While there is spare time, the other pairs get the same trials, and then all pairs get their remaining trials.
"""

from __future__ import annotations

import math
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from statistics import median
from typing import Protocol

from rashomon.checking.history.flow_trials import FlowEnd, PairProgress
from rashomon.flows.checkers.evidence import problems_of_flow
from rashomon.flows.checkers.harm import Harm, harm_of
from rashomon.flows.examiner import FlowExaminer
from rashomon.flows.finder import FlowFinder
from rashomon.flows.recordings.pairs import RequestPair
from rashomon.flows.trials import OutOfTime

_EARLY_CONFIRMATION_SHARE = 0.3
_POSTPONING_SHARE = 0.8
"""After this share of the time, each anomaly is confirmed at once, because the run may end before the third round."""


@dataclass(eq=False)
class PairFlow:
    """The search of one pair at one checkpoint."""

    pair: RequestPair
    finder: FlowFinder
    examiner: FlowExaminer
    end: FlowEnd | None = None

    @property
    def is_begun(self) -> bool:
        return any(trial.is_concurrent for trial in self.examiner.model.trials)

    @property
    def lacks_trials(self) -> bool:
        """Whether the verdict `valid` needs further trials."""
        return not self.finder.has_required_trials and (self.end is None or self.end.is_cut_short)

    @property
    def unexamined_harm(self) -> float:
        return next((harm_of(self.examiner.model, found) for found in self.examiner.unexamined()), math.inf)

    @property
    def is_settled(self) -> bool:
        """Whether a later run of the search has nothing to add or to doubt."""
        end = self.end or self.examiner.runner.blind_spots.added_to(FlowEnd(self.examiner.model.plan.flow))
        if self.lacks_trials or end.problem:
            return False
        return self.examiner.is_decided() and not any(problems_of_flow(self.examiner.model))


class FlowSource(Protocol):
    deadline: float

    def open_flows(self, pair: RequestPair) -> Iterable[PairFlow]: ...

    def spare_seconds(self) -> float:
        """Return the time that is left for optional trials."""

    def show(self, activity: str, pair: RequestPair) -> None: ...

    def record_turn(self, flow: PairFlow) -> None:
        """Take note of a flow's new trials, and of its end."""


class Rounds:
    """Orders the trials of one run. Times are those of `time.monotonic`.

    `earlier` says how far earlier runs of the search have come with each pair, in the order in which to continue them.
    """

    def __init__(self, source: FlowSource, pairs: Sequence[RequestPair], earlier: Mapping[str, PairProgress]) -> None:
        self.flows: list[PairFlow] = []
        self.unopened = [pair for pair in pairs if earlier.get(pair.name) != "finished"]
        self._required = [pair for pair in self.unopened if pair.is_required]
        position_by_name = {name: position for position, name in enumerate(earlier)}
        self._required.sort(key=lambda pair: position_by_name.get(pair.name, len(earlier)))
        self._source = source
        self._earlier = earlier
        self._began = time.monotonic()
        self._postpones_until = self._began + _POSTPONING_SHARE * (source.deadline - self._began)
        self._opening_seconds: list[float] = []
        self._completing_seconds: list[float] = []

    def run(self) -> None:
        """Run all rounds. Raises `OutOfTime` at the deadline, and whatever `open_flows` raises."""
        source = self._source
        self._try_best_schedules([pair for pair in self._required if pair.name not in self._earlier])
        suspects = (flow.pair for flow in self._suspects())
        for number, pair in enumerate(dict.fromkeys([*suspects, *self._required]), 1):
            source.show(f"further schedules, {number:,} of {len(self._required):,}", pair)
            self._complete(pair, postponed=Harm.UNREAD_DATA)
            if self._is_late:
                self._confirm(self._suspects(), postponed=None)
        self._confirm(self._suspects(), postponed=None)
        while self.unopened and source.spare_seconds():
            source.show(f"less promising requests, {len(self.unopened):,} left", self.unopened[0])
            self._complete(self.unopened[0], postponed=None)
        for flow in self.flows:
            while flow.end is None and (seconds := source.spare_seconds()):
                source.show("less likely schedules", flow.pair)
                self._advance(flow, None, seconds)

    def unfinished_pairs(self) -> list[RequestPair]:
        """Return the promising pairs that lack trials."""
        lacking = {*self.unopened, *(flow.pair for flow in self.flows if flow.lacks_trials)}
        return [pair for pair in self._required if pair in lacking]

    def progress_by_pair(self) -> dict[str, PairProgress]:
        progress = dict(self._earlier)
        unsettled = {flow.pair for flow in self.flows if not flow.is_settled}
        for pair in (flow.pair for flow in self.flows if flow.pair not in self.unopened):
            progress[pair.name] = "begun" if pair in unsettled else "finished"
        if progress == self._earlier and self.flows:  # one slow pair must not use up every run
            slow = self.flows[-1].pair.name
            progress[slow] = progress.pop(slow, "begun")
        return progress

    def seconds_left(self) -> float:
        """Estimate the time that another run needs for the unfinished pairs."""
        opening = median(self._opening_seconds or [time.monotonic() - self._began])
        completing = median(self._completing_seconds or [opening])
        return len(self.unfinished_pairs()) * (opening + completing)

    def _try_best_schedules(self, pairs: Sequence[RequestPair]) -> None:
        for number, pair in enumerate(pairs, 1):
            self._source.show(f"best schedules, {number:,} of {len(pairs):,}", pair)
            self._open(pair)
            for flow in self._suspects():
                if self._is_late:
                    self._confirm([flow], postponed=None)
                elif flow.unexamined_harm == Harm.WRONG_DATA and self._may_confirm_early:
                    self._confirm([flow], postponed=Harm.REPEATED_DATA)

    @property
    def _is_late(self) -> bool:
        return time.monotonic() >= self._postpones_until

    @property
    def _may_confirm_early(self) -> bool:
        seconds = time.monotonic() - self._began
        return seconds - sum(self._opening_seconds) <= _EARLY_CONFIRMATION_SHARE * seconds

    def _open(self, pair: RequestPair) -> None:
        began = time.monotonic()
        for flow in self._source.open_flows(pair):
            self.flows.append(flow)
            self._advance(flow, Harm.WRONG_DATA)
        self.unopened.remove(pair)
        self._opening_seconds.append(time.monotonic() - began)

    def _complete(self, pair: RequestPair, postponed: Harm | None) -> None:
        if pair in self.unopened:
            self._open(pair)
        flows = [flow for flow in self.flows if flow.pair == pair]
        for flow in flows:
            while flow.lacks_trials:
                began = time.monotonic()
                self._advance(flow, Harm.WRONG_DATA)
                self._completing_seconds.append(time.monotonic() - began)
        self._confirm(flows, postponed)

    def _suspects(self) -> list[PairFlow]:
        """Return the open flows with an unexamined anomaly, the worst first."""
        harm_by_flow = {flow: flow.unexamined_harm for flow in self.flows if flow.end is None}
        return sorted((flow for flow, harm in harm_by_flow.items() if harm < math.inf), key=harm_by_flow.__getitem__)

    def _confirm(self, flows: Sequence[PairFlow], postponed: Harm | None) -> None:
        for flow in (flow for flow in flows if flow.end is None and flow.unexamined_harm < math.inf):
            self._source.show("confirming", flow.pair)
            flow.examiner.postponed_harm = postponed
            self._record(flow, flow.finder.confirm())

    def _advance(self, flow: PairFlow, postponed: Harm | None, seconds: float = math.inf) -> None:
        flow.examiner.postponed_harm = postponed
        seconds = min(seconds, self._source.deadline - time.monotonic())
        self._record(flow, flow.finder.advance(seconds, lambda *_: None))

    def _record(self, flow: PairFlow, end: FlowEnd | None) -> None:
        flow.end = end
        self._source.record_turn(flow)
        if end and end.is_cut_short:
            raise OutOfTime

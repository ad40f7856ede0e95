"""Runs the search of a flow step by step, so that several flows can share the time of a run."""

from __future__ import annotations

import time
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial

from rashomon.checking.history.flow_trials import FlowEnd, Schedule
from rashomon.flows.examiner import FlowExaminer
from rashomon.flows.steps import StepFailed
from rashomon.flows.trials import OutOfTime
from rashomon.flows.workload import FlowsOptions

_REVISIT_SECONDS = 30.0
_STEPS_BETWEEN_REVISITS = 5
"""The minimum for each action, which keeps the cost low if trials are slow."""
_TRIED_BEFORE = "an earlier run of the search has covered that"

ShowSteps = Callable[[str, int, int], None]
"""Takes the name of a flow, the number of its finished steps, and the number of all its steps."""


class FlowFinder(ABC):
    """The search of one flow. A step tries one schedule. `settled` has the schedules that an earlier run has decided."""

    def __init__(self, examiner: FlowExaminer, options: FlowsOptions, settled: Collection[Schedule] = ()) -> None:
        self.has_required_trials = False
        """Whether the trials that the verdict `valid` needs have run."""
        self._examiner = examiner
        self._model = examiner.model
        self._options = options
        self._settled = settled
        self._left_out: dict[str, list[str]] = {}
        self._turn_ends = 0.0
        self._steps_done = 0
        self._steps = self._search()

    def advance(self, seconds: float, show_steps: ShowSteps) -> FlowEnd | None:
        """Search until the first step that ends after `seconds`. Returns None if the search can be continued."""
        return self._end_on_error(partial(self._take_turn, seconds, show_steps))

    def confirm(self) -> FlowEnd | None:
        """Confirm the anomalies of earlier turns. Returns None if the search can be continued."""
        return self._end_on_error(self._examiner.confirm)

    def _end_on_error(self, work: Callable[[], FlowEnd | None]) -> FlowEnd | None:
        try:
            return work()
        except StepFailed as error:
            return FlowEnd(self._model.plan.flow, str(error), self._left_out)
        except OutOfTime as error:
            return self.end_early(str(error))

    def _take_turn(self, seconds: float, show_steps: ShowSteps) -> FlowEnd | None:
        plan = self._model.plan
        examiner = self._examiner
        self._turn_ends = time.monotonic() + seconds
        revisited = time.monotonic()
        revisit_steps = _STEPS_BETWEEN_REVISITS * len(plan.actions)
        if self._model.trials and not plan.checkpoint:  # other flows have changed the data meanwhile
            examiner.warm_up()
        for _ in self._steps:
            show_steps(plan.flow, self._steps_done, self._steps_done + self._steps_left())
            if self._steps_done % revisit_steps == 0 and time.monotonic() - revisited >= _REVISIT_SECONDS:
                examiner.revisit_actions()
                revisited = time.monotonic()
            if time.monotonic() >= self._turn_ends:
                examiner.confirm()  # there may be no other turn
                return None
        if not examiner.confirms_finding():
            examiner.explain_by_chance()
        examiner.revisit_actions()
        examiner.confirm()
        return FlowEnd(plan.flow, "", self._left_out)

    def end_early(self, undecided: str = "") -> FlowEnd:
        """End the search because the time is up."""
        problem = self._give_up(undecided)
        return FlowEnd(self._model.plan.flow, problem, self._left_out, is_cut_short=True)

    def _pause(self) -> Iterator[None]:
        """End the current turn."""
        self._turn_ends = 0.0
        yield

    def _take_step(self, schedule: Schedule, execute: Callable[[Schedule], object]) -> None:
        """Execute a schedule, unless it is settled. The verdict of this run still needs each kind of trial for each pair."""
        similar = (trial for trial in self._model.concurrent_trials if trial.schedule.kind == schedule.kind)
        tested = (sorted(trial.schedule.actions) for trial in similar)
        if schedule in self._settled and sorted(schedule.actions) in tested:
            name = schedule.hold_name or f"{' and '.join(schedule.actions)} at once"
            self._left_out.setdefault(_TRIED_BEFORE, []).append(name)
        else:
            execute(schedule)
        self._steps_done += 1

    @abstractmethod
    def _search(self) -> Iterator[None]:
        """Run the trials, and yield wherever another flow may take over."""

    @abstractmethod
    def _steps_left(self) -> int:
        """Return the number of remaining steps, as far as it is known."""

    @abstractmethod
    def _give_up(self, undecided: str) -> str:
        """Return what the deadline has cut off, or record it as left out if the verdict does not need it."""


def share_time(finders: Sequence[FlowFinder], deadline: float, show_steps: ShowSteps) -> Iterator[FlowEnd]:
    """Give each flow an equal share of the time, and then share the unused time among the unfinished flows."""
    waiting = deque(finders)
    while waiting:
        for turns_left in range(len(waiting), 0, -1):
            finder = waiting.popleft()
            if end := finder.advance((deadline - time.monotonic()) / turns_left, show_steps):
                yield end
            else:
                waiting.append(finder)

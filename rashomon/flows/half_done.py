"""Chooses the trials that search a flow for half-done requests. `fault_selection.py` lists and ranks the faults.

1. Each action runs alone, to learn its messages and those of its workers, its effect, and which fields are noise.
2. The first pass tries one fault for each commit and each service. The actions take turns. Its anomalies are confirmed
   afterwards, or earlier if the time is running out.
3. The other faults at commits are tried, and then those at other writes.
4. The faults at reads are tried, unless the flow has a finding.

Within a rank, lost messages come before kills, because a kill needs a slow restart. The order of the campaign's faults,
and then that of the messages, decides the rest. If the option `hold` names a fault, that fault is tried first, and any finding
ends the search.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator
from itertools import chain, zip_longest
from typing import NamedTuple

from rashomon.checking.history.flow_trials import Schedule
from rashomon.faults.cluster import CLIENT, Link
from rashomon.flows.checkers.causes import find_causes
from rashomon.flows.checkers.evidence import problems_of_serial_trials
from rashomon.flows.checkers.serial import Order
from rashomon.flows.examiner import FlowExaminer
from rashomon.flows.fault_selection import (
    FaultCandidate,
    RequestProfile,
    StepRank,
    first_pass,
    needs_restart,
)
from rashomon.flows.finder import FlowFinder
from rashomon.flows.messages import IN_LOOP, common_messages, renumbered
from rashomon.flows.workload import FlowsOptions
from rashomon.harness.engine.exchanges import ends_of

_NO_TIME = "the time was up, and the message changes no data"
_CONFIRMATION_SECONDS = 60.0
"""The time that the first pass leaves for confirming each of its causes."""


class _Priority(NamedTuple):
    """The sort key of a schedule with a fault."""

    rank: StepRank
    needs_restart: bool


class HalfDoneFinder(FlowFinder):
    """Searches one flow in a case with faults."""

    def __init__(self, examiner: FlowExaminer, options: FlowsOptions, settled: Collection[Schedule] = ()) -> None:
        super().__init__(examiner, options, settled)
        self._interrupter = examiner.runner.context.interrupter
        self._untried: dict[Schedule, _Priority] = {}

    def _search(self) -> Iterator[None]:
        examiner = self._examiner
        examiner.learn_actions()
        if any(problems_of_serial_trials(self._model)):
            return
        for order in examiner.single_orders:  # a value that follows the clock must not cause a wait for recovery
            examiner.learn_with_gap(order)
        passes = list(map(self._add_schedules, examiner.single_orders))
        first = self._order_first_pass(passes)
        ranked = self._ranked()
        named = [schedule for schedule in ranked if schedule.hold_name == self._options.hold]
        yield
        for position, schedule in enumerate(dict.fromkeys([*named, *first, *ranked])):
            yield from self._before_step(schedule, ends_first_pass=position == len({*named, *first}))
            if named or schedule not in first or self._is_time_short():
                examiner.confirm()
            if not self.has_required_trials and all(rank is StepRank.READ for rank, _ in self._untried.values()):
                examiner.revisit_actions()
                self.has_required_trials = True
            if (named or self.has_required_trials) and examiner.confirms_finding():
                return
            self._take_step(schedule, examiner.try_schedule)
            del self._untried[schedule]
            yield

    def _order_first_pass(self, passes: list[list[Schedule]]) -> list[Schedule]:
        return list(filter(None, chain(*zip_longest(*passes))))

    def _before_step(self, schedule: Schedule, ends_first_pass: bool) -> Iterator[None]:
        if ends_first_pass:
            yield

    def _is_time_short(self) -> bool:
        """Return whether another wait for recovery could leave too little time to confirm the anomalies so far."""
        unconfirmed = sum(cause.proof is None for cause in find_causes(self._model))
        needed = self._examiner.runner.context.recovery_seconds + (unconfirmed + 1) * _CONFIRMATION_SECONDS
        return self._turn_ends - time.monotonic() < needed

    def _steps_left(self) -> int:
        return len(self._untried)

    def _give_up(self, undecided: str) -> str:
        untried = [schedule.hold_name for schedule in self._ranked()]
        if undecided or not self.has_required_trials:
            if untried:
                self._left_out["the time was up"] = untried
            return f"the time was up before {undecided or 'every write'} had been tested: allow more time"
        if untried:
            self._left_out[_NO_TIME] = untried
        return ""

    def _ranked(self) -> list[Schedule]:
        return sorted(self._untried, key=self._untried.__getitem__)

    def _add_schedules(self, order: Order) -> list[Schedule]:
        """Note the schedules of one request as untried, or as left out. Returns those of the first pass."""
        profile = self._profile(order)
        schedule_by_candidate = {}
        for candidate in self._allowed_candidates(profile):
            schedule = Schedule("fault", order, candidate.point, candidate.fault)
            if profile.is_in_loop(candidate):
                self._left_out.setdefault(IN_LOOP, []).append(schedule.hold_name)
            else:
                self._untried[schedule] = _Priority(candidate.rank, needs_restart(candidate.fault))
                schedule_by_candidate[candidate] = schedule
        return [schedule_by_candidate[candidate] for candidate in first_pass(list(schedule_by_candidate))]

    def _profile(self, order: Order) -> RequestProfile:
        (request,) = order
        messages = common_messages(renumbered(trial.result.messages) for trial in self._model.serial[order])
        _, server = ends_of(self._interrupter.traffic.services, Link(CLIENT, request.replica))
        return RequestProfile(messages, server, self._examiner.runner.client_requests.get(request.action))

    def _allowed_candidates(self, profile: RequestProfile) -> Iterator[FaultCandidate]:
        """Yield the candidates that the campaign's faults and their options allow."""
        kinds = dict.fromkeys((choice.fault, bool(choice.options.get("power"))) for choice in self._interrupter.choices)
        for name, power in kinds:
            for candidate in profile.candidates(name, power):
                if self._interrupter.choice_for(candidate.fault, candidate.point) is not None:
                    yield candidate

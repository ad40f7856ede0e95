"""Chooses the trials that search a flow for half-done requests. `fault_selection.py` lists and ranks the faults.

1. Each action runs alone, to learn its messages and those of its workers, its effect, and which fields are noise.
2. The faults at commits are tried, and then those at other writes.
3. The faults at reads are tried, unless the flow has a finding.

Within a rank, lost messages come before kills, because a kill needs a slow restart. The order of the campaign's faults,
and then that of the messages, decides the rest. If the option `hold` names a fault, that fault is tried first, and any finding
ends the search.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from rashomon.faults.cluster import CLIENT, Link
from rashomon.harness.checkers.flows.evidence import problems_of_serial_trials
from rashomon.harness.checkers.flows.serial import Order
from rashomon.harness.engine.exchanges import ends_of
from rashomon.harness.engine.flows.examiner import FlowExaminer
from rashomon.harness.engine.flows.fault_selection import FaultCandidate, RequestProfile, StepRank
from rashomon.harness.engine.flows.messages import IN_LOOP, common_messages, renumbered
from rashomon.harness.engine.flows.steps import StepFailed
from rashomon.harness.engine.flows.trials import OutOfTime
from rashomon.harness.fault_catalog import fault_traits
from rashomon.harness.history.flow_trials import FlowEnd, Schedule
from rashomon.harness.workloads.flows import FlowsOptions

_NO_TIME = "the time was up, and the message changes no data"


class _Priority(NamedTuple):
    """The sort key of a schedule with a fault."""

    rank: StepRank
    needs_restart: bool


class HalfDoneFinder:
    """Searches one flow in a case with faults."""

    def __init__(self, examiner: FlowExaminer, options: FlowsOptions) -> None:
        self._examiner = examiner
        self._model = examiner.model
        self._options = options
        self._interrupter = examiner.runner.context.interrupter
        self._untried: dict[Schedule, _Priority] = {}
        self._left_out: dict[str, list[str]] = {}

    def run(self) -> FlowEnd:
        problem = ""
        try:
            self._search()
        except StepFailed as error:
            problem = str(error)
        except OutOfTime as error:
            untried_ranks = {priority.rank for priority in self._untried.values()}
            if str(error) or untried_ranks != {StepRank.READ}:
                untested = str(error) or "every write"
                problem = f"the time was up before {untested} had been tested: allow more time"
            else:
                self._left_out[_NO_TIME] = [schedule.hold_name for schedule in self._ranked()]
        return FlowEnd(self._model.plan.flow, problem, self._left_out)

    def _search(self) -> None:
        examiner = self._examiner
        examiner.learn_actions()
        if any(problems_of_serial_trials(self._model)):
            return
        for action in self._model.plan.actions:
            self._add_schedules(examiner.requests_for([action]))
        ranked = self._ranked()
        named = [schedule for schedule in ranked if schedule.hold_name == self._options.hold]
        others = [schedule for schedule in ranked if schedule not in named]
        for schedule in [*named, *others]:
            is_read = self._untried[schedule].rank is StepRank.READ
            if examiner.confirms_finding() and (named or is_read):
                return
            examiner.try_schedules([schedule])
            examiner.confirm()
            del self._untried[schedule]

    def _ranked(self) -> list[Schedule]:
        return sorted(self._untried, key=lambda schedule: self._untried[schedule])

    def _add_schedules(self, order: Order) -> None:
        """Note the schedules of one request as untried, or as left out."""
        profile = self._profile(order)
        for candidate in self._allowed_candidates(profile):
            schedule = Schedule("fault", order, candidate.point, candidate.fault)
            if profile.is_in_loop(candidate):
                self._left_out.setdefault(IN_LOOP, []).append(schedule.hold_name)
            else:
                needs_restart = not fault_traits(candidate.fault.name).loses_step
                self._untried[schedule] = _Priority(candidate.rank, needs_restart)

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

"""Tries every step of an application's request.

The first run watches a request. Each later run tries many steps in turn, because starting a cluster takes much longer
than a step. `rashomon.harness.engine.request_steps` executes the steps.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import product
from typing import Any

from rashomon.checking.history.request_steps import Exchange
from rashomon.faults.cluster import CLIENT
from rashomon.harness.engine.step_faults import steps_at_message
from rashomon.harness.workloads import WORKLOADS
from rashomon.search.real.choice import FaultItem, RunChoice
from rashomon.search.real.plan import Plan
from rashomon.search.real.playbook import FAULT_BY_STEP
from rashomon.search.real.state import Purpose, SearchState
from rashomon.search.real.subject import Subject
from rashomon.search.real.trials import RunOutcome, Trial

_DOWN_SECONDS = 0.5
_MAX_EXCHANGES = 40


@dataclass
class StepSearch:
    """The `TargetedSearch` for bugs at the steps of a request. It replaces a system's item of `plans` when it has
    watched a request of that system.
    """

    plans: list[Plan]
    state: SearchState
    purposes: tuple[Purpose, ...] = ("step",)

    def trials(self) -> Iterator[Trial]:
        for number, plan in enumerate(self.plans):
            for name, choice in step_runs(plan, self.state.exchanges.get(number, ())).items():
                if f"{number} {name}" not in self.state.step_runs:
                    yield Trial("step", number, choice, name)

    def record(self, trial: Trial, outcome: RunOutcome) -> None:
        state, plans = self.state, self.plans
        state.step_runs.append(trial.pattern_key)
        if outcome.exchanges and trial.subject not in state.exchanges:
            state.exchanges[trial.subject] = list(outcome.exchanges)
            old = plans[trial.subject]
            plans[trial.subject] = Plan(old.subject, state.seed, outcome.exchanges, old.learned)


def step_runs(plan: Plan, exchanges: Sequence[Exchange]) -> dict[str, RunChoice]:
    """Return the runs that try the steps of a request, by name. Only the first needs no `exchanges`.

    There are none unless the system is an application: it keeps records, or has services other than its replicas.
    """
    subject = plan.subject
    is_application = subject.workloads and (subject.services.may_be_application or _application_workloads(subject))
    if subject.explore.triggers == {} or not is_application:
        return {}
    # Any step makes a run watch a request. The campaign may not allow the first choice.
    targets = [*subject.services.targets, *subject.cases[0].replica_names]
    guesses = [Exchange(source, "", "", 1) for source in (CLIENT, *targets)]
    first = [*_losses(subject, guesses), *_kills(subject, targets, False)][:1]
    exchanges = exchanges[:_MAX_EXCHANGES]
    callees = list(dict.fromkeys(exchange.target for exchange in exchanges if exchange.source != CLIENT))
    callees += dict.fromkeys(exchange.target for exchange in exchanges if exchange.target not in callees)
    losses = list(_losses(subject, exchanges))
    power = [*_kills(subject, callees, True)]
    if power and subject.why_impossible(_choice(plan, "power", power)):
        power = []
    faults_by_name = {
        "a request is watched": first,
        "each message of a request is lost": [item for item in losses if item not in first],
        "each service is killed after the acknowledgment": [*_kills(subject, callees, False), *power],
        "the caller is killed at each message": [*_kills_of_callers(subject, exchanges)],
    }
    choices = {name: _choice(plan, name, faults) for name, faults in faults_by_name.items() if faults}
    return {name: choice for name, choice in choices.items() if not subject.why_impossible(choice)}


def _choice(plan: Plan, name: str, faults: list[FaultItem]) -> RunChoice:
    return plan.with_steps([*_application_workloads(plan.subject), *plan.subject.workloads][0], name, faults)


def _application_workloads(subject: Subject) -> list[str]:
    return [name for name in subject.workloads if WORKLOADS[name].is_for_applications]


def _losses(subject: Subject, exchanges: Sequence[Exchange]) -> Iterator[FaultItem]:
    for fault, exchange in product((FAULT_BY_STEP["response"], FAULT_BY_STEP["request"]), exchanges):
        for step in steps_at_message(fault, exchange.source, has_response=exchange.has_response):
            has_target = exchange.target and (exchange.source, exchange.number) != (CLIENT, 1)  # as in the first run
            ends = {"from": exchange.source} | ({"to": exchange.target} if has_target else {})
            yield from _at_step(subject, fault, ends, step=step, message=exchange.number)


def _kills_of_callers(subject: Subject, exchanges: Iterable[Exchange]) -> Iterator[FaultItem]:
    for exchange in exchanges:
        for step in steps_at_message("kill", exchange.source, has_response=exchange.has_response):
            trigger = {"step": step, "from": exchange.source, "to": exchange.target, "message": exchange.number}
            yield from _at_step(subject, "kill", {"target": exchange.source, "for_seconds": _DOWN_SECONDS}, **trigger)


def _kills(subject: Subject, services: Iterable[str], loses_power: bool) -> Iterator[FaultItem]:
    for service in services:
        options = {"target": service, "for_seconds": _DOWN_SECONDS} | ({"power": True} if loses_power else {})
        yield from _at_step(subject, "kill", options, step="acknowledgment")


def _at_step(subject: Subject, fault: str, options: dict[str, Any], **trigger: Any) -> Iterator[FaultItem]:
    """Yield the fault with its trigger, if the campaign allows the fault."""
    if item := subject.allowed(fault, options):
        yield {fault: {**item[fault], "trigger": trigger}}

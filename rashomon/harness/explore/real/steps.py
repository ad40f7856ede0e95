"""Generates the runs that try every step of a request, and names the step that caused each of their findings.

The first run watches a request. Each later run tries many steps in turn, because starting a cluster takes much longer
than a step. `rashomon.harness.engine.request_steps` executes the steps.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from rashomon.faults.cluster import CLIENT
from rashomon.harness.checkers.result import Finding
from rashomon.harness.explore.real.plan import Plan, faults_of
from rashomon.harness.explore.real.playbook import FAULT_BY_STEP
from rashomon.harness.explore.real.subject import Entry, FaultItem, Subject, why_impossible
from rashomon.harness.history.events import Event
from rashomon.harness.history.request_steps import AFTER_ACKNOWLEDGMENT, Exchange, TriedStep, find_steps, name_of
from rashomon.harness.text import join_names

_RECORDS = "records"
_DOWN_SECONDS = 0.5
_MAX_EXCHANGES = 40
_HEADLINES = {
    "created twice": "The {} was created twice",
    "lost element": "The {} was acknowledged but lost",
    "failed write seen": "The {} was refused but exists",
}
"""The headline of each anomaly of a record. The application's own word for a record takes the place of `{}`."""
_OUTCOMES = {"ok": "acknowledged", "fail": "refused"}
_BEING_KILLED, _DOWN, _RESTARTED = "while {} was being killed", "while {} was down", "just after {} was restarted"


class StepFinding(NamedTuple):
    """An anomaly of a run with steps."""

    anomaly: str
    sentence: str
    step: TriedStep | None
    """The step that caused the anomaly, if that is known."""


def step_runs(plan: Plan, exchanges: Sequence[Exchange]) -> dict[str, Entry]:
    """Return the runs that try the steps of a request, by name. Only the first needs no `exchanges`.

    There are none unless the system is an application: it keeps records, or has services other than its replicas.
    """
    subject = plan.subject
    services = subject.system.services(subject.cases[0].replicas)
    if subject.explore.triggers == {} or not (services.others or _RECORDS in subject.workloads):
        return {}
    # Any step makes a run watch a request. The campaign may not allow the first choice.
    guesses = [Exchange(source, "", "", 1) for source in (CLIENT, *services.targets, *subject.cases[0].replica_names)]
    first = [*_losses(subject, guesses, "response"), *_losses(subject, guesses, "request")]
    first = [*first, *_kills(subject, [*services.targets, *subject.cases[0].replica_names], False)][:1]
    exchanges = exchanges[:_MAX_EXCHANGES]
    callees = list(dict.fromkeys(exchange.target for exchange in exchanges if exchange.source != CLIENT))
    callees += dict.fromkeys(exchange.target for exchange in exchanges if exchange.target not in callees)
    losses = [*_losses(subject, exchanges, "response"), *_losses(subject, exchanges, "request")]
    power = [*_kills(subject, callees, True)]
    if power and why_impossible(_entry(plan, "power", power)):
        power = []
    faults_by_name = {
        "a request is watched": first,
        "each message of a request is lost": [item for item in losses if item not in first],
        "each service is killed after the acknowledgment": [*_kills(subject, callees, False), *power],
        "the caller is killed at each message": [*_kills_of_callers(subject, exchanges)],
    }
    entries = {name: _entry(plan, name, faults) for name, faults in faults_by_name.items() if faults}
    return {name: entry for name, entry in entries.items() if not why_impossible(entry)}


def with_single_step(plan: Plan, entry: Entry, step: TriedStep) -> Entry:
    """Return a run that has only one of the steps of `entry`, and is named after it."""
    return _entry(plan, step.description, [faults_of(entry)[step.stream]])


def _entry(plan: Plan, name: str, faults: list[FaultItem]) -> Entry:
    return plan.with_steps(
        _RECORDS if _RECORDS in plan.subject.workloads else next(iter(plan.subject.workloads)), name, faults
    )


def _losses(subject: Subject, exchanges: Iterable[Exchange], step: str) -> Iterator[FaultItem]:
    for exchange in exchanges:
        if step == "request" or exchange.has_response:
            has_target = exchange.target and (exchange.source, exchange.number) != (CLIENT, 1)  # as in the first run
            ends = {"from": exchange.source} | ({"to": exchange.target} if has_target else {})
            yield from _at_step(subject, FAULT_BY_STEP[step], ends, step=step, message=exchange.number)


def _kills_of_callers(subject: Subject, exchanges: Iterable[Exchange]) -> Iterator[FaultItem]:
    for exchange in exchanges:
        if exchange.source != CLIENT:
            step = "response" if exchange.has_response else "request"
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


def explain_findings(findings: Sequence[Finding], history: Iterable[Event]) -> list[StepFinding]:
    """Return one finding for each anomaly of a run, preferably one that concerns the very request that a step hit.

    A request that overlaps a kill or a restart is the last choice, because their order is uncertain.
    """
    exchanges, steps = find_steps(history)
    best: dict[str, tuple[tuple[bool, bool], StepFinding]] = {}
    for finding in findings:
        step, is_direct = _cause(finding, steps)
        period = _period(finding, step) if step else ""
        rank = step is not None and period in ("", _DOWN), is_direct or bool(period)
        if finding.anomaly not in best or rank > best[finding.anomaly][0]:
            sentence = _sentence(finding, step, period, exchanges) if step else finding.sentence
            if step and period:
                step = step._replace(description=step.description.replace(AFTER_ACKNOWLEDGMENT, " during requests"))
            best[finding.anomaly] = rank, StepFinding(finding.anomaly, sentence, step)
    return [explained for _, explained in best.values()]


def _cause(finding: Finding, steps: Sequence[TriedStep]) -> tuple[TriedStep | None, bool]:
    """Return the step that caused a finding, and whether the finding's first operation was sent during that step.

    An earlier operation is attributed to the next step, because a crash can lose several acknowledged writes.
    """
    if finding.operations:
        called = min(operation["call"] for operation in finding.operations)
        step = next((step for step in steps if called <= step.ended), None)
        return step, step is not None and step.began <= called
    if len(steps) == 1:
        return steps[0], False
    # An assertion may fail for a while, so its cause is the step since which it has never held.
    failing = [step for number, step in enumerate(steps) if all(later.failed_assertions for later in steps[number:])]
    return next(iter(failing), None), False


def _period(finding: Finding, step: TriedStep) -> str:
    """Return when a record's request ended, unless that was before the step's kill began.

    The client keeps sending after the acknowledgment that triggers a kill, so the record may belong to a later request.
    """
    if finding.checker != _RECORDS or not finding.operations or not step.description.endswith(AFTER_ACKNOWLEDGMENT):
        return ""
    request = finding.operations[0]
    ended = request["return"] if request["type"] in _OUTCOMES else request["call"]
    return ("", _BEING_KILLED, _DOWN, _RESTARTED)[bisect_left(step.fault_times, ended)]


def _sentence(finding: Finding, step: TriedStep, period: str, exchanges: Sequence[Exchange]) -> str:
    headline, _, facts = finding.sentence.partition("\n")
    if finding.checker == _RECORDS and finding.anomaly in _HEADLINES:
        headline = _HEADLINES[finding.anomaly].format(_noun(exchanges))
    retries = (
        f", and {join_names([name_of(sender) for sender in step.retried_by])} tried again" if step.retried_by else ""
    )
    cause = step.description
    if period:
        service = step.description.split()[0]
        cause = f"it was {_OUTCOMES.get(finding.operations[0]['type'], 'sent')} {period.format(service)}"
    return f"{headline.rstrip('.')}: {cause}{retries}.\n{facts}".strip()


def _noun(exchanges: Sequence[Exchange]) -> str:
    """Return the application's word for a record, such as `order` if the client sends `POST /orders`."""
    request = next((exchange.text for exchange in exchanges if exchange.source == CLIENT), "")
    plural = re.search(r"/([a-z]{2,}?)(ies|(?<=ss|ch|sh)es|(?<=x)es|(?<![sui])s)(?:/\*?)?$", request)
    return plural[1] + "y" * (plural[2] == "ies") if plural else "record"

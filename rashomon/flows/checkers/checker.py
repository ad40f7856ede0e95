"""The `flows` checker, which decides the verdict from the recorded trials. Its statistics are:

schedules        the number of schedules that were tested
ignored_fields   the fields that are noise, by flow
left_out         the holds that were not tested, by reason
races            the `RaceDetails` of the findings; read them with `details_of`
note             sentences about harmless differences, if there are any
unfinished       the reasons why the search ended early, in a run with findings
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from rashomon.checking.checkers.checker import Checker, CheckerTraits, CheckOptions
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.run.conditions import OPERATIONS_WORKED
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.history.events import Event
from rashomon.checking.history.flow_trials import FLOWS, RecordedFlow, as_json, find_flows
from rashomon.flows.checkers.causes import find_causes
from rashomon.flows.checkers.details import RACES, RaceDetails
from rashomon.flows.checkers.evidence import REASON_BY_OVERLAP, is_chance, problems_of_flow
from rashomon.flows.checkers.explain import (
    describe_coverage,
    describe_finding,
    describe_unconfirmed,
    describe_valid,
)
from rashomon.flows.checkers.merging import MergedCause, merge_causes
from rashomon.flows.checkers.notes import accepted_findings, describe_left_out, describe_notes
from rashomon.flows.checkers.serial import SerialModel
from rashomon.flows.checkers.tables import TableRow, rows_of_proof


class FlowsChecker(Checker):
    """Checks that concurrent requests leave the state and the statuses that the same requests leave one at a time.

    Whatever repeated serial trials agree on is compared. A request that got a 5xx, no response, or a status, redirect or
    refusal that no serial order gave, must have happened completely or not at all. After a fault at one of its steps, a
    request must have happened once if it succeeded, not at all if its status is in `not_done`, and otherwise either.
    """

    name = FLOWS
    question = "Did concurrent requests leave behind what they leave behind one at a time?"
    traits = CheckerTraits(needs_one_of=("flow",))

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        flows = find_flows(history)
        findings: list[Finding] = []
        doubts = [] if flows else ["there is nothing to check: the history has no flow"]
        statistics: dict[str, Any] = {"schedules": 0, "ignored_fields": {}, "left_out": {}, RACES: []}
        models = [SerialModel(flow.plan, flow.trials) for flow in flows]
        for merged in merge_causes(models):
            finding, details = finding_of(merged)
            findings.append(finding)
            statistics[RACES].append(as_json(details))
        for flow, model in zip(flows, models, strict=True):
            doubts += [f"{flow.plan.flow}: {doubt}" for doubt in _doubts(flow, model)]
            _add_statistics(statistics, flow, model)
        notes = list(_notes(flows, models))
        if findings or doubts:
            notes[:0] = reversed(list(describe_coverage(flows)))
        problems = [f"{flow.plan.flow}: {flow.end.problem}" for flow in flows if flow.end and flow.end.problem]
        if findings and problems:
            statistics["unfinished"] = problems
            notes[:0] = problems
        if notes:
            statistics["note"] = notes
        if findings:
            return CheckResult(self.name, "violation", first_line(findings[0].sentence), findings, statistics)
        if doubts:
            return CheckResult(self.name, "unknown", doubts[0], statistics=statistics, unmet=OPERATIONS_WORKED)
        accepted = len({(model.plan.source, entry) for model in models for entry in accepted_findings([model])})
        summary = describe_valid(flows, statistics["schedules"], statistics["left_out"], accepted)
        return CheckResult(self.name, "valid", summary, statistics=statistics)


def _details(merged: MergedCause, rows: Sequence[TableRow]) -> RaceDetails:
    model, cause, proof, _ = merged
    schedule = proof.trial.schedule
    planned_pairs = (pair for pair in model.plan.pairs if sorted(pair) == sorted(schedule.actions))
    return RaceDetails(
        flow=model.plan.source,
        pair=list(next(planned_pairs, schedule.actions)),
        hold=schedule.hold_name,
        trial=proof.trial.index,
        serial_trial=proof.closest.index,
        shown=sum(deviation.trial.schedule == schedule for deviation in cause.deviations),
        tried=len(model.trials_with(schedule)),
        rows=[row.compared for row in rows],
        harm=merged.harm.value,
        damage=merged.worst_damage,
        checkpoint=model.plan.checkpoint,
    )


def finding_of(merged: MergedCause) -> tuple[Finding, RaceDetails]:
    model, _, proof, _ = merged
    rows = rows_of_proof(model, proof)
    details = _details(merged, rows)
    sentence = describe_finding(merged, details, rows)
    ended = max(response.ended for response in proof.trial.result.responses)
    return Finding(FlowsChecker.name, str(proof.anomaly), sentence, model.plan.flow, prefix_end=ended), details


def _doubts(flow: RecordedFlow, model: SerialModel) -> Iterator[str]:
    """Yield the reasons why a flow without findings is not `valid`."""
    if flow.end is None:
        yield "the run ended before all schedules were tried"
    elif flow.end.problem:
        yield flow.end.problem
    yield from problems_of_flow(model)
    for cause in find_causes(model):
        if not is_chance(model, cause):
            yield describe_unconfirmed(model, cause.deviations[0])


def _add_statistics(statistics: dict[str, Any], flow: RecordedFlow, model: SerialModel) -> None:
    name = flow.plan.source
    tested = {trial.schedule for trial in model.concurrent_trials}
    statistics["schedules"] += len(tested)
    statistics["ignored_fields"][name] = sorted({*statistics["ignored_fields"].get(name, ()), *model.noise.ignored})
    left_out = statistics["left_out"]
    if flow.end:
        for reason, holds in flow.end.left_out.items():
            left_out.setdefault(reason, []).extend(holds)
    overlap_by_schedule = {trial.schedule: trial.result.overlap for trial in flow.trials if trial.result.overlap}
    for schedule, overlap in overlap_by_schedule.items():
        if schedule not in tested:
            left_out.setdefault(REASON_BY_OVERLAP[overlap], []).append(schedule.hold_name)


def _notes(flows: Sequence[RecordedFlow], models: Sequence[SerialModel]) -> Iterator[str]:
    """Yield the notes of each written flow, and those of all flows of a recording together."""
    for name in dict.fromkeys(flow.plan.source for flow in flows):
        own = [model for model in models if model.plan.source == name]
        ends = [flow.end for flow in flows if flow.plan.source == name and flow.end]
        notes = [note for end in ends if end.coverage for note in describe_left_out(end.coverage)]
        for model in own:
            by_chance = (cause for cause in find_causes(model) if is_chance(model, cause))
            notes += [describe_unconfirmed(model, cause.deviations[0]) for cause in by_chance]
        notes += describe_notes(own)
        notes += [note for end in ends for note in end.notes]
        yield from (f"{name}: {note}" for note in dict.fromkeys(notes))

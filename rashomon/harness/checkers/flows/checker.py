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

from rashomon.harness.checkers.checker import Checker, CheckOptions
from rashomon.harness.checkers.flows.causes import RaceCause, find_causes
from rashomon.harness.checkers.flows.details import RACES, RaceDetails
from rashomon.harness.checkers.flows.evidence import REASON_BY_OVERLAP, is_coincidence, problems_of_flow
from rashomon.harness.checkers.flows.explain import (
    describe_finding,
    describe_unconfirmed,
    describe_valid,
)
from rashomon.harness.checkers.flows.notes import accepted_findings, describe_notes
from rashomon.harness.checkers.flows.serial import Deviation, SerialModel
from rashomon.harness.checkers.flows.tables import rows_of_proof
from rashomon.harness.checkers.result import CheckResult, Finding
from rashomon.harness.checkers.run.conditions import OPERATIONS_WORKED
from rashomon.harness.checkers.text.finding_text import first_line
from rashomon.harness.history.events import Event
from rashomon.harness.history.flow_trials import RecordedFlow, as_json, find_flows


class FlowsChecker(Checker):
    """Checks that concurrent requests leave the state and the statuses that the same requests leave one at a time.

    Whatever repeated serial trials agree on is compared. A request that got a 5xx, no response, or a status, redirect or
    refusal that no serial order gave, must have happened completely or not at all. After a fault at one of its steps, a
    request must have happened once if it succeeded, not at all if its status is in `not_done`, and otherwise either.
    """

    name = "flows"
    question = "Did concurrent requests leave behind what they leave behind one at a time?"

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        flows = find_flows(history)
        findings: list[Finding] = []
        accepted = 0
        doubts = [] if flows else ["there is nothing to check: the history has no flow"]
        statistics: dict[str, Any] = {"schedules": 0, "ignored_fields": {}, "left_out": {}, RACES: []}
        for flow in flows:
            model = SerialModel(flow.plan, flow.trials)
            causes = find_causes(model)
            for cause in causes:
                if cause.proof is not None:
                    details = _details(model, cause, cause.proof)
                    findings.append(_finding(model, cause, cause.proof, details))
                    statistics[RACES].append(as_json(details))
            doubts += [f"{flow.plan.flow}: {doubt}" for doubt in _doubts(flow, model, causes)]
            _add_statistics(statistics, flow, model, causes)
            accepted += len(accepted_findings(model))
        if findings:
            if problems := [f"{flow.plan.flow}: {flow.end.problem}" for flow in flows if flow.end and flow.end.problem]:
                statistics["unfinished"] = problems
                statistics["note"] = [*problems, *statistics.get("note", ())]
            return CheckResult(self.name, "violation", first_line(findings[0].sentence), findings, statistics)
        if doubts:
            return CheckResult(self.name, "unknown", doubts[0], statistics=statistics, unmet=OPERATIONS_WORKED)
        summary = describe_valid(flows, statistics["schedules"], statistics["left_out"], accepted)
        return CheckResult(self.name, "valid", summary, statistics=statistics)


def _details(model: SerialModel, cause: RaceCause, proof: Deviation) -> RaceDetails:
    schedule = proof.trial.schedule
    planned_pairs = (pair for pair in model.plan.pairs if sorted(pair) == sorted(schedule.actions))
    return RaceDetails(
        flow=model.plan.flow,
        pair=list(next(planned_pairs, schedule.actions)),
        hold=schedule.hold_name,
        trial=proof.trial.index,
        serial_trial=proof.closest.index,
        shown=sum(deviation.trial.schedule == schedule for deviation in cause.deviations),
        tried=sum(trial.schedule == schedule for trial in model.trials),
        rows=rows_of_proof(model, proof),
    )


def _finding(model: SerialModel, cause: RaceCause, proof: Deviation, details: RaceDetails) -> Finding:
    sentence = describe_finding(model, cause, proof, details)
    ended = max(response.ended for response in proof.trial.result.responses)
    return Finding(FlowsChecker.name, str(proof.anomaly), sentence, details.flow, prefix_end=ended)


def _doubts(flow: RecordedFlow, model: SerialModel, causes: Sequence[RaceCause]) -> Iterator[str]:
    """Yield the reasons why a flow without findings is not `valid`."""
    if flow.end is None:
        yield "the run ended before all schedules were tried"
    elif flow.end.problem:
        yield flow.end.problem
    yield from problems_of_flow(model)
    for cause in causes:
        if not _is_chance(model, cause):
            yield describe_unconfirmed(model, cause.deviations[0])


def _is_chance(model: SerialModel, cause: RaceCause) -> bool:
    return cause.proof is None and all(is_coincidence(model, deviation) for deviation in cause.deviations)


def _add_statistics(
    statistics: dict[str, Any], flow: RecordedFlow, model: SerialModel, causes: Sequence[RaceCause]
) -> None:
    name = flow.plan.flow
    tested = {trial.schedule for trial in flow.trials if trial.is_concurrent}
    statistics["schedules"] += len(tested)
    statistics["ignored_fields"][name] = model.noise.ignored
    left_out = statistics["left_out"]
    if flow.end:
        for reason, holds in flow.end.left_out.items():
            left_out.setdefault(reason, []).extend(holds)
    overlap_by_schedule = {trial.schedule: trial.result.overlap for trial in flow.trials if trial.result.overlap}
    for schedule, overlap in overlap_by_schedule.items():
        if schedule not in tested:
            left_out.setdefault(REASON_BY_OVERLAP[overlap], []).append(schedule.hold_name)
    by_chance = [describe_unconfirmed(model, cause.deviations[0]) for cause in causes if _is_chance(model, cause)]
    for note in [*by_chance, *describe_notes(model), *(flow.end.notes if flow.end else ())]:
        statistics.setdefault("note", []).append(f"{name}: {note}")

"""The `flows` checker, and the wording of its findings.

The statistics have an item in `races` for each finding, in the same order::

    {"schedules": 14, "ignored_fields": {"coupons": ["coupon.id"]}, "left_out": {"reason": ["redeem before COMMIT"]},
     "note": ["..."], "races": [{"flow": "coupons", "pair": ["redeem", "redeem"], "hold": "redeem before UPDATE coupons",
     "trial": 31, "serial_trial": 11, "rows": [["credits", "2", {"one at a time": "1"}]], "shown": 2, "tried": 2}]}

`trial` and `serial_trial` are the indexes of invocations in the history. If the search ended early in a run with findings,
`unfinished` lists the reasons.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import takewhile
from typing import Any

from rashomon.faults.cluster import CLIENT
from rashomon.harness.checkers.checker import Checker, CheckOptions
from rashomon.harness.checkers.flows.causes import RaceCause, find_causes, held_message
from rashomon.harness.checkers.flows.evidence import REASON_BY_OVERLAP, problems_of_flow
from rashomon.harness.checkers.flows.fields import LENGTH, STATUS, FieldPath, name_of_field
from rashomon.harness.checkers.flows.serial import Deviation, SerialModel
from rashomon.harness.checkers.result import CheckResult, Finding
from rashomon.harness.checkers.run.conditions import OPERATIONS_WORKED
from rashomon.harness.checkers.text.finding_text import first_line
from rashomon.harness.history.events import Event
from rashomon.harness.history.flow_trials import FlowTrial, RecordedFlow, TrialMessage, find_flows
from rashomon.harness.history.values import single_line
from rashomon.harness.text import counted, join_names, list_first, shorten

_MAX_ROWS = 6
_MAX_VALUE_LENGTH = 40
_MAX_LISTED = 3
_SERIAL = "one at a time"

Row = tuple[str, str, dict[str, str]]
"""A name, its value in a trial, and its value in each allowed outcome, such as `one at a time`."""


class FlowsChecker(Checker):
    """Checks that concurrent requests leave the state and the statuses that the same requests leave one at a time.

    Fields that differ between repeated serial trials are ignored. A request that got a 5xx, no response, or a 4xx that no
    serial order gave, must have happened completely or not at all. After a fault at one of its steps, a request
    must have happened once if it succeeded, not at all if its status is in `not_done`, and otherwise either.
    """

    name = "flows"
    question = "Did concurrent requests leave behind what they leave behind one at a time?"

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        flows = find_flows(history)
        findings, doubts = list[Finding](), [] if flows else ["there is nothing to check: the history has no flow"]
        statistics: dict[str, Any] = {"schedules": 0, "ignored_fields": {}, "left_out": {}, "races": []}
        for flow in flows:
            model = SerialModel(flow.plan, flow.trials)
            causes = find_causes(model)
            for cause in causes:
                if cause.proof is not None:
                    findings.append(_finding(model, cause, cause.proof, statistics["races"]))
            doubts += [f"{flow.plan.flow}: {doubt}" for doubt in _doubts(flow, model, causes)]
            _add_statistics(statistics, flow, model)
        if findings:
            if problems := [f"{flow.plan.flow}: {flow.end.problem}" for flow in flows if flow.end and flow.end.problem]:
                statistics |= {"unfinished": problems, "note": [*problems, *statistics.get("note", ())]}
            return CheckResult(self.name, "violation", first_line(findings[0].sentence), findings, statistics)
        if doubts:
            return CheckResult(self.name, "unknown", doubts[0], statistics=statistics, unmet=OPERATIONS_WORKED)
        return CheckResult(self.name, "valid", _summary(flows, statistics), statistics=statistics)


def _doubts(flow: RecordedFlow, model: SerialModel, causes: Sequence[RaceCause]) -> Iterator[str]:
    if flow.end is None:
        yield "the run ended before all schedules were tried"
    elif flow.end.problem:
        yield flow.end.problem
    for deviation in (cause.deviations[0] for cause in causes):
        name, seen, serial = _rows(model, deviation)[-1]
        yield (
            f"{join_names(deviation.trial.schedule.actions)} once left {name} at {seen} instead of {serial[_SERIAL]}, but "
            "did not do so again: run it again, or add the field to `ignore` if it is noise"
        )
    yield from problems_of_flow(model)


def _add_statistics(statistics: dict[str, Any], flow: RecordedFlow, model: SerialModel) -> None:
    name, concurrent = flow.plan.flow, [trial for trial in flow.trials if trial.is_concurrent]
    tested = {trial.schedule for trial in concurrent}
    statistics["schedules"] += len(tested)
    statistics["ignored_fields"][name] = model.noise.ignored
    untested = {trial.schedule: trial for trial in flow.trials if trial.result.overlap and trial.schedule not in tested}
    for reason, holds in flow.end.left_out.items() if flow.end else ():
        statistics["left_out"].setdefault(reason, []).extend(holds)
    for schedule, trial in untested.items():
        statistics["left_out"].setdefault(REASON_BY_OVERLAP[trial.result.overlap], []).append(schedule.hold_name)
    harmless = (found for found in map(model.compare, concurrent) if found and found.note)
    counts = Counter((join_names(sorted(found.trial.schedule.actions)), found.note) for found in harmless)
    notes = [
        f"{name}: in {counted(count, 'trial')} of {pair}, {note}, but the state was that of a serial order"
        for (pair, note), count in counts.items()
    ]
    if model.noise.ignored:
        notes.append(f"{name}: these fields are noise, and were ignored: {_listed(model.noise.ignored, 20)}")
    if notes:
        statistics.setdefault("note", []).extend(notes)


def _summary(flows: Sequence[RecordedFlow], statistics: dict[str, Any]) -> str:
    pairs = sum(len(flow.plan.pairs) for flow in flows)
    parts = [f"{counted(statistics['schedules'], 'schedule')} of {counted(pairs, 'pair')} ended like a serial order"]
    if interrupted := [trial.schedule for flow in flows for trial in flow.trials if trial.schedule.fault]:
        faults = counted(statistics["schedules"], "fault")
        parts = [f"{faults} at the steps of {counted(pairs, 'action')} left no request half done"]
        if all(schedule.hold is None or schedule.hold.source == CLIENT for schedule in interrupted):
            parts.append("no message between services could be held, so no fault struck within a request")
    at_once = [trial for flow in flows for trial in flow.trials if trial.schedule.kind == "at once"]
    if at_once:
        names = _listed(list(dict.fromkeys(" and ".join(trial.schedule.actions) for trial in at_once)))
        parts.append(
            f"no write could be held for {names}, so the requests were sent at once ({counted(len(at_once), 'time')}), "
            "which can miss a race"
        )
    for reason, names in statistics["left_out"].items():
        holds = list(dict.fromkeys(names))
        parts.append(f"{counted(len(holds), 'hold')} left out because {reason} ({_listed(holds)})")
    return "; ".join(parts)


def _listed(names: Sequence[str], limit: int = _MAX_LISTED) -> str:
    return list_first([shorten(single_line(name), 80) for name in names], limit)


def _finding(model: SerialModel, cause: RaceCause, proof: Deviation, races: list[dict[str, Any]]) -> Finding:
    """Return the finding of a confirmed cause, and append its details to `races`."""
    schedule = proof.trial.schedule
    pair = next((pair for pair in model.plan.pairs if sorted(pair) == sorted(schedule.actions)), schedule.actions)
    shown = sum(found.trial.schedule == schedule for found in cause.deviations)
    tried = sum(trial.schedule == schedule for trial in model.trials)
    where = {"flow": model.plan.flow, "pair": list(pair), "hold": schedule.hold_name}
    trials = {"trial": proof.trial.index, "serial_trial": proof.closest.index, "shown": shown, "tried": tried}
    if schedule.fault:
        heading = [f"Half-done request: {pair[0]}.", _describe_fault(model, proof.trial)]
        rows = _rows_of_allowed_states(model, proof)
    else:
        other = pair[1] if len(pair) > 1 else "its background work"
        heading = [f"Race between {pair[0]} and {other}.", _describe_schedule(cause, proof.trial)]
        rows = _rows(model, _without_repeated_elements(model, proof))
    races.append({**where, **trials, "rows": [list(row) for row in rows]})
    cells = [(name, seen, ", ".join(map(": ".join, allowed.items()))) for name, seen, allowed in rows[:_MAX_ROWS]]
    name_width, value_width = (max(len(row[column]) for row in cells) for column in (0, 1))
    lines = [
        *heading,
        *(f"  {name:{name_width}}   {seen:{value_width}}   {serial}" for name, seen, serial in cells),
        *[f"  and {len(rows) - _MAX_ROWS:,} more fields"] * (len(rows) > _MAX_ROWS),
        # Every finding has been repeated once, so only other counts are news.
        *[f"This schedule showed it in {shown} of {counted(tried, 'trial')}."] * (tried > 2),
        *_describe_merged(cause, proof.trial),
    ]
    ended = max(response.ended for response in proof.trial.result.responses)
    return Finding(FlowsChecker.name, str(proof.anomaly), "\n".join(lines), model.plan.flow, prefix_end=ended)


def _without_repeated_elements(model: SerialModel, deviation: Deviation) -> Deviation:
    """Leave out the fields whose values are only repeated more or less often, because their array has another length."""
    arrays = {(*path[:-1], "*") for path in deviation.fields if path[-1] == LENGTH}

    def is_implied(path: FieldPath) -> bool:
        seen, serial = (
            {*map(repr, model.state(trial).get(path, ()))} for trial in (deviation.trial, deviation.closest)
        )
        return seen == serial and any(path[: len(array)] == array for array in arrays)

    return deviation._replace(fields=tuple(path for path in deviation.fields if not is_implied(path)))


def _describe_merged(cause: RaceCause, trial: FlowTrial) -> Iterator[str]:
    """Name the other pairs and faults of a finding, because only a fix can show that they have the same cause."""
    pairs = dict.fromkeys(tuple(sorted(found.trial.schedule.actions)) for found in cause.deviations)
    if others := [" with ".join(pair) for pair in pairs if pair != tuple(sorted(trial.schedule.actions))]:
        yield f"The same hold also showed an anomaly for {_listed(others)}: search again after the fix."
    schedules = dict.fromkeys(found.trial.schedule for found in cause.deviations if found.trial.schedule.fault)
    if faults := [schedule.hold_name.rpartition(": ")[2] for schedule in schedules if schedule != trial.schedule]:
        yield f"Other faults left a similar state: {_listed(faults)}."


def _describe_schedule(cause: RaceCause, trial: FlowTrial) -> str:
    schedule, (held, *others) = trial.schedule, trial.schedule.actions
    if schedule.hold is None:
        return "No write could be held, so both requests were sent at once."
    other, owner = f"The {others[0]} request" if others else "The background work", f"{held}'s"
    if others == [held]:
        other, owner = f"The second {held}", "the first one's"
    verb = "ran" if trial.result.overlap == "ran" else "began"
    blocked = ", and waited until that was released" * (trial.result.overlap == "blocked")
    # The window opens at the last relevant message before the earliest hold that shows the anomaly.
    same = (found.trial for found in cause.deviations if found.trial.schedule.requests == schedule.requests)
    earliest = min(filter(held_message, same), key=lambda candidate: len(_before_hold(candidate)))
    earlier, competing = _before_hold(earliest), earliest.messages_of(1)
    if not earlier:
        return f"{other} {verb} before {owner} {schedule.hold.quoted}{blocked}."
    start = next((message for message in reversed(earlier) if message.conflicts_with(competing)), earlier[-1])
    return f"{other} {verb} between {owner} {start.point.quoted} and its {schedule.hold.quoted}{blocked}."


def _describe_fault(model: SerialModel, trial: FlowTrial) -> str:
    """Say what the fault did, between which writes, and whether the request was sent again."""
    point, text = trial.schedule.hold, f"{trial.schedule.fault_description}."
    if point and point.source != CLIENT:
        earlier = takewhile(lambda message: not message.is_held, trial.result.messages)
        writes = [message.point for message in earlier if message.writes and message.point.source == point.source]
        text += f" The previous write was {writes[-1].quoted}." if writes else ""
    return text + " The client resent the request." * bool(trial.result.earlier_attempts)


def _rows_of_allowed_states(model: SerialModel, deviation: Deviation) -> list[Row]:
    """Return the rows of an interrupted request, with the values of each allowed state."""
    trial = deviation.trial
    serials = {"once" if order else "not at all": model.serial[order][-1] for order in model.allowed_orders(trial)}
    others = (path for serial in serials.values() for path in model.differences(trial, serial)[:_MAX_LISTED])
    fields = tuple(dict.fromkeys([*deviation.fields, *others]))
    attempts = [*trial.result.earlier_attempts[:_MAX_LISTED], *trial.result.responses]
    statuses = ", ".join(str(attempt.status or "none") for attempt in attempts)
    usual = _statuses(model.serial[trial.schedule.requests][-1], trial.schedule.actions)
    return [("responses", statuses, {"once": usual}), *_rows_of_fields(model, trial, serials, fields)]


def _before_hold(trial: FlowTrial) -> list[TrialMessage]:
    return list(takewhile(lambda message: not message.is_held, trial.messages_of(0)))


def _rows(model: SerialModel, deviation: Deviation) -> list[Row]:
    """Return the statuses of the responses, and then the fields that differ from the closest serial trial."""
    trial, closest = deviation.trial, deviation.closest
    seen, usual = (_statuses(each, trial.schedule.actions) for each in (trial, closest))
    return [("responses", seen, {_SERIAL: usual}), *_rows_of_fields(model, trial, {_SERIAL: closest}, deviation.fields)]


def _rows_of_fields(
    model: SerialModel, trial: FlowTrial, serial_by_label: Mapping[str, FlowTrial], fields: Iterable[FieldPath]
) -> list[Row]:
    trials, rows = [trial, *serial_by_label.values()], {}
    for path in fields:
        bodies = [each.result.state[path[0]].body for each in trials]
        is_text = all(isinstance(body, str) and len(body) <= _MAX_VALUE_LENGTH for body in bodies)
        if is_text and path[-1] != STATUS and path not in model.noise.counters:
            rows[path[0]] = [json.dumps(body, ensure_ascii=False) for body in bodies]
        else:
            rows[shorten(single_line(name_of_field(path)), 60)] = [_value(model, each, path) for each in trials]
    return [(name, seen, dict(zip(serial_by_label, usual, strict=True))) for name, (seen, *usual) in rows.items()]


def _statuses(trial: FlowTrial, actions: Sequence[str]) -> str:
    """List the statuses of a trial's responses, in the order of `actions`."""
    sent = list(zip(trial.schedule.actions, trial.result.responses, strict=True))
    statuses = []
    for action in actions:
        index = next((index for index, (name, _) in enumerate(sent) if name == action), None)
        statuses.append("not sent" if index is None else str(sent.pop(index)[1].status or "none"))
    return ", ".join(statuses)


def _value(model: SerialModel, trial: FlowTrial, path: FieldPath) -> str:
    values = model.state(trial).get(path)
    if values is None:
        return "absent"
    if path in model.noise.counters and values[0] is not None:
        return f"{values[0]:+g}"
    return shorten(", ".join(json.dumps(value, ensure_ascii=False) for value in values), _MAX_VALUE_LENGTH)

"""The wording of the `flows` checker: findings, and the summary of a valid run."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import partial

from rashomon.checking.history.flow_trials import (
    PAGE_BODY,
    READING_METHODS,
    FlowTrial,
    RecordedFlow,
    Schedule,
    TrialMessage,
)
from rashomon.checking.history.response_patterns import as_text
from rashomon.checking.history.values import single_line
from rashomon.common.text import counted, join_names, list_first
from rashomon.faults.cluster import CLIENT
from rashomon.flows.checkers.causes import RaceCause, before_hold, held_message
from rashomon.flows.checkers.details import ComparedField, RaceDetails
from rashomon.flows.checkers.fields import FieldPath, template_of, varies
from rashomon.flows.checkers.harm import is_queue_bookkeeping
from rashomon.flows.checkers.merging import FlowCause, MergedCause
from rashomon.flows.checkers.notes import listed
from rashomon.flows.checkers.observers import observers_without_data
from rashomon.flows.checkers.refusals import describe_response
from rashomon.flows.checkers.serial import (
    REPETITIONS,
    SERVER_ERROR,
    WRONG_STATUS,
    Deviation,
    SerialModel,
    class_of_fault,
    orders_of,
)
from rashomon.flows.checkers.tables import SERIAL, TableRow, rows_of_deviation
from rashomon.harness.spec.accept import accept_line

_MAX_ROWS = 8
_MAX_OTHER_PAIRS = 3
_REMARK_BY_ANOMALY: dict[str | None, str] = {
    WRONG_STATUS: ": a wrong status, but a correct state",
    SERVER_ERROR: ": a server error, but a correct state",
}


def describe_finding(merged: MergedCause, details: RaceDetails, rows: Sequence[TableRow]) -> str:
    """Explain a confirmed cause by the trial that proves it."""
    model, cause, proof, similar = merged
    causes = [FlowCause(model, cause), *similar]
    trial = proof.trial
    action, *others = details.pair
    if trial.schedule.fault:
        lines = [f"Half-done request: {action}.", _describe_fault(trial)]
    else:
        other = others[0] if others else "its background work"
        if model.plan.recording and other == action:  # its name is long
            other = "itself"
        remark = _REMARK_BY_ANOMALY.get(proof.anomaly, "")
        if any(observers_without_data(model)):
            remark = remark.replace("but a correct state", "and an observer without data")
        lines = [f"Race between {action} and {other}{remark}.", _describe_schedule(model, cause, trial)]
    lines += _format_table(details.rows)
    if model.plan.origins and model.plan.routes_of(details.pair) != tuple(details.pair):  # a number alone says little
        lines.append(f"Recorded as {', and as '.join(model.plan.origins.values())}.")
    if details.tried > REPETITIONS:  # every finding has been repeated, so only other counts are news
        lines.append(f"This schedule showed it in {details.shown} of {counted(details.tried, 'trial')}.")
    lines += _describe_new_bodies(model, trial)
    lines += _describe_merged(causes, trial)
    if is_queue_bookkeeping(trial, proof.fields):
        lines.append("These fields are named like the bookkeeping of a queue, in which such a difference is harmless.")
    place = "`recording`" if model.plan.recording else "the flow"
    lines.append(f"To accept it, add this to {place}: {_accepting_entries(causes, _shown_damage(causes, rows))}")
    return "\n".join(lines)


def describe_unconfirmed(model: SerialModel, deviation: Deviation) -> str:
    actions = join_names(deviation.trial.schedule.actions)
    row = rows_of_deviation(model, deviation)[-1].compared
    return (
        f"{actions} left {row.name} at {row.seen} instead of {row.allowed[SERIAL]}, but too rarely to rule out chance: "
        "run it again, or add the field to `ignore` if it is noise"
    )


def describe_valid(
    flows: Sequence[RecordedFlow], tested: int, left_out: Mapping[str, Sequence[str]], accepted: int
) -> str:
    """Say what a valid run has covered. `tested` counts its schedules, and `left_out` has the other holds by reason."""
    pairs = sum(len(flow.plan.pairs) for flow in flows)
    schedules = [trial.schedule for flow in flows for trial in flow.trials]
    if interrupted := [schedule for schedule in schedules if schedule.fault]:
        parts = [f"{counted(tested, 'fault')} at the messages of {counted(pairs, 'action')} left no request half done"]
        if all(schedule.hold is None or schedule.hold.source == CLIENT for schedule in interrupted):
            parts.append("no message between services could be delayed, so no fault struck within a request")
    else:
        parts = [f"{counted(tested, 'schedule')} of {counted(pairs, 'pair')} ended like a serial order"]
    if accepted:
        parts[0] += f", apart from {counted(accepted, 'accepted finding')}"
    parts += describe_coverage(flows)
    if unheld := [pair for flow in flows if not flow.plan.recording for pair in _pairs_without_held_write(flow)]:
        parts.append(
            f"no write could be delayed for {listed(unheld)}, so the requests were sent at once, which can miss a race"
        )
    for reason, holds in left_out.items():
        distinct = list(dict.fromkeys(holds))
        parts.append(f"{counted(len(distinct), 'hold')} left out because {reason} ({listed(distinct)})")
    return "; ".join(parts)


def describe_coverage(flows: Sequence[RecordedFlow]) -> Iterator[str]:
    for flow in flows:
        if flow.end and (coverage := flow.end.coverage):
            recorded = counted(coverage.recorded, "writing request")
            yield f"{flow.plan.flow}: {recorded} recorded, {coverage.replayed:,} replayed, {coverage.tested:,} tested"


def _pairs_without_held_write(flow: RecordedFlow) -> Iterator[str]:
    for pair in flow.plan.pairs:
        trials = [trial for trial in flow.trials if sorted(trial.schedule.actions) == sorted(pair)]
        held = [message for trial in trials if trial.is_concurrent and (message := held_message(trial))]
        is_read = all(flow.plan.methods[action] in READING_METHODS for action in pair)
        if len(pair) > 1 and not any(message.writes or is_read for message in held):
            yield " and ".join(pair)


def _shown_damage(causes: Sequence[FlowCause], rows: Sequence[TableRow]) -> set[str]:
    """Return the names of the damage that the printed table shows. Accepting other fields could silence a worse bug."""
    shown: set[FieldPath | None] = {None, *(path for row in rows[:_MAX_ROWS] for path in row.fields)}
    damages = (model.damage(deviation) for model, cause in causes for deviation in cause.deviations)
    return {name for damage in damages for name, path in damage.items() if path in shown}


def _accepting_entries(causes: Sequence[FlowCause], damage: set[str]) -> str:
    plan = causes[0].model.plan
    schedules = _schedules_of(causes)
    subjects: list[dict[str, object]]
    if faults := {class_of_fault(schedule.fault) for schedule in schedules if schedule.fault}:
        actions = dict.fromkeys(plan.routes_of(schedule.actions)[0] for schedule in schedules)
        subjects = [{"interrupted": action, "by": sorted(faults)} for action in actions]
    else:
        subjects = [{"pairs": sorted({tuple(sorted(plan.routes_of(schedule.actions))) for schedule in schedules})}]
    return accept_line({**subject, "damage": sorted(damage)} for subject in subjects)


def _describe_new_bodies(model: SerialModel, trial: FlowTrial) -> Iterator[str]:
    """Show each successful response whose wording no serial order has, because it may be a refusal."""

    def wordings(action: str, compared: FlowTrial) -> set[str]:
        responses = zip(compared.schedule.actions, compared.result.responses, strict=True)
        return {template_of(as_text(response.body)) for name, response in responses if name == action}

    orders = [model.serial[order] for order in orders_of(trial.schedule.requests)]
    for kind, response in zip(model.kinds.of(trial), trial.result.responses, strict=True):
        usual = {wording for order in orders for wording in wordings(kind.action, order[0])}
        is_new = template_of(as_text(response.body)) not in usual and response.body != PAGE_BODY
        if kind.status == 200 and kind.is_success and is_new and not varies(orders, partial(wordings, kind.action)):
            body = describe_response(None, response.body)
            yield f"If this response to {kind.action} is a refusal, describe it in `refused`: {body}"
            return


def _format_table(rows: Sequence[ComparedField]) -> Iterator[str]:
    shown = rows[:_MAX_ROWS]
    name_width = max(len(row.name) for row in shown)
    value_width = max(len(row.seen) for row in shown)
    for row in shown:
        allowed = ", ".join(f"{outcome}: {value}" for outcome, value in row.allowed.items())
        yield f"  {row.name:{name_width}}   {row.seen:{value_width}}   {allowed}"
    if len(rows) > len(shown):
        yield f"  and {counted(len(rows) - len(shown), 'more difference')}"


def _schedules_of(causes: Sequence[FlowCause]) -> list[Schedule]:
    return list(dict.fromkeys(deviation.trial.schedule for _, cause in causes for deviation in cause.deviations))


def _describe_merged(causes: Sequence[FlowCause], trial: FlowTrial) -> Iterator[str]:
    """Name the other pairs and faults of a finding, because only a fix can show that they have the same cause."""
    plan = causes[0].model.plan
    name_by_pair: dict[object, str] = {}
    for schedule in [trial.schedule, *_schedules_of(causes)]:
        actions = sorted(schedule.actions)
        is_double_click = len(set(actions)) == 1
        name_by_pair.setdefault((plan.routes_of(actions), is_double_click), single_line(" with ".join(actions)))
    schedules = _schedules_of(causes[:1])
    if others := list(name_by_pair.values())[1:]:
        yield f"The same delay also showed an anomaly for {list_first(others, _MAX_OTHER_PAIRS)}: search again after the fix."
    if faults := [schedule.fault_name for schedule in schedules if schedule.fault and schedule != trial.schedule]:
        yield f"Other faults left a similar state: {listed(faults)}."


def _describe_schedule(model: SerialModel, cause: RaceCause, trial: FlowTrial) -> str:
    hold = trial.schedule.hold
    if hold is None:
        return "Both requests were sent at once."
    held, *others = trial.schedule.actions
    if model.plan.recording and others:  # the headline has the long names
        holds_first = held == model.plan.pairs[0][0]
        subject = "The second request" if holds_first else "The first request"
        owner = "the first one's" if holds_first else "the second one's"
    elif others == [held]:
        subject = f"The second {held}"
        owner = "the first one's"
    else:
        subject = f"The {others[0]} request" if others else "The background work"
        owner = f"{held}'s"
    if start := _start_of_window(cause, trial):
        window = f"between {owner} {start.point.quoted} and its {hold.quoted}"
    else:
        window = f"before {owner} {hold.quoted}"
    if trial.result.overlap == "blocked":
        return f"{subject} began {window}, and waited until that was released."
    return f"{subject} ran {window}."


def _start_of_window(cause: RaceCause, proof: FlowTrial) -> TrialMessage | None:
    """Return the last relevant message before the earliest hold that shows the anomaly."""
    trials = (deviation.trial for deviation in cause.deviations)
    similar = [trial for trial in trials if trial.schedule.requests == proof.schedule.requests and held_message(trial)]
    earliest = min(similar, key=lambda trial: len(before_hold(trial.messages_of(0))))
    sent = before_hold(earliest.messages_of(0))
    hold = earliest.schedule.hold
    earlier = [message for message in sent if hold and message.point.source == hold.source]  # not those of a worker
    competing = earliest.messages_of(1)
    relevant = [message for message in earlier if message.conflicts_with(competing)] or earlier
    return relevant[-1] if relevant else None


def _describe_fault(trial: FlowTrial) -> str:
    """Say what the fault did, between which writes, and whether the request was sent again."""
    sentences = [f"{trial.schedule.fault_description}."]
    point = trial.schedule.hold
    if point and point.source != CLIENT:
        earlier = before_hold(trial.result.messages)
        writes = [message.point for message in earlier if message.writes and message.point.source == point.source]
        if writes:
            sentences.append(f"The previous write was {writes[-1].quoted}.")
    if trial.result.earlier_attempts:
        sentences.append("The client resent the request.")
    return " ".join(sentences)

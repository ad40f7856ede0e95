"""The wording of the `flows` checker: findings, notes, and the summary of a valid run."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from itertools import takewhile

from rashomon.faults.cluster import CLIENT
from rashomon.harness.checkers.flows.causes import RaceCause, held_message
from rashomon.harness.checkers.flows.details import ComparedField, RaceDetails
from rashomon.harness.checkers.flows.serial import REPETITIONS, Deviation, SerialModel
from rashomon.harness.checkers.flows.tables import SERIAL, rows_of_deviation
from rashomon.harness.history.flow_trials import FlowTrial, RecordedFlow, TrialMessage
from rashomon.harness.history.values import single_line
from rashomon.harness.text import counted, join_names, list_first, shorten

_MAX_ROWS = 6
_MAX_LISTED = 3
_MAX_LISTED_FIELDS = 20


def describe_finding(cause: RaceCause, trial: FlowTrial, details: RaceDetails) -> str:
    """Explain a confirmed cause by the trial that proves it."""
    action, *others = details.pair
    if trial.schedule.fault:
        lines = [f"Half-done request: {action}.", _describe_fault(trial)]
    else:
        other = others[0] if others else "its background work"
        lines = [f"Race between {action} and {other}.", _describe_schedule(cause, trial)]
    lines += _format_table(details.rows)
    if details.tried > REPETITIONS:  # every finding has been repeated, so only other counts are news
        lines.append(f"This schedule showed it in {details.shown} of {counted(details.tried, 'trial')}.")
    lines += _describe_merged(cause, trial)
    return "\n".join(lines)


def describe_unconfirmed(model: SerialModel, deviation: Deviation) -> str:
    actions = join_names(deviation.trial.schedule.actions)
    row = rows_of_deviation(model, deviation)[-1]
    return (
        f"{actions} once left {row.name} at {row.seen} instead of {row.allowed[SERIAL]}, but did not do so again: "
        "run it again, or add the field to `ignore` if it is noise"
    )


def describe_notes(model: SerialModel) -> Iterator[str]:
    """Describe the harmless differences of a flow, and the fields that were ignored."""
    deviations = (model.compare(trial) for trial in model.trials if trial.is_concurrent)
    harmless = (deviation for deviation in deviations if deviation and deviation.note)
    counts = Counter((join_names(sorted(deviation.trial.schedule.actions)), deviation.note) for deviation in harmless)
    for (pair, note), count in counts.items():
        yield f"in {counted(count, 'trial')} of {pair}, {note}, but the state was that of a serial order"
    if model.noise.ignored:
        yield f"these fields are noise, and were ignored: {_listed(model.noise.ignored, _MAX_LISTED_FIELDS)}"


def describe_valid(flows: Sequence[RecordedFlow], tested: int, left_out: Mapping[str, Sequence[str]]) -> str:
    """Say what a valid run has covered. `tested` counts its schedules, and `left_out` has the other holds by reason."""
    pairs = sum(len(flow.plan.pairs) for flow in flows)
    schedules = [trial.schedule for flow in flows for trial in flow.trials]
    if interrupted := [schedule for schedule in schedules if schedule.fault]:
        parts = [f"{counted(tested, 'fault')} at the steps of {counted(pairs, 'action')} left no request half done"]
        if all(schedule.hold is None or schedule.hold.source == CLIENT for schedule in interrupted):
            parts.append("no message between services could be held, so no fault struck within a request")
    else:
        parts = [f"{counted(tested, 'schedule')} of {counted(pairs, 'pair')} ended like a serial order"]
    if at_once := [" and ".join(schedule.actions) for schedule in schedules if schedule.kind == "at once"]:
        names = _listed(list(dict.fromkeys(at_once)))
        times = counted(len(at_once), "time")
        parts.append(
            f"no write could be held for {names}, so the requests were sent at once ({times}), which can miss a race"
        )
    for reason, holds in left_out.items():
        distinct = list(dict.fromkeys(holds))
        parts.append(f"{counted(len(distinct), 'hold')} left out because {reason} ({_listed(distinct)})")
    return "; ".join(parts)


def _listed(names: Sequence[str], limit: int = _MAX_LISTED) -> str:
    return list_first([shorten(single_line(name), 80) for name in names], limit)


def _format_table(rows: Sequence[ComparedField]) -> Iterator[str]:
    shown = rows[:_MAX_ROWS]
    name_width = max(len(row.name) for row in shown)
    value_width = max(len(row.seen) for row in shown)
    for row in shown:
        allowed = ", ".join(f"{outcome}: {value}" for outcome, value in row.allowed.items())
        yield f"  {row.name:{name_width}}   {row.seen:{value_width}}   {allowed}"
    if len(rows) > len(shown):
        yield f"  and {len(rows) - len(shown):,} more fields"


def _describe_merged(cause: RaceCause, trial: FlowTrial) -> Iterator[str]:
    """Name the other pairs and faults of a finding, because only a fix can show that they have the same cause."""
    schedules = dict.fromkeys(deviation.trial.schedule for deviation in cause.deviations)
    pairs = dict.fromkeys(tuple(sorted(schedule.actions)) for schedule in schedules)
    own_pair = tuple(sorted(trial.schedule.actions))
    if others := [" with ".join(pair) for pair in pairs if pair != own_pair]:
        yield f"The same hold also showed an anomaly for {_listed(others)}: search again after the fix."
    if faults := [schedule.fault_name for schedule in schedules if schedule.fault and schedule != trial.schedule]:
        yield f"Other faults left a similar state: {_listed(faults)}."


def _describe_schedule(cause: RaceCause, trial: FlowTrial) -> str:
    hold = trial.schedule.hold
    if hold is None:
        return "No write could be held, so both requests were sent at once."
    held, *others = trial.schedule.actions
    if others == [held]:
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
    earliest = min(similar, key=lambda trial: len(_before_hold(trial.messages_of(0))))
    earlier = _before_hold(earliest.messages_of(0))
    competing = earliest.messages_of(1)
    relevant = [message for message in earlier if message.conflicts_with(competing)] or earlier
    return relevant[-1] if relevant else None


def _describe_fault(trial: FlowTrial) -> str:
    """Say what the fault did, between which writes, and whether the request was sent again."""
    sentences = [f"{trial.schedule.fault_description}."]
    point = trial.schedule.hold
    if point and point.source != CLIENT:
        earlier = _before_hold(trial.result.messages)
        writes = [message.point for message in earlier if message.writes and message.point.source == point.source]
        if writes:
            sentences.append(f"The previous write was {writes[-1].quoted}.")
    if trial.result.earlier_attempts:
        sentences.append("The client resent the request.")
    return " ".join(sentences)


def _before_hold(messages: Sequence[TrialMessage]) -> list[TrialMessage]:
    return list(takewhile(lambda message: not message.is_held, messages))

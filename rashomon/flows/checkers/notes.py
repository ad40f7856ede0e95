"""The notes of a flow: accepted findings, differences that are no findings, and everything that was not compared."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import Any

from rashomon.checking.history.flow_trials import AcceptedFinding, FlowTrial, RecordingCoverage
from rashomon.checking.history.values import single_line
from rashomon.common.text import counted, join_names, list_first, shorten
from rashomon.flows.checkers.fields import differing_fields, name_of_field, own_data
from rashomon.flows.checkers.layout import TrialSnapshot
from rashomon.flows.checkers.noise import Noise
from rashomon.flows.checkers.refusals import DECLARED, ResponseKind, is_success
from rashomon.flows.checkers.serial import SERVER_ERROR, SerialModel, orders_of

_MAX_LISTED_FIELDS = 12
_MAX_LISTED_PAIRS = 5


def describe_notes(models: Sequence[SerialModel]) -> Iterator[str]:
    """Describe a written flow, or all flows of a recording."""
    for entry, count in accepted_findings(models).items():
        subject = entry.interrupted or ", ".join(" with ".join(pair) for pair in entry.pairs)
        finding = f"{subject}: {listed(entry.damage)}"
        yield f"an accepted finding ({finding}) occurred in {counted(count, 'trial')}: {single_line(entry.reason)}"

    yield from _describe_trials(models)

    if names := list(dict.fromkeys(name for model in models for name in model.noise.partly_compared)):
        yield f"the exact values of these fields vary, and were ignored: {listed(names, _MAX_LISTED_FIELDS)}"
    if names := sorted({name for model in models for name in model.noise.not_compared}):
        yield f"serial trials disagree on these fields, so they were ignored completely: {listed(names, _MAX_LISTED_FIELDS)}"
    if ignore := models[0].plan.ignore:
        yield f"ignored as the description says: {listed(ignore, _MAX_LISTED_FIELDS)}"


def describe_left_out(coverage: RecordingCoverage) -> Iterator[str]:
    for kind, names in coverage.left_out.items():
        yield f"left out {kind}: {listed(list(dict.fromkeys(names)))}"


def accepted_findings(models: Sequence[SerialModel]) -> Counter[AcceptedFinding]:
    """Count the trials that each entry of `accept` applies to."""
    deviations = (model.compare(trial) for model in models for trial in model.concurrent_trials)
    return Counter(entry for deviation in deviations if deviation for entry in deviation.accepted_by)


def listed(names: Sequence[str], limit: int = 3) -> str:
    return list_first([shorten(single_line(name), 80) for name in names], limit)


def _describe_trials(models: Sequence[SerialModel]) -> Iterator[str]:
    """Count the trials that have each note. The many pairs of a recording share a sentence."""
    subjects_by_note = defaultdict[tuple[str, str], Counter[str]](Counter)
    for model in models:
        bodies = _ResponseBodies(model)
        for trial in model.concurrent_trials:
            actions = sorted(model.plan.routes_of(trial.schedule.actions))
            subject = " with ".join(dict.fromkeys(actions)) if model.plan.recording else join_names(actions)
            if trial.schedule.fault:
                subject += " with a fault"
            for note in dict.fromkeys(_notes_of_trial(model, trial, bodies)):
                subjects_by_note[model.plan.recording or subject, note][subject] += 1
    for (_, note), counts in subjects_by_note.items():
        yield f"in {counted(counts.total(), 'trial')} of {list_first(list(counts), _MAX_LISTED_PAIRS)}, {note}"


def _name_of(model: SerialModel, kind: ResponseKind) -> str:
    return "a request" if model.plan.recording else kind.action


def _notes_of_trial(model: SerialModel, trial: FlowTrial, bodies: _ResponseBodies) -> Iterator[str]:
    deviation = model.compare(trial)
    aborted = model.aborted(trial).values()
    if deviation and deviation.note:
        yield deviation.note
    for kind in dict.fromkeys([*aborted, *model.kinds.of(trial)]):
        if is_success(kind.status) and kind.refusal != DECLARED and (kind in aborted or kind.refusal):
            yield f"{_name_of(model, kind)} got {kind}, which was taken for a refusal"
    if not trial.schedule.fault and not (deviation and deviation.anomaly == SERVER_ERROR):
        for kind in model.unusual_responses(trial):
            if kind.is_error:
                got = f"{_name_of(model, kind)} got {kind.status or 'no response'}"
                yield f"{got}, which no serial order gave (`fail_on_errors: true` makes this a finding)"
            elif not is_success(kind.status) and kind.refusal != DECLARED:
                yield f"{_name_of(model, kind)} was refused with {kind}, which no serial order gave"
        if not deviation and not aborted and (names := bodies.differences(trial)):
            fields = "" if model.plan.recording else f" ({listed(names)})"
            yield f"the body of a response differed, but the state was that of a serial order{fields}"
    for observer in model.incomplete_observers(trial):
        yield f"a request saved no value, so the observer {observer} could not show what that request left behind"
    if logs := model.failure_records(trial):
        yield f"new rows in {listed([name_of_field(log) for log in logs])} were taken for records of the failure, and ignored"


class _ResponseBodies:
    """Compares the bodies of the actions' responses in the same way as states."""

    def __init__(self, model: SerialModel) -> None:
        self._model = model
        self._snapshots = {trial.index: self._snapshot(trial) for trial in model.trials}
        orders = [[self._snapshots[trial.index] for trial in trials] for trials in model.serial.values()]
        self._noise = Noise(orders, model.plan)

    def differences(self, trial: FlowTrial) -> list[str]:
        serial_trials = self._model.trials_of(orders_of(trial.schedule.requests))
        usual = (self._noise.comparable(self._snapshots[serial.index]) for serial in serial_trials)
        seen = self._noise.comparable(self._snapshots[trial.index])
        paths = min((differing_fields(seen, fields) for fields in usual), key=len, default=())
        return [name_of_field(path[1:]).replace(".*", "", 1) for path in paths]

    def _snapshot(self, trial: FlowTrial) -> TrialSnapshot:
        bodies = defaultdict[str, list[Any]](list)
        for action, response in zip(trial.schedule.actions, trial.result.responses, strict=True):
            bodies[action].append(response.body)
        data = own_data(bodies, trial.result.unique, self._model.plan.prefix)
        return TrialSnapshot({("responses",): data}, self._model.snapshots[trial.index].span)

"""Builds the table of a finding: the responses and fields of a trial, next to those of the allowed outcomes."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence

from rashomon.harness.checkers.flows.details import ComparedField
from rashomon.harness.checkers.flows.fields import LENGTH, STATUS, FieldPath, name_of_field
from rashomon.harness.checkers.flows.serial import Deviation, SerialModel
from rashomon.harness.history.flow_trials import FlowTrial
from rashomon.harness.history.values import single_line
from rashomon.harness.text import shorten

SERIAL = "one at a time"
_MAX_VALUE_LENGTH = 40
_MAX_LISTED = 3


def rows_of_proof(model: SerialModel, proof: Deviation) -> list[ComparedField]:
    if proof.trial.schedule.fault:
        return _rows_of_allowed_states(model, proof)
    return rows_of_deviation(model, _without_repeated_elements(model, proof))


def rows_of_deviation(model: SerialModel, deviation: Deviation) -> list[ComparedField]:
    """Return the statuses of the responses, and then the fields that differ from the closest serial trial."""
    trial = deviation.trial
    actions = trial.schedule.actions
    responses = ComparedField("responses", _statuses(trial, actions), {SERIAL: _statuses(deviation.closest, actions)})
    return [responses, *_rows_of_fields(model, trial, {SERIAL: deviation.closest}, deviation.fields)]


def _without_repeated_elements(model: SerialModel, deviation: Deviation) -> Deviation:
    """Leave out the fields whose values are only repeated more or less often, because their array has another length."""
    arrays = {(*path[:-1], "*") for path in deviation.fields if path[-1] == LENGTH}

    def distinct_values(trial: FlowTrial, path: FieldPath) -> set[str]:
        return {repr(value) for value in model.state(trial).get(path, ())}

    def is_implied(path: FieldPath) -> bool:
        is_in_array = any(path[: len(array)] == array for array in arrays)
        return is_in_array and distinct_values(deviation.trial, path) == distinct_values(deviation.closest, path)

    return deviation._replace(fields=tuple(path for path in deviation.fields if not is_implied(path)))


def _rows_of_allowed_states(model: SerialModel, deviation: Deviation) -> list[ComparedField]:
    """Return the rows of an interrupted request, with the values of each allowed state."""
    trial = deviation.trial
    serials = {"once" if order else "not at all": model.serial[order][-1] for order in model.allowed_orders(trial)}
    others = (path for serial in serials.values() for path in model.differences(trial, serial)[:_MAX_LISTED])
    fields = tuple(dict.fromkeys([*deviation.fields, *others]))
    attempts = [*trial.result.earlier_attempts[:_MAX_LISTED], *trial.result.responses]
    statuses = ", ".join(str(attempt.status or "none") for attempt in attempts)
    usual = _statuses(model.serial[trial.schedule.requests][-1], trial.schedule.actions)
    return [ComparedField("responses", statuses, {"once": usual}), *_rows_of_fields(model, trial, serials, fields)]


def _rows_of_fields(
    model: SerialModel, trial: FlowTrial, serial_by_label: Mapping[str, FlowTrial], fields: Iterable[FieldPath]
) -> list[ComparedField]:
    """Return a row for each field. A short text gets a single row, however many of its fields differ."""
    trials = [trial, *serial_by_label.values()]
    row_by_name = {}
    for path in fields:
        observer = path[0]
        bodies = [compared.result.state[observer].body for compared in trials]
        is_short_text = all(isinstance(body, str) and len(body) <= _MAX_VALUE_LENGTH for body in bodies)
        if is_short_text and path[-1] != STATUS and path not in model.noise.counters:
            name = observer
            seen, *allowed = [json.dumps(body, ensure_ascii=False) for body in bodies]
        else:
            name = shorten(single_line(name_of_field(path)), 60)
            seen, *allowed = [_value(model, compared, path) for compared in trials]
        row_by_name[name] = ComparedField(name, seen, dict(zip(serial_by_label, allowed, strict=True)))
    return list(row_by_name.values())


def _statuses(trial: FlowTrial, actions: Sequence[str]) -> str:
    """List the statuses of a trial's responses, in the order of `actions`."""
    statuses_by_action: dict[str, list[str]] = {}
    for action, response in zip(trial.schedule.actions, trial.result.responses, strict=True):
        statuses_by_action.setdefault(action, []).append(str(response.status or "none"))
    statuses = []
    for action in actions:
        remaining = statuses_by_action.get(action)
        statuses.append(remaining.pop(0) if remaining else "not sent")
    return ", ".join(statuses)


def _value(model: SerialModel, trial: FlowTrial, path: FieldPath) -> str:
    values = model.state(trial).get(path)
    if values is None:
        return "absent"
    if path in model.noise.counters and values[0] is not None:
        return f"{values[0]:+g}"
    return shorten(", ".join(json.dumps(value, ensure_ascii=False) for value in values), _MAX_VALUE_LENGTH)

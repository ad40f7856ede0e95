"""Builds the table of a finding: the responses and fields of a trial, next to those of the allowed outcomes."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from itertools import chain, zip_longest
from typing import Any

from rashomon.harness.checkers.flows.details import ComparedField
from rashomon.harness.checkers.flows.fields import (
    EQUAL_TO,
    EQUALITIES,
    LENGTH,
    LINKED_ROWS,
    LOCATION,
    ROWS,
    STATUS,
    FieldPath,
    name_of_field,
)
from rashomon.harness.checkers.flows.harmless import is_log_table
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
    paths_by_table = defaultdict[FieldPath, list[FieldPath]](list)
    for path in filter(None, model.damage(proof).values()):
        paths_by_table[path[:2]].append(path)
    tables = sorted(paths_by_table, key=lambda table: table[0] in model.plan.databases and is_log_table(table[-1]))
    # Only the first rows are printed, so the tables take turns.
    fields = tuple(filter(None, chain(*zip_longest(*(paths_by_table[table] for table in tables)))))
    return rows_of_deviation(model, proof._replace(fields=fields))


def rows_of_deviation(model: SerialModel, deviation: Deviation) -> list[ComparedField]:
    """Return the statuses of the responses, and then the fields that differ from the closest serial trial."""
    trial = deviation.trial
    actions = trial.schedule.actions
    if model.plan.recording and len(actions) > 1:
        actions = model.plan.pairs[0]  # "the first request" is that of the headline
    usual = _statuses(model, deviation.closest, actions)
    seen = _statuses(model, trial, actions)
    if seen == usual and model.plan.recording:  # the targets of the redirects are no news
        seen = usual = _statuses(model, trial, actions, shows_targets=False)
    responses = ComparedField("responses", seen, {SERIAL: usual})
    return [responses, *_rows_of_fields(model, trial, {SERIAL: deviation.closest}, deviation.fields)]


def _rows_of_allowed_states(model: SerialModel, deviation: Deviation) -> list[ComparedField]:
    """Return the rows of an interrupted request, with the values of each allowed state."""
    trial = deviation.trial
    serials = {"once" if order else "not at all": model.serial[order][-1] for order in model.allowed_orders(trial)}
    others = (
        deviation._replace(closest=serial, fields=model.differences(trial, serial)) for serial in serials.values()
    )
    paths = list(model.damage(deviation).values())
    for other in others:
        paths += list(model.damage(other).values())[:_MAX_LISTED]
    fields = [path for path in dict.fromkeys(paths) if path]
    earlier = [str(attempt.status or "none") for attempt in trial.result.earlier_attempts[:_MAX_LISTED]]
    statuses = ", ".join([*earlier, _statuses(model, trial, trial.schedule.actions)])
    usual = _statuses(model, model.serial[trial.schedule.requests][-1], trial.schedule.actions)
    return [ComparedField("responses", statuses, {"once": usual}), *_rows_of_fields(model, trial, serials, fields)]


def _rows_of_fields(
    model: SerialModel, trial: FlowTrial, serial_by_label: Mapping[str, FlowTrial], fields: Iterable[FieldPath]
) -> list[ComparedField]:
    """Return a row for each field. A short text gets a single row, however many of its fields differ."""
    trials = [trial, *serial_by_label.values()]
    row_by_path = {}
    for path in fields:
        observer = path[0]
        bodies = [compared.result.state[observer].body for compared in trials]
        is_short_text = all(isinstance(body, str) and len(body) <= _MAX_VALUE_LENGTH for body in bodies)
        if is_short_text and path[-1] not in (STATUS, LOCATION, *EQUALITIES) and path not in model.noise.counters:
            name = observer
            key = path[:1]
            seen, *allowed = [json.dumps(body, ensure_ascii=False) for body in bodies]
        else:
            key = path
            name = shorten(single_line(name_of_field(path)), 60, end=30)
            seen, *allowed = _format_values(model, path, [model.state(compared).get(path) for compared in trials])
        row_by_path[key] = ComparedField(name, seen, dict(zip(serial_by_label, allowed, strict=True)))
    return list(row_by_path.values())


def _statuses(model: SerialModel, trial: FlowTrial, actions: Sequence[str], shows_targets: bool = True) -> str:
    """List the statuses of a trial's responses, in the order of `actions`."""
    statuses_by_action: dict[str, list[str]] = {}
    for kind in model.kinds.of(trial):
        shown = kind if shows_targets else kind._replace(location="")
        statuses_by_action.setdefault(kind.action, []).append(str(shown))
    statuses = []
    for action in actions:
        remaining = statuses_by_action.get(action)
        statuses.append(remaining.pop(0) if remaining else "not sent")
    return ", ".join(statuses)


def _format_values(model: SerialModel, path: FieldPath, values_by_trial: Sequence[list[Any] | None]) -> list[str]:
    if path[-1] in (ROWS, LINKED_ROWS):
        return _format_rows([rows or [] for rows in values_by_trial])
    texts = []
    for values in values_by_trial:
        if path[-1] == EQUAL_TO:
            texts.append(", ".join(values or ["nothing"]))
        elif values is None:
            texts.append("0" if path[-1] == LENGTH and path[0] in model.plan.databases else "absent")
        elif path in model.noise.counters and values[0] is not None:
            texts.append(", ".join(f"{change:+.12g}" for change in values))
        else:
            texts.append(", ".join(json.dumps(value, ensure_ascii=False) for value in values))
    return [shorten(text, _MAX_VALUE_LENGTH) for text in texts]


def _format_rows(rows_by_trial: Sequence[Sequence[tuple[str, ...]]]) -> list[str]:
    """Show the rows that not all trials have, without the cells that these rows have in common."""
    shared_rows = set.intersection(*map(set, rows_by_trial))
    differing = [[row for row in rows if row not in shared_rows] or rows for rows in rows_by_trial]
    all_rows = [set(row) for rows in differing for row in rows]
    shared_cells = set.intersection(*all_rows) if len(all_rows) > 1 else set()
    texts = []
    for rows in differing:
        shown = [" ".join(cell for cell in row if cell not in shared_cells) for row in rows]
        texts.append(shorten(single_line(", ".join(f"({row})" for row in shown)), 2 * _MAX_VALUE_LENGTH) or "absent")
    return texts

"""Builds the table of a finding: the responses and fields of a trial, next to those of the allowed outcomes."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping, Sequence
from functools import partial
from itertools import chain, zip_longest
from typing import Any, NamedTuple

from rashomon.checking.history.flow_trials import FlowTrial
from rashomon.checking.history.flow_values import CHANGE
from rashomon.checking.history.operations import grouped
from rashomon.checking.history.values import single_line
from rashomon.common.text import shorten
from rashomon.flows.checkers.details import ComparedField
from rashomon.flows.checkers.fields import (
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
from rashomon.flows.checkers.harm import harm_of_field
from rashomon.flows.checkers.serial import Deviation, SerialModel

SERIAL = "one at a time"
_MAX_VALUE_LENGTH = 40
_MAX_LISTED = 3

ABSENT = "absent"

_Cells = dict[str, str]


class TableRow(NamedTuple):
    compared: ComparedField
    fields: tuple[FieldPath, ...] = ()
    """The fields whose damage the row shows."""


def rows_of_proof(model: SerialModel, proof: Deviation) -> list[TableRow]:
    if proof.trial.schedule.fault:
        return _rows_of_allowed_states(model, proof)
    return rows_of_deviation(model, proof._replace(fields=worst_fields(model, proof)))


def worst_fields(model: SerialModel, deviation: Deviation) -> tuple[FieldPath, ...]:
    """Return the damaged fields, the worst first. Only the first rows are printed, so equally bad tables take turns."""
    paths_by_table = grouped(filter(None, model.damage(deviation).values()), lambda path: path[:2])
    in_turns = filter(None, chain(*zip_longest(*paths_by_table.values())))
    return tuple(sorted(in_turns, key=partial(harm_of_field, model, deviation)))


def rows_of_deviation(model: SerialModel, deviation: Deviation) -> list[TableRow]:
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
    return [TableRow(responses), *_rows_of_fields(model, trial, {SERIAL: deviation.closest}, deviation.fields)]


def _rows_of_allowed_states(model: SerialModel, deviation: Deviation) -> list[TableRow]:
    """Return the rows of an interrupted request, with the values of each allowed state."""
    trial = deviation.trial
    serials = {"once" if order else "not at all": model.serial[order][-1] for order in model.allowed_orders(trial)}
    paths = list(worst_fields(model, deviation))
    for serial in serials.values():
        other = deviation._replace(closest=serial, fields=model.differences(trial, serial))
        paths += worst_fields(model, other)[:_MAX_LISTED]
    fields = list(dict.fromkeys(paths))
    earlier = [str(attempt.status or "none") for attempt in trial.result.earlier_attempts[:_MAX_LISTED]]
    statuses = ", ".join([*earlier, _statuses(model, trial, trial.schedule.actions)])
    usual = _statuses(model, model.serial[trial.schedule.requests][-1], trial.schedule.actions)
    responses = ComparedField("responses", statuses, {"once": usual})
    return [TableRow(responses), *_rows_of_fields(model, trial, serials, fields)]


def _rows_of_fields(
    model: SerialModel, trial: FlowTrial, serial_by_label: Mapping[str, FlowTrial], fields: Sequence[FieldPath]
) -> list[TableRow]:
    """Return a row for each field. A short text, or a row of a database, gets a single row for all its fields."""
    trials = [trial, *serial_by_label.values()]
    row_by_name: dict[str, TableRow] = {}
    for path in fields:
        texts_by_name = _changed_rows(model, trials, path, fields) or _single_field(model, trials, path)
        for name, (seen, *allowed) in texts_by_name.items():
            label = shorten(single_line(name), 60, end=30)
            compared = ComparedField(label, seen, dict(zip(serial_by_label, allowed, strict=True)))
            earlier = row_by_name[name].fields if name in row_by_name else ()
            row_by_name[name] = TableRow(compared, (*earlier, path))
    return list(row_by_name.values())


def _single_field(model: SerialModel, trials: Sequence[FlowTrial], path: FieldPath) -> dict[str, list[str]]:
    observer = path[0]
    bodies = [trial.result.state[observer].body for trial in trials]
    is_short_text = all(isinstance(body, str) and len(body) <= _MAX_VALUE_LENGTH for body in bodies)
    if is_short_text and path[-1] not in (STATUS, LOCATION, *EQUALITIES) and path not in model.noise.counters:
        return {observer: [json.dumps(body, ensure_ascii=False) for body in bodies]}
    return {name_of_field(path): _format_values(model, path, [model.state(trial).get(path) for trial in trials])}


def _changed_rows(
    model: SerialModel, trials: Sequence[FlowTrial], path: FieldPath, fields: Sequence[FieldPath]
) -> dict[str, list[str]]:
    """Return the rows of a database that show a field's damage, or nothing if the field alone is as clear."""
    array = path[:3]
    is_accumulating = model.noise.is_change(path) and not model.plan.checkpoint
    if path[0] not in model.plan.databases or path[-1] in EQUALITIES or is_accumulating:
        return {}
    rows_by_trial = [model.state(trial).get((*array, ROWS), []) for trial in trials]
    lengths = set(map(len, rows_by_trial))
    if lengths == {1} or (len(lengths) > 1 and array[-1] != "updated"):
        return {}
    columns = {_column_of(other) for other in fields if other[:4] == (*array, "*")}
    texts_by_name = {
        f"{name_of_field(array)} {name}": [shorten(single_line(text), 2 * _MAX_VALUE_LENGTH) for text in texts]
        for name, texts in differing_rows(rows_by_trial, columns).items()
    }
    if not (column := _column_of(path)):
        return texts_by_name
    with_column = {name: texts for name, texts in texts_by_name.items() if f" {column}=" in f" {' '.join(texts)}"}
    return with_column or {name: texts for name, texts in texts_by_name.items() if ABSENT in texts}


def _column_of(path: FieldPath) -> str:
    return ".".join(path[4:]).replace(f" {CHANGE}", "")


def _statuses(model: SerialModel, trial: FlowTrial, actions: Sequence[str], shows_targets: bool = True) -> str:
    """List the statuses of a trial's responses, in the order of `actions`."""
    kinds = (kind if shows_targets else kind._replace(location="") for kind in model.kinds.of(trial))
    remaining = grouped(kinds, lambda kind: kind.action)
    return ", ".join(str(remaining[action].pop(0)) if remaining[action] else "not sent" for action in actions)


def _format_values(model: SerialModel, path: FieldPath, values_by_trial: Sequence[list[Any] | None]) -> list[str]:
    if path[-1] in (ROWS, LINKED_ROWS):
        return _format_rows([rows or [] for rows in values_by_trial])
    texts = []
    for values in values_by_trial:
        if path[-1] == EQUAL_TO:
            texts.append(", ".join(values or ["nothing"]))
        elif values is None:
            texts.append("0" if path[-1] == LENGTH and path[0] in model.plan.databases else ABSENT)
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
        texts.append(shorten(single_line(", ".join(f"({row})" for row in shown)), 2 * _MAX_VALUE_LENGTH) or ABSENT)
    return texts


def differing_rows(
    rows_by_trial: Sequence[Sequence[tuple[str, ...]]], columns: Collection[str]
) -> dict[str, list[str]]:
    """Return each row that differs, by a name such as `id=2`, with its differing cells in each trial.

    The rows are those of the property `(rows)`. If `columns` are given, only they are shown. The result is empty unless some
    column identifies the rows.
    """
    tables = [[_cells_of(row) for row in rows] for rows in rows_by_trial]
    if (key := _identifying_column(tables)) is None:
        return {}
    row_by_key_by_trial = [{row[key]: row for row in rows} for rows in tables]
    texts_by_name = {}
    for value in dict.fromkeys(value for row_by_key in row_by_key_by_trial for value in row_by_key):
        versions = [row_by_key.get(value, {}) for row_by_key in row_by_key_by_trial]
        if shown := _columns_to_show(versions, columns):
            texts_by_name[f"{key}={value}"] = [_format(row, shown) for row in versions]
    return texts_by_name


def _cells_of(row: tuple[str, ...]) -> _Cells:
    return {column: value for column, _, value in (cell.partition("=") for cell in row)}


def _identifying_column(tables: Sequence[Sequence[_Cells]]) -> str | None:
    """Return the column with distinct, comparable values that matches the most rows."""
    all_rows = [row for rows in tables for row in rows]
    candidates = [
        column
        for column in (all_rows[0] if all_rows else ())
        if not column.endswith(CHANGE)
        if all(column in row and not row[column].startswith("<") for row in all_rows)
        if all(len({row[column] for row in rows}) == len(rows) for rows in tables)
    ]
    return min(candidates, key=lambda column: (column != "id", len({row[column] for row in all_rows})), default=None)


def _columns_to_show(versions: Sequence[_Cells], wanted: Collection[str]) -> list[str]:
    present = list(filter(None, versions))
    columns = [column for row in present for column in row if not column.endswith(CHANGE)]
    columns = list(dict.fromkeys(columns))
    differing = [column for column in columns if len({row.get(column) for row in present}) > 1]
    if differing or len(present) == len(versions):
        return [column for column in differing if column in wanted or not wanted]
    row = present[0]
    updated = [column for column in columns if row.get(f"{column} {CHANGE}", "0") != "0" or row[column] == "<now>"]
    return updated or columns


def _format(row: _Cells, columns: Sequence[str]) -> str:
    return " ".join(f"{column}={row.get(column, ABSENT)}" for column in columns) if row else ABSENT

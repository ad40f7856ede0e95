"""Reads the states of background work, which `until` selects, from what a trial's observers saw."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from rashomon.checking.history.flow_trials import FlowPlan, FlowTrial
from rashomon.checking.history.response_patterns import as_text, values_at
from rashomon.flows.checkers.fields import FieldPath, own_data


class JobState(NamedTuple):
    observer: str
    path: str
    value: str
    is_final: bool


def job_states(plan: FlowPlan, trial: FlowTrial) -> set[JobState]:
    """Return the states of the jobs that exist in a trial. Those of earlier trials are left out."""
    jobs = set()
    for observer, seen in ((name, seen) for name in plan.until for seen in trial.result.state[name].responses):
        if seen.status is not None and seen.status >= 400:
            continue
        body = seen.body.strip().splitlines() if isinstance(seen.body, str) else seen.body
        data = own_data(body, trial.result.unique, plan.prefix)
        for path, finals in plan.until[observer].items():
            for value in map(as_text, values_at(data, _parts(path))):
                jobs.add(JobState(observer, path, value, value in map(as_text, finals)))
    return jobs


def job_fields(plan: FlowPlan, fields: Sequence[FieldPath]) -> set[FieldPath]:
    """Return the fields of the records that contain the jobs' states, or only the states if there are no other fields."""
    states = [(observer, *_parts(path)) for observer, paths in plan.until.items() for path in paths]
    records = [state[:-1] or state for state in states]
    in_records = {field for field in fields if any(_is_within(field, record) for record in records)}
    if len(in_records) < len(fields):
        return in_records
    return {field for field in fields if any(_is_within(field, state) for state in states)}


def _is_within(field: FieldPath, path: FieldPath) -> bool:
    """Return whether a field begins with a path of `until`, in which an array's index also stands for its length."""
    if field[1:2] == ("*",) and path[1:] and path[1].isidentifier():  # the array of an observer's lookups
        field = (field[0], *field[2:])
    return all(part in (name, "*") or part.lstrip("-").isdecimal() for name, part in zip(field, path, strict=False))


def _parts(path: str) -> list[str]:
    return [part for part in path.split(".") if part]

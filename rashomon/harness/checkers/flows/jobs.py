"""Reads the states of background work, which `until` selects, from what a trial's observers saw."""

from __future__ import annotations

import json
from typing import Any, NamedTuple

from rashomon.harness.checkers.flows.fields import fields_of
from rashomon.harness.history.flow_trials import FlowPlan, FlowTrial


class JobState(NamedTuple):
    observer: str
    path: str
    value: str
    is_final: bool


def job_states(plan: FlowPlan, trial: FlowTrial) -> set[JobState]:
    """Return the states of the jobs that exist in a trial. Those of earlier trials are left out."""
    jobs = set()
    for observer, values_by_path in plan.until.items():
        seen = trial.result.state[observer]
        if seen.status is not None and seen.status >= 400:
            continue
        body = seen.body.strip().splitlines() if isinstance(seen.body, str) else seen.body
        fields = fields_of(observer, None, body, trial.result.unique, plan.prefix)
        for path, finals in values_by_path.items():
            wanted = (observer, *("*" if part.lstrip("-").isdecimal() else part for part in path.split(".") if part))
            for value in map(_text, [*fields.get(wanted, ()), *fields.get((*wanted, "*"), ())]):
                jobs.add(JobState(observer, path, value, value in map(_text, finals)))
    return jobs


def _text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value)

"""Prepares the trials of the workload `flows` for a report: the proof of each finding, and what was and was not tested."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import msgspec

from rashomon.checking.history.flow_trials import FLOWS, FlowTrial, RecordedFlow, find_flows
from rashomon.checking.history.operations import grouped
from rashomon.checking.history.values import as_list
from rashomon.flows.checkers.details import RaceDetails, details_of
from rashomon.flows.flow_statements import with_whole_statements
from rashomon.flows.lanes import TrialLanes, lay_out_trial
from rashomon.harness.report.operations import describe_schedule, describe_statuses
from rashomon.harness.report.page import ReportSection
from rashomon.harness.report.run_directory import RunDirectory
from rashomon.harness.report.text import as_dictionary, as_sentences, plain_text

_MAX_NOTE_LENGTH = 100_000
"""A note may list every ignored field of a large database."""


@dataclass(frozen=True)
class FlowProof:
    """The trial behind a finding, and the fields in which it differs from the serial trials."""

    lanes: TrialLanes
    columns: list[str]
    """The names of the serial outcomes that the trial is compared with."""
    fields: list[list[str]]
    """For each field its name, its value in the trial, and its value in each of the `columns`."""


@dataclass(frozen=True)
class TriedSchedule:
    flow: str
    description: str
    trials: int
    responses: list[str]
    """The distinct statuses of the trials."""


@dataclass(frozen=True)
class FlowsView:
    proofs: dict[int, FlowProof]
    """The proofs, by the numbers of their findings."""
    tried: list[TriedSchedule]
    ignored_by_flow: dict[str, list[str]]
    left_out_by_reason: dict[str, list[str]]
    notes: list[str]
    left_out_of_recording: dict[str, list[str]]


class FlowsSection(ReportSection):
    @staticmethod
    def read(run: RunDirectory) -> FlowsView | None:
        """Return what the report shows of a run's flows, or None if their events are damaged."""
        statistics = run.results.statistics(FLOWS)
        try:
            flows = find_flows(run.events)
        except (msgspec.ValidationError, KeyError, TypeError):
            return None
        trials = {trial.index: trial for flow in flows for trial in flow.trials}
        proofs = {}
        for number, finding in enumerate(run.results.findings):
            details = details_of(finding, run.results.checks)
            if details and details.trial in trials:
                proofs[number] = _proof(with_whole_statements(trials[details.trial], trials.values()), details)
        noise = as_dictionary(statistics.get("ignored_fields"))
        left_out = as_dictionary(statistics.get("left_out"))
        coverages = [flow.end.coverage for flow in flows if flow.end and flow.end.coverage]
        return FlowsView(
            proofs,
            [schedule for flow in flows for schedule in _tried(flow)],
            {
                flow.plan.flow: _distinct([*as_list(noise.get(flow.plan.flow)), *flow.plan.ignore])
                for flow in flows
                if not flow.plan.recording
            },
            {plain_text(reason): _distinct(holds) for reason, holds in left_out.items()},
            [plain_text(note, _MAX_NOTE_LENGTH) for note in as_list(statistics.get("note"))],
            {plain_text(kind): _distinct(names) for coverage in coverages for kind, names in coverage.left_out.items()},
        )


def _distinct(names: Any) -> list[str]:
    return list(dict.fromkeys(as_sentences(names)))


def _proof(trial: FlowTrial, details: RaceDetails) -> FlowProof:
    columns = list(dict.fromkeys(column for row in details.rows for column in row.allowed))
    fields = []
    for row in details.rows:
        allowed = [row.allowed.get(column, "") for column in columns]
        fields.append(as_sentences([row.name, row.seen, *allowed]))
    return FlowProof(lay_out_trial(trial), columns, fields)


def _tried(flow: RecordedFlow) -> Iterator[TriedSchedule]:
    concurrent = (trial for trial in flow.trials if trial.is_concurrent)
    for schedule, trials in grouped(concurrent, lambda trial: trial.schedule).items():
        statuses = _distinct([describe_statuses(trial.result) for trial in trials])
        yield TriedSchedule(flow.plan.flow, describe_schedule(schedule), len(trials), statuses)

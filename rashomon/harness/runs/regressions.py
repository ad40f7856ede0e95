"""Runs several campaigns as one, and repeats the findings among them within a time limit.

Real runs are not deterministic, so one valid run says little about a finding. The findings take turns, so that each gets a
repeat before any gets a second one. In the end, a single run stands for all repeats of a case.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from rashomon.checking.checkers.guarantees import guarantee_of
from rashomon.checking.checkers.result import Verdict
from rashomon.common.yaml_document import read_document
from rashomon.harness.campaign.case_names import without_seed
from rashomon.harness.campaign.load import REGRESSIONS, Overrides, load_campaign
from rashomon.harness.campaign.recurrence import ATTEMPTS_PER_REPEAT, Recurrence, stored_recurrence
from rashomon.harness.diagnosis.fault_kinds import planned_kinds
from rashomon.harness.diagnosis.held_rules import explain_shortfall
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.campaign import CampaignRunner, result_of
from rashomon.harness.runs.campaign_junit import record_run
from rashomon.harness.spec.run import RunSpec


@dataclass
class RepeatedCase:
    """A case with all its seeds, and its runs so far."""

    case: RunSpec
    repeats: int
    """For a finding, the number of conclusive repeats that it needs. Otherwise 0, and each seed runs once."""
    fault_kinds: set[str]
    """The kinds of fault that a conclusive repeat needs."""
    seeds: list[int] = field(default_factory=list)
    seconds: float = 0.0
    """The length of the latest run."""
    runs: list[RunResult] = field(default_factory=list)
    conclusive: list[RunResult] = field(default_factory=list)
    decisive: RunResult | None = None
    """The run that no further run can outweigh."""

    def next_case(self) -> RunSpec:
        """Return the case with its next stored seed, or else with a new one."""
        number = len(self.runs)
        seed = self.seeds[number] if number < len(self.seeds) else max(self.seeds) + number
        case = self.case if number == len(self.conclusive) else _with_wider_points(self.case)
        return case.model_copy(update={"seed": seed})

    def add(self, run: RunResult) -> None:
        if self.repeats and run.verdict == "valid" and (doubt := _why_inconclusive(self.case, self.fault_kinds, run)):
            run = replace(run, verdict="unknown", reason=doubt, as_expected=False)
        self.runs.append(run)
        self.seconds = run.seconds.total or 0.0
        is_violation = run.verdict == "violation" and run.expectation.is_decided_by(run.anomalies)
        if is_violation or run.error:
            self.decisive = run
        elif run.verdict != "unknown" and not run.interrupted:
            self.conclusive.append(run)

    @property
    def is_finished(self) -> bool:
        needed = max(self.repeats, len(self.seeds))
        attempts = needed * ATTEMPTS_PER_REPEAT if self.repeats else needed
        return bool(self.decisive) or len(self.conclusive) >= needed or len(self.runs) >= attempts


def _with_wider_points(case: RunSpec) -> RunSpec:
    """Return the case with a crash at each of its calls whatever call precedes it, because a fix often adds one there."""
    nemesis = case.nemesis.model_copy(deep=True)
    for trigger in filter(None, (stream.trigger for stream in nemesis.streams)):
        trigger.call[:] = [point.partition(" after ")[0] for point in trigger.call]
    return case.model_copy(update={"nemesis": nemesis})


def _why_inconclusive(case: RunSpec, kinds: set[str], run: RunResult) -> str:
    """Return why a valid run could not have shown the finding that its campaign expects, or an empty string."""
    if run.guarantees is None or run.accepted:
        return ""
    if lacking := kinds - run.guarantees.met.keys():
        return f"no fault of the kind `{min(lacking)}` took effect"
    for guarantee in map(guarantee_of, case.expected_anomalies[:1]):
        if kinds and guarantee in run.guarantees.names and kinds.isdisjoint(run.guarantees.passed_kinds(guarantee)):
            return f'"{guarantee}" was not shown to hold. {explain_shortfall(run.guarantees, guarantee, min(kinds))}'
    return ""


def load_repeated(files: Sequence[Path], overrides: Overrides, expect: Verdict | None) -> dict[str, RepeatedCase]:
    """Return the cases of campaign files by their new names, with `expect` instead of their own expectation.

    A case keeps its expected anomalies, because they also decide what its run waits for.
    """
    repeated_by_name: dict[str, RepeatedCase] = {}
    changes = {"expect": expect, "until_violation": False} if expect else {}
    for file in files:
        cases = load_campaign(file, overrides)
        data = read_document(file).data
        recurrence = stored_recurrence(data)
        own_kinds = {kind for symptom in data.get("symptoms", ()) for kind in symptom.get("faults", ())}
        for case in cases:
            is_finding = bool(recurrence or (expect and case.expect == "violation"))
            name = f"{file}: {without_seed(case.case) if is_finding or case.until_violation else case.case}"
            renamed = case.model_copy(update={"campaign": REGRESSIONS, "case": name, **changes})
            repeats = (recurrence or Recurrence()).needed_repeats if is_finding and overrides.seed is None else 0
            kinds = set(planned_kinds(case))
            repeated_by_name.setdefault(name, RepeatedCase(renamed, repeats, kinds & own_kinds or kinds)).seeds.append(
                case.seed
            )
    return repeated_by_name


def run_in_turns(repeated_by_name: Mapping[str, RepeatedCase], deadline: float, runner: CampaignRunner) -> None:
    """Run the cases of `runner` until each is finished, or until `deadline` on the monotonic clock.

    A repeat starts only if the previous one would fit into the remaining time. If it then takes longer, it may be waiting for
    lost data, so it is not interrupted: the earlier repeats would let the case pass. A case without a conclusive run is
    interrupted at the deadline.
    """
    selected = [repeated_by_name[case.case] for case in runner.cases]
    waiting = list(enumerate(selected, 1))
    while waiting and not runner.interrupt.is_set():
        number, repeated = waiting.pop(0)
        seconds_left = min(deadline - time.monotonic(), threading.TIMEOUT_MAX)
        if repeated.is_finished or repeated.seconds >= seconds_left:
            continue
        timer = threading.Timer(seconds_left, runner.interrupt.set)
        if is_interruptible := not repeated.conclusive:
            timer.start()
        try:
            case = repeated.next_case()
            repeated.add(result_of(case, *runner.run_case(case, number)))
        finally:
            timer.cancel()
        if is_interruptible and time.monotonic() >= deadline:
            runner.interrupt.clear()
            runner.notes.append(f"{repeated.case.case}: the time ended during this run. Raise --minutes.")
        waiting.append((number, repeated))
    for repeated in selected:
        if repeated.runs:
            runner.not_started.remove(repeated.case)
            runner.runs.append(repeated.decisive or (repeated.conclusive or repeated.runs)[-1])
            record_run(runner.runs[-1], [])
        if repeated.repeats and not repeated.decisive:
            count = f"{len(repeated.conclusive)} of the {repeated.repeats} conclusive repeats"
            runner.notes.append(f"{repeated.case.case}: {count} that its rate requires.")

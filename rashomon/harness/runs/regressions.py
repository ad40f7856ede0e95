"""Runs several campaigns as one, and repeats the findings among them within a time limit.

Real runs are not deterministic, so one valid run says little about a finding. The findings take turns, so that each gets a
repeat before any gets a second one. In the end, a single run stands for all repeats of a case. A case that lacks
repeats is `unknown`.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from rashomon.checking.checkers.guarantees import guarantee_of
from rashomon.checking.checkers.result import Verdict
from rashomon.checking.history.operations import grouped
from rashomon.common.errors import BadInput, RashomonError
from rashomon.common.text import counted
from rashomon.common.yaml_document import read_document
from rashomon.harness.campaign.case_names import without_seed
from rashomon.harness.campaign.load import REGRESSIONS, Overrides, load_campaign
from rashomon.harness.campaign.recurrence import ATTEMPTS_PER_REPEAT, Recurrence, stored_recurrence
from rashomon.harness.diagnosis.fault_kinds import planned_kinds
from rashomon.harness.diagnosis.held_rules import explain_shortfall
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.campaign import CampaignRunner, result_of
from rashomon.harness.runs.campaign_junit import record_run
from rashomon.harness.sources import source_of
from rashomon.harness.spec.run import RunSpec


@dataclass
class RepeatedCase:
    """A case with all its seeds, and its runs so far."""

    case: RunSpec
    repeats: int
    """For a finding, the number of conclusive repeats that it needs. Otherwise 0, and each seed runs once."""
    fault_kinds: set[str]
    """The kinds of fault that a conclusive repeat needs."""
    seeds: list[int]
    attempts: int
    """The number of runs after which the case ends in any event."""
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
    def lacks_repeats(self) -> bool:
        return not self.decisive and len(self.conclusive) < self.repeats

    @property
    def is_finished(self) -> bool:
        may_continue = self.lacks_repeats if self.repeats else not self.decisive
        return not may_continue or len(self.runs) >= self.attempts

    def describe_count(self) -> str:
        return f"{len(self.conclusive)} of {counted(self.repeats, 'conclusive repeat')}"

    def representative(self) -> RunResult:
        """Return the run that stands for all runs of the case."""
        run = self.decisive or (self.conclusive or self.runs)[-1]
        if not (self.lacks_repeats and run.verdict == "valid" and run.as_expected):
            return run
        if len(self.runs) >= self.attempts:
            doubt = next(other.reason for other in reversed(self.runs) if other not in self.conclusive)
            cause = f"the other runs were inconclusive: {doubt}"
        else:
            cause = "the command ended early: raise --minutes, or ask for fewer with --repeats"
        return replace(
            run, verdict="unknown", reason=f"only {self.describe_count()} ran, because {cause}", as_expected=False
        )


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


def load_repeated(
    files: Sequence[Path], overrides: Overrides, expect: Verdict | None, repeats: int | None
) -> dict[str, RepeatedCase]:
    """Return the cases of campaign files by their new names, with `expect` instead of their own expectation.

    A case keeps its expected anomalies, because they also decide what its run waits for. `repeats` replaces the number of
    conclusive repeats of each finding. Without it, a seed in `overrides` means a single run.
    """
    repeated_by_name = {}
    for file in files:
        for repeated in plan_repeats(file, load_campaign(file, overrides), overrides.seed is not None, expect, repeats):
            name = f"{file}: {repeated.case.case}"
            repeated.case = repeated.case.model_copy(update={"campaign": REGRESSIONS, "case": name})
            repeated_by_name[name] = repeated
    if repeats and not any(repeated.repeats for repeated in repeated_by_name.values()):
        raise BadInput("--repeats has no effect, because no campaign is a finding: list more `seeds` instead")
    return repeated_by_name


def plan_repeats(
    file: Path,
    cases: Sequence[RunSpec],
    has_given_seed: bool,
    expect: Verdict | None = None,
    repeats: int | None = None,
) -> Iterator[RepeatedCase]:
    """Yield the cases of a campaign file with the repeats that they need. The seeds of a finding become one case."""
    data = read_document(file).data
    recurrence = stored_recurrence(data)
    own_kinds = {kind for symptom in data.get("symptoms", ()) for kind in symptom.get("faults", ())}
    changes = {"expect": expect, "until_violation": False} if expect else {}

    def is_finding(case: RunSpec) -> bool:
        return bool(recurrence or (expect and case.expect == "violation"))

    def name_of(case: RunSpec) -> str:
        return without_seed(case.case) if is_finding(case) or case.until_violation else case.case

    for name, (case, *others) in grouped(cases, name_of).items():
        seeds = [case.seed, *(other.seed for other in others)]
        if not is_finding(case):
            needed, attempts = 0, len(seeds)
        elif has_given_seed and repeats is None:
            needed, attempts = 1, 1
        else:
            needed = repeats or max((recurrence or Recurrence()).needed_repeats, len(seeds))
            attempts = needed * ATTEMPTS_PER_REPEAT
        renamed = case.model_copy(update={"case": name, **changes})
        kinds = set(planned_kinds(case))
        yield RepeatedCase(renamed, needed, kinds & own_kinds or kinds, seeds, attempts)


def run_in_turns(repeated_by_name: Mapping[str, RepeatedCase], deadline: float, runner: CampaignRunner) -> None:
    """Run the cases of `runner` until each is finished, or until `deadline` on the monotonic clock.

    A repeat starts only if the previous one would fit into the remaining time. If it then takes longer, it may be waiting for
    lost data, so it is not interrupted. A case without a conclusive run is interrupted at the deadline.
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
            outcome, directory = runner.run_case(case, number)
        finally:
            timer.cancel()
        repeated.add(result_of(case, outcome, directory))
        if isinstance(outcome, RashomonError):
            record_run(repeated.representative(), [])  # the runner may raise the error
            runner.handle_failure(case, outcome, directory)
        if is_interruptible and time.monotonic() >= deadline:
            runner.interrupt.clear()
            runner.notes.append(f"{repeated.case.case}: the time ended during this run. Raise --minutes.")
        waiting.append((number, repeated))
    for repeated in selected:
        if repeated.runs:
            runner.not_started.remove(repeated.case)
            runner.runs.append(repeated.representative())
            record_run(runner.runs[-1], [])
        if repeated.repeats and not repeated.decisive:
            runner.notes.append(f"{repeated.case.case}: {repeated.describe_count()}.")
    descriptions = filter(None, (source_of(case.system.name).copied_file for case in runner.cases))
    runner.notes += [f"Tested description: {description}" for description in dict.fromkeys(descriptions)]

"""Runs the cases of a campaign one after the other. `rashomon run` and `rashomon.run` both use this module."""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from rashomon.checking.history.events import SavedHistory
from rashomon.checking.history.faults import find_injections
from rashomon.checking.history.operations import count_operations
from rashomon.common.errors import RashomonError
from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.outcome import ExecutedRun, Tally, conclude, run_set_aside
from rashomon.harness.report import ensure_index, write_index
from rashomon.harness.report.junit import case_of_run
from rashomon.harness.report.run_directory import read_results
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.campaign_junit import record_errors, record_run
from rashomon.harness.runs.client_check import CheckViolation
from rashomon.harness.runs.directories import campaign_directory, check_results_writable
from rashomon.harness.runs.results import count_faults
from rashomon.harness.runs.run import run_quietly
from rashomon.harness.spec.run import RunSpec

CHECK_CASE = "check of the client"


class CampaignRunner:
    """Runs cases without printing anything. A subclass can override `run_case` and the `show` methods."""

    def __init__(self, cases: Sequence[RunSpec], results: Path, interrupt: threading.Event) -> None:
        self.cases = cases
        self.results = results
        self.interrupt = interrupt
        self.stops_at_unexpected = False
        """Whether the remaining cases are skipped after a case that fails or does not end as expected."""
        self.schedule: Callable[[CampaignRunner], None] | None = None
        """A function that runs the cases in another order, and fills in `runs` and `not_started`."""
        self.client_bugs: Mapping[str, str] = {}
        """The bug that the client check found in each faulty client, by system."""
        self.check_violations: Sequence[CheckViolation] = ()
        self.runs: list[RunResult] = []
        """The result of each case that was started, including the runs that failed."""
        self.errors: list[RashomonError] = []
        """The errors that ended the failed runs."""
        self.not_started = list(cases)
        self.notes: list[str] = []
        """Sentences about the seeds of `until_violation` that were set aside."""
        self._seeds_tried: list[RunResult] = []

    @property
    def _directory(self) -> Path:
        return campaign_directory(self.results, self.cases[0].campaign)

    def run_case(self, case: RunSpec, number: int) -> tuple[RunResult | RashomonError, Path]:
        """Run a case, which is at position `number` counted from 1. Return its result or error, and its directory."""
        return run_quietly(case, self.results, self.interrupt, client_bug=self.client_bugs.get(case.system.name))

    def handle_failure(self, case: RunSpec, error: RashomonError, directory: Path) -> None:
        """React to a run that could not be carried out. An exception ends the campaign."""

    def show_start(self) -> None:
        """Show that the first case is about to run."""

    def show_seeds(self, tried: int, total: int, decisive: RunResult | None) -> None:
        """Show the progress of `until_violation`. `decisive` is the run that ended the search, or None if it continues."""

    def show_interruption(self, not_started: int) -> None:
        """Show that the campaign was interrupted."""

    def show_early_stop(self, not_started: int) -> None:
        """Show that the remaining cases are skipped, because a case did not end as expected."""

    def show_check_violation(self, violation: CheckViolation) -> None:
        """Show a violation in the check of a client that no case has shown."""

    def run(self) -> None:
        """Run the cases in order, or let `schedule` run them."""
        check_results_writable(self.results)
        ensure_index(self._directory)
        self.show_start()
        (self.schedule or CampaignRunner._run_in_order)(self)
        self._add_check_violations()

    def _run_in_order(self) -> None:
        """Run the cases in order. A failed case stops the campaign only if `stops_at_unexpected` is set.

        If a case sets `until_violation`, its remaining seeds are skipped once one seed has produced the violation that
        the case looks for. The result of each case is entered into the campaign's JUnit file as soon as it is known.
        """
        waiting = self.not_started
        while waiting:
            case = waiting.pop(0)
            outcome, directory = self.run_case(case, len(self.cases) - len(waiting))
            seeds = seeds_of_search(case, self.cases)
            if len(seeds) > 1 and isinstance(outcome, RunResult) and not self.interrupt.is_set():
                if outcome.verdict == "violation" and Expectation.from_spec(case).is_decided_by(outcome.anomalies):
                    self.show_seeds(seeds.index(case) + 1, len(seeds), outcome)
                    waiting[:] = [other for other in waiting if other not in seeds]
                elif case != seeds[-1]:
                    self.show_seeds(seeds.index(case) + 1, len(seeds), None)
                    self._seeds_tried.append(outcome)
                    continue
                else:
                    outcome = self._representative(outcome, seeds)
            result = result_of(case, outcome, directory)
            self.runs.append(result)
            record_run(result, [seed for seed in seeds if seed not in waiting and not self._has_result(seed)])
            if isinstance(outcome, RashomonError):
                self.errors.append(outcome)
                self.handle_failure(case, outcome, directory)
            if self.interrupt.is_set():
                self.show_interruption(len(waiting))
                break
            if self.stops_at_unexpected and not result.as_expected and waiting:
                self.show_early_stop(len(waiting))
                break

    def _add_check_violations(self) -> None:
        """List the check of a client as a further run, if it alone has shown that its system is broken."""
        broken = {run.system.name for run in self.runs if Tally.from_result(run).has_unexpected_violation}
        for violation in self.check_violations:
            if violation.case.system.name not in broken:
                self.show_check_violation(violation)
                result = replace(violation.result, case=f"{CHECK_CASE}: {violation.result.case}")
                self.runs.append(result)
                record_errors(self._directory, [case_of_run(result)])

    def _representative(self, last: RunResult, seeds: Sequence[RunSpec]) -> RunResult:
        """Return the run that stands for the seeds of `until_violation`, none of which has ended the search."""
        names = {seed.case for seed in seeds}
        runs = [*(run for run in self._seeds_tried if run.case in names), last]
        executed = (ExecutedRun.from_result(run, run_set_aside(run)) for run in runs)
        outcome = conclude([Tally.of(last.case, last.expectation, executed)])
        self.notes += outcome.describe_set_aside()
        matching = [run for run in reversed(runs) if run.verdict == outcome.verdict]
        return min(matching, key=lambda run: run_set_aside(run) is not None)

    def _has_result(self, case: RunSpec) -> bool:
        return any(run.case == case.case for run in self.runs)

    def write_overview(self) -> Path:
        """Write the campaign's index page, and return its path."""
        return write_index(self._directory)


def result_of(case: RunSpec, outcome: RunResult | RashomonError, directory: Path) -> RunResult:
    """Return the result of a run. For a run that failed, this is whatever it has stored, together with the error."""
    if isinstance(outcome, RunResult):
        return outcome
    stored = read_results(directory, [], case.model_dump(mode="json"))
    if not stored.operations.by_function:  # on a full disk, only the history was written
        with suppress(OSError):
            history = SavedHistory(directory / "history.jsonl")
            stored = replace(
                stored, operations=count_operations(history), faults=count_faults(find_injections(history))
            )
    return replace(stored, error=str(outcome), verdict="unknown", reason=f"the run failed: {outcome}")


def seeds_of_search(case: RunSpec, cases: Sequence[RunSpec]) -> list[RunSpec]:
    """Return the cases that are tried until one has a violation, including `case`. Without `until_violation`, that is
    only `case` itself.
    """
    return [other for other in cases if case.differs_only_by_seed(other)] if case.until_violation else [case]

"""Runs the self-test: explores all of its cases, and then determines which faults each finding needs."""

from __future__ import annotations

import dataclasses
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import FIRST_COMPLETED, Executor, wait

from rashomon.harness.spec.run import RunSpec
from rashomon.search.budget import ExplorationBudget
from rashomon.search.executor import POLL_SECONDS, executor_or_local
from rashomon.simulation.explore.exploration import CaseResult, DistinctFinding, Exploration, RunFunction
from rashomon.simulation.explore.simulate_and_check import ExploredRun, explore_run
from rashomon.simulation.selftest.attribution import Attribution, attribute_finding
from rashomon.simulation.selftest.cases import Case, focus_faults

HARMLESS_SHARE = 0.1  # the fraction of the budget's runs that is spent on each harmless seeded bug
# The real-time limit for determining which faults one finding needs, not counting the time for shrinking. After a
# timeout, the finding is reported without those faults.
ATTRIBUTION_TIMEOUT_SECONDS = 600.0


def selftest_run(case: RunSpec, seed: int) -> ExploredRun:
    """Generate, simulate and check one run like `explore_run`, but apply the seeded bug's hints, and report CPU time."""
    began = time.process_time()
    result = explore_run(focus_faults(case, seed), seed)
    return dataclasses.replace(result, seconds=time.process_time() - began)


class Selftest:
    """Explores each self-test case until it has a finding or the budget is used up."""

    def __init__(
        self,
        cases: Sequence[Case],
        budget: ExplorationBudget,
        *,
        jobs: int,
        first_seed: int | None = None,
        run_function: RunFunction = selftest_run,
        executor: Executor | None = None,
    ) -> None:
        self.cases = list(cases)
        self.jobs = jobs
        harmless_runs = None if budget.runs is None else max(1, round(budget.runs * HARMLESS_SHARE))
        self.exploration = Exploration(
            [case.spec for case in cases],
            budget,
            jobs=jobs,
            first_seed=first_seed,
            max_runs=[harmless_runs if case.sort == "harmless" else None for case in cases],
            run_function=run_function,
            executor=executor,
        )
        self.attributions: dict[int, Attribution] = {}
        """The conditions that each case's first finding depends on, keyed by the index of the case."""
        self.attributed: int | None = None
        """The number of findings that `attribute_findings` has examined, or None before it starts."""
        self._executor = executor

    @property
    def case_results(self) -> list[CaseResult]:
        return self.exploration.cases

    def run(
        self,
        interrupt: threading.Event,
        on_found: Callable[[int, int, list[DistinctFinding]], None],
        on_progress: Callable[[], None],
    ) -> None:
        """Explore all cases with `Exploration.run`. `on_found` receives the index of the case, the seed and the findings."""
        indexes = {id(result): index for index, result in enumerate(self.case_results)}
        self.exploration.run(interrupt, lambda result, seed, new: on_found(indexes[id(result)], seed, new), on_progress)

    def attribute_findings(
        self, interrupt: threading.Event, shrink_seconds: float, on_progress: Callable[[], None]
    ) -> None:
        """Determine which faults each case's first finding needs, and store the results in `attributions`.

        After an interrupt, some findings have no result.
        """
        self.attributed = 0
        timeout_seconds = ATTRIBUTION_TIMEOUT_SECONDS + shrink_seconds
        with executor_or_local(self._executor, self.jobs, timeout_seconds, attribute_finding) as executor:
            running = {
                executor.submit(attribute_finding, case.spec, finding.seed, finding.kind, shrink_seconds): index
                for index, (case, result) in enumerate(zip(self.cases, self.case_results, strict=True))
                if (finding := next(iter(result.findings.values()), None)) is not None
            }
            while running and not interrupt.is_set():
                for future in wait(running, POLL_SECONDS, FIRST_COMPLETED).done:
                    index = running.pop(future)
                    self.attributed += 1
                    if future.exception() is None:
                        self.attributions[index] = future.result()
                on_progress()

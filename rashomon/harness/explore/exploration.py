"""Explores cases: carries out simulated runs on all cores, collects their findings, and stops when the budget is used up.

The cases take turns. The runs of each case have seeds that count up, and their results are counted in the order of these seeds:
so a budget in runs gives the same findings on any number of cores.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import FIRST_COMPLETED, BrokenExecutor, Executor, Future, wait
from dataclasses import dataclass, field

from pebble import ProcessExpired

from rashomon.harness.campaign.expectation import Expectation, anomaly_name
from rashomon.harness.checkers.result import Verdict
from rashomon.harness.errors import BadInput, RunFailed
from rashomon.harness.explore.coverage import Coverage
from rashomon.harness.explore.draw_run import draw_run
from rashomon.harness.explore.executor import (
    POLL_SECONDS,
    RemoteExecutor,
    WorkersLost,
    describe_error,
    executor_or_local,
    is_time_over,
)
from rashomon.harness.explore.simulate_and_check import ExploredRun, FindingKind, RunFinding, explore_run
from rashomon.harness.invariants.declaration import InvariantsBug
from rashomon.harness.spec import RunSpec

RUN_TIMEOUT_SECONDS = 120.0  # real time; an ordinary run takes a tenth of a second
MAX_RESULTS_AHEAD = 500  # of one case, that wait for a slow run with a lower seed
MAX_SEEDS_LISTED = 20  # of runs that failed or could not be judged; all are counted
MAX_DEATHS_IN_A_ROW = 3  # of worker processes: then something is wrong with the machine, not with a run

RunFunction = Callable[[RunSpec, int], ExploredRun]
"""Called with a case and a seed: draws this run, carries it out and checks it."""


@dataclass(frozen=True)
class ExplorationBudget:
    """When to stop exploring. At least one of `runs` and `minutes` is given."""

    runs: int | None = None
    """Per case."""
    minutes: float | None = None
    """For all cases together."""
    keep_going: bool = False
    """Whether a case continues after its first run with a finding."""


@dataclass
class DistinctFinding:
    """The first finding of its kind in a case, and how many runs had one of that kind."""

    kind: FindingKind
    sentence: str
    seed: int
    runs: int = 1
    folder: str | None = None
    """Where the run is saved."""
    problem: str | None = None
    """Why the run could not be saved or repeated."""


@dataclass
class CaseResult:
    """Counts and findings of the runs of one case so far."""

    spec: RunSpec
    first_seed: int
    runs: int = 0
    proving: int = 0
    """Runs in which enough operations succeeded for a verdict."""
    findings: dict[FindingKind, DistinctFinding] = field(default_factory=dict)
    violations: int = 0
    """Runs with at least one finding."""
    undecided: list[tuple[int, str]] = field(default_factory=list)
    """Runs that could not be judged: seed and reason, of the first `MAX_SEEDS_LISTED`."""
    undecided_total: int = 0
    failed: list[tuple[int, str]] = field(default_factory=list)
    """Runs that failed: seed and reason, of the first `MAX_SEEDS_LISTED`."""
    failed_total: int = 0
    virtual_seconds: float = 0.0
    seconds: float = 0.0
    """Sum of the durations of all runs."""
    coverage: Coverage = field(default_factory=Coverage)
    anomalies: list[str] = field(default_factory=list)
    """The anomalies of all runs so far, named as in `expect`."""

    @property
    def verdict(self) -> Verdict:
        if self.findings:
            return "violation"
        return "unknown" if self.undecided_total or self.failed_total or not self.proving else "valid"

    @property
    def as_expected(self) -> bool:
        return self.expectation.is_met(self.verdict, self.anomalies)

    @property
    def expectation(self) -> Expectation:
        return Expectation.of(self.spec)

    @property
    def mismatch(self) -> str | None:
        """How these anomalies differ from the expected ones."""
        return self.expectation.mismatch(self.anomalies)

    @property
    def reason(self) -> str:
        """The reason for the verdict, in one sentence."""
        if self.findings:
            expected = (
                found for kind, found in self.findings.items() if anomaly_name(*kind) in self.spec.expected_anomalies
            )
            first = next(expected, next(iter(self.findings.values())))
            mismatch = f"{self.mismatch}; " if self.mismatch else ""
            return f"{mismatch}seed {first.seed}: {first.sentence}"
        if self.failed_total:
            seed, why = self.failed[0]
            return f"{self.failed_total} of {self.runs} runs failed; seed {seed}: {why.strip().splitlines()[-1]}"
        if self.undecided_total:
            seed, why = self.undecided[0]
            return f"{self.undecided_total} of {self.runs} runs could not be judged; seed {seed}: {why}"
        if not self.runs:
            return "no run was done"
        if not self.proving:
            return f"none of {self.runs} runs had {self.spec.minimum_operations} successful operations: fewer prove nothing"
        return f"no finding in {self.runs:,} runs, {self.virtual_seconds:,.0f} simulated seconds"

    def add(self, seed: int, result: ExploredRun | BaseException) -> list[DistinctFinding]:
        """Count a run, or the error that ended it. Return its findings of new kinds."""
        self.runs += 1
        if isinstance(result, BaseException):
            self.failed_total += 1
            if len(self.failed) < MAX_SEEDS_LISTED:
                self.failed.append((seed, self._describe_failure(seed, result)))
            return []
        self.coverage.add(result.coverage)
        self.virtual_seconds += result.virtual_seconds
        self.seconds += result.seconds
        self.proving += result.ok_operations >= self.spec.minimum_operations
        if result.findings:
            self.violations += 1
            self.anomalies += [name for name in result.anomalies if name not in self.anomalies]
            return self._add_findings(seed, result.findings)
        if result.undecided:
            self.undecided_total += 1
            if len(self.undecided) < MAX_SEEDS_LISTED:
                self.undecided.append((seed, result.undecided[0]))
        return []

    def _describe_failure(self, seed: int, error: BaseException) -> str:
        """Return why the run has no result. One that took too long may do so because of the options that were drawn."""
        if not is_time_over(error):
            return describe_error(error)
        system, usual = draw_run(self.spec, seed).system, self.spec.system.options
        drawn = [f"{option} {value}" for option, value in system.options.items() if usual.get(option) != value]
        return f"{describe_error(error)}; drawn for {system.name}: {', '.join(drawn) or 'no option'}"

    def _add_findings(self, seed: int, findings: Sequence[RunFinding]) -> list[DistinctFinding]:
        new = []
        for finding in findings:
            if finding.kind in self.findings:
                self.findings[finding.kind].runs += 1
            else:
                self.findings[finding.kind] = DistinctFinding(finding.kind, finding.sentence, seed)
                new.append(self.findings[finding.kind])
        return new


@dataclass
class _CaseQueue:
    """The runs of one case: which seed is next, and results that wait for those of lower seeds."""

    result: CaseResult
    max_runs: int | None
    started: int = 0
    waiting: dict[int, ExploredRun | BaseException] = field(default_factory=dict)
    """By seed."""
    done: bool = False

    def wants_run(self) -> bool:
        full = self.max_runs is not None and self.started >= self.max_runs
        return not self.done and not full and len(self.waiting) < MAX_RESULTS_AHEAD

    def next_seed(self) -> int:
        self.started += 1
        return self.result.first_seed + self.started - 1

    def results_in_order(self) -> Iterator[tuple[int, ExploredRun | BaseException]]:
        while not self.done and (seed := self.result.first_seed + self.result.runs) in self.waiting:
            yield seed, self.waiting.pop(seed)


class Exploration:
    """Explores cases until the budget is used up, or until each has a finding."""

    def __init__(
        self,
        cases: Sequence[RunSpec],
        budget: ExplorationBudget,
        *,
        jobs: int,
        first_seed: int | None = None,
        max_runs: Sequence[int | None] = (),
        run_function: RunFunction = explore_run,
        executor: Executor | None = None,
    ) -> None:
        """Prepare the exploration; `run` begins it.

        first_seed    replaces the seeds of the cases
        max_runs      for each case, a number that replaces the budget's runs, or None
        jobs          how many processes to start; with an `executor`, how many calls it carries out at once
        """
        if not cases:
            raise BadInput("there is no case to explore: name at least one")
        self.budget = budget
        self.jobs = jobs
        self.cases = [CaseResult(case, case.seed if first_seed is None else first_seed) for case in cases]
        self.seconds = 0.0
        """Real time since the exploration began."""
        self.interrupted = False
        self._run_function = run_function
        self._executor = executor
        limits = [budget.runs if limit is None else limit for limit in max_runs or [None] * len(cases)]
        self._queues = [_CaseQueue(result, limit) for result, limit in zip(self.cases, limits, strict=True)]
        self._next_queue = 0

    @property
    def total_runs(self) -> int:
        return sum(case.runs for case in self.cases)

    @property
    def virtual_seconds(self) -> float:
        return sum(case.virtual_seconds for case in self.cases)

    @property
    def runs_by_kind(self) -> Mapping[FindingKind, int]:
        """How many runs had a finding of each kind, over all cases."""
        counts: dict[FindingKind, int] = {}
        for case in self.cases:
            for kind, finding in case.findings.items():
                counts[kind] = counts.get(kind, 0) + finding.runs
        return counts

    def run(
        self,
        interrupt: threading.Event,
        on_found: Callable[[CaseResult, int, list[DistinctFinding]], None],
        on_progress: Callable[[], None],
    ) -> None:
        """Explore until the end, or until `interrupt` is set, which abandons the runs in progress.

        on_found       is called with case, seed and findings, if a run has findings of new kinds
        on_progress    is called several times a second

        Raises `RunFailed` if worker processes keep dying, or if other machines are lost.
        """
        began = time.monotonic()
        running: dict[Future[ExploredRun], tuple[_CaseQueue, int]] = {}
        deaths = 0
        with executor_or_local(self._executor, self.jobs, RUN_TIMEOUT_SECONDS, self._run_function) as executor:
            while not interrupt.is_set():
                self.seconds = time.monotonic() - began
                calls_ahead = executor.calls_ahead if isinstance(executor, RemoteExecutor) else 2 * self.jobs
                while len(running) < calls_ahead and (queue := self._choose_queue()) is not None:
                    seed = queue.next_seed()
                    running[executor.submit(self._run_function, queue.result.spec, seed)] = queue, seed
                if not running:
                    break
                for future in wait(running, POLL_SECONDS, FIRST_COMPLETED).done:
                    queue, seed = running.pop(future)
                    error = future.exception()
                    if isinstance(error, WorkersLost):
                        raise RunFailed(str(error))
                    if isinstance(error, InvariantsBug):
                        raise RunFailed(f"seed {seed}: {error}")
                    deaths = deaths + 1 if isinstance(error, ProcessExpired) else 0
                    if deaths >= MAX_DEATHS_IN_A_ROW or isinstance(error, BrokenExecutor):
                        raise RunFailed("worker processes keep dying: is there enough memory? Try fewer with --jobs")
                    queue.waiting[seed] = error or future.result()
                self._count_results(on_found)
                on_progress()
        self.interrupted = interrupt.is_set()
        self.seconds = time.monotonic() - began

    def _choose_queue(self) -> _CaseQueue | None:
        """The case whose turn it is. None if the time is over, or if no case wants another run now."""
        if self.budget.minutes is not None and self.seconds >= self.budget.minutes * 60:
            return None
        for step in range(len(self._queues)):
            number = (self._next_queue + step) % len(self._queues)
            if self._queues[number].wants_run():
                self._next_queue = number + 1
                return self._queues[number]
        return None

    def _count_results(self, on_found: Callable[[CaseResult, int, list[DistinctFinding]], None]) -> None:
        for queue in self._queues:
            for seed, result in queue.results_in_order():
                if new := queue.result.add(seed, result):
                    on_found(queue.result, seed, new)
                if queue.result.findings and queue.result.expectation.is_decided_by(queue.result.anomalies):
                    queue.done = not self.budget.keep_going

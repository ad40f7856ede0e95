"""Explores cases: executes simulated runs on all cores, collects their findings, and stops when the budget is used up.

The cases take turns. A case runs its regression seeds, which failed in earlier explorations, and then consecutive new
seeds. The results are counted in that order. A budget that is a number of runs therefore gives the same findings on any
number of cores.
"""

from __future__ import annotations

import itertools
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import FIRST_COMPLETED, BrokenExecutor, Executor, Future, wait
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Literal, NamedTuple

from pebble import ProcessExpired

from rashomon.checking.checkers.diagnosis import AcceptedDamage
from rashomon.checking.checkers.result import Verdict
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.common.errors import EXIT_RUN_FAILED, BadInput, RunFailed
from rashomon.harness.campaign.expectation import Expectation, anomaly_name
from rashomon.harness.diagnosis.consistency import ConsistencyTable, TableBuilder
from rashomon.harness.invariants.declaration import InvariantsBug
from rashomon.harness.outcome import CommandOutcome, ExecutedRun, Tally, conclude
from rashomon.harness.spec.run import RunSpec
from rashomon.search.budget import ExplorationBudget
from rashomon.search.executor import (
    POLL_SECONDS,
    RemoteExecutor,
    WorkersLost,
    describe_error,
    executor_or_local,
    is_call_timeout,
)
from rashomon.simulation.explore.coverage import Coverage
from rashomon.simulation.explore.simulate_and_check import ExploredRun, FindingKind, explore_run
from rashomon.simulation.generate.run import generate_run
from rashomon.simulation.simulator.programs.mistakes import ProgramMistake
from rashomon.simulation.simulator.run import SimulationResult
from rashomon.simulation.simulator.world import ProtocolBug

RUN_TIMEOUT_SECONDS = 120.0  # real time; an ordinary run takes a tenth of a second
PROGRAM_TIMEOUT_SECONDS = 600.0
MAX_RESULTS_AHEAD = 500  # per case: how many results may wait for a slow run with a lower seed
MAX_SEEDS_LISTED = 20  # how many failed or undecided runs are listed; all of them are counted
MAX_INITIAL_MISTAKES = 4  # a program that breaks the protocol in this many first runs ends the exploration
MAX_DEATHS_IN_A_ROW = 3  # this many dead worker processes in a row point to the machine rather than to a run

RunFunction = Callable[[RunSpec, int], ExploredRun]
"""A function that takes a case and a seed, and generates, executes and checks the corresponding run."""


class CaseStart(NamedTuple):
    """The seeds with which the exploration of a case begins. See the fields of `CaseResult`."""

    first_seed: int
    regression_seeds: tuple[int, ...] = ()
    digests: Mapping[str, str] | None = None
    outdated_seeds: tuple[int, ...] = ()


@dataclass
class DistinctFinding:
    """The first finding of a given kind in a case, and the number of runs that had a finding of that kind."""

    kind: FindingKind
    sentence: str
    seed: int
    runs: int = 1
    directory: str | None = None
    """The directory in which the run with this finding is saved, or None if it is not saved."""
    problem: str | None = None
    """Why the run could not be saved or reproduced, or None if there was no problem."""
    divergence: str | None = None
    """How a second run of a program differed from the run with this finding, or None if the run repeats exactly."""
    recording: SimulationResult | None = field(default=None, repr=False, compare=False)
    """The run's `ExploredRun.recording`, until the run is saved."""


@dataclass
class CaseResult:
    """Counts and findings of the runs of one case so far."""

    spec: RunSpec
    first_seed: int
    """The first new seed."""
    regression_seeds: tuple[int, ...] = ()
    """The seeds that failed in earlier explorations. They run first."""
    digests: Mapping[str, str] | None = None
    """The digests by which a later exploration recognizes this case, or None if it should not resume from here."""
    outdated_seeds: tuple[int, ...] = ()
    """The regression seeds that generated other runs when they failed, so that a pass says nothing about a fix."""
    client_bug: str | None = None
    """The bug that the client check found in the system's client. No run is `valid` then."""
    findings: dict[FindingKind, DistinctFinding] = field(default_factory=dict)
    undecided: list[tuple[int, str]] = field(default_factory=list)
    """The seed and reason of each run that the checkers could not decide, up to `MAX_SEEDS_LISTED` runs."""
    failed: list[tuple[int, str]] = field(default_factory=list)
    """The seed and reason of each run that failed with an error, up to `MAX_SEEDS_LISTED` runs."""
    virtual_seconds: float = 0.0
    seconds: float = 0.0
    """The total real time of all runs, in seconds."""
    coverage: Coverage = field(default_factory=Coverage)
    regression_verdicts: dict[int, Verdict | Literal["failed"]] = field(default_factory=dict)
    """The verdict of each regression seed that has run."""
    last_new_seed: int | None = None
    aborted_seed: int | None = None
    """The seed whose run ended the whole exploration, because the user's protocol or invariants raised an exception."""

    @cached_property
    def tally(self) -> Tally:
        return Tally(self.spec.case, Expectation.from_spec(self.spec))

    @property
    def accepted(self) -> list[AcceptedDamage]:
        return [damage for damage, _ in self._table.accepted.values()]

    @cached_property
    def _table(self) -> TableBuilder:
        return TableBuilder(self.spec.case)

    def consistency_table(self) -> ConsistencyTable | None:
        """Return which guarantees held under which faults. Only the first run of each finding is saved."""
        run_by_anomaly = {
            anomaly_name(*kind): Path(finding.directory).name
            for kind, finding in self.findings.items()
            if finding.directory
        }
        return self._table.build(self.tally, run_by_anomaly)

    @property
    def runs(self) -> int:
        return self.tally.runs

    @property
    def next_seed(self) -> int:
        """The seed at which a later exploration resumes."""
        return self.first_seed if self.last_new_seed is None else self.last_new_seed + 1

    @property
    def failing_seeds(self) -> list[int]:
        """The seeds that a later exploration should try first. Only the first new seed of each finding is listed."""
        seeds = [finding.seed for finding in self.findings.values()]
        seeds += [] if self.aborted_seed is None else [self.aborted_seed]
        seeds += [seed for seed, verdict in self.regression_verdicts.items() if verdict == "violation"]
        return list(dict.fromkeys([*seeds, *(seed for seed, _ in self.failed)]))

    @property
    def reason(self) -> str:
        """The reason for the verdict, in one sentence."""
        if self.findings:
            expected = (
                finding
                for kind, finding in self.findings.items()
                if anomaly_name(*kind) in self.spec.expected_anomalies
            )
            first = next(expected, next(iter(self.findings.values())))
            mismatch = f"{self.tally.mismatch}; " if self.tally.mismatch else ""
            return f"{mismatch}seed {first.seed}: {first_line(first.sentence)}"
        if doubt := self.tally.doubt:
            return doubt
        text = f"no finding in {self.runs:,} runs, {self.virtual_seconds:,.0f} simulated seconds"
        if self.spec.require:
            text += "; the limits were checked only for odd seeds, which run the case as written"
        return text

    def add(self, seed: int, result: ExploredRun | BaseException) -> list[DistinctFinding]:
        """Record the result of a run, or the exception that ended it. Return the findings whose kind is new for this case."""
        run = self._as_executed(seed, result)
        self.tally.add(run)
        if seed in self.regression_seeds:
            self.regression_verdicts[seed] = run.verdict
        else:
            self.last_new_seed = seed
        listed = self.failed if run.verdict == "failed" else self.undecided
        if run.verdict in ("failed", "unknown") and run.set_aside is None and len(listed) < MAX_SEEDS_LISTED:
            listed.append((seed, run.reason))
        if isinstance(result, BaseException):
            return []
        self._table.add_run(run.verdict, result.guarantees, "")
        self.coverage.add(result.coverage)
        self.virtual_seconds += result.virtual_seconds
        self.seconds += result.seconds
        return self._add_findings(seed, result)

    def _as_executed(self, seed: int, result: ExploredRun | BaseException) -> ExecutedRun:
        label = f"seed {seed}"
        if isinstance(result, BaseException):
            return ExecutedRun(label, "failed", self._describe_failure(seed, result))
        run = ExecutedRun(label, "unknown", "", result.anomalies, result.settings)
        if result.findings:
            return run._replace(verdict="violation", reason=result.findings[0].sentence)
        if result.undecided:
            return run._replace(reason=result.undecided[0])
        if result.shortcoming:
            return run._replace(reason=result.shortcoming, set_aside=result.set_aside)
        if self.client_bug:
            return run._replace(reason=f"the client failed its check: {self.client_bug}")
        return run._replace(verdict="valid")

    def _describe_failure(self, seed: int, error: BaseException) -> str:
        """Describe why a run failed. For a timeout, also list the randomized options, since they may be the cause."""
        if isinstance(error, ProgramMistake):
            return str(error)
        if not is_call_timeout(error):
            return describe_error(error)
        system = generate_run(self.spec, seed).system
        case_options = self.spec.system.options
        randomized = [
            f"{option} {value}" for option, value in system.options.items() if case_options.get(option) != value
        ]
        return f"{describe_error(error)}; randomized options of {system.name}: {', '.join(randomized) or 'none'}"

    def _add_findings(self, seed: int, result: ExploredRun) -> list[DistinctFinding]:
        new = []
        for finding in result.findings:
            if finding.kind in self.findings:
                self.findings[finding.kind].runs += 1
            else:
                distinct = DistinctFinding(finding.kind, finding.sentence, seed, recording=result.recording)
                self.findings[finding.kind] = distinct
                new.append(distinct)
        return new


def _may_be_rare(error: BaseException, case: CaseResult) -> bool:
    """Return whether a program's invalid message may be the symptom of a rare bug, so that the search should continue."""
    return isinstance(error, ProgramMistake) and (
        case.runs > case.tally.counts["failed"] or case.runs < MAX_INITIAL_MISTAKES
    )


class _CaseQueue:
    """Hands out the seeds of one case, and buffers results so that they are counted in the same order."""

    def __init__(self, result: CaseResult, max_runs: int | None) -> None:
        self.result = result
        self.waiting: dict[int, ExploredRun | BaseException] = {}
        """The results that are waiting for earlier runs to finish, keyed by seed."""
        self.done = False
        new_seeds = (seed for seed in itertools.count(result.first_seed) if seed not in result.regression_seeds)
        self._seeds = itertools.chain(result.regression_seeds, new_seeds)
        self._max_runs = None if max_runs is None else max_runs + len(result.regression_seeds)
        self._started = 0
        self._uncounted: deque[int] = deque()

    def wants_run(self) -> bool:
        full = self._max_runs is not None and self._started >= self._max_runs
        return not self.done and not full and len(self.waiting) < MAX_RESULTS_AHEAD

    def next_seed(self) -> int:
        self._started += 1
        self._uncounted.append(next(self._seeds))
        return self._uncounted[-1]

    def results_in_order(self) -> Iterator[tuple[int, ExploredRun | BaseException]]:
        while not self.done and self._uncounted and self._uncounted[0] in self.waiting:
            seed = self._uncounted.popleft()
            yield seed, self.waiting.pop(seed)


class Exploration:
    """Executes randomized runs of each case until the budget is used up.

    Unless `budget.keep_going` is set, a case ends early at its first finding that the campaign does not merely
    tolerate.
    """

    def __init__(
        self,
        cases: Sequence[RunSpec],
        budget: ExplorationBudget,
        *,
        jobs: int,
        first_seed: int | None = None,
        starts: Sequence[CaseStart] = (),
        max_runs: Sequence[int | None] = (),
        run_function: RunFunction = explore_run,
        executor: Executor | None = None,
    ) -> None:
        """Prepare the exploration. Call `run` to start it.

        first_seed    if given, replaces the seed of every case
        starts        for each case, the seeds to begin with; if given, `first_seed` is ignored
        max_runs      for each case, a limit that replaces `budget.runs`, or None
        jobs          the number of processes to start, or the number of calls that `executor` runs in parallel
        """
        if not cases:
            raise BadInput("there is no case to explore: name at least one")
        self.budget = budget
        self.jobs = jobs
        starts = starts or [CaseStart(case.seed if first_seed is None else first_seed) for case in cases]
        self.cases = [CaseResult(case, *start) for case, start in zip(cases, starts, strict=True)]
        self.seconds = 0.0
        """The real time since the exploration started, in seconds."""
        self.interrupted = False
        self._run_function = run_function
        self._executor = executor
        limits = [budget.runs if limit is None else limit for limit in max_runs or [None] * len(cases)]
        self._queues = [_CaseQueue(result, limit) for result, limit in zip(self.cases, limits, strict=True)]
        self._turns = itertools.cycle(self._queues)

    def outcome(self, error_code: int = 0) -> CommandOutcome:
        """Return the outcome of the runs so far. `error_code` is the exit code of an error that ended the exploration."""
        is_unsaved = any(finding.problem for case in self.cases for finding in case.findings.values())
        tallies = [case.tally for case in self.cases]
        return conclude(tallies, self.interrupted, error_code or EXIT_RUN_FAILED * is_unsaved)

    def consistency_tables(self) -> list[ConsistencyTable]:
        return [table for case in self.cases if (table := case.consistency_table())]

    @property
    def total_runs(self) -> int:
        return sum(case.runs for case in self.cases)

    @property
    def virtual_seconds(self) -> float:
        return sum(case.virtual_seconds for case in self.cases)

    @property
    def runs_by_kind(self) -> Mapping[FindingKind, int]:
        """How many runs had a finding of each kind, over all cases."""
        counts: Counter[FindingKind] = Counter()
        for case in self.cases:
            for kind, finding in case.findings.items():
                counts[kind] += finding.runs
        return counts

    def run(
        self,
        interrupt: threading.Event,
        on_found: Callable[[CaseResult, int, list[DistinctFinding]], None],
        on_progress: Callable[[], None],
    ) -> None:
        """Explore until the exploration is complete or `interrupt` is set. An interrupt abandons the runs in progress.

        `on_found` is called with the case, the seed and the findings whenever a run has a new kind of finding.
        `on_progress` is called several times per second.

        Raises `RunFailed` if worker processes keep dying, if the connection to remote machines is lost, or if a run
        raises `ProtocolBug` or `InvariantsBug`.
        """
        began = time.monotonic()
        running: dict[Future[ExploredRun], tuple[_CaseQueue, int]] = {}
        deaths = 0
        specs = [case.spec for case in self.cases]
        has_programs = any(spec.cluster_kind.simulates_executables for spec in specs)
        timeout_seconds = PROGRAM_TIMEOUT_SECONDS if has_programs else RUN_TIMEOUT_SECONDS
        if isinstance(self._executor, RemoteExecutor):
            self._executor.check_programs(specs)
        with executor_or_local(self._executor, self.jobs, timeout_seconds, self._run_function) as executor:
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
                    if isinstance(error, InvariantsBug | ProtocolBug) and not _may_be_rare(error, queue.result):
                        queue.result.aborted_seed = seed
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
        """Return the queue of the next case in round-robin order, or None if time is up or no case needs another run now."""
        if self.budget.minutes is not None and self.seconds >= self.budget.minutes * 60:
            return None
        return next(filter(_CaseQueue.wants_run, itertools.islice(self._turns, len(self._queues))), None)

    def _count_results(self, on_found: Callable[[CaseResult, int, list[DistinctFinding]], None]) -> None:
        for queue in self._queues:
            for seed, result in queue.results_in_order():
                if new := queue.result.add(seed, result):
                    on_found(queue.result, seed, new)
                tally = queue.result.tally
                if queue.result.findings and tally.expectation.is_decided_by(tally.anomalies):
                    queue.done = not self.budget.keep_going

"""Shrinks a simulated run: finds the smallest run that still has a finding of the same kind, for the same reason.

    result = shrink(spec, kind, limit_seconds=60)
    result.spec          # the smallest run, with a scenario
    result.finding       # its finding

A protocol's guarantees may not hold under certain faults or options, or when its failure detector is wrong. Shrinking
must not replace the original bug with such a known limit. The smaller run therefore uses only the campaign's kinds of
faults, and keeps the options that the campaign sets. A live replica may be suspected dead only if that also happened in
the original run.

The `Shrinker` for the run's kind of subject shrinks a single run. If the result is still too large to read, similar runs
with the same finding are shrunk instead.

Every simulation and check stops when the time is up or the user interrupts.

This module also keeps the assertions of a system description from failing for another reason in a shrunk run.

An assertion such as "some orders exist" fails for a correct system once its operations are removed.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from concurrent.futures import FIRST_COMPLETED, wait
from dataclasses import dataclass, replace
from functools import partial

from rashomon.checking.checkers.run.assertions import Assertions, failed_assertions
from rashomon.common.errors import BadInput, RunFailed
from rashomon.harness.spec.run import RunSpec
from rashomon.search.executor import POLL_SECONDS, RemoteExecutor, as_rashomon_error
from rashomon.simulation.explore.simulate_and_check import (
    FindingKind,
    RunFinding,
    same_finding,
    simulate_and_check,
)
from rashomon.simulation.explore.subject_kinds import (
    PROGRAM_KIND,
    PROTOCOL_KIND,
    SERVER_KIND,
    SubjectKind,
    subject_kind,
)
from rashomon.simulation.shrink.budget import EXTRA_SECONDS, ShrinkBudget
from rashomon.simulation.shrink.passes import END_OF_ORIGINAL_RUN, Shrinker
from rashomon.simulation.shrink.plans import PlanShrinker
from rashomon.simulation.shrink.programs import ProgramShrinker
from rashomon.simulation.shrink.protocols import ProtocolShrinker
from rashomon.simulation.shrink.servers import ServerShrinker
from rashomon.simulation.shrink.size import Progress, RunSize
from rashomon.simulation.shrink.to_scenario import as_scenario
from rashomon.simulation.shrink.variations import generate_similar_run
from rashomon.simulation.simulator.run import SimulationResult, simulate
from rashomon.simulation.updated import updated

_SHRINKER_BY_KIND: dict[SubjectKind, type[Shrinker]] = {
    PROTOCOL_KIND: ProtocolShrinker,
    PROGRAM_KIND: ProgramShrinker,
    SERVER_KIND: ServerShrinker,
}

# The fractions of the budget at which the search changes strategy; see `_ShrinkSearch.run`.
_END_OF_SIMILAR_RUNS = 0.8
_END_OF_PLANS = 0.9  # leaves time to shrink the scenario of the smallest plan
_AFTER_FINDING_NS = 100_000_000  # simulated time after the finding, so that pending operations can complete
_MAX_SECONDS_AFTER_LIMIT = 600.0  # lets a search finish its remaining simulations after its time is up
_SIMILAR_RUNS_PER_SEARCH = 1_000_000  # more than a search can try, so that parallel searches never try the same run


@dataclass(frozen=True)
class ShrinkResult:
    """The result of shrinking: the smallest run that was found, its finding, and the sizes before and after."""

    spec: RunSpec
    finding: RunFinding
    simulated: SimulationResult
    """The result of simulating the smallest run, including its trace."""
    before: RunSize
    after: RunSize
    attempts: int
    minimal: bool
    """Whether nothing more can be removed from the run. False if shrinking ran out of time first."""
    from_similar_run: bool = False
    """Whether the result comes from a similar run (see `generate_similar_run`) rather than from the original run."""


class NotReproduced(BadInput):
    """Raised if a run has no finding of the requested kind, or if neither its scenario nor any similar run reproduces it."""


def shrink(
    spec: RunSpec,
    kind: FindingKind | None = None,
    limit_seconds: float = 60.0,
    progress: Progress = lambda size, attempts: None,
    cancelled: Callable[[], bool] = lambda: False,
    max_attempts: int | None = None,
    min_replicas: int = 1,
    search_number: int = 0,
    found_at_ns: int | None = None,
) -> ShrinkResult:
    """Return the smallest run that has a finding of the given kind, which defaults to the kind of the run's first
    finding.

    Shrinking stops after `limit_seconds`, after `max_attempts` simulated runs, or when `cancelled` returns True. The
    result is then the smallest run so far.

    A `search_number` other than 0 skips the original run and tries a separate sequence of similar runs; see
    `shrink_in_parallel`. `found_at_ns` is the time at which the finding is known to occur, so that the rest of a long
    run need not be simulated.

    Raises `NotReproduced` if the run has no such finding, or if neither its scenario nor a similar run has it. Raises
    `RunFailed` if time runs out before that is known, or while the run is still too large to show. After cancellation,
    `KeyboardInterrupt` is raised instead of `RunFailed`.
    """
    if spec.scenario is not None and spec.scenario.point is not None:  # it refers to steps that shrinking removes
        spec = updated(spec, scenario=updated(spec.scenario, point=None))
    budget = ShrinkBudget(limit_seconds, max_attempts, cancelled)
    subject = subject_kind(spec)
    shrinker_class = _SHRINKER_BY_KIND[subject]
    deadline = budget.interrupt(shrinker_class.original_run_share, EXTRA_SECONDS)
    simulated, finding = _simulate_until_found(spec, kind, found_at_ns, deadline)
    search = _ShrinkSearch(shrinker_class, spec, finding, budget, progress, min_replicas, search_number)
    scenario_run = spec if spec.scenario is not None else as_scenario(spec, simulated, finding.kind)
    is_converted = scenario_run is not spec
    scenario_run, keeps_operations = keep_one_assertion(scenario_run, simulated, finding.kind, deadline)
    is_trusted = not (is_converted and shrinker_class.tests_conversion)
    kept = finding if is_trusted and finding.sentence else same_finding(scenario_run, finding, deadline)
    kept = kept and replace(kept, keeps_operations=keeps_operations)
    was_in_time = not deadline.is_set()
    budget.refund_elapsed_time()
    before = RunSize.from_spec(scenario_run)
    best = search.run(None if kept is None or search_number else search.shrinker(scenario_run, kept), before)
    if best is None:
        if not was_in_time:
            raise out_of_time_error(cancelled(), "before a smaller run with this finding was found")
        raise _lost_in_conversion(finding.kind)
    final_seconds = EXTRA_SECONDS + limit_seconds * shrinker_class.final_run_share
    final_deadline = ShrinkBudget(final_seconds, None, lambda: False).interrupt()
    simulated, findings = simulate_and_check(best.smallest, final_deadline)
    if final_deadline.is_set():
        operations = best.size.operations
        raise out_of_time_error(cancelled(), f"when the run still had {operations:,} operations, too many to be shown")
    repeated = next((candidate for candidate in findings if candidate.kind == best.kind), None)
    if subject.may_not_repeat and repeated is None:
        if is_trusted and is_converted and best.smallest is scenario_run:
            raise _lost_in_conversion(finding.kind)
        raise NotReproduced(
            "the smallest run lost its finding when it was repeated, so the program is not deterministic in virtual time: "
            "use the report of the original run"
        )
    finding = replace(repeated or best.finding, keeps_operations=keeps_operations)

    return ShrinkResult(
        best.smallest, finding, simulated, before, best.size, budget.attempts, best.minimal, search.has_used_similar_run
    )


def shrink_in_parallel(
    executor: RemoteExecutor,
    searches: int,
    spec: RunSpec,
    kind: FindingKind,
    limit_seconds: float,
    cancelled: Callable[[], bool],
    on_progress: Callable[[], None],
    min_replicas: int = 1,
    found_at_ns: int | None = None,
) -> ShrinkResult:
    """Run several `shrink` searches in parallel, and return the smallest result.

    Only one search is used if the run has a scenario or servers, or the finding is about progress or speed. `on_progress` is
    called several times per second. If no search has a result, the first search error is raised, or `KeyboardInterrupt`
    after cancellation.
    """
    keeps_setup = _keeps_setup(_SHRINKER_BY_KIND[subject_kind(spec)], kind)
    numbers = range(searches if spec.scenario is None and not keeps_setup else 1)
    search = partial(shrink, spec, kind, limit_seconds, min_replicas=min_replicas, found_at_ns=found_at_ns)
    executor.check_programs([spec])
    executor.timeout_seconds = limit_seconds + _MAX_SECONDS_AFTER_LIMIT
    running = {executor.submit(search, search_number=number) for number in numbers}
    results = []
    errors = []
    while running and not cancelled():
        done, running = wait(running, POLL_SECONDS, FIRST_COMPLETED)
        errors += [error for future in done if (error := future.exception()) is not None]
        results += [future.result() for future in done if future.exception() is None]
        on_progress()
    if not results:
        raise KeyboardInterrupt("before anything was shrunk") if running else as_rashomon_error(errors[0])
    smallest = min(results, key=lambda result: _weight(result.after))
    return replace(smallest, attempts=sum(result.attempts for result in results))


def _simulate_until_found(
    spec: RunSpec, kind: FindingKind | None, found_at_ns: int | None, deadline: threading.Event
) -> tuple[SimulationResult, RunFinding]:
    """Simulate the run with tracing, and return the result together with the finding of the given kind.

    If `deadline` is set before the finding appears, a placeholder finding with an empty sentence is returned, or
    `RunFailed` is raised if `kind` is None. Raises `NotReproduced` if the whole run has no such finding.
    """
    ends = (None,) if found_at_ns is None else (found_at_ns + _AFTER_FINDING_NS, None)
    for end in ends:
        simulated, findings = simulate_and_check(spec, deadline, end)
        if (finding := next((candidate for candidate in findings if kind in (None, candidate.kind)), None)) is not None:
            return simulated, finding
    if deadline.is_set():
        if kind is None:
            raise out_of_time_error(False, "before the run had a finding")
        return simulated, RunFinding(kind, "")
    if not findings:
        raise NotReproduced("the run has no finding, so there is nothing to shrink: name a run with a violation")
    kinds = "; ".join(str(candidate.kind) for candidate in findings)
    raise NotReproduced(f"the run has no finding of the kind {str(kind)!r}: it has {kinds}")


def _lost_in_conversion(kind: FindingKind) -> NotReproduced:
    return NotReproduced(
        f"the run no longer shows {str(kind)!r} after it is converted to a scenario: shrink another run that has this finding"
    )


def out_of_time_error(cancelled: bool, when: str) -> BaseException:
    """Return the exception to raise when shrinking ends without a result, because of cancellation or the time limit."""
    return KeyboardInterrupt(when) if cancelled else RunFailed(f"the time limit was reached {when}: raise --time-limit")


@dataclass
class _ShrinkSearch:
    """Searches for the smallest run with a given kind of finding, among the original run and similar runs."""

    shrinker_class: type[Shrinker]
    spec: RunSpec
    finding: RunFinding
    budget: ShrinkBudget
    progress: Progress
    min_replicas: int
    search_number: int
    has_used_similar_run: bool = False
    """Whether the smallest run was made from a similar run."""

    def __post_init__(self) -> None:
        self._similar_runs = self.search_number * _SIMILAR_RUNS_PER_SEARCH
        self._planned_runs = self.shrinker_class.planned_runs(self.spec, self._similar_runs, self.min_replicas)

    def shrinker(self, spec: RunSpec, finding: RunFinding) -> Shrinker:
        return self.shrinker_class(spec, finding, self.budget, self.progress, self.min_replicas)

    def run(self, original: Shrinker | None, size: RunSize) -> Shrinker | None:
        """Return the shrinker that holds the smallest run, or None if no run has the finding.

        `original` shrinks the original run, whose size is `size`. If its result is still too large to read, the budget
        is divided like this:

            0 %                       40 %                                   80 %                                     100 %
            shrink the original run   generate similar runs and shrink each  perturb the smallest run and shrink it again
        """
        keeps_setup = _keeps_setup(self.shrinker_class, self.finding.kind)
        use_similar_runs = self.spec.scenario is None and not keeps_setup
        best = original
        if best is not None and self.spec.failover_plan is not None:
            best = self._shrinker_for(self.spec, self.finding, size) or best
        if best is not None:
            best.shrink(END_OF_ORIGINAL_RUN if use_similar_runs else 1.0)
            if not (self._is_done(best) or next(self._planned_runs, None)):
                best.shrink(best.original_run_share)  # without plans, the original run gets its whole share
        while not self._is_done(best):
            try_similar = use_similar_runs and (best is None or not self.budget.is_used_up(_END_OF_SIMILAR_RUNS))
            if try_similar:
                size = size if best is None else best.size
                self.progress(size, self.budget.attempts)
                best = self._shrink_if_smaller(best, self._next_similar_run(size))
            if best is None or not best.minimal:
                if try_similar:
                    continue
                if best is None:
                    break
                best.shrink()
            elif keeps_setup:
                break
            elif best.perturb():
                best.shrink()
        if best is not None:
            best.shrink()
        return best

    def _is_done(self, best: Shrinker | None) -> bool:
        """Return whether the budget is used up, or the smallest run is small enough."""
        return self.budget.is_used_up() or (best is not None and best.is_small_enough(best.size))

    def _shrink_if_smaller(self, best: Shrinker | None, other: Shrinker | None) -> Shrinker | None:
        """Shrink `other` unless it is None, and return whichever of the two shrinkers has the smaller run."""
        if other is None:
            return best
        other.shrink()
        if best is not None and _weight(best.size) <= _weight(other.size):
            return best
        self.has_used_similar_run = True
        return other

    def _next_similar_run(self, size: RunSize) -> Shrinker | None:
        """Generate the next similar run and return a shrinker for it, or None if the run or its scenario lacks the
        finding.
        """
        self._similar_runs += 1
        self.budget.attempts += 1
        spec = next(self._planned_runs, None) or generate_similar_run(
            self.spec, self._similar_runs, self.shrinker_class.similar_run_seconds, self.min_replicas
        )
        finding = same_finding(spec, self.finding, self.budget.interrupt())
        return None if finding is None else self._shrinker_for(spec, finding, size)

    def _shrinker_for(self, spec: RunSpec, finding: RunFinding, size: RunSize) -> Shrinker | None:
        """Return a shrinker for the scenario of a run, or None if the scenario lacks the finding.

        The run's plan, if it has one, is shrunk first. Meanwhile, the progress display shows `size`.
        """
        budget = self.budget
        if spec.failover_plan is not None:
            plans = PlanShrinker(spec, finding, budget, _END_OF_PLANS, lambda: self.progress(size, budget.attempts))
            spec = plans.shrink(self.min_replicas)
        scenario_run = as_scenario(spec, simulate(spec, trace=True), self.finding.kind)
        extra_seconds = 0.0 if spec.failover_plan is None else EXTRA_SECONDS
        kept = same_finding(scenario_run, self.finding, budget.interrupt(1.0, extra_seconds))
        return None if kept is None else self.shrinker(scenario_run, kept)


def _keeps_setup(shrinker_class: type[Shrinker], kind: FindingKind) -> bool:
    """Return whether only the run itself may be shrunk."""
    return kind.is_stall or kind.is_about_performance or not shrinker_class.similar_run_seconds


def _weight(size: RunSize) -> tuple[bool, int]:
    return not size.is_small, size.operations + 2 * size.faults + size.messages


def keep_one_assertion(
    spec: RunSpec, simulated: SimulationResult, kind: FindingKind, deadline: threading.Event
) -> tuple[RunSpec, bool]:
    """Remove all assertions from a scenario, except the one that failed if that is the finding to keep.

    Also return whether all operations have to stay, because the assertion fails in a run without operations too.
    """
    if not spec.checks.assertions or spec.scenario is None:
        return spec, False
    if kind.checker != Assertions.name:
        return _with_assertions(spec, []), False
    failed = failed_assertions(simulated.events) or spec.checks.assertions
    scenario = updated(spec.scenario, operations=[], faults=[])
    empty = updated(_with_assertions(spec, failed), scenario=scenario)
    always_failing = failed_assertions(simulate(empty, statuses=False, interrupt=deadline).events)
    name = min(failed, key=lambda name: name in always_failing)
    return _with_assertions(spec, [name]), name in always_failing or deadline.is_set()


def _with_assertions(spec: RunSpec, names: Sequence[str]) -> RunSpec:
    checkers = [name for name in spec.checks.checkers if names or name != Assertions.name]
    checks = updated(spec.checks, assertions=list(names), checkers=checkers)
    return updated(spec, checks=checks)

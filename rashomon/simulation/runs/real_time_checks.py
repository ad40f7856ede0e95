"""Rules out virtual time as the cause of a program's failure. Each `rule_out` function raises `NeedsRealTime` if it cannot."""

from __future__ import annotations

import tempfile
import threading
from collections.abc import Sequence
from contextlib import closing, suppress
from datetime import UTC, datetime
from pathlib import Path

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import CheckerTraits, CheckOptions, Limits
from rashomon.checking.checkers.run.conditions import NOT_RECOVERED
from rashomon.checking.checkers.run.liveness import (
    CRASHED,
    DIED,
    NO_PROGRESS,
    REAL_TIME,
    STALLED,
    Liveness,
    observation,
)
from rashomon.checking.history.events import Event, HistoryWriter
from rashomon.common.errors import RashomonError, ServersDidNotStart
from rashomon.faults.cluster import ClusterError, NetworkError
from rashomon.harness.campaign.checks import check_options, make_checkers, run_checkers
from rashomon.harness.engine.phases import ProgressDisplay, show_phase
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import system_of
from rashomon.harness.workloads import WORKLOADS, make_workload
from rashomon.node.registry import declared_traits
from rashomon.simulation.simulator.event_loop import SECOND
from rashomon.simulation.simulator.programs.clock_choice import NeedsRealTime, needs_virtual_time, with_clock
from rashomon.simulation.simulator.run import SimulationResult, simulate
from rashomon.simulation.updated import updated

_OTHER_SEEDS = 3
_REAL_TIME_TRIES = 2
_REAL_TIME_ERRORS = (RashomonError, ClusterError, NetworkError, OSError)
_CRASH_MARGIN_SECONDS = 2.0
_HARMLESS_DELAY_NS = SECOND // 10
"""The total delay for busy waiting that a node may have had. A real machine delays a process for this long too."""
_EVENTS_BY_ANOMALY = {CRASHED: DIED, NO_PROGRESS: STALLED}


def rule_out_failed_start(spec: RunSpec, interrupt: threading.Event | None = None) -> None:
    """Check a program that did not start in virtual time: it must not start in real time either."""
    if not _starts(spec, interrupt) and _starts(with_clock(spec, "real"), interrupt):
        raise NeedsRealTime("the program did not start in virtual time")


def rule_out_failed_servers(spec: RunSpec, error: ServersDidNotStart, interrupt: threading.Event) -> None:
    """Check servers that did not start in virtual time: they must not start on a local cluster either."""
    from rashomon.harness.runs.real import create_cluster  # slow to import

    system = system_of(spec)
    system.parts = spec.part_by_replica if spec.parts else {}
    try:
        cluster = create_cluster("local", spec.replicas, system)
        cluster.scripts.interrupt = interrupt
        with cluster:
            cluster.begin_run("start", spec.seed)
    except _REAL_TIME_ERRORS:
        return
    if not interrupt.is_set():
        raise NeedsRealTime(f"the servers start only in real time ({error})") from error


def rule_out_crash(spec: RunSpec, simulated: SimulationResult, interrupt: threading.Event | None = None) -> None:
    """Check a run in which a node may have crashed.

    A crash that needs a certain timing rarely repeats in real time, and rarely with another seed. Virtual time is
    therefore suspected only if the program crashes with every seed, but not in real time. A scenario fixes the timing,
    so this test does not apply to it.
    """
    if not _has_crash(simulated) or spec.scenario is not None or needs_virtual_time(spec):
        return
    until_ns = round((2 * simulated.virtual_seconds + _CRASH_MARGIN_SECONDS) * SECOND)
    others = (updated(spec, seed=spec.seed + 1 + number) for number in range(_OTHER_SEEDS))
    if not all(_has_crash(_try_run(other, until_ns, interrupt)) for other in others):
        return
    real_runs = (_try_run(with_clock(spec, "real"), until_ns, interrupt) for _ in range(_REAL_TIME_TRIES))
    if all(run is not None and not _has_crash(run) for run in real_runs):
        raise NeedsRealTime("the program crashes with every seed in virtual time, but not in real time")


def rule_out_delays(spec: RunSpec, simulated: SimulationResult, interrupt: threading.Event | None = None) -> None:
    """Check a run in which a node may have been delayed for busy waiting: no finding may depend on the node's speed."""
    if simulated.added_delay_ns <= _HARMLESS_DELAY_NS:
        return
    for result in run_checkers(make_checkers(spec), simulated.events, serial_check_options(spec, interrupt)):
        for finding in result.findings:
            is_limit = declared_traits(CHECKERS.trusted(finding.checker), CheckerTraits).measures_performance
            if (
                is_limit
                or finding.anomaly in (CRASHED, NO_PROGRESS, NOT_RECOVERED)
                or WORKLOADS[spec.workload.name].is_eventual
            ):
                raise NeedsRealTime(
                    f"virtual time delayed a node that polled without sleeping by {simulated.added_delay_ns / SECOND:.1f} s, "
                    f"which may have caused a finding ({finding.anomaly})"
                )


def serial_check_options(spec: RunSpec, interrupt: threading.Event | None) -> CheckOptions:
    """The options for checking a run in this process, within the run's own limits."""
    cancelled = (interrupt or threading.Event()).is_set
    limits = Limits(spec.checks.time_limit_seconds, spec.checks.memory_limit_mb, jobs=1, cancelled=cancelled)
    return check_options(spec, limits)


def confirm_in_real_time(
    spec: RunSpec,
    history: Sequence[Event],
    interrupt: threading.Event | None = None,
    progress: ProgressDisplay | None = None,
) -> list[Event]:
    """Repeat a run of servers on a local cluster if its history shows a crash or a stall. Return the events to append to it.

    The events make the `liveness` checker doubt whatever real time has not confirmed. There are none if the history needs none.
    """
    wanted = _crashes_and_stalls(history)
    if not wanted or any(event.get("f") == REAL_TIME for event in history):
        return []
    interrupt = interrupt or threading.Event()
    seen = set[str]()
    doubt = f"this was in virtual time, and did not happen in {_REAL_TIME_TRIES} runs in real time"
    if progress is not None:
        show_phase(progress, "confirming in real time")
    try:
        for _ in range(_REAL_TIME_TRIES):
            if not wanted <= seen and not interrupt.is_set():
                seen |= _failures_in_real_time(spec, interrupt)
    except _REAL_TIME_ERRORS as error:
        doubt = f"this was in virtual time, and a run in real time could not confirm it ({error})"
    if interrupt.is_set():
        doubt = "this was in virtual time, and the run was interrupted before real time confirmed it"
    events: list[Event] = []
    for anomaly in sorted(wanted):
        outcome = "confirmed" if anomaly in seen else "did not confirm"
        event = observation(REAL_TIME, f"real time {outcome}: {anomaly}", doubt=None if anomaly in seen else doubt)
        position = {"index": len(history) + len(events), "time": history[-1]["time"]}
        events.append({**position, **event, "about": _EVENTS_BY_ANOMALY[anomaly]})
    return events


def _crashes_and_stalls(history: Sequence[Event]) -> set[str]:
    return {finding.anomaly for finding in Liveness().check(history, CheckOptions()).findings}


def _failures_in_real_time(spec: RunSpec, interrupt: threading.Event) -> set[str]:
    # These modules are slow to import, and most searches never need them.
    from rashomon.harness.campaign.requirements import check_requirements
    from rashomon.harness.runs.real import RealRun, create_cluster
    from rashomon.harness.runs.results import RunRecord
    from rashomon.harness.runs.run import NoProgress
    from rashomon.simulation.runs.ordering_from_simulation import adapt_to_cluster

    real = updated(adapt_to_cluster(spec, "local"), until_violation=False)
    check_requirements([real])
    with tempfile.TemporaryDirectory(prefix="rashomon-") as directory:
        record = RunRecord(real, Path(directory), datetime.now(UTC))
        with closing(HistoryWriter(record.directory / "history.jsonl")) as history:
            RealRun(record, NoProgress(), interrupt, create_cluster, None).execute(make_workload(real), history)
        return _crashes_and_stalls(record.saved_history())


def _try_run(spec: RunSpec, until_ns: int, interrupt: threading.Event | None) -> SimulationResult | None:
    """Return the result of the first part of a run, or None if the run fails or is interrupted."""
    interrupt = interrupt or threading.Event()
    result = None
    if not interrupt.is_set():
        with suppress(RashomonError):
            result = simulate(spec, statuses=False, until_ns=until_ns, interrupt=interrupt)
    return None if interrupt.is_set() else result


def _starts(spec: RunSpec, interrupt: threading.Event | None) -> bool:
    result = _try_run(spec, 0, interrupt)
    return result is not None and result.seconds["setup"] is not None


def _has_crash(result: SimulationResult | None) -> bool:
    return result is not None and result.coverage["replicas"]["deaths"] > 0

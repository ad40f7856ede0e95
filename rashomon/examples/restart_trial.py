"""Tries a description: restarts its replicas, pauses its leader, and looks for a fix if they do not return.

`harness/runs/measurement.py` performs and times the faults. One cluster is enough, unless a restart fails, or the replicas
are slow enough to try starting them together.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from itertools import islice, pairwise
from typing import Literal, cast

from rashomon.examples.kept_cluster import KeptCluster, kept_cluster
from rashomon.examples.operation_trial import HealthyCluster, try_operations
from rashomon.examples.progress import Progress
from rashomon.examples.restart_advice import RestartFix, possible_fixes
from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.runs.measurement import Measurement, NotServing
from rashomon.harness.runs.service_probe import ServiceLevel
from rashomon.harness.systems.description import Description
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.systems.measured import Measured
from rashomon.harness.systems.start_lines.lines import FailedRestart, replica_lines
from rashomon.harness.text import shorten
from rashomon.secrets.redact import redact
from rashomon.start_lines.host import LineProcesses

_MAX_FIXES = 3
_MIN_GAIN_SECONDS = 3.0
"""The time that starting replicas together must promise to save, to be worth a trial."""
_MAX_GUESS_CHARACTERS = 100


@dataclass
class RestartReport:
    measured: Measured | None = None
    healthy: HealthyCluster | None = None
    has_killed: bool = False
    """Whether a replica did not exit in time."""
    write_error: str = ""
    """Why no write succeeded even before the stops, so that the replicas only had to respond."""
    failure: FailedRestart | None = None
    has_stopped_all: bool = False
    """Whether the first replica has returned alone, so that all were stopped."""
    fix: RestartFix | None = None
    """What makes the replicas return. It has been tried."""
    can_start_together: bool = False


def try_in_runner(name: str) -> RestartReport:
    return try_restarts(load_external_system(name), print)


def try_restarts(system: type[ExternalSystem], say: Callable[[str], None]) -> RestartReport:
    """Stop one replica cleanly and start it again, then all, and then pause the leader.

    The trial continues on the `kept_cluster` if there is one. Raises `ClusterError` if the cluster does not start.
    """
    if kept := kept_cluster():
        with suppress(ClusterError, NotServing):
            return _try_on(system, kept, say)
        say("Repeating this on a new cluster ...")
    return _try_on(system, None, say)


def _try_on(system: type[ExternalSystem], kept: KeptCluster | None, say: Callable[[str], None]) -> RestartReport:
    """Raises `NotServing` if the earlier faults of a `kept` cluster may have spoiled the trial."""
    with _started(system, system.description, kept) as trial:
        report = RestartReport(write_error=trial.write_error)
        report.healthy = try_operations(system(), trial.cluster, trial.probe)
        report.failure = failure = _first_failure(trial, "restart")
        report.has_stopped_all = trial.result.restart_seconds is not None
        report.has_killed = any(shutdown.was_killed for shutdown in trial.shutdowns)
        if failure and kept and kept.copies_before_faults is not None:
            raise NotServing(failure.error, failure.exits)
        if failure and system.description.start:
            say("The cluster does not serve again. Trying what an operator might do ...")
            report.fix = _find_fix(trial, failure, report.has_stopped_all, say)
        if report.fix or not failure:
            _fail_over(trial)
        report.measured = trial.result
    if failure and report.fix and report.fix.step:  # a replica needs its step however it was stopped
        report.failure = failure.model_copy(update={"after": ["restart", "kill"], "target": "one"})
    elif failure:
        say("Trying whether the same happens after a kill ...")
        with _started(system, system.description) as second:
            if not report.fix:
                _fail_over(second)
                report.measured = second.result
            after_kill = _first_failure(second, "kill")
        if after_kill and after_kill.target == failure.target and failure.is_in(after_kill.error):
            report.failure = failure.model_copy(update={"after": ["restart", "kill"]})
    elif isinstance(host := trial.cluster.host, LineProcesses) and (
        delays := _delays_in_reverse(system.description, host.restart_lines.first_start_seconds)
    ):
        say("Trying whether the replicas can start at the same time ...")
        report.can_start_together = _can_start_together(system, delays, trial.healthy)
    return report


def _fail_over(trial: Measurement) -> None:
    if leader := trial.fail_over():
        trial.cluster.resume(leader)


def _delays_in_reverse(description: Description, start_seconds: dict[str, float]) -> dict[int, float]:
    """Return delays by the index of a line with which replicas that start together listen in reverse order.

    The result is empty if little time can be saved.
    """
    lines = description.start
    if description.start_together:
        return {}
    if any(line.background or line.owner or (line.is_background and ";" in line.run) for line in lines):
        return {}  # the next line has to wait for the end of such a line
    replica_by_index = {index: replica for replica, index in replica_lines(lines).items()}
    delays: dict[int, float] = {}
    gain_seconds = 0.0
    for index, following in reversed(list(pairwise(range(len(lines))))):
        if index in replica_by_index and following in replica_by_index:
            seconds = [start_seconds[replica_by_index[line]] for line in (index, following)]
            delays[index] = delays.get(following, 0.0) + max(seconds[1] - seconds[0], 0.0) + 1.0 + seconds[1] / 4
            gain_seconds += min(seconds)
    return delays if gain_seconds >= _MIN_GAIN_SECONDS else {}


def _can_start_together(system: type[ExternalSystem], delays: dict[int, float], healthy: ServiceLevel) -> bool:
    """Try the order that is least likely to work, so that no run depends on the outcome of a race."""
    lines = [
        line.model_copy(update={"run": f"sleep {delays[index]:.1f} &&\n{line.run}"}) if index in delays else line
        for index, line in enumerate(system.description.start)
    ]
    description = system.description.model_copy(update={"start": lines, "start_together": True})
    with suppress(ClusterError, NotServing), _started(system, description) as trial:
        trial.await_service(healthy)
        return healthy.takes_writes
    return False


@contextmanager
def _started(
    system: type[ExternalSystem], description: Description, kept: KeptCluster | None = None
) -> Iterator[Measurement]:
    """Yield the measurement of a cluster that has formed. Its system has a private class, because fixes change that."""
    private = type(system.__name__, (system,), {"description": description})
    cluster = kept.cluster if kept else make_cluster("local", private().detached_cluster(None, None)[1], private())
    progress = Progress()
    began = time.monotonic()
    with progress.shown(), cluster:
        cluster.is_kept = False
        if kept:
            kept.adopt(private)
        else:
            cluster.begin_run("restart-trial", seed=0)
        trial = Measurement(cluster, description, progress.begin)
        copies = kept.copies_before_faults if kept else None
        trial.form(kept.start_seconds if kept else time.monotonic() - began, copies)
        if copies is not None and trial.healthy.copies < copies:
            raise NotServing("the cluster has not recovered from the earlier faults", exits=False)
        yield trial


def _first_failure(
    trial: Measurement,
    fault: Literal["restart", "kill"],
    is_after_fix: bool = False,
    order: Sequence[Literal["one", "all"]] = ("one", "all"),
) -> FailedRestart | None:
    """Restart the first replica and all. After a fix, they must also replicate as before."""
    replicas = trial.cluster.replicas
    for target in order if replicas[1:] else ("one",):
        try:
            trial.restart(replicas if target == "all" else replicas[:1], fault == "restart", is_after_fix)
        except NotServing as failure:
            return FailedRestart(after=[fault], target=target, exits=failure.exits, error=failure.error)
    return None


def _find_fix(
    trial: Measurement, failure: FailedRestart, has_stopped_all: bool, say: Callable[[str], None]
) -> RestartFix | None:
    cluster = trial.cluster
    system = cast(type[ExternalSystem], type(cluster.system))
    original = system.description
    directories = {replica: cluster.host.paths(replica)[1] for replica in cluster.replicas}
    fixes = list(islice(possible_fixes(original, failure, directories), _MAX_FIXES))
    for number, fix in enumerate(fixes, 1):
        say(f"  guess {number} of {len(fixes)}: {shorten(redact(fix.lines[0]), _MAX_GUESS_CHARACTERS)}")
        system.description = fix.applied_to(original)
        if _first_failure(trial, "restart", True, ("all", "one") if has_stopped_all else ("one", "all")) is None:
            return fix
    return None

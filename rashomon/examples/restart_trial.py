"""Restarts the replicas of a cluster of start lines, and finds out what an operator has to do if they do not return.

The client is the one that runs will use. A cluster has returned when it serves as much as before the stop. Whether it has
kept its data is left to the runs.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from itertools import count, islice, pairwise
from typing import Literal, NamedTuple

from rashomon.examples.progress import Progress
from rashomon.examples.restart_advice import RestartFix, possible_fixes
from rashomon.faults.cluster import ClusterError
from rashomon.faults.parallel import in_parallel
from rashomon.faults.restarts import MAX_STOP_SECONDS, Shutdown
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.history.operations import TRANSACTION
from rashomon.harness.systems.client import Connections, RequestId
from rashomon.harness.systems.death import first_error_of, last_line
from rashomon.harness.systems.description import Description
from rashomon.harness.systems.start_lines.lines import FailedRestart, constant_words, replica_lines
from rashomon.harness.systems.start_lines.system import StartLinesSystem
from rashomon.harness.text import shorten
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome
from rashomon.secrets.redact import redact
from rashomon.start_lines.host import LineProcesses

Fault = Literal["restart", "kill"]

_TIMEOUT_SECONDS = 3.0
_PAUSE_SECONDS = 0.2
_SETTLE_SECONDS = 2.0
"""How long a new cluster gets to improve, unless every replica returns the latest write."""
_SLOW_FACTOR = 4
"""How many times `ready_seconds` the trial waits for a replica that does not listen yet."""
_MAX_FIXES = 3
_MIN_GAIN_SECONDS = 3.0
"""The time that starting replicas together must promise to save, to be worth a trial."""
_MAX_ERROR_CHARACTERS = 300
_MAX_GUESS_CHARACTERS = 100
_FIRST_VALUE = 4_712_001


@dataclass
class RestartReport:
    stop_seconds: float = 0.0
    """The longest time that a replica has taken to exit."""
    has_killed: bool = False
    """Whether a replica did not exit in time."""
    seconds_by_target: dict[str, float] = field(default_factory=dict)
    """How long the cluster took to serve again after the start of `one` replica, and of `all`. A failure has no entry."""
    write_error: str = ""
    """Why no write succeeded even before the stops, so that the replicas only had to respond."""
    failure: FailedRestart | None = None
    fix: RestartFix | None = None
    """What makes the replicas return. It has been tried."""
    can_start_together: bool = False


class _Service(NamedTuple):
    """How much a cluster serves. Replicas are only counted, because they may change their roles."""

    responding: int = 0
    takes_writes: bool = False
    readers: int = 0
    current_readers: int = 0
    """The replicas that return a value which was just written."""

    def covers(self, other: _Service) -> bool:
        return all(own >= needed for own, needed in zip(self, other, strict=True))


class _NotServing(Exception):
    def __init__(self, error: str, exits: bool) -> None:
        self.error = shorten(" ".join(redact(error).split()), _MAX_ERROR_CHARACTERS) or "no error message"
        self.exits = exits


def try_restarts(system: type[StartLinesSystem], say: Callable[[str], None]) -> RestartReport:
    """Stop one replica cleanly and start it again, and then all. Raises `ClusterError` if the cluster does not start."""
    report = RestartReport()
    with _started(system, system.description, report) as trial:
        report.write_error = "" if trial.healthy.takes_writes else trial.write_error
        report.failure = trial.first_failure("restart")
        if report.failure:
            say("The cluster does not serve again. Trying what an operator might do ...")
            report.fix = trial.find_fix(report.failure, say)
    if report.failure and report.fix and report.fix.step:  # a replica needs its step however it was stopped
        report.failure = report.failure.model_copy(update={"after": ["restart", "kill"], "target": "one"})
    elif report.failure:
        say("Trying whether the same happens after a kill ...")
        with _started(system, system.description, RestartReport()) as trial:
            after_kill = trial.first_failure("kill")
        if after_kill and after_kill.target == report.failure.target and report.failure.is_in(after_kill.error):
            report.failure = report.failure.model_copy(update={"after": ["restart", "kill"]})
    elif delays := _delays_in_reverse(system.description, trial.start_seconds):
        say("Trying whether the replicas can start at the same time ...")
        report.can_start_together = _can_start_together(system, delays, trial.healthy)
    return report


def _delays_in_reverse(description: Description, start_seconds: dict[str, float]) -> dict[int, float]:
    """Return delays by the index of a line with which replicas that start together listen in reverse order.

    The result is empty if little time can be saved.
    """
    lines = description.start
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


def _can_start_together(system: type[StartLinesSystem], delays: dict[int, float], healthy: _Service) -> bool:
    """Try the order that is least likely to work, so that no run depends on the outcome of a race."""
    lines = [
        line.model_copy(update={"run": f"sleep {delays[index]:.1f} &&\n{line.run}"}) if index in delays else line
        for index, line in enumerate(system.description.start)
    ]
    description = system.description.model_copy(update={"start": lines, "start_together": True})
    try:
        with _started(system, description, RestartReport(), healthy):
            return healthy.takes_writes
    except (ClusterError, _NotServing):
        return False


@contextmanager
def _started(
    system: type[StartLinesSystem], description: Description, report: RestartReport, required: _Service | None = None
) -> Iterator[_TrialCluster]:
    trial = _TrialCluster(type(system.__name__, (system,), {"description": description}), report)
    with trial.progress.shown(), trial.cluster:
        trial.cluster.begin_run("restart-trial", seed=0)
        trial.await_formation(required)
        yield trial


class _TrialCluster:
    """One cluster. Its `system` is a private class, because fixes change the description."""

    def __init__(self, system: type[StartLinesSystem], report: RestartReport) -> None:
        self.healthy = _Service()
        self.write_error = ""
        self.progress = Progress()
        self._system = system
        self._uses_transactions = system.description.sql is not None
        self._write = "write" if self._uses_transactions or "write" in (system.methods or ["write"]) else "enqueue"
        self._report = report
        self._numbers = count(_FIRST_VALUE)
        self._errors: dict[str, str] = {}
        """The latest error of each replica that does not serve."""
        self.cluster = make_cluster("local", len(replica_lines(system.description.start)), system())
        self._with_clients = list(filter(system().serves_clients, self.cluster.replicas))

    @property
    def start_seconds(self) -> dict[str, float]:
        assert isinstance(self.cluster.host, LineProcesses)
        return self.cluster.host.first_start_seconds

    def await_formation(self, required: _Service | None) -> None:
        """Find out how much the new cluster serves, or else wait for the `required` service."""
        self.progress.begin("the cluster has started, but does not serve yet")
        if required:
            self._await(required, self.cluster.replicas, {})
            return
        replicas = len(self._with_clients)
        deadline = time.monotonic() + self.cluster.ready_seconds
        while self.healthy.current_readers < replicas and time.monotonic() < deadline:
            service = self._probe()
            if service != self.healthy and service.covers(self.healthy):
                self.healthy = service
                deadline = time.monotonic() + _SETTLE_SECONDS if service.takes_writes else deadline
            time.sleep(_PAUSE_SECONDS)

    def first_failure(self, fault: Fault, is_after_fix: bool = False) -> FailedRestart | None:
        """Restart the first replica and then all. After a fix, they must also replicate as before."""
        replicas = self.cluster.replicas
        required = self.healthy if is_after_fix else self.healthy._replace(current_readers=0)
        targets: dict[Literal["one", "all"], Sequence[str]] = {"one": replicas[:1], "all": replicas}
        if len(replicas) == 1:
            del targets["all"]
        elif is_after_fix and "one" in self._report.seconds_by_target:  # the others are not running
            targets = {"all": replicas, "one": replicas[:1]}
        for target, names in targets.items():
            try:
                seconds = self._restart(fault, names, required)
            except _NotServing as failure:
                return FailedRestart(after=[fault], target=target, exits=failure.exits, error=failure.error)
            if not is_after_fix:
                self._report.seconds_by_target[target] = seconds
        return None

    def find_fix(self, failure: FailedRestart, say: Callable[[str], None]) -> RestartFix | None:
        original = self._system.description
        directories = {replica: self.cluster.host.paths(replica)[1] for replica in self.cluster.replicas}
        fixes = list(islice(possible_fixes(original, failure, directories), _MAX_FIXES))
        for number, fix in enumerate(fixes, 1):
            say(f"  guess {number} of {len(fixes)}: {shorten(redact(fix.lines[0]), _MAX_GUESS_CHARACTERS)}")
            self._system.description = fix.applied_to(original)
            if self.first_failure("restart", is_after_fix=True) is None:
                return fix
        return None

    def _restart(self, fault: Fault, replicas: Sequence[str], required: _Service) -> float:
        """Return the seconds from the start of the replicas to the `required` service. Raises `_NotServing`."""
        cluster = self.cluster
        self.progress.begin(f"restarting {', '.join(replicas)} after a {'kill' if fault == 'kill' else 'clean stop'}")
        if fault == "restart":
            for shutdown in filter(None, in_parallel(self._stop_with_client, replicas)):
                self._report.stop_seconds = max(self._report.stop_seconds, shutdown.shutdown_seconds)
                self._report.has_killed |= shutdown.was_killed
        in_parallel(cluster.kill, replicas)
        log_sizes = cluster.log_sizes()
        began = time.monotonic()
        try:
            cluster.change_together(cluster.restart, replicas)
        except ClusterError as error:
            raise _NotServing(
                self._logged_error(error.replica or replicas[0], log_sizes) or str(error), exits=True
            ) from None
        self._await(required, replicas, log_sizes)
        return time.monotonic() - began

    def _stop_with_client(self, replica: str) -> Shutdown | None:
        """Stop a replica while a client keeps reading on one connection, as in a run. A server may wait for its clients."""
        has_stopped = threading.Event()
        read = Operation(f="read", key="k0.0", value=None)

        def keep_reading() -> None:
            while not has_stopped.wait(_PAUSE_SECONDS):
                self._send_on(connections, replica, read)

        with closing(self.cluster.connect(_TIMEOUT_SECONDS)) as connections, ThreadPoolExecutor() as pool:
            if replica in self._with_clients and self._write == "write":
                self._send_on(connections, replica, read)
                pool.submit(keep_reading)
            try:
                return self.cluster.stop(replica, self.cluster.stop_settings(replica)[0] or "SIGTERM", MAX_STOP_SECONDS)
            finally:
                has_stopped.set()

    def _await(self, required: _Service, started: Sequence[str], log_sizes: dict[str, int]) -> None:
        cluster = self.cluster
        began = time.monotonic()
        deadline = began + cluster.ready_seconds
        while not self._probe().covers(required):
            for replica in cluster.replicas:
                if cluster.state(replica) == "down":
                    raise _NotServing(self._logged_error(replica, log_sizes), exits=True)
            if time.monotonic() > deadline:
                errors = (self._errors[replica] for replica in (*started, *cluster.replicas) if replica in self._errors)
                raise _NotServing(next(errors, self.write_error), exits=False)
            if not all(map(cluster.host.listening_ports, started)):
                deadline = min(time.monotonic() + cluster.ready_seconds, began + _SLOW_FACTOR * cluster.ready_seconds)
            time.sleep(_PAUSE_SECONDS)

    def _logged_error(self, replica: str, log_sizes: dict[str, int]) -> str:
        """Return the error of the latest start. One that an earlier start has logged too may be harmless."""
        content = self.cluster.host.log_file(replica).read_bytes()
        size = log_sizes.get(replica, 0)
        earlier, log = (redact(part.decode("utf-8", "replace")) for part in (content[:size], content[size:]))
        usual = set(map(constant_words, earlier.splitlines()))
        new = "\n".join(line for line in log.splitlines() if constant_words(line) not in usual)
        return first_error_of(new) or last_line(new) or first_error_of(log) or last_line(log)

    def _probe(self) -> _Service:
        """Send a write to each replica with clients, and let each read one that has succeeded. A queue gets no reads."""
        replicas = self._with_clients
        f = self._write
        writes = [
            Operation(f=f, key=f"k{value % 100_000}.0", value=value) for value in islice(self._numbers, len(replicas))
        ]
        outcomes = in_parallel(lambda pair: self._send(*pair), list(zip(replicas, writes, strict=True)))
        written = [write for write, outcome in zip(writes, outcomes, strict=True) if outcome.type == "ok"]
        self.write_error = redact(outcomes[0].error or "").strip()
        current = 0
        if written and f == "write":
            read = Operation(f="read", key=written[0]["key"], value=None)
            outcomes = in_parallel(lambda replica: self._send(replica, read), replicas)
            current = sum(outcome.result == written[0]["value"] for outcome in outcomes)
        self._errors = {
            replica: outcome.error or ""
            for replica, outcome in zip(replicas, outcomes, strict=True)
            if outcome.type != "ok"
        }
        responding = sum(status is not None for status in in_parallel(self.cluster.status, self.cluster.replicas))
        readers = len(replicas) - len(self._errors)
        return _Service(responding, bool(written), readers, current if f == "write" else readers)

    def _send(self, replica: str, operation: Operation) -> Outcome:
        with closing(self.cluster.connect(_TIMEOUT_SECONDS)) as connections:
            return self._send_on(connections, replica, operation)

    def _send_on(self, connections: Connections, replica: str, operation: Operation) -> Outcome:
        if self._uses_transactions:
            step = [operation["f"][0], operation["key"], operation["value"]]
            operation = Operation(f=TRANSACTION, key="", value=[step])
        outcome = connections.send(replica, operation, RequestId("restart trial", next(self._numbers)))
        return Outcome.ok(outcome.result[0][2]) if self._uses_transactions and outcome.type == "ok" else outcome

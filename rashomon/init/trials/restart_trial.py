"""Tries a description: restarts its replicas, pauses its leader, and looks for a fix if they do not return.

`harness/runs/measurement.py` performs and times the faults. One cluster is enough, unless a restart fails, or the replicas
are slow enough to try starting them together.
"""

from __future__ import annotations

import re
import shlex
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from itertools import count, islice, pairwise
from pathlib import Path
from typing import Literal, NamedTuple, cast

from rashomon.common.text import shorten
from rashomon.faults.cluster import ClusterError
from rashomon.harness.campaign.defaults import distinct_workloads, workload_options
from rashomon.harness.campaign.extension_rules import workload_rules
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.disks.files import name_in_project
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.engine.monitor import leaders_among
from rashomon.harness.runs.measurement import Measurement, NotServing
from rashomon.harness.runs.service_probe import ServiceLevel, ServiceProbe, serving_members
from rashomon.harness.spec.run import Named
from rashomon.harness.systems.client import RequestId
from rashomon.harness.systems.description import Description
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.systems.measured import Measured
from rashomon.harness.systems.start_lines.commands import commands_of
from rashomon.harness.systems.start_lines.lines import FailedRestart, StartLine, latest_start_of, replica_lines
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.workload import Memory, Workload, WorkloadTraits
from rashomon.init.trials.kept_cluster import KeptCluster, kept_cluster
from rashomon.init.trials.sender import Progress
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome
from rashomon.node.registry import declared_traits
from rashomon.secrets.redact import redact
from rashomon.start_lines.host import LineProcesses

_MAX_FIXES = 3
_MIN_GAIN_SECONDS = 3.0
"""The time that starting replicas together must promise to save, to be worth a trial."""
_MAX_GUESS_CHARACTERS = 100
_RELOAD_SECONDS = 3.0
"""How long a cluster that serves again may take to return its old data."""

_OPTION = re.compile(r"(?<=\s)--?[A-Za-z][\w.-]*")
_FOUNDING_WORD = re.compile("init|bootstrap|new|create|format|first")
_NUMBER = re.compile(r"(?<!\d)\d+(?!\d)")
_GALERA_OPTION = re.compile(r"\s+--wsrep[-_]new[-_]cluster\b")
_GALERA_SERVER = re.compile(r"(?P<program>.*(?:mariadbd|mysqld))\s+(?P<arguments>-[^;&|<>#\n]*)", re.DOTALL)
_GALERA_RECOVERY = (
    "--wsrep-recover --disable-log-error 2>&1 | sed -n 's/.*Recovered position: */--wsrep-start-position=/p'"
)
"""The script `galera_recovery` does the same, but silently skips the recovery if it gets an option such as `--datadir`."""
_STEM_LENGTH = 4


_TIMEOUT_SECONDS = 5.0
_PLANNED_OPERATIONS = 100
_MAX_ATTEMPTS = 4
_RETRY_SECONDS = 0.5


# Sends every kind of operation of a search to a healthy cluster, and notes what each replica does.


class HealthyCluster(NamedTuple):
    primaries: list[str]
    holders: list[str]
    """The replicas that have returned a new write."""
    ports_by_replica: dict[str, list[int]]
    error_by_function: dict[str, str]
    """The last error of each function that was sent, or an empty string if the function has succeeded."""


def try_operations(system: ExternalSystem, cluster: RealCluster, probe: ServiceProbe) -> HealthyCluster:
    """Examine a cluster whose formation the `probe` has awaited."""
    holders = sorted(probe.holders)
    writers = [replica for replica in serving_members(cluster) if probe.roles.serves(replica, True)]
    members = cluster.known_members
    primaries = leaders_among(cluster, members)
    if not primaries and len(writers) == 1 < len(cluster.serving_replicas):
        primaries = writers
    numbers = count()

    def send(operation: Operation) -> Outcome:
        """A primary may leave the reads to its standbys."""
        for replica in dict.fromkeys([*writers, *holders]):
            with closing(cluster.connect(_TIMEOUT_SECONDS)) as connections:
                outcome = connections.send(replica, operation, RequestId("operation trial", next(numbers)))
            if outcome.type == "ok":
                break
        return outcome

    error_by_function: dict[str, str] = {}
    for name in system.client_kind.search_workloads or distinct_workloads(system):
        if writers and not workload_rules(name).problem_of_client_check(name):  # flows test their own requests
            error_by_function = _try_workload(_workload_of_search(system, name), send) | error_by_function
    ports_by_replica = {replica: cluster.host.listening_ports(replica) for replica in members}
    return HealthyCluster(primaries, holders, ports_by_replica, error_by_function)


def _workload_of_search(system: ExternalSystem, name: str) -> Workload:
    workload_class: type[Workload] = WORKLOADS[name]
    deletes = declared_traits(workload_class, WorkloadTraits).delete_options if system.case_defaults.can_delete else {}
    options = workload_options(system, Named(name=name, options=dict(deletes)))
    return workload_class(workload_class.Options.model_validate(options), 1, 0)


def _try_workload(workload: Workload, send: Callable[[Operation], Outcome]) -> dict[str, str]:
    """Send the operations of one client in their order, but each function only until it has succeeded."""
    memory: Memory = {}
    errors_by_function: dict[str, list[str]] = {}
    for number in range(_PLANNED_OPERATIONS):
        operation = workload.bind(workload.plan(0, number), memory)
        errors = errors_by_function.setdefault(operation["f"], [])
        if all(errors) and len(errors) < _MAX_ATTEMPTS:
            time.sleep(_RETRY_SECONDS * len(errors))
            outcome = send(operation)
            errors.append("" if outcome.type == "ok" else redact(outcome.error or "no error message"))
            if outcome.type == "ok":
                workload.observe(operation, outcome.result, memory)
    return {function: errors[-1] for function, errors in errors_by_function.items()}


@dataclass(frozen=True)
class RestartFix:
    step: str = ""
    """The command for `after_each_start`."""
    command_by_replica: Mapping[str, str] = field(default_factory=dict)
    """The commands for `restart`."""

    @property
    def lines(self) -> list[str]:
        """What to add to a file of start lines."""
        restarts = [f"restart {replica}: {command}" for replica, command in self.command_by_replica.items()]
        return [*restarts, *([f"after each start: {self.step}"] if self.step else [])]

    def applied_to(self, description: Description) -> Description:
        lines = list(description.start)
        for replica, index in replica_lines(lines).items():
            restart = self.command_by_replica.get(replica, lines[index].restart)
            lines[index] = lines[index].model_copy(update={"restart": restart})
        return description.model_copy(
            update={"start": lines, "after_each_start": self.step or description.after_each_start}
        )


def possible_fixes(
    description: Description, failure: FailedRestart, directories: Mapping[str, Path]
) -> Iterator[RestartFix]:
    """Yield the most likely fix first. `directories` has the files that each replica has written."""
    lines = description.start
    line_by_replica = {
        replica: lines[latest_start_of(lines, replica)].run.rstrip(" &") for replica in replica_lines(lines)
    }
    if not (failure.exits or description.after_each_start):
        yield from (RestartFix(step=step) for step in _repeated_steps(lines, failure.error))
    if any(line.restart for line in lines):
        return
    for commands in (_for_galera(line_by_replica, directories), _without_preparation(line_by_replica)):
        if commands:
            yield RestartFix(command_by_replica=commands)
    yield from (RestartFix(command_by_replica={"n1": line}) for line in _without_founding_option(line_by_replica))


def _repeated_steps(lines: Sequence[StartLine], error: str) -> list[str]:
    """Return the steps after the first replica, each for the replica that has started.

    A step comes first if it has a word of the error, as `unseal` for `sealed`, and then if it is repeated for several replicas.
    """
    replicas = [line for line in lines if line.ports]
    later = lines[lines.index(replicas[0]) :]
    actions = [
        line for line in later if line.is_step and not (line.pause_seconds or line.is_shell_setting or line.files_of)
    ]
    steps = Counter(_for_any_replica(line.run, replicas) for line in actions)
    stems = {word[:_STEM_LENGTH] for word in re.findall(rf"[a-z]{{{_STEM_LENGTH},}}", error.lower())}
    # The name of the program, for example, tells no step from another.
    stems = {stem for stem in stems if not all(stem in step.lower() for step in steps)}

    def rank(step: str) -> tuple[bool, bool, int, int]:
        is_addressed = "$PORT" in step or len(replicas) == 1
        return is_addressed, steps[step] > 1, sum(stem in step.lower() for stem in stems), steps[step]

    return sorted((step for step in steps if "\n" not in step), key=rank, reverse=True)


def _for_any_replica(step: str, replicas: Sequence[StartLine]) -> str:
    """Replace the ports of the first replica that a step names with variables."""
    owners = (line.ports for number in _NUMBER.findall(step) for line in replicas if int(number) in line.ports)
    ports = next(owners, [])

    def variable(match: re.Match[str]) -> str:
        if int(match[0]) not in ports:
            return match[0]
        rank = ports.index(int(match[0]))
        name = f"PORT{rank + 1 if rank else ''}"
        text = f"${{{name}}}" if re.match(r"\w", step[match.end() :]) else f"${name}"
        return f"'{text}'" if step.count("'", 0, match.start()) % 2 else text

    return _NUMBER.sub(variable, step)


def _without_preparation(line_by_replica: Mapping[str, str]) -> dict[str, str]:
    """Return only the server's command of each line such as `./kv init data && ./kv serve data`."""
    result = {}
    for replica, line in line_by_replica.items():
        *earlier, last = (command.text.strip() for command in commands_of(line))
        settings = [command for command in earlier if command and StartLine(run=command).is_shell_setting]
        if len(settings) < len(earlier):
            result[replica] = " && ".join([*settings, last])
    return result


def _without_founding_option(line_by_replica: Mapping[str, str]) -> Iterator[str]:
    """Yield the first line without an option that no other line has, such as `--bootstrap`."""
    first, *others = line_by_replica.values()
    shared = {option for line in others for option in _OPTION.findall(line)}
    own = [option for option in _OPTION.findall(first) if option not in shared]
    likely = [option for option in own if _FOUNDING_WORD.search(option)]
    for option in dict.fromkeys([*likely, *(own if others else ())]):
        yield re.sub(rf"\s+{re.escape(option)}(=\S*)?(?!\S)", "", first)


def _for_galera(line_by_replica: Mapping[str, str], directories: Mapping[str, Path]) -> dict[str, str]:
    """Return the procedure of Galera's manual: recover the position, and bootstrap only the replica that has left last."""
    if not any(map(_GALERA_OPTION.search, line_by_replica.values())):
        return {}
    result = {}
    for replica, line in line_by_replica.items():
        server = _GALERA_SERVER.fullmatch(_GALERA_OPTION.sub("", line))
        state = _galera_state(line, directories[replica])
        if not (server and state):
            return {}
        bootstrap = f"$(grep -qs 'safe_to_bootstrap: 1' {state} && echo --wsrep-new-cluster)"
        start = f'{server["program"]} "$@"'
        result[replica] = f"set -- {server['arguments'].strip()}; {start} $({start} {_GALERA_RECOVERY}) {bootstrap}"
    return result


def _galera_state(line: str, directory: Path) -> str:
    """Return the path of a replica's `grastate.dat` as a word of the shell, or an empty string."""
    if option := re.search(r"--datadir[= ](\S+)", line):
        return f"{option[1]}/grastate.dat"
    paths = (Path("/", path.relative_to(directory)) for path in directory.rglob("grastate.dat"))
    return next((shlex.quote(name_in_project(path, Path.cwd().resolve())) for path in paths), "")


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
    keeps_data: dict[str, bool | None] = field(default_factory=dict)
    """Whether a write has survived the clean restart of `one` replica, and of `all`. None if that could not be read."""


def try_in_runner(name: str) -> RestartReport:
    return try_restarts(load_external_system(name), print)


def try_restarts(system: ExternalSystem, say: Callable[[str], None]) -> RestartReport:
    """Stop one replica cleanly and start it again, then all, and then pause the leader.

    The trial continues on the `kept_cluster` if there is one. Raises `ClusterError` if the cluster does not start.
    """
    if kept := kept_cluster():
        with suppress(ClusterError, NotServing):
            return _try_on(system, kept, say)
        say("Repeating this on a new cluster ...")
    return _try_on(system, None, say)


def _try_on(system: ExternalSystem, kept: KeptCluster | None, say: Callable[[str], None]) -> RestartReport:
    """Raises `NotServing` if the earlier faults of a `kept` cluster may have spoiled the trial."""
    with _started(system, system.description, kept) as trial:
        report = RestartReport(write_error=trial.write_error)
        report.healthy = try_operations(system, trial.cluster, trial.probe)
        report.failure = failure = _first_failure(trial, "restart", keeps_data=report.keeps_data)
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


def _can_start_together(system: ExternalSystem, delays: dict[int, float], healthy: ServiceLevel) -> bool:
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
    system: ExternalSystem, description: Description, kept: KeptCluster | None = None
) -> Iterator[Measurement]:
    """Yield the measurement of a cluster that has formed. It has its own system, because fixes change the description."""
    private = system.with_description(description)
    cluster = kept.cluster if kept else make_cluster("local", private.detached_cluster(None, None)[1], private)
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
    keeps_data: dict[str, bool | None] | None = None,
) -> FailedRestart | None:
    """Restart the first replica and all. After a fix, they must also replicate as before. Fills in `keeps_data`."""
    replicas = trial.cluster.replicas
    for target in order if replicas[1:] else ("one",):
        keys = list(trial.probe.written_keys)
        try:
            trial.restart(replicas if target == "all" else replicas[:1], fault == "restart", is_after_fix)
        except NotServing as failure:
            return FailedRestart(after=[fault], target=target, exits=failure.exits, error=failure.error)
        if keeps_data is not None:
            keeps_data[target if replicas[1:] else "all"] = trial.probe.finds_any(keys, _RELOAD_SECONDS)
    return None


def _find_fix(
    trial: Measurement, failure: FailedRestart, has_stopped_all: bool, say: Callable[[str], None]
) -> RestartFix | None:
    cluster = trial.cluster
    system = cast(ExternalSystem, cluster.system)
    original = system.description
    directories = {replica: cluster.host.paths(replica)[1] for replica in cluster.replicas}
    fixes = list(islice(possible_fixes(original, failure, directories), _MAX_FIXES))
    for number, fix in enumerate(fixes, 1):
        say(f"  guess {number} of {len(fixes)}: {shorten(redact(fix.lines[0]), _MAX_GUESS_CHARACTERS)}")
        system.description = fix.applied_to(original)
        if _first_failure(trial, "restart", True, ("all", "one") if has_stopped_all else ("one", "all")) is None:
            return fix
    return None

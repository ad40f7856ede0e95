"""Creates the cluster of a description with `start`, and restarts its replicas as their operator would."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager, nullcontext
from functools import partial

from rashomon.faults.cluster import ClusterError
from rashomon.faults.restarts import Shutdown
from rashomon.faults.scripts import ScriptResult
from rashomon.faults.timing import POLL_SECONDS
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.hosts.host import Host
from rashomon.harness.clusters.hosts.script_process import ScriptProcess
from rashomon.harness.clusters.replicas import ScriptStep
from rashomon.harness.systems.death import Death
from rashomon.harness.systems.place import Place, Programs
from rashomon.harness.systems.start_lines.lines import RESTART_ADVICE, ports_by_replica
from rashomon.harness.systems.start_lines.system import StartLinesSystem
from rashomon.harness.systems.system import System
from rashomon.start_lines.host import LineProcesses
from rashomon.start_lines.network import SharedLocalhost
from rashomon.start_lines.order import RETRY_SECONDS, OrderedReplicas


def create_cluster(replicas: int, system: StartLinesSystem, detached: bool = False) -> RealCluster:
    description = system.description
    children = Children(system, replicas, detached)
    network = SharedLocalhost(ports_by_replica(description.start), children, system.project, description.data_paths)
    in_order = partial(OperatedReplicas, network=network)
    return RealCluster(LineProcesses(children, network), network, system, replicas, replica_set=in_order)


# Restarts the replicas of start lines as their operator would: with `after_each_start`, `restart` and `failed_restart`.


class OperatedReplicas(OrderedReplicas):
    """The replicas of a description with `start`, together with the steps of their operator."""

    def __init__(self, host: Host, system: System, names: tuple[str, ...], network: SharedLocalhost) -> None:
        super().__init__(host, system, names, network)
        self._steps: dict[str, _StartStep] = {}
        self._spawn_lock = threading.Lock()
        """Held while a step is spawned. The first one creates the files that all steps share."""
        self._stop_lock = threading.Lock()
        self._stopped_cleanly: set[str] = set()
        self._expects_failure = False
        """Whether there has been a restart to which `failed_restart` applies."""
        description = self._lines_system.description
        self._failure = description.failed_restart
        self.has_operator_steps = bool(description.after_each_start or self._failure)

    def start_all(self, places: Mapping[str, Place]) -> None:
        self._expects_failure = False
        super().start_all(places)
        for replica in self.names:
            self._begin_step(replica)
        self._wait(lambda: not any(map(self.unfinished_step, self.names)), self.ready_seconds)
        for problem in filter(None, map(self.unfinished_step, self.names)):
            raise ClusterError(problem)

    def stop(self, replica: str, number: int, timeout_seconds: float) -> Shutdown | None:
        """Stop a replica. With `restart` commands, replicas stop in turn, so that the last one knows that it is the last."""
        takes_turns = any(line.restart for line in self._lines_system.description.start)
        with self._stop_lock if takes_turns else nullcontext():
            shutdown = super().stop(replica, number, timeout_seconds)
        if shutdown and not shutdown.was_killed:
            self._stopped_cleanly.add(replica)
        return shutdown

    def kill(self, replica: str) -> None:
        super().kill(replica)
        self._cancel_step(replica)

    def expect_shutdown(self) -> None:
        super().expect_shutdown()
        for replica in self.names:
            self._cancel_step(replica)

    def _start_again(self, replica: str) -> None:
        fault = "restart" if replica in self._stopped_cleanly else "kill"
        self._stopped_cleanly.discard(replica)
        if self._failure and self._failure.follows(fault, all(self.state(name) == "down" for name in self.names)):
            self._expects_failure = True
        super()._start_again(replica)
        self._begin_step(replica)

    @contextmanager
    def as_step(self, programs: Programs, command: str, replica: str, primary: str) -> Iterator[ScriptStep]:
        """A command such as `pg_ctl promote` needs the files and the processes of the running replicas."""
        running = [name for name in self.names if self.state(name) == "up"]
        programs = self._lines_system.programs_after_start(self.places[replica], command, primary)
        with closing(self._line_host.neighbors(running)) as neighbors:
            yield ScriptStep(neighbors.given_to(programs), neighbors.serve)

    # The step after each start

    def _begin_step(self, replica: str) -> None:
        system = self._lines_system
        place = self.places[replica]

        def start() -> ScriptProcess:
            with self._spawn_lock:
                return self.host.start_script(f"after-start-{replica}", place, system.programs_after_start(place))

        self._cancel_step(replica)
        if system.description.after_each_start:
            self._steps[replica] = _StartStep(partial(self._is_listening, replica), start)

    def _cancel_step(self, replica: str) -> None:
        if step := self._steps.pop(replica, None):
            step.cancel()

    def unfinished_step(self, replica: str) -> str:
        step = self._steps.get(replica)
        problem = step.problem if step and self.state(replica) == "up" else ""
        return problem and f"`after_each_start` of {self.system.title_for_people}, for {replica}, {problem}"

    # Failed restarts

    def known_failure(self) -> str:
        return self._failure.sentence if self._failure and self._expects_failure and not self._failure.exits else ""

    def deaths(self) -> list[Death]:
        return list(map(self._with_advice, super().deaths()))

    def _with_advice(self, death: Death) -> Death:
        failure = self._failure if self._expects_failure else None
        if failure and failure.exits and failure.is_in(self.host.end_of_log(death.replica)):
            return death._replace(doubt=failure.sentence)
        if death.doubt or death.by_fault or death.replica not in self._restart_doubts:
            return death
        return death._replace(reason=f"{death.reason}\nIf that is by design, {RESTART_ADVICE}")

    def hint_for_stall(self) -> str:
        has_restarted = any(place.start > 1 for place in self.places.values())
        return f"if a restarted replica needs help by design, {RESTART_ADVICE}" if has_restarted else ""


class _StartStep:
    """Repeats `after_each_start` for one start of a replica until it succeeds. It has a thread, so that it delays no fault."""

    def __init__(self, is_listening: Callable[[], bool], start: Callable[[], ScriptProcess]) -> None:
        self.problem = "has not run, because the replica does not listen"
        """What has become of the command. Empty once it has succeeded."""
        self._is_listening = is_listening
        self._start = start
        self._cancelled = threading.Event()
        self._thread = threading.Thread(target=self._repeat, name="after each start", daemon=True)
        self._thread.start()

    def cancel(self) -> None:
        self._cancelled.set()
        self._thread.join()

    def _repeat(self) -> None:
        while not self._is_listening():
            if self._cancelled.wait(POLL_SECONDS):
                return
        self.problem = "did not end in time"
        while problem := self._run_once():
            self.problem = problem
            if self._cancelled.wait(RETRY_SECONDS):
                return
        self.problem = ""

    def _run_once(self) -> str:
        try:
            with closing(self._start()) as process:
                while process.exit_code() is None and not self._cancelled.wait(POLL_SECONDS):
                    pass
                result = ScriptResult(process.exit_code(), process.output())
        except (ClusterError, OSError) as error:
            return f"could not be started: {error}"
        return "" if result.exit_code == 0 else str(result)

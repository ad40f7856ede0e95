"""Runs a `RunSpec` whose replicas are programs."""

from __future__ import annotations

from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from rashomon.checking.checkers.run.liveness import DIED, observation
from rashomon.common.errors import RashomonError, RunFailed
from rashomon.faults.cluster import ClockReading, ClusterError, ReplicaState, WipeResult
from rashomon.faults.targets import Status
from rashomon.harness.engine.phases import Phases
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.death import Death, error_signature, last_line
from rashomon.simulation.maelstrom.system import MaelstromOptions
from rashomon.simulation.node_processes.process import VirtualTimeUnavailable
from rashomon.simulation.simulator.base_cluster import BaseCluster
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND
from rashomon.simulation.simulator.programs import mistakes
from rashomon.simulation.simulator.programs.clients import ProgramClients, SentRequest
from rashomon.simulation.simulator.programs.clock_choice import NeedsRealTime
from rashomon.simulation.simulator.programs.hosting import Hosting, open_hosting
from rashomon.simulation.simulator.programs.mistakes import ProgramMistake
from rashomon.simulation.simulator.programs.node import Node
from rashomon.simulation.simulator.programs.planned_run import PlanExecutor, PlannedPhases
from rashomon.simulation.simulator.programs.router import Router
from rashomon.simulation.simulator.simulation import Logs, RunControls, Simulation, SimulationResult
from rashomon.simulation.simulator.world import BaseWorld

_WATCH_NS = 100 * MILLISECOND
_EXIT_SECONDS = 1.0
"""How long a program has to print its buffered output after its input is closed."""
_NOTED_DELAY_NS = SECOND


def simulate_programs(spec: RunSpec, controls: RunControls, directory: Path | None) -> SimulationResult:
    """Run the spec. See `rashomon.simulation.simulator.run.simulate`."""
    try:
        with ExitStack() as cleanup:
            simulation = _ProgramSimulation(spec, controls, directory, cleanup)
            simulation.run()
    except VirtualTimeUnavailable as error:
        raise NeedsRealTime(str(error)) from error
    return simulation.result()


class ProgramCluster(BaseCluster):
    """Creates the nodes, without starting them. `cleanup` stops them, and closes their logs in the directory `logs`."""

    def __init__(
        self, world: BaseWorld, hosting: Hosting, spec: RunSpec, logs: Path | None, cleanup: ExitStack
    ) -> None:
        super().__init__(world)
        self.options = MaelstromOptions.model_validate(spec.system.options)
        self.nodes: dict[str, Node] = {}
        for name in self.replicas:
            node = self.nodes[name] = Node(world, hosting, name, self.options, logs and logs / f"{name}.log")
            cleanup.callback(node.log.close)
            cleanup.callback(node.stop)
        cleanup.callback(hosting.stop_all)
        self.router = Router(world, self.nodes)
        self.clients = ProgramClients(world, self.router, self.nodes, spec, self.options)
        self._ready_by_ns = dict.fromkeys(self.replicas, 0)

    def start(self, replica: str) -> None:
        self.nodes[replica].start()
        self._ready_by_ns[replica] = self.world.loop.now + round(self.options.init_timeout_seconds * 1e9)
        self.clients.set_up(self.nodes[replica])

    def is_starting(self, replica: str) -> bool:
        """Return whether a restarted node is running, and still has time to respond to its setup requests."""
        is_setting_up = self.state(replica) == "up" and not self.nodes[replica].is_ready
        return is_setting_up and self.world.loop.now < self._ready_by_ns[replica]

    def state(self, replica: str) -> ReplicaState:
        try:
            return self.nodes[replica].state
        except ProgramMistake as mistake:  # in the last output of a program that has exited
            self.world.fail(mistake)

    def status(self, replica: str) -> Status | None:
        """Return an empty status for a node that is up and has responded to `init`. The protocol has no status request."""
        return {} if self.state(replica) == "up" and self.nodes[replica].is_ready else None

    def kill(self, replica: str) -> None:
        if self.state(replica) != "down":
            self.nodes[replica].kill()

    def restart(self, replica: str) -> None:
        """Start a node that is down, and send it `init`. See `is_starting`."""
        if self.state(replica) == "down":
            try:
                self.start(replica)
            except RashomonError as error:
                raise ClusterError(f"{replica} did not start: {error}", replica=replica) from error

    def pause(self, replica: str) -> None:
        self.nodes[replica].pause()

    def resume(self, replica: str) -> None:
        self.nodes[replica].resume()

    def set_clock(self, replica: str, offset_seconds: float, rate: float) -> None:
        """Set the clocks of a program in virtual time. Its wall clock can jump back, as a real machine's can."""
        if (state := self.state(replica)) != "up":
            raise ClusterError(f"{replica} is {state}, so its clock can't be set")
        self.nodes[replica].set_clock(offset_seconds, rate)

    def clock(self, replica: str) -> ClockReading | None:
        if self.state(replica) != "up" or (process := self.nodes[replica].process) is None:
            return None
        now_ns = self.world.loop.now
        return ClockReading(now_ns / SECOND, process.wall_clock_ns(now_ns) / SECOND)

    def wipe(self, replica: str, unnoticed: bool = False) -> WipeResult:
        return self.nodes[replica].wipe()

    def all_deaths(self, replica: str) -> list[Death]:
        self.state(replica)
        return self.nodes[replica].deaths


class _NoOutput(Exception):
    """Ends the event loop, because no node has printed anything for a long time since the first operation arrived."""

    def __init__(self, request: SentRequest) -> None:
        self.request = request


class _ProgramSimulation(Simulation):
    cluster: ProgramCluster

    def __init__(self, spec: RunSpec, controls: RunControls, directory: Path | None, cleanup: ExitStack) -> None:
        self._hosting = open_hosting(spec, cleanup)
        world, history, logs = self._open_world(self._hosting.loop, spec, controls, directory, cleanup)
        self._is_watching = True
        cluster = ProgramCluster(world, self._hosting, spec, logs, cleanup)
        self._nodes = cluster.nodes.values()
        for node in self._nodes:
            node.on_output = controls.on_output
        plan = spec.failover_plan
        super().__init__(spec, controls, cluster, history, cluster.clients.send, PlannedPhases if plan else Phases)
        if plan and isinstance(self.phases, PlannedPhases):
            self.phases.executor = PlanExecutor(plan, world, self.phases, spec.duration_seconds)

    def run(self) -> None:
        try:
            super().run()
        except _NoOutput as silence:
            raise self._explain_silence(silence.request) from None
        finally:
            self.history.append(self.cluster.router.counts.as_event())
            if (skipped_ns := self._hosting.skipped_ns) >= _NOTED_DELAY_NS:
                self.history.note(
                    f"this machine could not keep up, so the run's clock stood still for {skipped_ns / SECOND:.1f} s in "
                    "total: the programs saw longer latencies than the history shows"
                )

    # ---- the setup

    def start_replicas(self) -> None:
        seconds = self.cluster.options.init_timeout_seconds
        for name in self.cluster.replicas:
            self.cluster.start(name)
        self.world.loop.call_later(0, self._watch)

        def unready() -> int:
            return sum(not node.is_ready for node in self._nodes)

        # The time limit starts again whenever a node becomes ready, because the nodes share the machine's cores.
        while count := unready():
            if not self.runtime.run_loop(seconds, lambda: unready() < count, every_ms=5):
                raise self._explain_silence(next(iter(self.cluster.clients.pending_setups.values())))

    def _explain_silence(self, request: SentRequest) -> mistakes.ProgramMistake:
        node = request.node
        seconds = self.cluster.options.init_timeout_seconds
        silence = mistakes.no_response(node.name, request.line, request.type, seconds, last_line(node.log.tail))
        return self._find_withheld_output(node) or silence

    def _find_withheld_output(self, node: Node) -> mistakes.ProgramMistake | None:
        """Return the mistake of a silent node if it has written responses that never arrived as complete lines.

        Most programs exit when their input is closed, and then flush their output. This ends the event loop's use of the node.
        """
        if node.partial_line.rstrip().endswith(b"}"):
            return mistakes.missing_newline(node.name, bytes(node.partial_line))
        if node.process is None:
            return None
        lines: list[bytes] = []
        node.on_line = lambda node, line: lines.append(line)
        self._is_watching = False
        node.close_input()
        self.runtime.run_loop(_EXIT_SECONDS, lambda: node.state == "down", every_ms=5)
        response = next((line for line in (*lines, bytes(node.partial_line)) if b"in_reply_to" in line), None)
        return None if response is None or b"_ok" not in response else mistakes.not_flushed(node.name, response)

    # ---- the run

    def _watch(self) -> None:
        """End the run if it is interrupted or a program has exited, and write the logs. Repeats until the run ends."""
        if not self._is_watching:
            return
        loop = self.world.loop
        interrupt = self.controls.interrupt
        self._record_deaths()
        if self.history.error:
            raise RunFailed(self.history.error)
        if any(node.deaths for node in self._nodes) or (interrupt is not None and interrupt.is_set()):
            loop.stop()
        if self.world.begun:
            for node in self._nodes:
                node.log.flush()
            self._check_for_output()
        loop.call_later(_WATCH_NS, self._watch)

    def _check_for_output(self) -> None:
        """Raise `_NoOutput` if the programs ignore their first operation. The user should not wait for the whole run."""
        request = self.cluster.clients.first_request
        seconds = self.cluster.options.init_timeout_seconds
        if request is None or self.world.loop.now < request.sent_ns + seconds * SECOND:
            return
        if all(node.last_line_ns < request.sent_ns and not node.was_stopped for node in self._nodes):
            raise _NoOutput(request)

    def _record_deaths(self) -> None:
        for death in self.cluster.deaths():
            self.history.append(observation(DIED, death.sentence, [death.replica], death.doubt))

    def after_healing(self) -> None:
        """Make the network reliable, because no program has to recover or converge while messages are lost or held back."""
        network = self.world.network
        network.stop_baseline_faults()
        network.drop_overrides()
        if self.workload.is_eventual:
            self.runtime.run_loop((network.delayed_until_ns - self.world.loop.now) / SECOND, None, every_ms=100)

    def after_phases(self) -> None:
        self._record_deaths()
        is_silent = (
            self.phases.clients.outcomes.last_return_at is not None and not self.cluster.clients.responsive_nodes
        )
        if is_silent and (mistake := self._find_withheld_output(next(iter(self._nodes)))):
            raise mistake

    # ---- the result

    def result(self) -> SimulationResult:
        result = super().result()
        result.added_delay_ns = max(node.added_delay_ns for node in self._nodes)
        return result

    def crash_signature(self) -> str:
        return next((error_signature(node.log.tail) for node in self._nodes if node.deaths), "")

    def logs(self) -> Logs:
        return {name: list(node.log.lines()) for name, node in self.cluster.nodes.items()}

    def replica_counts(self) -> Counter[str]:
        return Counter(
            lives=sum(node.incarnation for node in self._nodes),
            deaths=sum(len(node.deaths) for node in self._nodes),
            handled=sum(node.handled for node in self._nodes),
        )

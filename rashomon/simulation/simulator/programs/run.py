"""Runs a `RunSpec` whose replicas are programs."""

from __future__ import annotations

from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from rashomon.harness.checkers.run.liveness import DIED, observation
from rashomon.harness.engine.phases import Phases
from rashomon.harness.errors import RunFailed
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.death import error_signature, last_line
from rashomon.simulation.node_processes.process import VirtualTimeUnavailable
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND
from rashomon.simulation.simulator.programs import mistakes
from rashomon.simulation.simulator.programs.clients import SentRequest
from rashomon.simulation.simulator.programs.clock_choice import NeedsRealTime
from rashomon.simulation.simulator.programs.cluster import ProgramCluster
from rashomon.simulation.simulator.programs.hosting import open_hosting
from rashomon.simulation.simulator.programs.node import Node
from rashomon.simulation.simulator.programs.planned_run import PlanExecutor, PlannedPhases
from rashomon.simulation.simulator.simulation import Logs, RunControls, Simulation, SimulationResult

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
        for node in cluster.nodes.values():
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
        nodes, seconds = self.cluster.nodes.values(), self.cluster.options.init_timeout_seconds
        for name in self.cluster.replicas:
            self.cluster.start(name)
        self.world.loop.call_later(0, self._watch)

        def unready() -> int:
            return sum(not node.is_ready for node in nodes)

        # The time limit starts again whenever a node becomes ready, because the nodes share the machine's cores.
        while count := unready():
            if not self.runtime.run_loop(seconds, lambda: unready() < count, every_ms=5):
                raise self._explain_silence(next(iter(self.cluster.clients.pending_setups.values())))

    def _explain_silence(self, request: SentRequest) -> mistakes.ProgramMistake:
        node, seconds = request.node, self.cluster.options.init_timeout_seconds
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
        loop, interrupt = self.world.loop, self.controls.interrupt
        self._record_deaths()
        if self.history.error:
            raise RunFailed(self.history.error)
        if any(node.deaths for node in self.cluster.nodes.values()) or (interrupt is not None and interrupt.is_set()):
            loop.stop()
        if self.world.begun:
            for node in self.cluster.nodes.values():
                node.log.flush()
            self._check_for_output()
        loop.call_later(_WATCH_NS, self._watch)

    def _check_for_output(self) -> None:
        """Raise `_NoOutput` if the programs ignore their first operation. The user should not wait for the whole run."""
        request, nodes = self.cluster.clients.first_request, self.cluster.nodes.values()
        seconds = self.cluster.options.init_timeout_seconds
        if request is None or self.world.loop.now < request.sent_ns + seconds * SECOND:
            return
        if all(node.last_line_ns < request.sent_ns and not node.was_stopped for node in nodes):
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
        if is_silent and (mistake := self._find_withheld_output(next(iter(self.cluster.nodes.values())))):
            raise mistake

    # ---- the result

    def result(self) -> SimulationResult:
        result = super().result()
        result.added_delay_ns = max(node.added_delay_ns for node in self.cluster.nodes.values())
        return result

    def crash_signature(self) -> str:
        return next((error_signature(node.log.tail) for node in self.cluster.nodes.values() if node.deaths), "")

    def logs(self) -> Logs:
        return {name: list(node.log.lines()) for name, node in self.cluster.nodes.items()}

    def replica_counts(self) -> Counter[str]:
        nodes = self.cluster.nodes.values()
        return Counter(
            lives=sum(node.incarnation for node in nodes),
            deaths=sum(len(node.deaths) for node in nodes),
            handled=sum(node.handled for node in nodes),
        )

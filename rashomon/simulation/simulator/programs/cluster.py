"""The cluster of programs, through which faults control and measure the nodes."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path

from rashomon.faults.cluster import ClockReading, ClusterError, ReplicaState, WipeResult
from rashomon.faults.targets import Status
from rashomon.harness.errors import RashomonError
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.death import Death
from rashomon.simulation.maelstrom.system import MaelstromOptions
from rashomon.simulation.simulator.base_cluster import BaseCluster
from rashomon.simulation.simulator.event_loop import SECOND
from rashomon.simulation.simulator.programs.clients import ProgramClients
from rashomon.simulation.simulator.programs.hosting import Hosting
from rashomon.simulation.simulator.programs.mistakes import ProgramMistake
from rashomon.simulation.simulator.programs.node import Node
from rashomon.simulation.simulator.programs.router import Router
from rashomon.simulation.simulator.world import BaseWorld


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

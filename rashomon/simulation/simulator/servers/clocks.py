"""Shifts and measures the clocks of the replicas' programs."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence

from rashomon.faults.program_clocks import ClockObservation, ShiftedClock
from rashomon.simulation.simulator.event_loop import SECOND
from rashomon.simulation.simulator.servers.machine import Site
from rashomon.simulation.virtual_time.server.process import ServerProcess


class ServerClocks:
    """Implements `rashomon.faults.program_clocks.ProgramClocks`. `processes_of` returns the programs of a replica."""

    def __init__(self, site: Site, processes_of: Callable[[str], Sequence[ServerProcess]]) -> None:
        self._site = site
        self._processes_of = processes_of
        self._wall_offsets: defaultdict[str, float] = defaultdict(float)
        self._monotonic_offsets: defaultdict[str, float] = defaultdict(float)

    def apply_to(self, replica: str, process: ServerProcess) -> None:
        """Give a new program the offsets of its replica."""
        process.skip_monotonic(self._monotonic_offsets[replica])
        process.set_clock(self._site.world.loop.now, self._wall_offsets[replica], 1.0)

    def set_wall_offset(self, replica: str, seconds: float) -> None:
        self._wall_offsets[replica] = seconds
        for process in self._processes_of(replica):
            process.set_clock(self._site.world.loop.now, seconds, 1.0)
        self._site.machines[replica].wake()

    def advance_monotonic(self, replica: str, seconds: float) -> None:
        self._monotonic_offsets[replica] += seconds
        for process in self._processes_of(replica):
            process.skip_monotonic(seconds)
        self._site.machines[replica].wake()

    def observe(self, replica: str, clock: ShiftedClock) -> ClockObservation:
        """Read the offset from the memory through which the programs read their clocks."""
        now, processes = self._site.world.loop.now, self._processes_of(replica)
        expected = (self._wall_offsets if clock == "wall" else self._monotonic_offsets)[replica]
        offsets_ns = [
            process.wall_clock_ns(now) - now if clock == "wall" else process.monotonic_offset_ns(now)
            for process in processes
        ]
        readings = {
            process.name: round(offset_ns / SECOND, 6) for process, offset_ns in zip(processes, offsets_ns, strict=True)
        }
        return ClockObservation(expected, readings, len(processes), is_from_memory=True)

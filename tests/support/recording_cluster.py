"""A cluster in memory that has every optional interface, and records what a fault does to it."""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import islice
from types import SimpleNamespace
from typing import Any

from rashomon.faults.cluster import NO_PACKET_FAULTS, ClusterError, WipeResult
from rashomon.faults.fault import Fault, RunContext
from rashomon.faults.real_disks import DamagedFile, DiskCalls
from rashomon.faults.restarts import Shutdown
from rashomon.faults.scripts import ScriptResult
from rashomon.faults.services import every_link
from tests.support.fake_cluster import FakeCluster, FakeNetwork

_MAX_STEPS = 50


class RecordingCluster(FakeCluster):
    """Has the replicas, services and interfaces that `run` describes. `actions` lists every change."""

    ready_seconds = 3600.0

    def __init__(self, run: RunContext) -> None:
        super().__init__(len(run.replicas), run.leader_role)
        self.services = run.services
        self.changes_members = run.changes_members
        self.parts |= run.parts
        self.network = FakeNetwork(every_link(self.replicas, run.services))
        self.packet_faults = dict.fromkeys(self.network.actual, NO_PACKET_FAULTS)
        for values in (
            self.states,
            self.roles,
            self.terms,
            self.clocks,
            self.disks,
            self.stored_bytes,
            self.unsynced_bytes,
        ):
            values.update(dict.fromkeys(run.services.others, values[self.replicas[-1]]))  # type: ignore[arg-type]
        self.parts |= dict.fromkeys(run.services.others, "")
        self.true_time = lambda: 0.0
        self.change_options = self._recorder("change options")
        self.scripts = SimpleNamespace(
            failures={}, repeat=lambda name: iter(()), run_on=self._recorder("script", ScriptResult(0, ""))
        )
        if run.has_program_clocks:
            self.program_clocks = SimpleNamespace(
                set_wall_offset=self._recorder("wall clock"), advance_monotonic=self._recorder("monotonic clock")
            )
        if run.cluster_kind.has_local_processes:
            self.real_disks = SimpleNamespace(
                calls=lambda replica: DiskCalls(),
                lost_files=lambda replica: [],
                begin_crash=self._recorder("crash"),
                describe_crash=lambda replicas, tracers, loses_power: {},
                damage=self._recorder("damage", DamagedFile("file", 1, 0, [])),
                is_damaged=lambda replica: False,
                is_left_out=lambda replica: any(action.startswith("damage") for action in self.actions),
            )

    def _recorder(self, name: str, result: object = None) -> Any:
        def record(*arguments: object, **keywords: object) -> object:
            self.actions.append(f"{name} {arguments} {keywords}")
            return result

        return record

    def stop(self, replica: str, signal: str, timeout_seconds: float) -> Shutdown:
        self._do(f"stop {signal} {timeout_seconds}", replica, "down", from_states=("up",))
        return Shutdown(0.1, 0, was_killed=False)

    def stop_settings(self, replica: str) -> tuple[str, None]:
        return "", None

    def runs_with(self, replica: str, options: Mapping[str, Any]) -> bool:
        return False

    def command_lines(self, replica: str) -> list[str]:
        return []

    def wipe(self, replica: str, unnoticed: bool = False) -> WipeResult:
        if self.changes_members:  # other replicas always return as the same member
            self.actions.append(f"unnoticed {unnoticed}")
        return super().wipe(replica)

    def effects_of(self, fault: Fault, seed: int) -> list[object]:
        """Inject and heal a fault, and return everything that it did. Its description does not count."""
        context = self.context()
        with suppress(ClusterError):  # a run reports such a failure
            injection = fault.inject(context, 1, random.Random(seed))
            self._run(fault.finish_injecting(context, injection))
            self.actions.append(f"{self.network.impaired_links()} {self.disks}")
            self.actions += [
                f"{link} {faults!r}" for link, faults in self.packet_faults.items() if faults != NO_PACKET_FAULTS
            ]
            if fault.traits.script_options:
                fault.verify(context, injection)
            fault.heal(context, injection)
            self._run(fault.finish_healing(context, injection))
        return list(self.actions)

    def _run(self, steps: Iterator[float]) -> None:
        self.actions += [f"wait {seconds}" for seconds in islice(steps, _MAX_STEPS)]

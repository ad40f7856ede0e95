"""Does for a Compose project what Compose and Docker would do: starts the services in the order of `depends_on`, waits
for their health checks, and applies their restart policies.

Docker's own restarts would hide crashes, and would race with faults that keep a container down or change its files.
"""

from __future__ import annotations

import math
import threading
import time
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from rashomon.faults.cluster import ClusterError, Link, NetworkError
from rashomon.faults.parallel import in_parallel
from rashomon.harness.clusters.replicas import ReplicaSet
from rashomon.harness.clusters.waiting import WaitNotices
from rashomon.harness.systems.compose.file import Instance
from rashomon.harness.systems.compose.format import COMPLETED, HEALTHY
from rashomon.harness.systems.death import Death, last_output_of
from rashomon.harness.systems.place import Place

if TYPE_CHECKING:  # the Docker SDK is slow to import
    from rashomon.harness.clusters.hosts.compose_services import Services

AFTERMATH_SECONDS = 5.0
"""How long after its healing a fault still explains an exit. A broken connection is noticed only when it is used."""
_POLL_SECONDS = 0.2
_FIRST_DELAY_SECONDS, _MAX_DELAY_SECONDS, _STABLE_SECONDS = 0.1, 60.0, 10.0
"""As in Docker, the delay before a restart doubles until the container has stayed up for `_STABLE_SECONDS`."""


@dataclass
class _FaultPeriod:
    targets: Sequence[str]
    links: Sequence[Link]
    healed_at: float = math.inf


class Supervisor:
    """Keeps the containers of one project running. `used_links` returns the links that have carried a connection."""

    def __init__(self, replicas: ReplicaSet, host: Services, used_links: Callable[[], Collection[Link]]) -> None:
        self._replicas = replicas
        self._host = host
        self._used_links = used_links
        self._interrupt = threading.Event()
        self._stopping = threading.Event()
        self._thread: threading.Thread | None = None
        self._faults: dict[int, _FaultPeriod] = {}
        self._started_at: dict[str, float] = {}
        self._restarts: Counter[str] = Counter()
        self._delays: dict[str, float] = {}
        self._due: dict[str, float] = {}
        """The time of the next restart of each container that has exited."""
        self._reported: dict[str, bool] = {}
        """For each container that keeps exiting, whether its last reported exit was only a note."""
        self._early_exits: dict[str, Death] = {}
        """The last exit of each container that was restarted before the run began."""
        self._is_running = False
        self._notices = WaitNotices()
        replicas.policy = self

    @property
    def names(self) -> list[str]:
        """The names of all containers, including jobs."""
        return list(self._host.instances)

    @property
    def unfinished(self) -> list[str]:
        """The names of the containers that should be running."""
        return [name for name in self.names if name not in self._replicas.finished]

    # Starting

    def start(self, places: Mapping[str, Place], interrupt: threading.Event) -> None:
        """Start each container as soon as its dependencies allow. Raises `ClusterError`, and returns early on `interrupt`."""
        self.stop()
        self._interrupt = interrupt
        self._is_running = False
        self._notices = WaitNotices()
        for state in (self._faults, self._started_at, self._restarts, self._delays, self._due, self._early_exits):
            state.clear()
        self._replicas.prepare_start(places)
        self._stopping.clear()
        self._thread = threading.Thread(target=self._apply_policies, name="restart policies", daemon=True)
        self._thread.start()
        waiting = list(self._host.instances.values())
        while waiting:
            ready = [instance for instance in waiting if self._can_start(instance)]
            in_parallel(lambda instance: self._start(instance.name), ready)
            waiting = [instance for instance in waiting if instance not in ready]
            if not ready and self._pause():
                return

    def start_empty(self) -> None:
        """Erase the data of all containers, and start them again."""
        self._replicas.expect_shutdown()
        self.stop()
        in_parallel(self._host.kill, self.names)
        in_parallel(self._host.empty, self.names)
        self._replicas.forget_deaths()
        self.start({name: replace(place, start=1) for name, place in self._replicas.places.items()}, self._interrupt)

    def wait_until_healthy(self) -> bool:
        """Wait until every health check has succeeded. Raises `ClusterError`, and returns False on an interrupt."""
        if self._interrupt.is_set():
            return False
        for name, instance in self._host.instances.items():
            while not instance.is_job and not self._is_healthy_replica(name) and not self._has_met(name, HEALTHY):
                if self._pause():
                    return False
        return True

    def begin_run(self) -> None:
        """Report all exits from now on. Until then, a service may exit because another service is still starting."""
        self._host.sync_files()
        self._is_running = True
        self._reported.clear()

    def stop(self) -> None:
        """Stop restarting containers."""
        self._stopping.set()
        if self._thread:
            self._thread.join()

    def _start(self, name: str) -> None:
        self._replicas.start_first(name)
        self._started_at[name] = time.monotonic()

    def _pause(self) -> bool:
        """Raise `ClusterError` if a container has exited for good, or else wait briefly. Returns whether to give up."""
        self._replicas.require_no_death()
        return self._interrupt.wait(_POLL_SECONDS)

    def _can_start(self, instance: Instance) -> bool:
        return all(
            other.name in self._started_at and self._has_met(other.name, instance.dependencies[other.service])
            for other in self._host.instances.values()
            if other.service in instance.dependencies
        )

    def _is_healthy_replica(self, name: str) -> bool:
        """Check a replica without waiting for Docker's next check. Other services keep their `interval`, because a check
        can pass too early: a database may accept connections while it initializes, and then restart.
        """
        return name in self._replicas.names and self._host.passes_health_check(name)

    def _has_met(self, name: str, condition: str) -> bool:
        """Return whether a started container meets a condition of `depends_on`. Raises `ClusterError` if it is too late."""
        if condition not in (HEALTHY, COMPLETED) or name in self._replicas.finished:
            return True
        container = self._host.container(name)
        if condition == HEALTHY and container.running and container.health in ("healthy", "none"):
            return True
        seconds = self._host.start_seconds + container.first_check_seconds
        is_unhealthy = container.running and container.health == "unhealthy" and container.health_failure is not None
        may_recover = bool(self._replicas.system.assemble_command)  # the check may need the assembled cluster
        goal = "become healthy" if condition == HEALTHY else "finish"
        if (may_recover or not is_unhealthy) and time.monotonic() < self._started_at[name] + seconds:
            self._notices.report(lambda: f"{self._title(name)} did not {goal} yet ({self._last_problem(name)})")
            return False
        problem = f"did not {goal} within {seconds:.0f} s"
        advice = "fix the service, or raise `ready_seconds`"
        if is_unhealthy and name not in self._early_exits:
            problem = "is unhealthy"
            advice = "fix the service or its `healthcheck`, or raise `start_period`"
        raise ClusterError(f"{self._title(name)} {problem} ({self._last_problem(name)}): {advice}", replica=name)

    def _last_problem(self, name: str) -> str:
        if death := self._early_exits.get(name):
            return f"it exited {self._restarts[name]} times, the last time with {death.reason}"
        if (failure := self._host.container(name).health_failure) is not None:
            return f"its health check says: {failure}"
        return f"its log ends with: {last_output_of(self._host.end_of_log(name), 1) or 'nothing'}"

    def _title(self, name: str) -> str:
        return f"{name} ({self._host.instances[name].service})" if name in self._replicas.names else name

    # Restart policies

    def _apply_policies(self) -> None:
        while not self._stopping.wait(_POLL_SECONDS):
            with suppress(ClusterError):  # the next round tries again
                for name in self._host.stopped():
                    self._replicas.notice_exit(name)
                    due = self._due.get(name, math.inf)
                    if (
                        due <= time.monotonic()
                        and self._replicas.restart_after_exit(name)
                        and self._due.get(name) == due
                    ):
                        del self._due[name]

    def will_restart(self, name: str) -> bool:
        return name in self._due

    def review(self, death: Death) -> Death | None:
        """Schedule the restart of a container that has exited. Returns what to report, or None to report nothing."""
        name = death.replica
        instance = self._host.instances[name]
        container = self._host.container(name)
        death = death._replace(service=instance.service if name in self._replicas.names else "")
        self._due.pop(name, None)
        if death.by_fault:
            return death
        if not instance.is_restarted(container.exit_code, self._restarts[name]):
            if container.exit_code or name in self._replicas.names:
                return death
            self._replicas.finished.add(name)
            finished = death._replace(by_fault=True, circumstance="normally, and is treated as a finished job")
            return finished if self._is_running else None
        if container.uptime_seconds >= _STABLE_SECONDS:
            self._delays.pop(name, None)
            self._reported.pop(name, None)
        self._restarts[name] += 1
        self._delays[name] = min(2 * self._delays.get(name, _FIRST_DELAY_SECONDS / 2), _MAX_DELAY_SECONDS)
        self._due[name] = time.monotonic() + self._delays[name]
        if not self._is_running:
            self._early_exits[name] = death
            return None
        cause = self._fault_of_dependency(name)
        if not cause and container.exit_code == 0:
            cause = "normally"
        if cause:
            death = death._replace(by_fault=True, circumstance=f"{cause}, and its restart policy restarts it")
        if death.by_fault and self._reported.get(name):
            return None  # one note covers a series of restarts
        self._reported[name] = death.by_fault
        return death

    # Faults

    def fault_injected(self, number: int, targets: Sequence[str], links: Sequence[Link]) -> None:
        self._faults[number] = _FaultPeriod(targets, links)

    def fault_healed(self, number: int) -> None:
        if period := self._faults.get(number):
            period.healed_at = time.monotonic()

    def _fault_of_dependency(self, name: str) -> str:
        """Return a phrase such as `during a fault of db` if a fault affects something that the container needs."""
        needed = self._dependencies_of(name)
        for other in needed:
            if self._replicas.is_disturbed(other):  # the injection may still be in progress
                return f"during a fault of {other}"
        for period in list(self._faults.values()):
            if time.monotonic() < period.healed_at + AFTERMATH_SECONDS:
                for link in period.links:
                    if link.source in (name, *needed) and link.target in needed:
                        return f"during a fault of the link {link}"
                if not period.links and (hit := [target for target in period.targets if target in needed]):
                    return f"during a fault of {hit[0]}"
        return ""

    def _dependencies_of(self, name: str) -> list[str]:
        """Return the containers that a container needs, directly or indirectly. Many files omit `depends_on`, so a
        connection counts too, unless it is between replicas.
        """
        instances = self._host.instances
        replicas = self._replicas.names
        used = set[Link]()
        with suppress(NetworkError, ClusterError):
            used = {link for link in self._used_links() if link.source not in replicas or link.target not in replicas}
        found = [name]
        for source in found:  # the list grows
            found += [
                other.name
                for other in instances.values()
                if other.name not in found
                and (other.service in instances[source].dependencies or Link(source, other.name) in used)
            ]
        return [other for other in found if instances[other].service != instances[name].service]

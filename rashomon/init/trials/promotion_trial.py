"""Finds out which replica each `promote` command of a new description makes a primary, by running it on a healthy cluster."""

from __future__ import annotations

import threading
from functools import partial
from typing import NamedTuple

from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.clusters.waiting import run_steps
from rashomon.harness.engine.monitor import leaders_among
from rashomon.harness.engine.runtime import ThreadRuntime, drive
from rashomon.harness.runs.measurement import write_function
from rashomon.harness.runs.service_probe import ServiceProbe
from rashomon.harness.systems.external import ExternalSystem

_TIMEOUT_SECONDS = 2.0
_EFFECT_SECONDS = 10.0
_POLL_SECONDS = 0.2
_FIRST_VALUE = 4_714_001


class PromotionReport(NamedTuple):
    primary: str
    """The primary of a new cluster."""
    command_by_replica: dict[str, str]
    """The commands that have worked, by the replica that each has promoted."""
    problems: list[str]


def try_promotions(system: ExternalSystem) -> PromotionReport:
    """Run each command. A single command is tried for the first standby. Raises `ClusterError`.

    The primary is killed only if a command fails while it runs, because an automatic failover could pass for a promotion.
    """
    trial = _PromotedCluster(system)
    with trial.cluster as cluster:
        cluster.begin_run("promotion-trial", seed=0)
        wait_until(trial.has_new_primary, cluster.ready_seconds, _POLL_SECONDS)
        standbys = trial.standbys
        if len(trial.primaries) != 1 or not standbys:
            problem = "the cluster does not have one primary, and standbys that report another role or refuse writes"
            return PromotionReport("", {}, [problem])
        report = PromotionReport(trial.primaries[0], {}, [])
        commands = system.description.promote
        for replica, command in ({standbys[0]: commands} if isinstance(commands, str) else commands).items():
            failure = trial.promote(replica)
            if failure and (running := [name for name in trial.primaries if cluster.state(name) == "up"]):
                cluster.change_together(cluster.kill, running)
                failure = trial.promote(replica)
            if failure:
                report.problems.append(f"no standby took over after `{command}`, which {failure}")
            else:
                report.command_by_replica[trial.primaries[-1]] = command
        return report


class _PromotedCluster:
    def __init__(self, system: ExternalSystem) -> None:
        self.cluster = make_cluster("local", system.detached_cluster(None, None)[1], system)
        self.primaries: list[str] = []
        """The replicas that have been seen as a primary, in that order."""
        self._runtime = ThreadRuntime(threading.Event(), partial(self.cluster.connect, _TIMEOUT_SECONDS))
        function = write_function(system) or "write"
        self._probe = ServiceProbe(self.cluster, self._runtime, function, _TIMEOUT_SECONDS, _FIRST_VALUE)

    @property
    def standbys(self) -> list[str]:
        assert self.cluster.promotions
        return [replica for replica in self.cluster.promotions.data_replicas if replica not in self.primaries]

    def promote(self, replica: str) -> str:
        """Run the command for a replica. Return how it ended if no standby has taken over, or else an empty string."""
        result = run_steps(self.cluster.scripts.operate("promote", replica, self.primaries[0]))
        seconds = 0 if result.exit_code else _EFFECT_SECONDS
        return "" if wait_until(self.has_new_primary, seconds, _POLL_SECONDS) else str(result)

    def has_new_primary(self) -> bool:
        found = list(filter(self._is_primary, self.standbys))
        self.primaries += found
        return bool(found)

    def _is_primary(self, replica: str) -> bool:
        if self.cluster.leader_role:
            return bool(leaders_among(self.cluster, [replica]))
        return bool(drive(self._probe.write(replica), self._runtime.connect, threading.Event()))

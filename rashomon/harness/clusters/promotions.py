"""The state of a real cluster after a promotion, and the operator's steps that make the cluster whole again.

A replica that may not follow the new primary is an *outsider*: it gets no clients, and its role is not reported. Otherwise an
old primary would return as a second primary, and a standby would serve the past, neither of which is the product's fault.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Generator, Mapping, Sequence
from functools import partial

from rashomon.faults import timing
from rashomon.faults.cluster import ClusterError
from rashomon.faults.scripts import ScriptResult
from rashomon.harness.clusters.replicas import ReplicaSet
from rashomon.harness.clusters.waiting import run_steps
from rashomon.harness.systems.promotion_commands import OperatorCommand, command_of
from rashomon.harness.systems.routers import has_routers, is_backend

_POLL_SECONDS = 0.2

Operate = Callable[[OperatorCommand, str, str], Generator[float, None, ScriptResult]]
ReadWrites = Callable[[Sequence[str]], list[list[int]] | None]
"""Reads some keys from each replica, and returns the position in the history of the change that each shows, or else None."""


class Promotions:
    """Implements `rashomon.faults.promotion.Operator`. `operate` is `ClusterScripts.operate`."""

    def __init__(self, replicas: ReplicaSet, operate: Operate) -> None:
        self.reader_of_recent_keys: Callable[[], ReadWrites] = lambda: lambda replicas: None
        """Set by a run. The result reads the keys that had been changed last when it was created."""
        self.received_writes: Callable[[Sequence[str]], Mapping[str, int]] = lambda standbys: {}
        """Set by a run that records its traffic."""
        self.last_primary: Callable[[], list[str]] = list
        """Set by a run that observes the roles."""
        self.blocks_clients = False
        self._replicas = replicas
        self._operate = operate

    @property
    def data_replicas(self) -> list[str]:
        system = self._replicas.system
        servers = (name for name in self._replicas.names if name not in self._replicas.outsiders)
        return list(filter(partial(is_backend, system) if has_routers(system) else system.serves_clients, servers))

    @property
    def unfenced_outsiders(self) -> list[str]:
        return sorted(self._replicas.outsiders - self._replicas.fenced)

    @property
    def has_failed(self) -> bool:
        """Whether a primary was fenced, but no standby was seen to take over. Its writes are then out of reach, not lost."""
        return bool(self._replicas.fenced) and not self._replicas.promoted

    def is_closed(self, replica: str) -> bool:
        """Return whether the operator keeps the clients from a replica."""
        return self.blocks_clients or replica in self._replicas.outsiders

    def can_promote(self, replica: str) -> bool:
        return bool(command_of(self._replicas.system, "promote", replica))

    def progress(self, replicas: Sequence[str]) -> dict[str, int] | None:
        positions = self.reader_of_recent_keys()(replicas)
        return dict(zip(replicas, map(sum, positions), strict=True)) if positions else None

    def promote(self, standby: str, old_primary: str) -> ScriptResult:
        replicas = self._replicas
        replicas.promoted = ""
        replicas.outsiders |= set(self.data_replicas) - {standby, old_primary}
        replicas.fenced |= {old_primary}
        return run_steps(self._operate("promote", standby, old_primary))

    def retire(self, old_primary: str) -> None:
        self._replicas.outsiders |= {old_primary}
        if old_primary in self._replicas.fenced and self._replicas.state(old_primary) != "down":
            self._replicas.kill(old_primary)

    def confirm(self, primary: str) -> None:
        replicas = self._replicas
        replicas.promoted = primary
        replicas.fenced = frozenset(name for name in replicas.fenced if not command_of(replicas.system, "rejoin", name))

    def rejoin_all(self) -> Generator[float, None, str]:
        """Let the outsiders rejoin. Yields the seconds to wait, and returns an error message or an empty string."""
        replicas = self._replicas
        if not replicas.promoted:
            return ""
        primary = next(filter(self._leads, self.data_replicas), "")
        if replicas.leader_role and not primary:  # a restart has made it a standby again
            yield from self._operate("promote", replicas.promoted, replicas.promoted)
        for replica in self.unfenced_outsiders:
            if command_of(replicas.system, "rejoin", replica):
                try:
                    with replicas.ignoring_exit(replica):  # the command may have to stop the server
                        yield from self._rejoin(replica, primary or replicas.promoted)
                except ClusterError as error:
                    return f"`rejoin` of {replicas.system.title_for_people} has failed for {replica}: {error}"
        return ""

    def _rejoin(self, replica: str, primary: str) -> Generator[float, None, None]:
        replicas = self._replicas
        promoted = self._replicas.promoted
        result = yield from self._operate("rejoin", replica, primary)
        if result.exit_code != 0:
            replicas.fenced |= {replica}
            replicas.kill(replica)
            raise ClusterError(f"it {result}")
        read = self.reader_of_recent_keys()
        (wanted,) = read([primary]) or [[]]

        def follows() -> bool:
            if replicas.state(replica) != "up" or replicas.status(replica) is None or self._leads(replica):
                return False
            (shown,) = read([replica]) or [wanted]  # a standby that serves no reads only has to respond
            return all(map(operator.ge, shown, wanted))

        deadline = timing.monotonic() + replicas.ready_seconds
        while not follows():
            if timing.monotonic() > deadline:
                raise ClusterError(f"it did not follow {primary} within {replicas.ready_seconds:g} s")
            if not replicas.is_disturbed(replica):
                replicas.restart(replica)
            yield _POLL_SECONDS
        if replicas.promoted == promoted:
            replicas.outsiders -= {replica}

    def _leads(self, replica: str) -> bool:
        status = self._replicas.status(replica) if self._replicas.state(replica) == "up" else None
        return status is not None and status.get("leader") == replica

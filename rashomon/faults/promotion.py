"""The fault `promote`, which fails over as a careful operator does. `harness/clusters/promotions.py` has the cluster's part."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, Literal, Protocol, cast

from pydantic import Field

from rashomon.faults import timing
from rashomon.faults.claims import ReplicaClaim
from rashomon.faults.cluster import ClusterError, Link
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Fault, FaultOptions, Injection, RunContext
from rashomon.faults.restarts import MAX_STOP_SECONDS, RestartableCluster
from rashomon.faults.scripts import ScriptResult
from rashomon.faults.targets import LEADER, with_roles
from rashomon.faults.traits import FaultTraits

PROMOTED = "promoted"
"""The field of a measurement that names the new primary. Stored histories depend on it."""
LEFT_RUNNING = "left_running"
"""The field of a measurement which says that the fault did not stop its target. Stored histories depend on it."""
_POLL_SECONDS = 0.05
_REPLAY_SECONDS = 0.5
"""How long the standbys get to apply what they have received, before they are compared."""
_CATCH_UP_SECONDS = 5.0
_RETIRES = "retires"
_NOT_COMPARABLE = (
    "nothing was promoted, because neither reads nor the traffic showed which standby has the newest writes: let the "
    "standbys serve reads, or start only one of them"
)


class Operator(Protocol):
    """Performs the promotions of a cluster, whose attribute `promotions` it is."""

    blocks_clients: bool
    """Whether all requests of the workload are refused."""

    @property
    def data_replicas(self) -> list[str]:
        """The primary, and the standbys that follow it."""

    @property
    def unfenced_outsiders(self) -> list[str]:
        """The replicas that run, but have not rejoined since an earlier promotion."""

    def last_primary(self) -> list[str]:
        """Return the replica that was the last to take over the clients' writes, or nothing if that is unknown."""

    def can_promote(self, replica: str) -> bool: ...

    def progress(self, replicas: Sequence[str]) -> dict[str, int] | None:
        """Return numbers that are higher for the replicas with newer writes, or None if reads cannot tell."""

    def received_writes(self, standbys: Sequence[str]) -> Mapping[str, int]:
        """Return how many recent writes the traffic to each standby shows. Standbys without any are left out."""

    def promote(self, standby: str, old_primary: str) -> ScriptResult:
        """Keep the clients from the other standbys, and run the command."""

    def retire(self, old_primary: str) -> None:
        """Keep the clients from the old primary. It returns only if it can rejoin."""

    def confirm(self, primary: str) -> None:
        """Note that a replica has taken over, so that the others may rejoin it."""


class PromoteOptions(FaultOptions):
    after: Literal["crash", "switchover", "nothing"] = Field(
        default="crash",
        description="how the old primary ends: a `crash` kills it; a planned `switchover` blocks the clients, lets a "
        "standby catch up, and stops it cleanly; after `nothing`, it keeps running and getting requests until the fault is "
        "healed, so the system or its `promote` command has to fence it",
    )


class Promote(Fault):
    """Fences the primary, and makes a standby the new primary with the description's command `promote`.

    Of several standbys, it promotes the one with the newest writes, according to reads or else to the recorded traffic. The
    other replicas serve clients again once `rejoin` has succeeded after the healing, and they have caught up. Without
    `rejoin`, the old primary stays down.

    Nothing is promoted if the newest standby has no command, or if a standby is down. If neither reads nor the traffic show the
    writes, as with TLS, the clients wait until the standbys have caught up, and nothing is promoted during a partition.

    A new primary that waits for a synchronous standby takes no writes until one has rejoined, so its description needs
    `leader_role`. If replicas restart after a promotion, the commands should store the new roles, as `CONFIG REWRITE` does.

    The fault is verified by checking that the standby reports the leader's role, or without roles, that it acknowledges writes.
    """

    name = "promote"
    summary = "fences the primary, and promotes a standby with the operator's command"
    Options = PromoteOptions
    options: PromoteOptions
    traits = FaultTraits(
        category="promotion",
        target_state="down",
        is_gradual=True,
        outage_phrase="was replaced",
        hits_triggering_replica=False,
    )

    def unsupported_reason(self, run: RunContext) -> str | None:
        if not run.has_promote_command:
            return f"{self.name}: {run.system} has no command that promotes a replica: add `promote` to a system description"
        if run.cluster_kind.is_simulated or len(run.replicas) < 2:
            return f"{self.name}: a promotion needs `cluster: local`, and 2 replicas or more"
        return None

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        operator = _operator(context)
        if outsiders := operator.unfenced_outsiders:  # it may be the only standby with the newest writes
            raise ClusterError(f"nothing was promoted, because {outsiders[0]} has not rejoined")
        primary = _find_primary(context)
        standbys = [replica for replica in operator.data_replicas if replica != primary]
        if not any(map(operator.can_promote, standbys)):
            raise ClusterError(f"no standby of {primary} has a `promote` command")
        roles = with_roles(context.cluster, [primary]).roles
        _require_running(context, standbys)  # a refusal should not cost the primary
        is_blind = len(standbys) > 1 and not _progress(context, standbys)
        drains = is_blind or self.options.after == "switchover"
        is_calm = drains and not _is_disturbed(context, primary, standbys)
        if is_blind and not (is_calm and context.cluster.state(primary) == "up"):
            raise ClusterError(_NOT_COMPARABLE)
        details: dict[str, Any] = {}
        try:
            # A primary that keeps running could otherwise let another standby get ahead of the chosen one.
            operator.blocks_clients = drains or (self.options.after == "nothing" and len(standbys) > 1)
            if drains:
                _wait_for_standbys(context, primary, standbys)
            self._end_primary(context, number, primary)
            description = self._replace(context, primary, standbys, is_calm, details)
        finally:
            operator.blocks_clients = False
        return Injection(self.name, number, (primary,), description, roles=roles, details=details)

    def _end_primary(self, context: FaultContext, number: int, primary: str) -> None:
        if self.options.after != "crash":
            context.replicas.claim(number, {primary: ReplicaClaim.MAY_CRASH})  # `promote` may end it, too
        if self.options.after == "switchover":
            cluster = cast(RestartableCluster, context.cluster)
            cluster.stop(primary, cluster.stop_settings(primary)[0] or "SIGTERM", MAX_STOP_SECONDS)
        if self.options.after != "nothing":
            context.replicas.claim(number, {primary: ReplicaClaim.DOWN})

    def _replace(
        self, context: FaultContext, primary: str, standbys: Sequence[str], is_calm: bool, details: dict[str, Any]
    ) -> str:
        """Promote the best standby, add the evidence to `details`, and return the injection's description."""
        is_running = self.options.after == "nothing"
        ending = {"replica": primary, LEFT_RUNNING if is_running else "was_killed": True}
        if len(standbys) > 1:
            timing.sleep(_REPLAY_SECONDS)
        try:
            standby = _choose_standby(context, standbys, is_calm)
            if is_running:
                details[_RETIRES] = primary
            else:
                _operator(context).retire(primary)
            details["evidence"] = _promote(context, standby, primary, is_running)
        except ClusterError as error:
            details["evidence"] = Evidence(False, str(error), [ending])
            return f"{primary} was {'' if is_running else 'stopped, but '}not replaced"
        how = "which keeps running" if is_running else f"after a {self.options.after}"
        return f"{standby} in place of {primary}, {how}"

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        evidence: Evidence = injection.details["evidence"]
        return evidence

    def heal(self, context: FaultContext, injection: Injection) -> None:
        if old_primary := injection.details.pop(_RETIRES, None):
            _operator(context).retire(old_primary)
        context.replicas.release(injection.number)

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        (old_primary,) = injection.targets
        state = context.cluster.state(old_primary)
        return Evidence(True, f"the old primary {old_primary} {'stays down' if state == 'down' else 'runs again'}")


def _operator(context: FaultContext) -> Operator:
    operator: Operator | None = getattr(context.cluster, "promotions", None)
    if operator is None:
        raise ClusterError("this cluster cannot promote a replica")
    return operator


def _leaders(context: FaultContext, replicas: Sequence[str]) -> list[str]:
    roles = with_roles(context.cluster, replicas).roles
    return [replica for replica, role in roles.items() if role == (context.cluster.leader_role or LEADER)]


def _find_primary(context: FaultContext) -> str:
    """Return the leader, or else the only replica that another fault has stopped, or else the last one that took writes."""
    operator = _operator(context)
    replicas = operator.data_replicas
    found = _leaders(context, replicas) or [replica for replica in replicas if context.cluster.state(replica) != "up"]
    # A primary that is cut off from its synchronous standbys refuses writes.
    found = found or [replica for replica in operator.last_primary() if replica in replicas]
    if len(found) != 1:
        raise ClusterError("no single replica was the primary, by its `leader_role` or by the writes that it took")
    return found[0]


def _require_running(context: FaultContext, standbys: Sequence[str]) -> None:
    for standby in standbys:
        if (state := context.cluster.state(standby)) != "up":
            raise ClusterError(f"nothing was promoted, because the standby {standby} was {state}")


def _progress(context: FaultContext, standbys: Sequence[str]) -> Mapping[str, int]:
    """Return numbers that are higher for the standbys with newer writes. Empty if nothing shows that."""
    operator = _operator(context)
    return operator.progress(standbys) or operator.received_writes(standbys)


def _choose_standby(context: FaultContext, standbys: Sequence[str], is_calm: bool) -> str:
    """Return the standby that an operator would promote. Raises `ClusterError` if any choice might lose writes needlessly.

    `is_calm` says that all standbys have had the time to catch up, so that they need not be compared.
    """
    _require_running(context, standbys)
    candidates = list(filter(_operator(context).can_promote, standbys))
    if len(standbys) == 1:
        return candidates[0]
    progress = Counter(_progress(context, standbys))
    if not progress and not is_calm:
        raise ClusterError(_NOT_COMPARABLE)
    best, newest = (max(replicas, key=progress.__getitem__) for replicas in (candidates, standbys))
    if progress[best] < progress[newest]:
        raise ClusterError(f"{best} was not promoted, because {newest} had newer writes: give that a `promote` command")
    return best


def _is_disturbed(context: FaultContext, primary: str, standbys: Sequence[str]) -> bool:
    return any(context.links.claims_on(Link(primary, standby)) for standby in standbys)


def _wait_for_standbys(context: FaultContext, primary: str, standbys: Sequence[str]) -> None:
    operator = _operator(context)
    timing.sleep(_REPLAY_SECONDS)

    def lag() -> int | None:
        progress = operator.progress([primary, *standbys])
        return None if progress is None else progress.pop(primary) - max(progress.values())

    # Without reads, only the time suggests that a standby has caught up, unless a fault has affected its link.
    is_disturbed = _is_disturbed(context, primary, standbys)
    if not timing.wait_until(lambda: lag() == 0, _CATCH_UP_SECONDS, _POLL_SECONDS) and (lag() or is_disturbed):
        raise ClusterError(f"the switchover was called off, because no standby caught up with {primary}")


def _promote(context: FaultContext, standby: str, old_primary: str, is_running: bool) -> Evidence:
    """Run the command, and wait for its effect. Raises `ClusterError` if it has none."""
    cluster = cast(RestartableCluster, context.cluster)
    operator = _operator(context)
    result = operator.promote(standby, old_primary)
    operator.blocks_clients = False
    if result.is_interrupted:
        raise ClusterError(f"`promote` for {standby} {result}")
    seconds = cluster.ready_seconds if result.exit_code == 0 else _REPLAY_SECONDS
    if not timing.wait_until(lambda: _leaders(context, [standby]), seconds, _POLL_SECONDS):
        failure, advice = "did not take over", "correct the command"
        if not cluster.leader_role and result.exit_code == 0:
            failure = "acknowledged no write"
            advice = (
                f"if it waits for a synchronous standby, add `leader_role` and a `role` operation. Otherwise {advice}"
            )
        raise ClusterError(
            f"{standby} {failure} within {seconds:g} s after `promote` {result}: {advice}. If the command promotes another "
            "replica, write it as `promote: {REPLICA: COMMAND}`"
        )
    operator.confirm(standby)
    sign = f"reports the role {cluster.leader_role}" if cluster.leader_role else "acknowledges writes"
    measurement = {PROMOTED: standby, LEFT_RUNNING: is_running, **result.as_json()}
    state = "was left running" if is_running else "is down"
    return Evidence(True, f"{old_primary} {state}, and {standby} {sign}", [measurement])

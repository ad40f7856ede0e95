"""Faults that change the membership of a cluster: `join`, `leave` and `replace`.

A spare replica, or a replica that has left, keeps running but does not count toward majorities::

    members  n1 n2 n3          join: n4 becomes a member                 when healed, it leaves
    spare    n4 n5             leave: n2 stops being a member            when healed, it joins again
                               replace: n2 leaves and loses its disk     when healed, it joins as a new member

With `replace: {by: spare}`, n4 joins after n2 has left, and the two swap back when the fault is healed.

The cluster must agree to each change, which takes time and requires a majority. So `join`, `leave` and `replace` retry
a change until it is confirmed, for at most ten seconds. `leave` and `replace` choose a member as their target only if a
majority of the other members is up.
"""

from __future__ import annotations

import random
import re
from collections.abc import Generator, Iterator, Sequence
from typing import ClassVar, Literal

from pydantic import Field

from rashomon.faults.claims import ReplicaClaim
from rashomon.faults.cluster import Cluster, ClusterError, MemberChange
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Fault, Injection, RunContext
from rashomon.faults.parallel import in_parallel
from rashomon.faults.targets import TargetOptions, candidates_of, reported_members, target_problem, with_roles
from rashomon.faults.traits import FaultTraits

CHANGE_SECONDS = 10.0
"""The time limit for getting a membership change confirmed, including retries."""
CATCH_UP_SECONDS = 3.0
"""How long a replica that has joined may take to report that it is a member."""
_POLL_SECONDS = 0.05
_GROUP_TARGETS = ("minority", "majority", "all")


class JoinOptions(TargetOptions):
    target: str = Field(
        default="one",
        description="the replica that joins: `one` (a random non-member), a replica's name, or the name of a group "
        "in the campaign's `replicas`, such as `spare`",
    )


class LeaveOptions(TargetOptions):
    target: str = Field(
        default="one",
        description="the member that leaves: `one` (a random member), `leader`, `follower`, a replica's name, "
        "or the name of a group in the campaign's `replicas`, such as `server`",
    )


_FIXED_MEMBERS = "the members of {} can't change"
"""A saved search has only the text of the reason why it has skipped a pattern, so this wording is a file format."""


def without_requirements(reason: str) -> str:
    """Shorten the reason why a membership fault is unsupported, for a user who has not asked for that fault."""
    stored = re.match(rf"\w+: ({_FIXED_MEMBERS.format('.*')}): ", reason)
    return stored[1] if stored else reason


class MembershipFault(Fault):
    """The base class of membership faults. Each injection reserves its target replica, so that no other membership
    fault chooses the same replica.
    """

    options: TargetOptions
    leaves: ClassVar[bool]
    """True if injecting the fault makes the replica leave the cluster, and False if it makes the replica join."""

    def unsupported_reason(self, run: RunContext) -> str | None:
        if not run.changes_members:
            advice = "use a system that supports membership changes (see `rashomon list systems`)"
            if run.membership_requirements:
                advice = f"that needs {run.membership_requirements}"
            return f"{self.name}: {_FIXED_MEMBERS.format(run.system)}: {advice}"
        if self.options.target in _GROUP_TARGETS:
            return (
                f"{self.name}: this fault changes one replica at a time, so target {self.options.target!r} is not "
                "allowed: use 'one'"
            )
        if self.leaves and len(run.members) < 2:
            return f"{self.name}: the only member can't leave, since no majority would be left: use 3 replicas or more"
        return target_problem(self.options.target, run)

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        members = context.cluster.members()
        target = self._choose(context, number, members, random)
        changes = [context.cluster.change_members("leave" if self.leaves else "join", target, CHANGE_SECONDS)]
        chosen = with_roles(context.cluster, [target])
        return Injection(
            self.name,
            number,
            (target,),
            f"{target}, members were {' '.join(members)}",
            roles=chosen.roles,
            details={"before": list(members), "changes": changes},
        )

    def _choose(self, context: FaultContext, number: int, members: Sequence[str], rng: random.Random) -> str:
        """Choose the replica that joins or leaves, and reserve it. Raises `ClusterError` if no replica qualifies."""
        cluster = context.cluster
        target = self.options.target
        candidates = candidates_of(target, cluster, members if self.leaves else _not_in(members, cluster.replicas))
        if not candidates:
            raise ClusterError(f"no replica matches target {target!r}: the members are {' '.join(members)}")
        candidates = rng.sample(candidates, len(candidates))
        if self.leaves:
            problems = {replica: _problem_of_leaving(context, replica, members) for replica in candidates}
            candidates = [replica for replica in candidates if problems[replica] is None]
            if not candidates:
                raise ClusterError(next(problem for problem in problems.values() if problem))
        return context.membership.reserve(number, candidates)

    def finish_injecting(self, context: FaultContext, injection: Injection) -> Iterator[float]:
        yield from _wait_for(injection.details["changes"][-1])

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        return self._compare(context, injection, injection.details["changes"], injection.details["before"])

    def heal(self, context: FaultContext, injection: Injection) -> None:
        """Do nothing, except release the reservation of an injection that has no targets.

        The cluster may not have confirmed the membership change yet, so `finish_healing` waits for the change and then
        undoes it.
        """
        if not injection.targets:
            context.membership.release(injection.number)

    def finish_healing(self, context: FaultContext, injection: Injection) -> Iterator[float]:
        """Undo the membership changes in their original order, so that a removed replica is back before its substitute
        leaves.
        """
        changes = injection.details["healing"] = []
        try:
            for change in injection.details["changes"]:
                yield from _wait_for(change)
                yield from _change(context, changes, "leave" if change.f == "join" else "join", change.replica)
        finally:
            context.membership.release(injection.number)

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        before = injection.details.get("after", injection.details["before"])
        return self._compare(context, injection, injection.details["healing"], before)

    def _compare(
        self, context: FaultContext, injection: Injection, changes: Sequence[MemberChange], before: Sequence[str]
    ) -> Evidence:
        """Check that the membership that the replicas report reflects the given changes."""
        unconfirmed = next((change for change in changes if change.outcome != "confirmed"), None)
        if unconfirmed is not None:
            reason = unconfirmed.reason or "no replica responded"
            return Evidence(None, f"not measured: it was not confirmed that {unconfirmed}: {reason}")
        now = context.cluster.members()
        if reported_members(context.cluster) is None:
            return Evidence(None, "not measured: no replica reports the cluster's members")
        injection.details["after"] = now
        as_expected = all((change.replica in now) == (change.f == "join") for change in changes)
        measurement = {"before": list(before), "now": list(now), "as_expected": as_expected}
        return Evidence(as_expected, f"the members were {' '.join(before)}, and are now {' '.join(now)}", [measurement])


class Join(MembershipFault):
    """Adds a replica to the cluster (a membership change, or reconfiguration), and removes it when the fault is healed.

    The system must support membership changes, and the campaign needs spare replicas, as in
    `replicas: {server: 3, spare: 2}`. The fault is verified by asking the replicas for the current members.
    """

    name = "join"
    summary = "adds a spare replica to the cluster's members, and removes it when the fault is healed"
    leaves = False
    Options = JoinOptions
    traits = FaultTraits(category="membership", hits_triggering_replica=False)

    def unsupported_reason(self, run: RunContext) -> str | None:
        if run.changes_members and len(run.members) == len(run.replicas):
            if run.is_running:
                return (
                    f"{self.name}: this cluster was started without spare replicas: use the fault `leave`, and heal it"
                )
            return (
                f"{self.name}: all {len(run.replicas)} replicas are members from the start: add spare replicas, "
                "as in `replicas: {server: 3, spare: 2}`"
            )
        return super().unsupported_reason(run)


class Leave(MembershipFault):
    """Removes a member from the cluster, and adds it back when the fault is healed.

    The removed replica keeps running. A member is only removed if a majority of the remaining members is up. The fault
    is verified by asking the replicas for the current members.
    """

    name = "leave"
    summary = "removes a member from the cluster without stopping it, and adds it back when the fault is healed"
    leaves = True
    Options = LeaveOptions
    traits = FaultTraits(category="membership", option_values={"target": ("one", "one", "leader", "follower")})


class ReplaceOptions(LeaveOptions):
    by: Literal["itself", "spare"] = Field(
        default="itself",
        description="the replacement for the removed member: `spare` (a spare replica joins immediately) or "
        "`itself` (no replica joins until the member returns, when the fault is healed)",
    )


class Replace(MembershipFault):
    """Replaces a member like a broken machine: the member is removed, and its disk is erased.

    The replica has forgotten all its promises, so it must leave the cluster before it may return. When the fault is
    healed, it joins as a new member and catches up.
    """

    name = "replace"
    summary = (
        "removes a member and erases its disk; a spare can stand in until the erased replica rejoins as a new member"
    )
    leaves = True
    Options = ReplaceOptions
    options: ReplaceOptions
    traits = FaultTraits(category="membership", option_values={**Leave.traits.option_values, "by": ("itself", "spare")})

    def unsupported_reason(self, run: RunContext) -> str | None:
        if self.options.by == "spare" and run.changes_members and len(run.members) == len(run.replicas):
            if run.is_running:
                return f"{self.name}: this cluster was started without spare replicas: leave out the option `by`"
            return f"{self.name}: there is no spare replica: use `by: itself`, or `replicas: {{server: 3, spare: 1}}`"
        return super().unsupported_reason(run)

    def finish_injecting(self, context: FaultContext, injection: Injection) -> Iterator[float]:
        (target,), number, changes = injection.targets, injection.number, injection.details["changes"]
        yield from _wait_for(changes[0])
        if changes[0].outcome != "confirmed":
            return  # erasing the disk of a replica that is still a member could break its promises
        # Claim the replica first, so that healing another fault does not restart it during the wipe.
        context.replicas.claim(number, {target: ReplicaClaim.MAY_CRASH})
        context.cluster.wipe(target)
        context.replicas.claim(number, {target: ReplicaClaim.DOWN})
        if self.options.by == "spare":
            others = _not_in(
                context.cluster.members(), [replica for replica in context.cluster.replicas if replica != target]
            )
            substitute = context.membership.reserve(number, others)
            yield from _change(context, changes, "join", substitute)

    def heal(self, context: FaultContext, injection: Injection) -> None:
        super().heal(context, injection)
        context.replicas.release(injection.number)


def rejoin(context: FaultContext, number: int, replicas: Sequence[str]) -> Iterator[float]:
    """Make each of `replicas` that is a member leave the cluster and join again, after its data was erased.

    A replica without its data has forgotten its promises, so it must not continue as the same member. Both membership
    changes need a majority. If a replica cannot leave, the remaining replicas are skipped.
    """
    for replica in replicas:
        changes: list[MemberChange] = []
        if replica not in context.cluster.members():
            continue
        try:
            context.membership.reserve(number, [replica])
        except ClusterError:  # another fault is already making this replica leave or join
            continue
        yield from _change(context, changes, "leave", replica)
        if changes[0].outcome != "confirmed":
            break
        yield from _change(context, changes, "join", replica)
    context.membership.release(number)


def restore_members(cluster: Cluster, expected: Sequence[str]) -> Iterator[float]:
    """Make `expected` the members again, once all faults are healed. Raises `ClusterError` if a change is not confirmed.

    Healing a fault cannot undo its membership change while another fault prevents a majority or holds the target.
    """
    members = cluster.members()
    steps: list[tuple[Literal["join", "leave"], str]] = [("join", replica) for replica in _not_in(members, expected)]
    for replica in members:
        if replica not in expected:
            steps.append(("leave", replica))
        elif (yield from _has_forgotten_membership(cluster, replica)):
            steps += [("leave", replica), ("join", replica)]
    for f, replica in steps:
        change = cluster.change_members(f, replica, CHANGE_SECONDS)
        yield from _wait_for(change)
        if change.outcome != "confirmed":
            raise ClusterError(f"it was not confirmed that {change} ({change.reason or 'no replica responded'})")


def _has_forgotten_membership(cluster: Cluster, member: str) -> Generator[float, None, bool]:
    """Return whether a member reports that it is not a member, as after a wipe. A new member gets time to catch up."""
    for _ in range(round(CATCH_UP_SECONDS / _POLL_SECONDS)):
        status = cluster.status(member) if cluster.state(member) == "up" else None
        if member in (status or {}).get("members", [member]):
            return False
        yield _POLL_SECONDS
    return True


def _not_in(members: Sequence[str], replicas: Sequence[str]) -> list[str]:
    return [replica for replica in replicas if replica not in members]


def _problem_of_leaving(context: FaultContext, replica: str, members: Sequence[str]) -> str | None:
    """Return an error message if no majority of the other members is up, and None if the replica can safely leave."""
    others = [member for member in members if member != replica]
    if 2 * in_parallel(context.cluster.state, others).count("up") > len(others):
        return None
    return f"{replica} can't leave: no majority of the other members ({' '.join(others) or 'none'}) is up"


def _change(
    context: FaultContext, changes: list[MemberChange], f: Literal["join", "leave"], replica: str
) -> Iterator[float]:
    changes.append(context.cluster.change_members(f, replica, CHANGE_SECONDS))
    yield from _wait_for(changes[-1])


def _wait_for(change: MemberChange) -> Iterator[float]:
    while change.outcome is None:
        yield _POLL_SECONDS

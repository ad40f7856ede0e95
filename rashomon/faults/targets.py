"""Resolves a fault's `target` option to the replicas that the fault affects. A target has one of these forms:

    n3                     a replica's name
    minority               a keyword from `TARGETS`
    cache, group 2         a part of the cluster, as named in the campaign: one random replica of that part
    owner                  a role in the system: one random replica that currently has the role
    all of broker          every replica of a part
    leader of group 2      a keyword or role, restricted to one part
    db, service primary    a service of a Compose project: one random instance; `all of db` selects every instance

For roles such as `leader`, the replicas are asked for their status when the fault is injected. If the membership can
change, they are also asked for the members, because every keyword except `all` selects only members. All other choices
depend only on the seed, except that a random choice passes over replicas that the fault cannot affect. A router is selected
only by `all`, by its name and by its kind.
"""

from __future__ import annotations

import copy
import difflib
import random
import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from pydantic import Field

from rashomon.faults.cluster import CLIENT, SPARE, Cluster, term_sort_key
from rashomon.faults.fault import FaultOptions, RunContext
from rashomon.faults.parallel import results_by_item
from rashomon.faults.services import NO_SERVICES, SERVICE_PREFIX, ServiceMap, services_of, targets_of
from rashomon.faults.traits import OptionsByName

TARGETS = {
    "one": "one replica, chosen at random among those that the fault can affect",
    "minority": "the largest minority of the replicas, such as 2 of 5, or of each named group in the campaign's `replicas`",
    "majority": "the smallest majority of the replicas, such as 3 of 5, or of each named group in the campaign's `replicas`",
    "all": "every replica",
    "leader": "the replica that reports being the leader; if several do, the replica with the highest term, with "
    "ties broken at random. Without a `leader_role`, the only replica that acknowledges writes, or else any replica",
    "primary": "the same as `leader`; the system's own name for that role, such as `head`, also works",
    "follower": "one random replica that reports a role other than leader",
}

TARGET_DESCRIPTION = (
    "the replicas that the fault affects: `one` (chosen at random), `minority`, `majority`, `all`, `leader` or "
    "`primary`, `follower`, a replica's name such as `n2`, a role that the system reports, a Compose service, or "
    "the name of a group or kind in the campaign's `replicas`, such as `spare`"
)

_KEYWORDS_WITHOUT_ROLE = ("one", "minority", "majority", "all")
_INSTEAD = "instead of"
_OPTIONS_WITH_TARGETS = ("target", "from", "to", "sides")

Status = dict[str, Any]

LEADER = "leader"
FOLLOWER = "follower"
ROUTER = "router"
AUXILIARY = "auxiliary"
"""The key that marks the status of a router, or of a replica that only coordinates. It is neither leader nor follower."""


class TargetOptions(FaultOptions):
    """The base class of the options of faults that have a target."""

    target: str = Field(default="one", description=TARGET_DESCRIPTION)


@dataclass(frozen=True)
class ChosenTargets:
    """The replicas that were chosen as a fault's targets."""

    replicas: tuple[str, ...]
    """The chosen replicas, in the cluster's order."""
    roles: dict[str, str]
    """Maps each chosen replica to its role. Replicas that did not report a role are omitted."""
    note: str = ""
    """An optional remark about how the targets were chosen, such as that no replica was the leader."""

    @property
    def description(self) -> str:
        """The chosen replicas and any remark, such as `n2 n3` or `n1 (no leader found, so any replica)`."""
        return " ".join(self.replicas) + (f" ({self.note})" if self.note else "")


def did_you_mean(name: str, known: Iterable[str]) -> str | None:
    """Return a hint such as `did you mean 'leader'?` if a known name is similar to `name`, and None otherwise."""
    similar = difflib.get_close_matches(name, list(known), n=1, cutoff=0.5)
    return f"did you mean {similar[0]!r}?" if similar else None


def part_problem(part: object) -> str | None:
    """Return an error message if `part` is not a valid name for a part of the cluster, and None otherwise.

    The name of a part is also a fault target, so it must not clash with a target keyword or a replica's name.
    """
    if not isinstance(part, str) or not re.fullmatch(r"[a-z][a-z0-9-]*( [a-z0-9-]+)*", part) or len(part) > 40:
        return f"{part!r} can't name a group of replicas: use lowercase letters and digits, as in `server` or `group 2`"
    if part in TARGETS or re.fullmatch(r"n\d+", part):
        return f"{part!r} can't name a group of replicas: the name is reserved as a fault target"
    return None


def replace_targets(options: OptionsByName, replacement: Callable[[str], str]) -> dict[str, Any]:
    """Return a copy of a fault's options in which every target is replaced, including those in `from`, `to` and `sides`."""

    def replaced(value: Any) -> Any:
        if isinstance(value, list):
            return [replaced(item) for item in value]
        return replacement(value) if isinstance(value, str) and value not in ("", CLIENT) else value

    return {name: replaced(value) if name in _OPTIONS_WITH_TARGETS else value for name, value in options.items()}


def targets_in(options: OptionsByName) -> list[str]:
    """Return every target that a fault's options name."""
    targets = []

    def collect(target: str) -> str:
        targets.append(target)
        return target

    replace_targets(options, collect)
    return targets


def _is_name(target: str, run: RunContext) -> bool:
    return target in run.replicas or target in run.parts.values() or bool(run.services.resolve(target))


def unknown_target_problem(target: str, run: RunContext) -> str | None:
    """Return an error message if the target names nothing in this run, and None otherwise."""
    replicas = run.replicas
    parts = set(run.parts.values())
    services = run.services
    word, part = _split(target)
    words = known_keywords(run.leader_role, *(run.roles or ()))  # a user's protocol may have set the roles to None
    if _is_name(target, run) or (word in words and (not part or part in parts or services.resolve(part))):
        return None
    if reason := services.unavailable.get((part or target).removeprefix(SERVICE_PREFIX)):
        return f"target {target!r}: {reason}"
    names = replicas[0] if len(replicas) == 1 else f"{replicas[0]} to {replicas[-1]}"
    known = f"use one of {', '.join([*words, *sorted(parts)])} or the name of a replica"
    hint = did_you_mean(target, [*words, *parts, *replicas, *services.targets]) or known
    if services.instances:
        names += f"; the services are {', '.join(services.targets)}"
    return f"unknown target {target!r} (the replicas are {names}): {hint}"


def target_problem(target: str, run: RunContext) -> str | None:
    """Return None if the target is valid in this run. Otherwise return a sentence that says why not, and what to use
    instead.
    """
    if _is_name(target, run):
        return None
    if problem := unknown_target_problem(target, run):
        return problem
    replicas = run.replicas
    services = run.services
    word, part = _split(target)
    roles = run.roles or ()
    instances = services.resolve(part or "")
    members = instances or [replica for replica in run.members if part in (None, run.parts.get(replica))]
    if word == "minority" and all(len(group) < 3 for group in _by_part(members, run.parts).values()):
        return (
            f"target 'minority': with {len(members)} replicas, any failure leaves no majority: use 'one', or 3 "
            "replicas or more"
        )
    if word == "follower" and len(members) < 2:
        return "target 'follower': a single replica has no followers: use 'one', or 2 replicas or more"
    observes_roles = run.may_observe_roles and not run.cluster_kind.is_simulated and not run.is_running
    has_roles = run.leader_role is not None or (observes_roles and target not in services.reserved)
    if word not in (*_KEYWORDS_WITHOUT_ROLE, *roles) and not has_roles:
        advice = (
            f"`{SERVICE_PREFIX}{target}` for the service"
            if target in services.reserved
            else "'one' or a replica's name"
        )
        return f"target {target!r}: {run.system} has no leader: use {advice}"
    if word not in _KEYWORDS_WITHOUT_ROLE and instances and instances[0] not in replicas:
        return f"target {target!r}: only replicas report their role: use {part!r}, or add it to `replicas`"
    return None


def named_containers(target: str, services: ServiceMap) -> tuple[str, ...]:
    """Return the containers of the service that a target such as `db` or `all of api` names. Empty for other targets."""
    return services.resolve(target) or services.resolve(_split(target)[1] or "")


def is_single_target(target: str) -> bool:
    """Return whether a target always selects one replica, as opposed to a group such as `majority`."""
    return _split(target)[0] not in ("minority", "majority", "all")


def known_keywords(*roles: str | None) -> tuple[str, ...]:
    """Return the target keywords in `TARGETS`, followed by the system's own role names."""
    return tuple(dict.fromkeys([*TARGETS, *filter(None, roles)]))


def names_role(target: str, replicas: Iterable[str], parts: Iterable[str], services: ServiceMap = NO_SERVICES) -> bool:
    """Return whether a target refers to a role, such as `leader`, `leader of group 2` or one of the system's own roles.

    Resolving a role requires the statuses that the replicas report. Any other target is a replica's name or is resolved
    at random.
    """
    is_name = target in (*replicas, *parts) or services.resolve(target)
    return not is_name and _split(target)[0] not in _KEYWORDS_WITHOUT_ROLE


def _split(target: str) -> tuple[str, str | None]:
    """Split a target such as `leader of group 2` into its keyword and its part. The part is None if the target has none."""
    word, _, part = target.partition(" of ")
    return word, part or None


def _by_part(replicas: Iterable[str], parts: Mapping[str, str]) -> dict[str, list[str]]:
    """Group the members by their part of the cluster. Spares that have joined are added to the first group."""
    groups: dict[str, list[str]] = {}
    for replica in sorted(replicas, key=lambda replica: parts.get(replica) == SPARE):
        part = parts.get(replica, "")
        groups.setdefault(next(iter(groups), "") if part == SPARE else part, []).append(replica)
    return groups


def choose_targets(
    target: str, cluster: Cluster, rng: random.Random, avoided: Collection[str] = (), taken: Collection[str] = ()
) -> ChosenTargets:
    """Resolve a target to the replicas that it currently refers to.

    If no replica has the requested role, a random replica is chosen instead, and the result's `note` says so. A random
    choice passes over replicas whose state is in `avoided`, such as `down`, unless too few others are left. A keyword or
    a role passes over the replicas in `taken` in the same way.
    """
    if target in cluster.replicas:
        return with_roles(cluster, [target])
    services = services_of(cluster)
    if instances := services.resolve(target):
        chosen = _sample(cluster, [(instances, 1)], rng, avoided)
        is_numbered = chosen.replicas[0] in cluster.replicas and not chosen.note
        return replace(chosen, note=target.removeprefix(SERVICE_PREFIX)) if is_numbered else chosen
    parts = {replica: cluster.part(replica) for replica in cluster.replicas}
    if target in parts.values():
        return _sample(cluster, [([replica for replica in parts if parts[replica] == target], 1)], rng, avoided)
    word, part = _split(target)
    fenced = getattr(cluster, "fenced", ())  # old primaries that stay down
    members = (
        tuple(replica for replica in cluster.replicas if replica not in fenced) if word == "all" else cluster.members()
    )
    if word != "all" and part is None:
        members = without_routers(cluster, members)
    if part is not None and (instances := services.resolve(part)):
        members = instances
    elif part is not None:
        of_part = [replica for replica in cluster.replicas if parts[replica] == part]
        members = tuple(replica for replica in of_part if replica in members) or tuple(of_part)
    if word not in _KEYWORDS_WITHOUT_ROLE:
        return _choose_by_role(word, cluster, members, rng, avoided, taken)
    if word in ("one", "all"):
        return _sample(cluster, [(members, 1 if word == "one" else len(members))], rng, avoided, taken)
    groups = [
        (group, (len(group) - 1) // 2 if word == "minority" else len(group) // 2 + 1)
        for group in _by_part(members, parts).values()
    ]
    chosen = _sample(cluster, groups, rng, avoided, taken)
    if not chosen.replicas:
        return replace(chosen, note=f"the members {' '.join(members)} are too few to have a minority")
    return chosen


def without_routers(cluster: Cluster, replicas: Iterable[str]) -> tuple[str, ...]:
    routers = getattr(cluster, "routers", ())
    return tuple(replica for replica in replicas if replica not in routers)


def _sample(
    cluster: Cluster,
    groups: Iterable[tuple[Sequence[str], int]],
    rng: random.Random,
    avoided: Collection[str],
    taken: Collection[str] = (),
) -> ChosenTargets:
    """Choose the given number of replicas from each group, and replace those whose state is in `avoided`."""
    chosen, replaced = [], []
    for group, count in groups:
        free = [replica for replica in group if replica not in taken]
        sample = rng.sample(free if len(free) >= count else group, count)
        others = [replica for replica in group if replica not in sample]
        for replica in sample:
            if avoided and others and (state := cluster.state(replica)) in avoided:
                others = [other for other in others if cluster.state(other) not in avoided]
                if others:
                    replaced.append(f"{replica}, which was {state}")
                    # A copy of the generator keeps the fault's later random choices independent of the replicas' states.
                    replica = others.pop(copy.copy(rng).randrange(len(others)))
            chosen.append(replica)
    return replace(with_roles(cluster, chosen), note=f"{_INSTEAD} {', and '.join(replaced)}" if replaced else "")


def has_replaced_target(description: str) -> bool:
    """Return whether the description of an injection says that a random target was replaced because of its state."""
    return f"({_INSTEAD} " in description


def candidates_of(target: str, cluster: Cluster, replicas: Sequence[str]) -> list[str]:
    """Return the subset of `replicas` that a single-replica target, such as `one` or `leader`, could currently refer to."""
    if instances := services_of(cluster).resolve(target):
        return [replica for replica in replicas if replica in instances]
    word, part = _split(target)
    if part and not services_of(cluster).resolve(part):
        return candidates_of(word, cluster, [replica for replica in replicas if cluster.part(replica) == part])
    if names_role(target, cluster.replicas, map(cluster.part, replicas)):
        roles = _roles(_statuses(cluster, replicas))
        return [replica for replica in replicas if _has_role(roles.get(replica), word, cluster)]
    if target == "one":
        return list(without_routers(cluster, replicas))
    return [replica for replica in replicas if target in (replica, cluster.part(replica))]


def _has_role(role: str | None, word: str, cluster: Cluster) -> bool:
    """Return whether the target keyword `word` matches a replica with this role. `role` is None if the replica reports
    no role.
    """
    if word == "follower":
        return role not in (None, _leader_role(cluster))
    return role is not None and role == (_leader_role(cluster) if word in ("leader", "primary") else word)


def _leader_role(cluster: Cluster) -> str:
    return cluster.leader_role or LEADER


def reported_members(cluster: Cluster) -> tuple[str, ...] | None:
    """Return the members that the replicas currently report, or None if no replica reports any members."""
    members = latest_members(_statuses(cluster, cluster.replicas).values(), cluster.leader_role)
    return None if members is None else tuple(replica for replica in cluster.replicas if replica in members)


def latest_members(statuses: Iterable[Status], leader_role: str | None) -> list[str] | None:
    """Return the members according to the leader with the highest term, or else the replica with the highest commit
    index.

    Statuses that list no members are ignored. Returns None if no status lists any.
    """

    def rank(status: Status) -> tuple[bool, tuple[int, ...]]:
        if status.get("role") == leader_role is not None:
            return True, term_sort_key(status.get("term"))
        return False, (int(status.get("commit_index") or 0),)

    reporting = [status for status in statuses if status.get("members")]
    return max(reporting, key=rank)["members"] if reporting else None


def with_roles(cluster: Cluster, replicas: Sequence[str]) -> ChosenTargets:
    """Return these replicas as `ChosenTargets`, with the roles that they currently report."""
    chosen = tuple(replica for replica in targets_of(cluster) if replica in replicas)
    return ChosenTargets(chosen, _roles(_statuses(cluster, chosen)))


def _statuses(cluster: Cluster, replicas: Sequence[str]) -> dict[str, Status]:
    """Return the status of each replica that is up and responds, or whose role the clients have observed."""
    observed: Mapping[str, Status] = getattr(cluster, "observed_statuses", dict)()

    def status(replica: str) -> Status | None:
        # Skip paused replicas, because waiting for their response would delay the fault by a second.
        if cluster.state(replica) != "up":
            return None
        if replica in observed and cluster.leader_role is None:
            return observed[replica]
        reported = cluster.status(replica)
        return {**(reported or {}), AUXILIARY: True} if AUXILIARY in observed.get(replica, ()) else reported

    return {
        replica: response for replica, response in results_by_item(status, replicas).items() if response is not None
    }


def _choose_by_role(
    target: str,
    cluster: Cluster,
    members: Sequence[str],
    rng: random.Random,
    avoided: Collection[str],
    taken: Collection[str],
) -> ChosenTargets:
    statuses = _statuses(cluster, cluster.replicas)
    roles = _roles(statuses)
    # Always shuffle exactly once, so that later random choices do not depend on the replicas' responses.
    order = [replica for replica in rng.sample(cluster.replicas, len(cluster.replicas)) if replica in members]
    order = [replica for replica in order if AUXILIARY not in statuses.get(replica, ())] or order
    if avoided:
        order.sort(key=lambda replica: replica not in statuses and cluster.state(replica) in avoided)
    order.sort(key=lambda replica: replica in taken)
    others = [replica for replica in order if roles.get(replica) != _leader_role(cluster)]
    candidates = [replica for replica in order if _has_role(roles.get(replica), target, cluster)]
    if not roles and cluster.leader_role is None:
        chosen, note = order[0], "no single replica acknowledged the writes, so any replica"
    elif not candidates and target == "follower" and others:
        chosen = others[0]
        note = "no follower responded, so a replica that does not claim to be the leader was chosen"
    elif not candidates:
        reason = f"no {target} found" if roles else "no replica reported its role"
        chosen, note = order[0], f"{reason}, so any replica"
    elif candidates[0] in others:
        chosen, note = candidates[0], ""
    else:
        terms = {replica: statuses[replica].get("term") for replica in cluster.replicas if replica in candidates}
        chosen = max(candidates, key=lambda replica: term_sort_key(terms[replica]))
        if len(candidates) == 1:
            note = ""
        elif None in terms.values():  # a system may have a leader for each part of its keys
            note = f"one of {len(terms)} replicas that claimed to be the leader: {', '.join(terms)}"
        else:
            listed = ", ".join(f"{replica} (term {term})" for replica, term in terms.items())
            note = f"{len(terms)} replicas said they were the {target}: {listed}"
    return ChosenTargets((chosen,), {chosen: roles[chosen]} if chosen in roles else {}, note)


def _roles(statuses: dict[str, Status]) -> dict[str, str]:
    return {replica: str(status["role"]) for replica, status in statuses.items() if status.get("role")}

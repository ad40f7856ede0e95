"""The fault `partition`, which cuts links so that replicas cannot reach each other. `Partition` describes the shapes."""

from __future__ import annotations

import random
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import permutations, product, starmap
from typing import Annotated, Any, Literal, NamedTuple, Self

from pydantic import Field, model_validator

from rashomon.faults.cluster import CLIENT, Cluster, ClusterError, Condition, Link, Mode, Streams
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Fault, FaultOptions, Injection, RunContext
from rashomon.faults.link_ends import (
    NO_CONNECTIONS,
    ONLY_CLIENT_LINKS,
    LinkEnds,
    affected_streams,
    data_streams,
    ends_problem,
    links_between_ends,
    stream_details,
)
from rashomon.faults.links import links_of, missing_links, one_replica_advice
from rashomon.faults.probing import (
    ExpectedPing,
    expect_failure,
    expect_lost_response,
    expect_ok,
    measure_healed_links,
    measure_links,
)
from rashomon.faults.services import ServiceMap, every_link, services_of, targets_of
from rashomon.faults.targets import (
    TARGET_DESCRIPTION,
    choose_targets,
    named_containers,
    target_problem,
    with_roles,
    without_routers,
)
from rashomon.faults.traits import FaultTraits, MinorityState, OptionsByName, TargetIsolation

Groups = Sequence[Sequence[str]]

_MIN_REPLICAS = {"bridge": 3, "ring": 3, "clients": 1}
SHAPES_WITH_TARGET = ("isolate", "one-way", "partial", "clients")
_DIRECTIONS = ("outgoing", "incoming")
_SHAPES_WITH_SIDES = ("halves", "random-halves", "minority-third", "isolate", "sides")
_SHAPES_FOR_SERVICES = ("isolate", "one-way", "clients")

Shape = Literal[
    "halves", "random-halves", "minority-third", "isolate", "bridge", "ring", "one-way", "partial", "clients", "sides"
]

Sides = Sequence[Sequence[str]]


def links_between(groups: Groups) -> set[Link]:
    """Return the links between replicas of different groups, in both directions."""
    return {Link(*ends) for pair in permutations(groups, 2) for ends in product(*pair)}


def _links_among(replicas: Iterable[str]) -> set[Link]:
    return set(starmap(Link, permutations(replicas, 2)))


def split(replicas: Sequence[str]) -> tuple[list[str], list[str]]:
    """Split the replicas into two halves. If their number is odd, the second half is larger."""
    middle = len(replicas) // 2
    return list(replicas[:middle]), list(replicas[middle:])


def split_off_third(replicas: Sequence[str]) -> tuple[list[str], list[str]]:
    """Split off the largest group that is less than a third of the replicas, but at least one replica."""
    size = max(1, (len(replicas) - 1) // 3)
    return list(replicas[:size]), list(replicas[size:])


def split_around_bridge(order: Sequence[str]) -> tuple[list[str], list[str], list[str]]:
    """Split the replicas into the first side, the bridge and the second side. The bridge is the first replica in `order`."""
    first, second = split(order[1:])
    return first, [order[0]], second


def ring_neighbors(order: Sequence[str]) -> dict[str, set[str]]:
    """Map each replica to the replicas that it can reach in a ring partition, including itself. Each set is a different
    majority.

    This needs at least three replicas. Each replica reaches equally many neighbors on its left and right. If the size
    of a majority is even, that leaves each replica one short, so links across the ring are added. With an odd number of
    replicas, one replica gets two such links.
    """
    count = len(order)
    majority = count // 2 + 1
    reach = (majority - 1) // 2
    pairs = {(index, (index + step) % count) for index in range(count) for step in range(1, reach + 1)}
    if majority % 2 == 0:
        pairs |= _pairs_across(count)
    reached = {replica: {replica} for replica in order}
    for first, second in pairs:
        reached[order[first]].add(order[second])
        reached[order[second]].add(order[first])
    return reached


def _pairs_across(count: int) -> set[tuple[int, int]]:
    """Return pairs of opposite positions on a ring, so that every position is in a pair."""
    if count % 2 == 0:
        return {(index, index + count // 2) for index in range(count // 2)}
    # Stepping halfway around the ring visits every position once. Consecutive visits form pairs, and the last position
    # pairs with its predecessor.
    visited = [step * (count // 2) % count for step in range(count)]
    return {(visited[i], visited[i + 1]) for i in range(0, count - 1, 2)} | {(visited[-2], visited[-1])}


class Cut(NamedTuple):
    """The links that a partition cuts."""

    links: set[Link]
    targets: Sequence[str]
    """The replicas that are recorded as the partition's targets."""
    description: str
    """The partition's layout for reports, such as `n1 n4 | n2 n3 n5`."""
    note: str = ""
    """An optional remark about how the targets were chosen, such as that no leader was found."""


class PartitionIsolation(TargetIsolation):
    """Chooses `partition` options that cut off one replica, using the shapes `isolate`, `one-way` and `partial`.

    Only `isolate` is used if the option `clients` is set, because the other two have no side to put the clients on.
    """

    placement_options = ("target", "shape")

    def isolate(self, target: str) -> dict[str, Any]:
        return {"shape": "isolate", "target": target}

    def one_way(self, target: str) -> list[dict[str, Any]]:
        return [{"shape": "one-way", "target": target, "direction": direction} for direction in _DIRECTIONS]

    def uses_target(self, options: OptionsByName) -> bool:
        return options.get("shape", PartitionOptions().shape) in SHAPES_WITH_TARGET

    def depends_only_on_target(self, options: OptionsByName) -> bool:
        return self.uses_target(options) and options["shape"] != "partial"

    def for_long_isolation(
        self, target: str, options: OptionsByName, stated: Collection[str], rng: random.Random
    ) -> dict[str, Any]:
        shape = "isolate" if options.get("clients") else rng.choice(("isolate", "isolate", "one-way"))
        chosen = {"shape": shape, "target": target}
        if shape == "one-way" and "direction" not in stated:
            chosen["direction"] = rng.choice(_DIRECTIONS)
        return chosen

    def for_trigger(self, options: OptionsByName, rng: random.Random) -> dict[str, Any]:
        shape = rng.choice(("isolate", "isolate", "isolate", "one-way", "partial", "partial", "partial"))
        # Keep the campaign's value of `clients` instead of randomizing it. An isolated replica can return stale results
        # only while clients still reach it.
        return {"clients": options["clients"], "shape": "isolate" if options["clients"] else shape}

    def for_real_network(self, is_long: bool, rng: random.Random) -> dict[str, Any]:
        # After a long period of dropped packets, TCP backs off for about as long again, so the replica would not
        # reconnect before the run ends.
        return {"block": "refuse" if is_long else rng.choice(["drop", "refuse"])}

    def minority_states(self, fixed_options: OptionsByName) -> Sequence[MinorityState]:
        if "shape" not in fixed_options:
            return "isolated", "deaf", "mute"
        if fixed_options["shape"] == "one-way":
            return ("deaf",) if fixed_options.get("direction") == "incoming" else ("mute",)
        return ("isolated",) if fixed_options["shape"] in _SHAPES_WITH_SIDES else ()


class _ShapeOptions(FaultOptions):
    shape: Shape = Field(
        default="random-halves",
        description="the shape of the network partition: `halves` or `random-halves` (two sides whose sizes differ by at "
        "most one), `minority-third` (less than a third is cut off), `isolate` (the target is cut off), `bridge` (two "
        "halves joined by one replica), `ring` (overlapping majorities), `one-way` (asymmetric), `partial` (random links "
        "around the target), `clients` (clients cannot reach the target), or `sides` (see that option). If it is left out, "
        "`target` implies `isolate`, and `direction` implies `one-way`",
    )
    sides: list[Annotated[list[str], Field(min_length=1)]] = Field(
        default=[],
        description="the sides of the partition, such as `[[leader, n2]]`; each is a list of targets, and everything else "
        "forms the last side",
    )
    target: str = Field(
        default="one", description=f"for the shapes `isolate`, `one-way`, `partial` and `clients`, {TARGET_DESCRIPTION}"
    )
    direction: Literal["outgoing", "incoming"] = Field(
        default="outgoing",
        description="for the shape `one-way`, whether the target's `outgoing` or `incoming` links are cut",
    )
    block: Literal["drop", "refuse"] = Field(
        default="drop",
        description="how links are cut: `drop` silently discards data, so senders time out; `refuse` makes "
        "connections fail immediately",
    )
    clients: bool = Field(
        default=False,
        description="for the shapes `halves`, `random-halves`, `minority-third` and `isolate`, whether clients are also "
        "cut off from the smaller side (the first half if they are equal) or from the isolated replicas; with `sides`, "
        "whether they reach only the last side",
    )


class PartitionOptions(LinkEnds, _ShapeOptions):
    """The options that select the cut links: a shape, named sides, or the two ends of the links."""

    omitted_if_empty = (*LinkEnds.omitted_if_empty, "sides")

    @model_validator(mode="before")
    @classmethod
    def _sides_are_lists(cls, options: Any) -> Any:
        sides = options.get("sides", []) if isinstance(options, dict) else []
        if not isinstance(sides, list) or not all(isinstance(side, list) for side in sides):
            raise ValueError("`sides` is a list of lists, as in `sides: [[leader, n2]]`")
        return options

    @model_validator(mode="after")
    def _sides_stand_alone(self) -> Self:
        if self.shape == "sides" and not self.sides:
            raise ValueError("the shape `sides` needs the option `sides`, as in `sides: [[leader, n2]]`")
        if self.sides and (self.shape != "sides" or self.has_ends):
            raise ValueError("`sides` selects the links by itself: remove `shape`, `from` and `to`")
        return self


class Partition(Fault):
    """Partitions the network, so that some replicas cannot reach each other.

    Every shape except `clients` cuts links between replicas, in both directions unless stated otherwise. Clients still
    reach all replicas, so the two sides may give them conflicting results. `clients: true` puts the clients on one
    side.

    `halves` splits the replicas by number. Of five replicas, two are cut off:

        n1  n2  |  n3  n4  n5

    `random-halves` uses the same sizes, and chooses the replicas at random:

        n1  n4  |  n2  n3  n5

    `minority-third` cuts off the largest group that is less than a third of the replicas, but at least one replica.
    The group is chosen at random, and its replicas still reach each other:

        n2  n6  |  n1  n3  n4  n5  n7

    `isolate` cuts the target off from all other replicas. Several targets are also cut off from each other:

        n3  |  n1  n2  n4  n5

    `bridge` creates two halves that cannot reach each other, and one replica that reaches both. With five replicas,
    each replica reaches a majority:

        n2  n5  --  n1  --  n3  n4          n2 and n5 cannot reach n3 and n4

    `ring` lets every replica reach a different majority. The replicas form a ring in random order, and each replica
    reaches just enough of its nearest neighbors to form a majority with them:

        n1 -- n4 -- n5 -- n3 -- n2 -- (n1)      n1 reaches n2 and n4, n4 reaches n1 and n5, and so on

    If the size of a majority is even, each replica also reaches the replica across the ring. Three replicas are too few
    for a ring, so one pair of them is cut:

        n2 -- n1 -- n3

    `one-way` is an asymmetric partition. Data from the target is lost, including its responses, while data to the
    target arrives. `direction: incoming` reverses this:

        n3  -x->  the others            the others  --->  n3

    `partial` cuts the links between two random groups, in one or both directions. The first group contains the target.
    The remaining replicas reach both groups:

        n3  n5  -x->  n1  n2            n4 reaches all

    `clients` keeps the clients from reaching the target, while all replicas can reach each other:

        clients  -x->  n3               clients  --->  n1  n2  n4  n5

    `sides` names the sides, for example to imitate data centers. Everything that it leaves out forms the last side.
    With `sides: [[leader, n2]]`, if n4 is the leader:

        n2  n4  |  n1  n3  n5

    A service, or a group in the campaign's `replicas`, stands for all its members. Names are placed first, and roles such as
    `follower` then choose among the rest. If n2 is the leader above, it is alone on its side.

    The other shapes that split the cluster into two sides divide its current members. Each non-member, such as a spare
    replica, is put on a random side. `bridge` and `ring` leave non-members connected. A router reaches all sides, unless
    the shape cuts off a target or the other replicas are too few.

    A Compose service as the `target` is isolated from all other containers, unless the shape is `one-way` or `clients`.
    `from` and `to` cut only one direction.

    The fault is verified with pings, which must fail on the cut links and succeed on the other links.
    """

    name = "partition"
    summary = "partitions the network: into halves, around one replica, as a bridge or ring, or in one direction"
    Options = PartitionOptions
    options: PartitionOptions
    traits = FaultTraits(
        category="link",
        outage_phrase="was cut off",
        isolation=PartitionIsolation(),
        option_values={
            "shape": ("halves", "random-halves", "isolate", "isolate", "bridge", "ring", "one-way", "one-way"),
            "target": ("one", "leader", "leader", "primary", "primary", "minority"),
            "direction": _DIRECTIONS,
            "block": ("drop", "refuse"),
            "clients": (False, False, True),
        },
        trigger_seconds=(0.15, 1.0),
        shrink_rank=3,
    )

    @classmethod
    def implied_options(cls, stated: OptionsByName) -> dict[str, Any]:
        if stated.keys() & {"shape", "from", "to"}:
            return {}
        if "sides" in stated:
            return {"shape": "sides"}
        if "direction" in stated and not stated.get("clients"):
            return {"shape": "one-way"}
        return {"shape": "isolate"} if "target" in stated else {}

    def ignored_options(self, run: RunContext) -> dict[str, str]:
        options = self.options
        if options.has_ends:
            ignored = options.replaced_by_ends("shape", "target", "direction", "clients")
            hits_clients = options.has_client_end
        else:
            ignored = self._ignored_by_shape(run)
            hits_clients = options.clients or options.shape == "clients"
        if options.block == "refuse" and run.cluster_kind.controls_messages and not hits_clients:
            ignored["block"] = NO_CONNECTIONS
        return ignored

    def _ignored_by_shape(self, run: RunContext) -> dict[str, str]:
        shape = self.options.shape
        target = self.options.target
        containers = () if self.options.sides else named_containers(target, run.services)
        ignored = {}
        if shape != "one-way":
            ignored["direction"] = f"with the shape `{shape}`: use `shape: one-way`, or remove it"
        elif target == "all":
            reason = "with `target: all`, which cuts every link in both directions: choose another target"
            ignored |= dict.fromkeys(("shape", "direction"), reason)
        if containers and shape not in _SHAPES_FOR_SERVICES:
            ignored["shape"] = f"with a service as the target, so {target} is isolated: remove it, or use `sides`"
        if not containers and shape not in SHAPES_WITH_TARGET:
            ignored["target"] = f"with the shape `{shape}`: remove one of the two, or name the sides with `sides`"
        if containers and self.options.clients and shape in ("one-way", "clients"):
            ignored["clients"] = f"with the shape `{shape}`: use `shape: isolate`, or remove it"
        elif containers and self.options.clients and containers[0] not in run.replicas:
            ignored["clients"] = f"on {target}, because clients do not connect to it: remove it"
        return ignored

    def unsupported_reason(self, run: RunContext) -> str | None:
        options = self.options
        if options.has_ends:
            return ends_problem(self.name, options, run)
        if options.sides and not run.is_attached:
            problem = sides_problem(options.sides, run)
            return problem and f"partition: `sides`: {problem}"
        shape = options.shape
        count = len(run.members)
        target = options.target
        if containers := named_containers(target, run.services):
            if not links_of(containers, run.replicas, "clients" if shape == "clients" else "replicas", run.services):
                return f"partition: {missing_links(target, shape == 'clients')}"
            return target_problem(target, run)
        if run.services.instances and (problem := target_problem(target, run)):
            return problem
        min_replicas = _MIN_REPLICAS.get(shape, 2)
        if run.is_attached and shape != "clients":
            return f"partition {shape!r}: {ONLY_CLIENT_LINKS.format(run.system)}: use `shape: clients`"
        if count == 1 < min_replicas and run.services.links:
            return f"partition: {one_replica_advice(run)}, or use `shape: clients`"
        if count < min_replicas:
            return f"partition {shape!r} needs {min_replicas} replicas or more, but the cluster has {count}: use more replicas"
        if options.clients and shape not in _SHAPES_WITH_SIDES:
            return f"partition {shape!r} cannot also cut off the clients: leave `clients` out, or use shape 'isolate'"
        return target_problem(target, run) if shape in SHAPES_WITH_TARGET else None

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        options = self.options
        label: str = options.shape
        if options.has_ends:
            between = links_between_ends(options, context.cluster, random)
            label = "links"
            cut = Cut(set(between), [link.target for link in between], options.ends)
        elif options.sides:
            cut = self._cut_between_sides(context, random)
        elif label != "clients" and named_containers(options.target, services_of(context.cluster)):
            label, cut = label if label == "one-way" else "isolate", self._cut_off_service(context, random)
        else:
            cut = self._choose_cut(context, random)
        targets = with_roles(context.cluster, cut.targets)
        conditions = dict.fromkeys(sorted(cut.links), Condition(Mode(options.block)))
        streams_by_link = data_streams(context, conditions, options.has_ends)
        conditions |= {link: self._cut_streams(streams) for link, streams in streams_by_link.items()}
        context.links.claim(number, conditions)
        note = f" ({cut.note})" if cut.note else ""
        description = f"{label}: {cut.description}, {options.block}{note}"
        details = stream_details(streams_by_link)
        return Injection(self.name, number, targets.replicas, description, tuple(conditions), targets.roles, details)

    def _cut_streams(self, streams: Streams) -> Condition:
        if self.options.block == "refuse" and streams == "responses":  # the other side may still connect and send
            return Condition(Mode.RESET, streams, resets_any_data=True)
        return Condition(Mode(self.options.block), streams)

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        """Check that pings over the cut links fail in the requested way, and that pings over the other links succeed."""
        drops = self.options.block == "drop"

        def expect(link: Link) -> ExpectedPing:
            if affected_streams(injection, link, "both") == "responses":
                return expect_lost_response("timeout" if drops else "closed")
            return expect_failure("timeout" if drops else "refused")

        cut = measure_links(context, injection.links, injection.number, expect, faulty=True)
        replicas = context.cluster.replicas
        if self.options.shape == "clients":
            other_links = {Link(CLIENT, replica) for replica in replicas} - set(injection.links)
        else:
            between = _links_among(replicas) | set(services_of(context.cluster).links)
            other_links = between - set(injection.links)
        others = measure_links(context, other_links, injection.number, lambda link: expect_ok(), faulty=False)
        evidence = cut.evidence("{} cut links let no ping through")
        if cut.effective is None or others.effective is None:
            return evidence
        return Evidence(
            cut.effective and others.effective,
            f"{evidence.detail}; {others.ratio} other links still work",
            [*cut.measured, *others.measured],
        )

    def heal(self, context: FaultContext, injection: Injection) -> None:
        context.links.release(injection.number)

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        return measure_healed_links(context, injection).evidence("{} links that were cut let pings through again")

    def _cut_between_sides(self, context: FaultContext, rng: random.Random) -> Cut:
        cluster = context.cluster
        groups, note = choose_sides(self.options.sides, cluster, rng)
        description = " | ".join(" ".join(group) for group in groups)
        targets = [member for group in groups[:-1] for member in group]
        if self.options.clients:
            groups[-1].append(CLIENT)
            description += ", clients on the last side"
        links = links_between(groups).intersection(every_link(cluster.replicas, services_of(cluster)))
        if not links:
            raise ClusterError(f"the sides {description} share no network, so there is no link to cut")
        return Cut(links, targets, description, note)

    def _cut_off_service(self, context: FaultContext, rng: random.Random) -> Cut:
        cluster = context.cluster
        is_one_way = self.options.shape == "one-way"
        chosen = choose_targets(self.options.target, cluster, rng, context.avoided_states)
        selection = "both" if self.options.clients and not is_one_way else "replicas"
        links = set(links_of(chosen.replicas, cluster.replicas, selection, services_of(cluster)))
        if is_one_way:
            return self._one_way_cut(chosen.replicas, links)._replace(note=chosen.note)
        rest = sorted({end for link in links for end in link} - {*chosen.replicas})
        return Cut(links, chosen.replicas, " | ".join(filter(None, [*chosen.replicas, " ".join(rest)])), chosen.note)

    def _choose_cut(self, context: FaultContext, rng: random.Random) -> Cut:
        replicas = context.cluster.replicas
        shape = self.options.shape
        members = context.cluster.members()
        if len(backends := without_routers(context.cluster, members)) >= _MIN_REPLICAS.get(shape, 2):
            members = backends
        order = [replica for replica in rng.sample(replicas, len(replicas)) if replica in members]
        if shape in SHAPES_WITH_TARGET:
            chosen = choose_targets(self.options.target, context.cluster, rng, context.avoided_states)
            targets = chosen.replicas
            if shape == "clients":
                cut = {Link(CLIENT, replica) for replica in targets}
                around = Cut(cut, targets, f"cut off from {' '.join(targets)}")
            elif shape == "one-way":
                around = self._one_way_cut(targets, _links_among(replicas))
            elif shape == "partial":
                backends = without_routers(context.cluster, replicas)
                around = _partial_cut(targets, backends if {*targets} < {*backends} else replicas, rng)
            else:
                alone = [[replica] for replica in targets]
                rest = [replica for replica in replicas if replica not in targets]
                around = self._cut_between([*alone, rest], targets, replicas)
            return around._replace(note=chosen.note)
        if shape == "ring":
            reached = ring_neighbors(order)
            links = _links_among(members)
            cut = {link for link in links if link.target not in reached[link.source]}
            return Cut(cut, members, f"around {' '.join(order)}")
        if shape == "bridge":
            first, bridge, second = split_around_bridge(order)
            description = " -- ".join(_names(group, replicas) for group in (first, bridge, second))
            return Cut(links_between([first, second]), [*first, *second], description)
        divide = split_off_third if shape == "minority-third" else split
        smaller, larger = divide(members if shape == "halves" else order)
        for spare in without_routers(context.cluster, (replica for replica in replicas if replica not in members)):
            rng.choice((smaller, larger)).append(spare)
        return self._cut_between([smaller, larger], smaller, replicas)

    def _cut_between(self, groups: Groups, targets: Sequence[str], replicas: Sequence[str]) -> Cut:
        """Cut the links between the groups. With the option `clients`, also cut the links from clients to the targets."""
        links = links_between(groups)
        description = " | ".join(_names(group, replicas) for group in groups if group)
        if self.options.clients:
            links |= {Link(CLIENT, replica) for replica in targets}
            description += ", clients on the other side"
        return Cut(links, targets, description)

    def _one_way_cut(self, targets: Sequence[str], links: set[Link]) -> Cut:
        if self.options.direction == "outgoing":
            cut = {link for link in links if link.source in targets}
            return Cut(cut, targets, f"nothing from {' '.join(targets)}")
        return Cut({link for link in links if link.target in targets}, targets, f"nothing to {' '.join(targets)}")


def _partial_cut(targets: Sequence[str], replicas: Sequence[str], rng: random.Random) -> Cut:
    """Choose a group around the targets, a second group, and the directions in which the links between them are cut."""
    order = sorted(rng.sample(replicas, len(replicas)), key=lambda replica: replica not in targets)
    size = min(len(targets) + rng.choice((0, 0, rng.randint(1, len(order) // 2))), len(order) - 1)
    first, rest = order[:size], order[size:]
    # Cutting only the targets off from all others is left to the other shapes.
    most = len(rest) if size > len(targets) else max(1, len(rest) - 1)
    second = rest[: rng.choice((most, rng.randint(1, most)))]
    links = links_between([first, second])
    if rng.random() < 0.5:
        return Cut(links, targets, f"nothing between {_names(first, replicas)} and {_names(second, replicas)}")
    senders, receivers = rng.sample([first, second], 2)
    description = f"nothing from {_names(senders, replicas)} to {_names(receivers, replicas)}"
    return Cut({link for link in links if link.source in senders}, targets, description)


def _names(group: Iterable[str], replicas: Sequence[str]) -> str:
    return " ".join(sorted(group, key=replicas.index))


class ChosenSides(NamedTuple):
    """The sides of one injection."""

    groups: list[list[str]]
    """The replicas and containers of each side. No side is empty, and the remaining side comes last."""
    note: str
    """An optional remark about how roles were resolved."""


def sides_problem(sides: Sides, run: RunContext) -> str | None:
    """Return an error message if the sides name something unknown or cannot divide the cluster, and None otherwise."""
    side_by_member: dict[str, int] = {}
    for number, side in enumerate(sides):
        for name in side:
            if problem := target_problem(name, run):
                return problem
            for member in _fixed_members(name, run.replicas, run.parts, run.services):
                if side_by_member.setdefault(member, number) != number:
                    return f"{member} is on two sides: name it only once"
    if len(sides) == 1 and len(side_by_member) == len(run.replicas) + len(run.services.others):
        return "everything is on the same side: leave out what belongs on the other side"
    return None


def choose_sides(sides: Sides, cluster: Cluster, rng: random.Random) -> ChosenSides:
    """Resolve the sides to replicas and containers. Raises `ClusterError` if everything ends up on one side.

    Names are placed first. Roles and keywords then choose among the rest, so `[[leader], [n2]]` leaves n2 on the second side
    even if n2 is the leader.
    """
    parts = {replica: cluster.part(replica) for replica in cluster.replicas}
    side_by_member: dict[str, int] = {}
    choices = []
    for number, side in enumerate(sides):
        for name in side:
            members = _fixed_members(name, cluster.replicas, parts, services_of(cluster))
            side_by_member |= dict.fromkeys(members, number)
            if not members:
                choices.append((number, name))
    notes = []
    for number, name in choices:
        chosen = choose_targets(name, cluster, rng, taken=side_by_member)
        notes.append(chosen.note)
        for member in chosen.replicas:
            if side_by_member.setdefault(member, number) != number:
                notes.append(f"{name} is {member}, which is already on another side")
    groups: list[list[str]] = [[] for _ in range(len(sides) + 1)]
    for member in targets_of(cluster):
        groups[side_by_member.get(member, len(sides))].append(member)
    groups = [group for group in groups if group]
    if len(groups) < 2:
        raise ClusterError("`sides` puts everything on the same side at this moment")
    return ChosenSides(groups, "; ".join(filter(None, notes)))


def _fixed_members(name: str, replicas: Sequence[str], parts: Mapping[str, str], services: ServiceMap) -> Sequence[str]:
    """Return everything that a replica, a service, a part or `all` covers. Empty if `name` needs a choice, as a role does."""
    matching = [replica for replica in replicas if name in (replica, parts.get(replica), "all")]
    return services.resolve(name) or matching

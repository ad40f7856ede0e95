"""The fault `partition`: replicas can't reach one another.

Every shape but `clients` cuts links between replicas, in both directions unless stated otherwise. Clients still reach all
replicas, so that both sides may answer them differently; `clients: true` puts the clients on one side.

`halves`: the first half by number, and the rest. Of five replicas two are cut off::

    n1  n2  |  n3  n4  n5

`random-halves`: the same sizes, drawn by the seed::

    n1  n4  |  n2  n3  n5

`isolate`: a target is cut off from all other replicas. Several targets are cut off from one another too::

    n3  |  n1  n2  n4  n5

`bridge`: two halves that can't reach each other, and one replica that reaches both. Of five, each reaches a majority::

    n2  n5  --  n1  --  n3  n4          n2 and n5 don't reach n3 and n4

`ring`: every replica reaches a majority, and no two replicas the same one. The replicas are on a ring drawn by the seed, and
each reaches its nearest neighbours, so many that they are a majority together with itself::

       n1 -- n4                          n1 reaches n1 n4 n2
      /        \\
    n2          n5                       n4 reaches n4 n1 n5
      \\        /
       --- n3 -                          and so on

If a majority is an even number, a replica can't have the same number of neighbours on both sides; then the last one is the
replica across the ring. Three replicas are too few for a ring: one pair of them is cut::

    n2 -- n1 -- n3

`one-way`: requests from a target are lost, while requests to the target arrive; with `direction: incoming` it is the reverse.
So the target hears the other replicas, and they don't hear the target::

    n3  -x->  the others            the others  --->  n3

`clients`: clients can't reach a target, while all replicas reach one another::

    clients  -x->  n3             clients  --->  n1  n2  n4  n5

Replicas that are no members don't count: halves are those of the members, and the others are on either side. A bridge and a
ring leave them alone.

`block` says how links are cut: `drop` drops all data, so that the sender waits until its timeout; `refuse` refuses
connections, which the sender notices at once.
"""

from __future__ import annotations

import random
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, Literal, NamedTuple

from pydantic import Field

from rashomon.faults.cluster import CLIENT, Condition, Link, Mode
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Fault, FaultOptions, Injection, RunContext
from rashomon.faults.links import ONLY_CLIENT_LINKS
from rashomon.faults.probing import expect_failure, expect_ok, measure_links
from rashomon.faults.targets import TARGET_DESCRIPTION, choose_targets, target_problem, with_roles
from rashomon.faults.traits import FaultTraits, MinorityState, TargetIsolation

Shape = Literal["halves", "random-halves", "isolate", "bridge", "ring", "one-way", "clients"]
Groups = Sequence[Sequence[str]]

_FEWEST_REPLICAS = {"bridge": 3, "ring": 3, "clients": 1}
SHAPES_WITH_TARGET = ("isolate", "one-way", "clients")
_DIRECTIONS = ("outgoing", "incoming")
_SHAPES_WITH_SIDES = ("halves", "random-halves", "isolate")


def links_between(groups: Groups) -> set[Link]:
    """Return the links between replicas of different groups, in both directions."""
    return {
        Link(source, target)
        for group in groups
        for other in groups
        if group is not other
        for source in group
        for target in other
    }


def split(replicas: Sequence[str]) -> tuple[list[str], list[str]]:
    """Return the first half and the rest. Of an odd number the rest is larger."""
    middle = len(replicas) // 2
    return list(replicas[:middle]), list(replicas[middle:])


def split_around_bridge(order: Sequence[str]) -> tuple[list[str], list[str], list[str]]:
    """Return one side, the bridge (the first replica), and the other side."""
    return list(order[1 : (len(order) + 1) // 2]), [order[0]], list(order[(len(order) + 1) // 2 :])


def ring_neighbours(order: Sequence[str]) -> dict[str, set[str]]:
    """Return which replicas each replica reaches, itself included: a different majority for each.

    Needs three replicas or more. Each reaches as many replicas to its left as to its right. If a majority is even that is one
    too few, and pairs across the ring are added; with an odd number of replicas, one replica is in two such pairs.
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
    # Steps of half the ring visit every position once. Consecutive positions are pairs; the last one joins its predecessor.
    visited = [step * (count // 2) % count for step in range(count)]
    return {(visited[i], visited[i + 1]) for i in range(0, count - 1, 2)} | {(visited[-2], visited[-1])}


class PartitionOptions(FaultOptions):
    shape: Shape = Field(default="random-halves", description="which replicas are cut off from which")
    target: str = Field(default="one", description=f"of isolate, one-way and clients, {TARGET_DESCRIPTION}")
    direction: Literal["outgoing", "incoming"] = Field(
        default="outgoing", description="of one-way: which of the target's links are cut"
    )
    block: Literal["drop", "refuse"] = Field(
        default="drop", description="drop: data are lost without an error; refuse: connecting fails at once"
    )
    clients: bool = Field(
        default=False,
        description="of halves, random-halves and isolate: whether the clients are cut off from the smaller side "
        "(of halves of the same size the first), or from the isolated replicas",
    )


class Cut(NamedTuple):
    """The links that a partition cuts."""

    links: set[Link]
    targets: Sequence[str]
    """The replicas that count as hit."""
    description: str
    """`n1 n4 | n2 n3 n5`"""
    note: str = ""
    """What a reader should know about the choice of the targets."""


class PartitionIsolation(TargetIsolation):
    """Cuts off a replica with the shapes `isolate` and `one-way`. A one-way partition has no side for the clients."""

    placement_options = ("target", "shape")

    def isolate(self, target: str) -> dict[str, Any]:
        return {"shape": "isolate", "target": target}

    def one_way(self, target: str) -> list[dict[str, Any]]:
        return [{"shape": "one-way", "target": target, "direction": direction} for direction in _DIRECTIONS]

    def uses_target(self, options: Mapping[str, Any]) -> bool:
        return options.get("shape", PartitionOptions().shape) in SHAPES_WITH_TARGET

    def for_long_isolation(
        self, target: str, options: Mapping[str, Any], stated: Collection[str], rng: random.Random
    ) -> dict[str, Any]:
        shape = "isolate" if options.get("clients") else rng.choice(("isolate", "isolate", "one-way"))
        chosen = {"shape": shape, "target": target}
        if shape == "one-way" and "direction" not in stated:
            chosen["direction"] = rng.choice(_DIRECTIONS)
        return chosen

    def for_trigger(self, options: Mapping[str, Any], rng: random.Random) -> dict[str, Any]:
        shape = rng.choice(("isolate", "isolate", "isolate", "one-way"))
        # `clients` is not randomized: a replica that only its clients reach misleads them.
        return {"clients": options["clients"], "shape": "isolate" if options["clients"] else shape}

    def for_real_network(self, is_long: bool, rng: random.Random) -> dict[str, Any]:
        # After a long time of dropped packets TCP waits about as long again: the replica wouldn't be back in this run.
        return {"block": "refuse" if is_long else rng.choice(["drop", "refuse"])}

    def minority_states(self, fixed_options: Mapping[str, Any]) -> Sequence[MinorityState]:
        if "shape" not in fixed_options:
            return "isolated", "deaf", "mute"
        if fixed_options["shape"] == "one-way":
            return ("deaf",) if fixed_options.get("direction") == "incoming" else ("mute",)
        return ("isolated",) if fixed_options["shape"] in _SHAPES_WITH_SIDES else ()


class Partition(Fault):
    name = "partition"
    summary = "replicas cannot reach one another: halves, a single one, a bridge, a ring, or in one direction"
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

    def unsupported_reason(self, run: RunContext) -> str | None:
        shape, count = self.options.shape, len(run.members)
        fewest = _FEWEST_REPLICAS.get(shape, 2)
        if run.is_attached and shape != "clients":
            return f"partition {shape!r}: {ONLY_CLIENT_LINKS.format(run.system)}: use `shape: clients`"
        if count < fewest:
            return f"partition {shape!r} needs {fewest} replicas or more, here are {count}: use more replicas"
        if self.options.clients and shape not in _SHAPES_WITH_SIDES:
            return f"partition {shape!r} has no side for the clients: leave `clients` out, or use shape 'isolate'"
        if shape in SHAPES_WITH_TARGET:
            return target_problem(self.options.target, run)
        return None

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        cut = self._draw_cut(context, random)
        targets = with_roles(context.cluster, cut.targets)
        links = tuple(sorted(cut.links))
        context.links.claim(number, dict.fromkeys(links, Condition(Mode(self.options.block))))
        note = f" ({cut.note})" if cut.note else ""
        description = f"{self.options.shape}: {cut.description}, {self.options.block}{note}"
        return Injection(self.name, number, targets.replicas, description, links, targets.roles)

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        """Measure that pings over cut links fail as requested, and that pings over other links pass."""
        outcome = "timeout" if self.options.block == "drop" else "refused"
        cut = measure_links(
            context, injection.links, injection.number, lambda link: expect_failure(outcome), faulty=True
        )
        replicas = context.cluster.replicas
        if self.options.shape == "clients":
            other_links = {Link(CLIENT, replica) for replica in replicas} - set(injection.links)
        else:
            other_links = links_between([[replica] for replica in replicas]) - set(injection.links)
        others = measure_links(context, other_links, injection.number, lambda link: expect_ok(), faulty=False)
        evidence = cut.evidence("{} cut links let no ping through")
        if cut.effective is None or others.effective is None:
            return evidence
        return Evidence(
            cut.effective and others.effective,
            f"{evidence.detail}; {others.ratio} other links did",
            [*cut.measured, *others.measured],
        )

    def heal(self, context: FaultContext, injection: Injection) -> None:
        context.links.release(injection.number)

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        measurements = measure_links(context, injection.links, injection.number, lambda link: expect_ok(), faulty=False)
        return measurements.evidence("{} links that were cut let pings through again")

    def _draw_cut(self, context: FaultContext, rng: random.Random) -> Cut:
        replicas, shape = context.cluster.replicas, self.options.shape
        members = context.cluster.members()
        order = [replica for replica in rng.sample(replicas, len(replicas)) if replica in members]
        if shape in SHAPES_WITH_TARGET:
            chosen = choose_targets(self.options.target, context.cluster, rng)
            if shape == "clients":
                cut = {Link(CLIENT, replica) for replica in chosen.replicas}
                return Cut(cut, chosen.replicas, f"cut off from {' '.join(chosen.replicas)}", chosen.note)
            if shape == "one-way":
                return self._one_way_cut(chosen.replicas, replicas)._replace(note=chosen.note)
            alone = [[replica] for replica in chosen.replicas]
            rest = [replica for replica in replicas if replica not in chosen.replicas]
            return self._cut_between([*alone, rest], chosen.replicas, replicas)._replace(note=chosen.note)
        if shape == "ring":
            reached = ring_neighbours(order)
            links = links_between([[replica] for replica in members])
            cut = {link for link in links if link.target not in reached[link.source]}
            return Cut(cut, members, f"around {' '.join(order)}")
        if shape == "bridge":
            first, bridge, second = split_around_bridge(order)
            description = " -- ".join(_names(group, replicas) for group in (first, bridge, second))
            return Cut(links_between([first, second]), [*first, *second], description)
        smaller, larger = split(members if shape == "halves" else order)
        for spare in (replica for replica in replicas if replica not in members):
            rng.choice((smaller, larger)).append(spare)
        return self._cut_between([smaller, larger], smaller, replicas)

    def _cut_between(self, groups: Groups, targets: Sequence[str], replicas: Sequence[str]) -> Cut:
        """Return the links between the groups; with the option `clients` also the links from clients to the targets."""
        links = links_between(groups)
        description = " | ".join(_names(group, replicas) for group in groups if group)
        if self.options.clients:
            links |= {Link(CLIENT, replica) for replica in targets}
            description += ", clients on the other side"
        return Cut(links, targets, description)

    def _one_way_cut(self, targets: Sequence[str], replicas: Sequence[str]) -> Cut:
        links = links_between([[replica] for replica in replicas])
        if self.options.direction == "outgoing":
            cut = {link for link in links if link.source in targets}
            return Cut(cut, targets, f"nothing from {' '.join(targets)}")
        return Cut({link for link in links if link.target in targets}, targets, f"nothing to {' '.join(targets)}")


def _names(group: Iterable[str], replicas: Sequence[str]) -> str:
    return " ".join(sorted(group, key=replicas.index))

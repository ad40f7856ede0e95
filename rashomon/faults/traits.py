"""The traits with which a fault describes itself to the exploration, the shrinker and the reports.

    class Crash(Fault):
        traits = FaultTraits(
            category="crash",
            target_state="down",
            option_values={"target": ("one", "leader")},
            trigger_seconds=(0.01, 0.5),
        )

Every trait has a default that claims nothing. A subclass does not inherit traits, because it may do something else than its
base class. To keep them, write `traits = Base.traits`, or `dataclasses.replace(Base.traits, ...)`.
"""

from __future__ import annotations

import random
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal

Category = Literal["link", "message", "packet", "crash", "pause", "clock", "disk", "membership"]
NETWORK_CATEGORIES: tuple[Category, ...] = ("link", "message", "packet")

MinorityState = Literal["isolated", "deaf", "mute"]

EXPLORED_TARGETS = ("one", "one", "leader", "leader", "primary", "primary", "follower", "minority", "majority", "all")
"""The values of the option `target` that most faults are explored with."""


class TargetIsolation:
    """Translates "cut off this replica" into the options of a fault.

    This class fits a fault that always cuts all links of its `target`. A fault that can cut links in several ways overrides
    the methods, as `rashomon.faults.partitions` does.
    """

    placement_options: tuple[str, ...] = ("target",)
    """The options that decide which links are cut. The fault is aimed only if the campaign sets none of them."""

    def isolate(self, target: str) -> dict[str, Any]:
        """Return the options that cut off the target in both directions."""
        return {"target": target}

    def one_way(self, target: str) -> list[dict[str, Any]]:
        """Return the options for each way to cut off the target in only one direction."""
        return []

    def uses_target(self, options: Mapping[str, Any]) -> bool:
        """Return whether the option `target` has an effect with these options."""
        return True

    def for_long_isolation(
        self, target: str, options: Mapping[str, Any], stated: Collection[str], rng: random.Random
    ) -> dict[str, Any]:
        """Choose options for a long isolation. `options` come from the campaign, which sets those in `stated`."""
        return self.isolate(target)

    def for_trigger(self, options: Mapping[str, Any], rng: random.Random) -> dict[str, Any]:
        """Choose options that cut off the replica in which a trigger event occurs. `options` come from the campaign."""
        return {}

    def for_real_network(self, is_long: bool, rng: random.Random) -> dict[str, Any]:
        """Choose defaults for a run of real replicas, which must reconnect soon after the fault is healed."""
        return {}

    def minority_states(self, fixed_options: Mapping[str, Any]) -> Sequence[MinorityState]:
        """Return the states that the fault can put a minority in, if all options except `fixed_options` may vary."""
        return ("isolated",)


@dataclass(frozen=True, kw_only=True)
class FaultTraits:
    """What the harness may assume about a fault. Assign it to the class attribute `traits`; subclasses do not inherit it."""

    category: Category | None = None
    """What the fault breaks. None means unknown: a verdict then does not claim that any category was never tried.

    link        cuts or impairs whole links between its targets and others
    message     loses, delays or duplicates single messages; a shrunk scenario lists those messages instead of the fault
    packet      does the same to packets, below TCP
    crash       ends the process of a replica, so that even the shortest injection has an effect
    pause       suspends the process of a replica
    clock       skews the clock of a replica
    disk        impairs a disk while its replica keeps running
    membership  makes replicas join or leave
    """
    target_state: Literal["down", "paused"] | None = None
    """The state of the targets from the injection until the healing. Reports show it on the timeline of the replica."""
    loses_data: bool = False
    """Whether the targets lose data that they had synced."""
    outage_phrase: str | None = None
    """For a fault that separates a replica from its peers while its data stays intact: what happened to the replica, such as
    `was cut off`. Explanations of lost writes and stale reads use it."""
    isolation: TargetIsolation | None = None
    """For a fault that can cut off one replica: how. An exploration then isolates leaders with it."""
    option_values: Mapping[str, Sequence[Any]] = field(default_factory=dict)
    """The values that an exploration chooses from for each option that the campaign does not set. A value that is listed
    twice is chosen twice as often."""
    trigger_seconds: tuple[float, float] | None = None
    """The shortest and longest duration if an event in a simulated replica triggers the fault. None: events cannot trigger it.

    Both ends find different bugs: a replica may be back before the next message arrives, or miss many messages.
    """
    needs_explicit_trigger: bool = False
    """Whether an exploration triggers the fault only by the events that the campaign lists in `explore.triggers`."""
    hits_triggering_replica: bool = True
    """Whether a trigger in a real run may set the option `target` to the replica in which the event occurred."""
    shrink_rank: int | None = None
    """The shrinker tries to replace other faults by this one, lowest rank first. The fault needs the option `target`."""

    @property
    def kills_target(self) -> bool:
        """Whether the targets are down, and restart with all the data that they had synced."""
        return self.target_state == "down" and not self.loses_data

    @property
    def placement_options(self) -> tuple[str, ...]:
        """The options that decide which replicas are hit."""
        return self.isolation.placement_options if self.isolation else ("target",)

    def options_for_replica(self, replica: str) -> dict[str, Any]:
        """Return the options with which the fault hits only this replica."""
        return self.isolation.isolate(replica) if self.isolation else {"target": replica}

"""The traits with which a fault describes itself to `rashomon explore`, the shrinker and the reports.

    class Crash(Fault):
        traits = FaultTraits(
            category="crash",
            target_state="down",
            option_values={"target": ("one", "leader")},
            trigger_seconds=(0.01, 0.5),
        )

All traits are optional. A subclass does not inherit traits, because it may behave differently from its base class. To
keep them, write `traits = Base.traits`, or `dataclasses.replace(Base.traits, ...)`.
"""

from __future__ import annotations

import random
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal

OptionsByName = Mapping[str, Any]
"""The options of a fault, a system or a workload by name, as a campaign states them."""

Category = Literal[
    "link", "message", "packet", "crash", "restart", "pause", "clock", "disk", "membership", "promotion", "client"
]
NETWORK_CATEGORIES: tuple[Category, ...] = ("link", "message", "packet")

LossEvent = Literal["takeover", "power loss", "crash", "restart"]
"""The effects of faults that can lose the latest writes."""

MinorityState = Literal["isolated", "deaf", "mute"]

EXPLORED_TARGETS = ("one", "one", "leader", "leader", "primary", "primary", "follower", "minority", "majority", "all")
"""The values that `rashomon explore` tries for the option `target` of most faults."""


class TargetIsolation:
    """Tells `rashomon explore` which options make a fault cut off a given replica.

    This base class suits a fault that always cuts all links of its `target`. A fault that can cut links in several ways
    overrides the methods, as `rashomon.faults.partitions` does.
    """

    placement_options: tuple[str, ...] = ("target",)
    """The names of the fault's options that decide which links are cut. `rashomon explore` aims the fault at a replica
    only if the campaign sets none of these options.
    """

    def isolate(self, target: str) -> dict[str, Any]:
        """Return the options that cut off the target in both directions."""
        return {"target": target}

    def one_way(self, target: str) -> list[dict[str, Any]]:
        """Return a list of option sets, each of which cuts off the target in only one direction."""
        return []

    def uses_target(self, options: OptionsByName) -> bool:
        """Return whether the option `target` has an effect with these options."""
        return True

    def depends_only_on_target(self, options: OptionsByName) -> bool:
        """Return whether the same links are cut if a `target` such as `leader` is replaced with the replica's name."""
        return self.uses_target(options)

    def for_long_isolation(
        self, target: str, options: OptionsByName, stated: Collection[str], rng: random.Random
    ) -> dict[str, Any]:
        """Choose options that cut off the target for a long time.

        `options` holds the fault's options from the campaign, and `stated` names the options that the campaign sets
        explicitly.
        """
        return self.isolate(target)

    def for_trigger(self, options: OptionsByName, rng: random.Random) -> dict[str, Any]:
        """Choose options that cut off the replica in which a trigger event occurs. `options` holds the options from the
        campaign.
        """
        return {}

    def for_real_network(self, is_long: bool, rng: random.Random) -> dict[str, Any]:
        """Choose default options for a real cluster, whose replicas must reconnect soon after the fault is healed."""
        return {}

    def minority_states(self, fixed_options: OptionsByName) -> Sequence[MinorityState]:
        """Return the ways in which the fault can impair a minority of the replicas. `fixed_options` holds the options
        that cannot change, and all other options may vary.

        The possible results are `isolated` (cut off in both directions), `deaf` (cannot receive) and `mute` (cannot
        send).
        """
        return ("isolated",)


@dataclass(frozen=True, kw_only=True)
class FaultTraits:
    """Describes a fault to the harness. Assign it to the fault's class attribute `traits`. Subclasses do not inherit it."""

    category: Category | None = None
    """The kind of failure that the fault causes. With None (unknown), a verdict does not list any category as untested.

    - `link`: cuts or degrades whole links between the targets and other replicas or clients.
    - `message`: loses, delays or duplicates individual messages. A shrunk scenario lists those messages instead of the
      fault.
    - `packet`: loses, delays or duplicates individual packets, below TCP.
    - `crash`: ends a replica's process, so even the shortest injection has an effect.
    - `restart`: shuts a replica down cleanly, and starts it again.
    - `pause`: suspends a replica's process.
    - `clock`: skews a replica's clock.
    - `disk`: degrades a disk while its replica keeps running.
    - `membership`: makes replicas join or leave the cluster.
    - `promotion`: replaces the primary with a standby.
    - `client`: affects a client, and no replica.
    """
    target_state: Literal["down", "paused"] | None = None
    """The state of the targets while the fault is active. Reports show it on each replica's timeline."""
    is_gradual: bool = False
    """Whether clients can be affected at any time during the injection, as in a rolling restart. The fault then counts
    as active from the start of its injection, and its failover time is the longest wait in that period.
    """
    restarts_unchanged: bool = False
    """Whether the targets stop cleanly, and start again with the same program and options."""
    loses_data: bool = False
    """Whether the targets lose data that they had synced."""
    damages_files: bool = False
    """Whether the targets restart with damaged files. No protocol's invariants are checked in such a run."""
    intercepts_disk_calls: bool = False
    """Whether the fault claims disks. Real replicas are then started so that their writes and syncs can be affected."""
    needs_sync_tracing: bool = False
    """Whether real replicas have to run under the tracer of power loss."""
    outage_phrase: str | None = None
    """A phrase such as `was cut off`, which explanations of lost writes and stale reads put after a replica's name. Set
    it for a fault that separates a replica from its peers but leaves its data intact.
    """
    isolation: TargetIsolation | None = None
    """An object that chooses the options with which the fault cuts off a single replica, or None if the fault cannot do
    that. `rashomon explore` uses the object to isolate leaders.
    """
    option_values: Mapping[str, Sequence[Any]] = field(default_factory=dict)
    """Maps option names to the values that `rashomon explore` chooses from, unless the campaign sets the option. A
    value that is listed twice is chosen twice as often.
    """
    trigger_seconds: tuple[float, float] | None = None
    """The minimum and maximum duration of the fault when an event in a simulated replica triggers it. None means that
    events cannot trigger it.

    Short and long durations find different bugs: the replica may be back before the next message arrives, or may miss
    many messages. A fault with an `outage_phrase` can also last longer, to outlast the system's timeouts.
    """
    needs_explicit_trigger: bool = False
    """If true, `rashomon explore` triggers the fault only on the events that the campaign lists in `explore.triggers`."""
    hits_triggering_replica: bool = True
    """Whether a trigger in a real run may set the option `target` to the replica in which the event occurred."""
    loses_step: Literal["request", "response"] | None = None
    """The `step` of a trigger at which the fault loses only the one message, instead of affecting whole links."""
    shrink_rank: int | None = None
    """If set, the shrinker tries to replace other faults with this fault, lowest rank first. The fault must have a
    `target` option.
    """
    script_options: tuple[str, ...] = ()
    """The names of the options that hold shell scripts. `rashomon replay` needs `--trust` for unknown scripts."""

    @property
    def skews_clocks(self) -> bool:
        """Whether the fault claims clocks. External systems are then started so that their clocks can be shifted."""
        return self.category == "clock"

    @property
    def kills_target(self) -> bool:
        """Whether the fault kills its targets, which later restart with all their synced data."""
        return self.target_state == "down" and not self.loses_data

    @property
    def placement_options(self) -> tuple[str, ...]:
        """The names of the options that decide which replicas the fault affects."""
        return self.isolation.placement_options if self.isolation else ("target",)

    def options_for_replica(self, replica: str) -> dict[str, Any]:
        """Return the options that make the fault affect only this replica."""
        return self.isolation.isolate(replica) if self.isolation else {"target": replica}

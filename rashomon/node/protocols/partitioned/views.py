"""Handles the commands of the `map` group, and tracks the leases of the primaries that it appoints (see `named_primary`)."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Any

from rashomon.node.protocols.partitioned.commands import Command, Commands
from rashomon.node.protocols.partitioned.group_state import Result
from rashomon.node.protocols.partitioned.named_primary import NamedPrimaryOptions


class MapCommands(Commands):
    lease: NamedPrimaryOptions | None = None
    """The options of the primary-backup groups, including the lease length, or None if groups elect their own leaders."""
    led_since = math.inf
    """The time at which this replica became the map's leader. Its predecessor may have granted leases until then."""

    def begin_to_lead(self) -> None:
        self.led_since = self._io.now()
        self._heard_at: dict[tuple[str, str], float] = {}
        """The time at which this leader last responded to a `view` request from each `(group, replica)`. Requests from
        a replica that says it cannot hear the map do not count.
        """
        self._deposed: set[tuple[str, int, str]] = set()
        """The group, number and primary of each view that this leader has proposed to replace."""

    def _respond(self, command: Command, result: Result | None, leader: str | None = None) -> None:
        if command.message["type"] == "view" and result is not None and self._group.is_leader:
            value = command.message["value"]
            if (value["group"], result[1]["number"], value["replica"]) in self._deposed:
                result = None  # the next view may be committed at any time, so the lease must not be renewed
            elif value["hears"]:
                self._heard_at[value["group"], value["replica"]] = self._io.now()
        super()._respond(command, result, leader)

    def name_primaries(self) -> None:
        """On the map's leader, appoint a new primary for each group whose primary's lease has expired and that has
        another live member.
        """
        if self.lease is None or not self._group.is_leader:
            return
        for group, view in self._group.state.views.items():
            if self._is_silent(group, view["primary"], self.seconds_to_wait(self.lease)):
                others = [name for name in view["members"] if name != view["primary"]]
                alive = [
                    name for name in others if not self._is_silent(group, name, self.lease.failure_timeout_seconds)
                ]
                if alive:
                    self._name(group, view, alive[0], others)

    def seconds_to_wait(self, lease: NamedPrimaryOptions) -> float:
        """Return how long the map's leader must wait after its last response to a primary before it may appoint a new
        primary.
        """
        return lease.lease_seconds * (1 + lease.max_drift)

    def _is_silent(self, group: str, replica: str, seconds: float) -> bool:
        return self._io.now() > max(self._heard_at.get((group, replica), 0), self.led_since) + seconds

    def _name(self, group: str, view: Mapping[str, Any], primary: str, members: list[str]) -> None:
        self._io.log(f"appoints {primary} as the primary of {group}: the lease of {view['primary']} has expired")
        value = {"group": group, "number": view["number"], "primary": primary, "members": members}
        self._deposed.add((group, view["number"], view["primary"]))
        self._group.submit("name", value, lambda _: None)

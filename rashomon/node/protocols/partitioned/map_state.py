"""The state machine of the `map` group, which records the owner of each share (hash slot) and the range move in
progress.

A move starts with the command `move` and ends with `moved`. In between, the map still lists the old owner while the
map's leader transfers the data, with `give` on the old group and `take` on the new group. At most one move is in
progress, and moves are numbered in increasing order.

With `groups: primary-backup`, the map also stores the view of each data group. See `named_primary`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from rashomon.node.machine import Executed, Machine, Operation
from rashomon.node.protocols.partitioned.placement import COORDINATOR, MAP


class MapState(Machine):
    name = "map of partitioned data"
    functions = dict.fromkeys(("move", "moved", "view", "name"), "a command of the map group")
    queries = frozenset({"view"})

    first_owners: ClassVar[Sequence[str | None]]
    first_views: ClassVar[Mapping[str, Any]]

    def __init__(self) -> None:
        self.changes = 0
        """A counter of state changes, which lets the replica detect them. It is not part of the replicated state."""
        self.restore(None)

    def restore(self, snapshot: Any) -> None:
        self.changes += 1
        state = snapshot or {}
        self.version: int = state.get("version", 0)
        """The version of the map, which is the number of the last completed range move."""
        self.owners: list[str | None] = state.get("owners", list(self.first_owners))
        """The group that owns each share (hash slot) of the key space."""
        self.move: dict[str, Any] | None = state.get("move")
        self.views: dict[str, Any] = state.get("views", dict(self.first_views))
        """The current view of each primary-backup group: its number, its primary and its members."""

    def problem(self, operation: Operation) -> str | None:
        return None if operation["f"] in self.functions else f"the map has no command {operation['f']!r}"

    def execute(self, operation: Operation) -> Executed:
        value = operation["value"]
        if operation["f"] == "move":
            return self._move(value["shares"], value["to"])
        if operation["f"] == "view":
            return Executed(["view", self.views[value["group"]]], None)
        if operation["f"] == "name":
            return self._name(**value)
        if self.move is None or self.move["number"] != value["number"]:
            return Executed(["moved"], None)
        return Executed(["moved"], ["moved"])

    def _move(self, shares: Sequence[int], to: str) -> Executed:
        owners = {self.owners[share] for share in shares}
        if self.move is not None:
            return Executed(["fail", f"another range moves to {self.move['to']}"], None)
        if len(owners) != 1 or None in owners or owners == {to}:
            return Executed(["fail", "a range that moves has one group, and gets another one"], None)
        move = {"number": self.version + 1, "shares": list(shares), "from": owners.pop(), "to": to}
        return Executed(["ok", move], ["move", move])

    def _name(self, group: str, number: int, primary: str, members: Sequence[str]) -> Executed:
        """Replace view `number` of a group with a new view, and return the group's current view. Changes nothing if
        view `number` has already been replaced.
        """
        if self.views[group]["number"] != number:
            return Executed(["view", self.views[group]], None)
        view = {"number": number + 1, "primary": primary, "members": list(members)}
        return Executed(["view", view], ["view", group, view])

    def apply_effect(self, effect: Any) -> None:
        self.changes += 1
        match effect:
            case ["move", move]:
                self.move = move
            case ["view", group, view]:
                self.views = {**self.views, group: view}
            case ["moved"]:
                assert self.move is not None
                moving, to = self.move["shares"], self.move["to"]
                self.owners = [to if share in moving else owner for share, owner in enumerate(self.owners)]
                self.version = self.move["number"]
                self.move = None

    def snapshot(self) -> Any:
        return {"version": self.version, "owners": self.owners, "move": self.move, "views": self.views}


def make_map_state(owners: Sequence[str | None], groups: Mapping[str, Sequence[str]]) -> type[MapState]:
    """Return the map's state machine class with these initial owners. Each group's first member is its initial primary."""
    views = {
        name: {"number": 1, "primary": members[0], "members": list(members)}
        for name, members in groups.items()
        if name not in (MAP, COORDINATOR)
    }
    fields = {"first_owners": tuple(owners), "first_views": views, "__module__": __name__}
    return type("MapState", (MapState,), fields)

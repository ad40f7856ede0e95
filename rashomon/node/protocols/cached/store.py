"""The hard state of the server: what can't be asked from the caches again. Multi-Paxos replicates it among the servers.

    name      the next term begins, with this replica as the server. Returns the term
    renew     the server's lease goes on
    commit    the new versions of one transaction
    store     versions that a cache has committed alone, as far as they are newer than those here
    evict     the same, and the cache has lost all its items: its next life begins

All commands but `name` carry the term of their server. Those of an earlier term do nothing, and return false (fencing).
"""

from __future__ import annotations

from typing import Any

from rashomon.node.machine import Executed, Machine, Operation
from rashomon.node.protocols.cached.client_log import Changes

NEVER_WRITTEN = [0, None]
FIRST_LIFE = 1


class Store(Machine):
    name = "store"
    functions = dict.fromkeys(("name", "renew", "commit", "store", "evict"), "a command of the server")

    def __init__(self) -> None:
        self.restore(None)

    def item(self, key: str) -> list[Any]:
        """Return version and value."""
        return self.items.get(key, NEVER_WRITTEN)

    def newer(self, changes: Changes) -> Changes:
        """Return those of the changes that the store doesn't have yet."""
        return {key: change for key, change in changes.items() if change[0] > self.item(key)[0]}

    def problem(self, operation: Operation) -> str | None:
        return None

    def execute(self, operation: Operation) -> Executed:
        f, value = operation["f"], operation["value"]
        if f == "name":
            return Executed(self.term + 1, [f, value])
        return Executed(True, [f, value]) if value["term"] == self.term else Executed(False, None)

    def apply_effect(self, effect: Any) -> None:
        match effect:
            case ["name", _]:
                self.term += 1
            case ["renew", _]:
                self.renewals += 1
            case ["commit", value]:
                self.items.update(value["changes"])
            case [f, value]:
                self.items.update(self.newer(value["changes"]))
                if f == "evict":
                    self.lives[value["cache"]] = self.life(value["cache"]) + 1

    def life(self, cache: str) -> int:
        return self.lives.get(cache, FIRST_LIFE)

    def snapshot(self) -> Any:
        return {"term": self.term, "renewals": self.renewals, "items": dict(self.items), "lives": dict(self.lives)}

    def restore(self, snapshot: Any) -> None:
        snapshot = snapshot or {}
        self.term: int = snapshot.get("term", 0)
        self.renewals: int = snapshot.get("renewals", 0)
        self.items: Changes = dict(snapshot.get("items", {}))
        self.lives: dict[str, int] = dict(snapshot.get("lives", {}))

"""The cache server's durable state, which cannot be rebuilt from the caches. Multi-Paxos replicates it among the
servers.

The state machine has these commands:

- `name`: start the next term with the submitting replica as the server, and return the term.
- `renew`: extend the server's lease.
- `commit`: store the new versions written by one transaction.
- `store`: store versions that a cache has committed locally, if they are newer than the stored versions.
- `evict`: like `store`, and also start the cache's next incarnation, in which it holds no items.

Every command except `name` carries the term of its server. A command from an earlier term has no effect and returns
false (fencing).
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
        """Return the `[version, value]` of an item."""
        return self.items.get(key, NEVER_WRITTEN)

    def newer(self, changes: Changes) -> Changes:
        """Return the changes whose versions are newer than the stored versions."""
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

"""Generates designs of `flawed_store.py` that break one guarantee under one kind of fault."""

from __future__ import annotations

import json
import random
import shutil
from typing import NamedTuple

from tests.support import flawed_store
from tests.support.staged_runs import DELETES, READS, RECOVERY, WRITES

STORAGES = ("plain", "mapped", "sqlite", "elsewhere")


class Flaw(NamedTuple):
    name: str
    guarantee: str
    kind: str
    victims: tuple[str, ...]
    repairs: tuple[str, ...]
    reads: tuple[str, ...] = ("local", "leader")


FLAWS = [
    Flaw("never syncs", WRITES, "power loss", ("all",), ("peers", "restart")),
    Flaw("skips dead followers", RECOVERY, "crash", ("follower",), ("restart", "nothing"), ("local",)),
    Flaw("forgets overwrites", WRITES, "crash", ("all",), ("peers", "restart")),
    Flaw("gives up", RECOVERY, "network", ("follower",), ("restart",), ("local",)),
    Flaw("stalls after a pause", RECOVERY, "pause", ("leader", "follower"), ("restart", "peers"), ("local",)),
    Flaw("never syncs", RECOVERY, "power loss", ("follower",), ("restart", "nothing"), ("local",)),
    Flaw("forgets deletes", DELETES, "crash", ("all",), ("peers", "restart")),
    Flaw("never syncs", WRITES, "power loss", ("leader",), ("nothing",), ("leader",)),
    Flaw("reads its copy", READS, "network", ("follower",), ("peers",), ("leader",)),
    Flaw("forgets writes", WRITES, "crash", ("all",), ("peers", "restart")),
    Flaw("drops writes", WRITES, "network", ("follower",), ("nothing",)),
    Flaw("forgets after a pause", WRITES, "pause", ("leader",), ("restart",), ("leader",)),
    Flaw("reads its copy", READS, "network", ("all",), ("nothing",), ("leader",)),
]


class Design(NamedTuple):
    storage: str
    reads: str
    has_roles: bool = True
    flaw: str | None = None
    victim: str = "all"
    repair: str = "nothing"

    def write(self, directory):
        """Write the store and its description `store.yaml` into a directory."""
        operations = {
            "read": {"request": "GET /kv/{key}", "result": "", "results": {"404": None}},
            "write": {"request": "PUT /kv/{key}", "body": "{value}"},
            "delete": {"request": "DELETE /kv/{key}"},
        }
        description = {
            "run": "exec $PYTHON -S $HERE/store.py $HERE/design.json $ME $REPLICAS",
            "consistency": "eventual" if self.reads == "local" else "linearizable",
            "http": {"port": 8000, "operations": operations},
        }
        if self.has_roles:
            operations["role"] = {"request": "GET /role", "result": ""}
            description["leader_role"] = "leader"
        shutil.copy(flawed_store.__file__, directory / "store.py")
        (directory / "design.json").write_text(json.dumps(self._asdict()))
        (directory / "store.yaml").write_text(json.dumps(description).replace('"404"', "404"))


def generate(seed: int) -> tuple[Design, Flaw]:
    """Flaws and kinds of storage take turns, so that consecutive seeds cover their combinations."""
    rng = random.Random(seed)
    flaw = FLAWS[seed % len(FLAWS)]
    victim = rng.choice(flaw.victims)
    has_roles = victim != "all" or rng.random() < 0.5  # without roles, a search cannot aim at the victim
    storage = STORAGES[seed % len(STORAGES)]
    return Design(storage, rng.choice(flaw.reads), has_roles, flaw.name, victim, rng.choice(flaw.repairs)), flaw

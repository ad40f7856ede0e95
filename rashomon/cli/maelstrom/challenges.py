"""The challenges of Fly.io's Gossip Glomers (https://fly.io/dist-sys/), with their command lines and efficiency goals."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from rashomon.harness.errors import BadInput

DEFAULT_RUNS = 3
"""The number of seeds that each command line of a challenge runs with."""


@dataclass(frozen=True)
class Challenge:
    title: str
    command_lines: tuple[str, ...]
    """The options of `rashomon maelstrom test`, without `--bin`, for each test that a solution must pass."""
    goals: Mapping[str, float] = field(default_factory=dict)
    """The efficiency goals, as limits under the campaign's key `require`."""


def _goals(msgs_per_op: float, median_ms: float, max_ms: float) -> dict[str, float]:
    return {"msgs_per_op": msgs_per_op, "stable_latency_median_ms": median_ms, "stable_latency_max_ms": max_ms}


_PARTITION = "--nemesis partition"
_TOTAL = "--availability total"
_BROADCAST = "-w broadcast --node-count {} --time-limit 20 --rate 10"
_LARGE_BROADCAST = "-w broadcast --node-count 25 --time-limit 20 --rate 100 --latency 100"
_KAFKA = "-w kafka --node-count {} --concurrency 2n --time-limit 20 --rate 1000"
_TRANSACTIONS = (
    "-w txn-rw-register --node-count {} --concurrency 2n --time-limit 20 --rate 1000 --consistency-models {}"
)
_UNCOMMITTED = _TRANSACTIONS.format(2, "read-uncommitted")

CHALLENGES: Mapping[str, Challenge] = {
    "1": Challenge("echo", ("-w echo --node-count 1 --time-limit 10",)),
    "2": Challenge("unique IDs", (f"-w unique-ids --node-count 3 --time-limit 30 --rate 1000 {_TOTAL} {_PARTITION}",)),
    "3a": Challenge("broadcast on a single node", (_BROADCAST.format(1),)),
    "3b": Challenge("broadcast on five nodes", (_BROADCAST.format(5),)),
    "3c": Challenge("broadcast with partitions", (f"{_BROADCAST.format(5)} {_PARTITION}",)),
    "3d": Challenge("broadcast with low latency", (_LARGE_BROADCAST,), _goals(30, 400, 600)),
    "3e": Challenge("broadcast with few messages", (_LARGE_BROADCAST,), _goals(20, 1000, 2000)),
    "4": Challenge("grow-only counter", (f"-w g-counter --node-count 3 --time-limit 20 --rate 100 {_PARTITION}",)),
    "5a": Challenge("Kafka-style log on a single node", (_KAFKA.format(1),)),
    "5b": Challenge("Kafka-style log on two nodes", (_KAFKA.format(2),)),
    "5c": Challenge("Kafka-style log, more efficient than your 5b", (_KAFKA.format(2),)),
    "6a": Challenge("transactions on a single node", (f"{_TRANSACTIONS.format(1, 'read-uncommitted')} {_TOTAL}",)),
    "6b": Challenge(
        "totally available, read uncommitted transactions", (_UNCOMMITTED, f"{_UNCOMMITTED} {_TOTAL} {_PARTITION}")
    ),
    "6c": Challenge(
        "totally available, read committed transactions",
        (f"{_TRANSACTIONS.format(2, 'read-committed')} {_TOTAL} {_PARTITION}",),
    ),
}


def challenge_name(given: str) -> str:
    """Return the key of `CHALLENGES` that the user means, such as `3d` for `3D`. Raises `BadInput` if there is none."""
    name = given.strip().lower()
    if name in CHALLENGES:
        return name
    if parts := [known for known in CHALLENGES if known[:-1] == name != ""]:
        raise BadInput(f"challenge {name} has several parts: name one of {', '.join(parts)}")
    raise BadInput(f"unknown challenge {given!r}: name one of {', '.join(CHALLENGES)}")

"""Translates `--nemesis` and `--nemesis-interval` into the `faults` of a campaign."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple


class FaultVariant(NamedTuple):
    """The options of one way to inject a fault, and the number of nodes that it needs."""

    options: Mapping[str, str]
    min_nodes: int


_BETWEEN_ALL_NODES = (FaultVariant({}, 2),)
_TARGETS = (
    FaultVariant({"target": "one"}, 1),
    FaultVariant({"target": "minority"}, 3),
    FaultVariant({"target": "majority"}, 3),
    FaultVariant({"target": "all"}, 2),
)
VARIANTS_BY_FAULT: Mapping[str, Sequence[FaultVariant]] = {
    "partition": (
        FaultVariant({"shape": "isolate", "target": "one"}, 2),
        FaultVariant({"shape": "minority-third"}, 4),
        FaultVariant({"shape": "random-halves"}, 3),
        FaultVariant({"shape": "ring"}, 3),
    ),
    "kill": _TARGETS,
    "pause": _TARGETS,
    "message-loss": _BETWEEN_ALL_NODES,
    "duplicate": _BETWEEN_ALL_NODES,
    "reorder": _BETWEEN_ALL_NODES,
}
"""The faults that `--nemesis` accepts. Each injection chooses one of the fault's variants at random."""


def usable_variants(fault: str, nodes: int) -> list[FaultVariant]:
    """Return the variants of a fault for a cluster of this size. A single node has none for the faults of the network."""
    return [variant for variant in VARIANTS_BY_FAULT[fault] if nodes >= variant.min_nodes]


def campaign_faults(faults: Sequence[str], nodes: int, interval_seconds: float, time_limit: float) -> Any:
    """Return the value of the campaign's key `faults`.

    Each fault lasts for one interval, and is then healed for about one interval. The interval is at most half of the
    time limit, and the first injection of each fault comes within the first interval. Every run therefore has each of
    its faults at least once, whatever the seed.
    """
    usable = [fault for fault in faults if usable_variants(fault, nodes)]
    if not usable:
        return "none"
    interval = min(interval_seconds, time_limit / 2)
    streams = [
        {
            "mix": [{fault: dict(variant.options)} for variant in usable_variants(fault, nodes)],
            "first_seconds": round(interval / 2 * (1 + index / len(usable)), 3),
            "for_seconds": interval,
            "every_seconds": 2 * interval,
        }
        for index, fault in enumerate(usable)
    ]
    return {"+".join(usable): streams}

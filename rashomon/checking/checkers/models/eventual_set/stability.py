"""Measures how long the elements of an eventually consistent set take to reach all nodes, under Maelstrom's names."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from rashomon.checking.checkers.models.eventual_set.elements import Element

QUANTILES = (0.0, 0.5, 0.95, 0.99, 1.0)
_COUNTS = ("stable", "lost", "stale", "never_read")
_LATENCIES = "stable_latencies_ms"


@dataclass(frozen=True)
class Stability:
    """How many elements became permanently visible, and how long that took."""

    stable: int
    """The number of elements that all reads contain, from some point on."""
    lost: int
    """The number of elements that were acknowledged or read, but are missing from a final read or from the very last read."""
    stale: int
    """The number of stable elements that a read lacked after they had been acknowledged or read."""
    never_read: int
    """The number of elements that are neither stable nor lost, such as those whose add had no response and no effect."""
    latencies_ms: Mapping[float, float]
    """The stable latency at each of the `QUANTILES`. Empty if no element is stable, or if the history has no times.

    An element's stable latency is the time from when it was first acknowledged or read until the call of the last read that
    lacks it, and at least 0.
    """

    def as_statistics(self) -> dict[str, Any]:
        """Return the figures as the statistics of the `eventual-set` checker."""
        latencies = {f"{quantile:g}": latency for quantile, latency in self.latencies_ms.items()}
        return {**{name: getattr(self, name) for name in _COUNTS}, _LATENCIES: latencies}

    @classmethod
    def from_statistics(cls, statistics: Mapping[str, Any]) -> Stability | None:
        """Return the figures in the statistics of the `eventual-set` checker, or None if they are missing or damaged."""
        try:
            latencies = {float(quantile): float(latency) for quantile, latency in statistics[_LATENCIES].items()}
            stable, lost, stale, never_read = (int(statistics[name]) for name in _COUNTS)
        except (KeyError, TypeError, ValueError, AttributeError, OverflowError):
            return None
        return cls(stable, lost, stale, never_read, latencies)


def measure_stability(elements: Iterable[Element], has_times: bool = True) -> Stability:
    """Classify the elements, and compute the quantiles of the stable latencies."""
    lost = stale = never_read = 0
    latencies_ns: list[int] = []
    for element in elements:
        if element.lacking_reads or element.is_missing_from_last_read:
            lost += 1
        elif element.last_present is None:
            never_read += 1
        elif (stale_read := element.stale_read) is None:
            latencies_ns.append(0)
        else:
            stale += 1
            latencies_ns.append(max(0, stale_read.call_ns - (element.known_from.return_ns or 0)))
    latencies_ns.sort()
    count = len(latencies_ns)
    quantiles = QUANTILES if count and has_times else ()
    latencies_ms = {quantile: latencies_ns[min(count - 1, int(count * quantile))] / 1e6 for quantile in quantiles}
    return Stability(count, lost, stale, never_read, latencies_ms)

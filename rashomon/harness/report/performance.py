"""The rates and latencies of a period of a run, for its live page and for a comparison of two runs."""

from __future__ import annotations

import math
from collections.abc import Iterable

from rashomon.harness.report.operations import DisplayedOperation
from rashomon.harness.report.text import format_seconds

_QUANTILE_BY_NAME = {"Median latency": 0.5, "95th percentile": 0.95, "Longest latency": 1.0}


def performance_figures(operations: Iterable[DisplayedOperation], began_ns: int, ended_ns: int) -> dict[str, str]:
    """Return the formatted figures of the operations that completed in a period. Only successes have a latency."""
    latencies: list[float] = []
    others = 0
    for operation in operations:
        if operation.returned is None or not began_ns <= operation.returned <= ended_ns:
            continue
        if operation.outcome == "ok":
            latencies.append((operation.returned - operation.call) / 1e9)
        else:
            others += 1
    seconds = max(1, ended_ns - began_ns) / 1e9
    figures = {"Successes": f"{len(latencies) / seconds:,.1f}/s", "Failed or unknown": f"{others / seconds:,.1f}/s"}
    return figures | dict(zip(_QUANTILE_BY_NAME, map(format_seconds, latency_quantiles(latencies)), strict=True))


def latency_quantiles(latencies: Iterable[float]) -> list[float | None]:
    """Return the median, the 95th percentile and the maximum. Each is None if there are no latencies."""
    ordered = sorted(latencies)
    return [ordered[math.ceil(share * len(ordered)) - 1] if ordered else None for share in _QUANTILE_BY_NAME.values()]

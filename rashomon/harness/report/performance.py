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
    latencies.sort()
    seconds = max(1, ended_ns - began_ns) / 1e9
    figures = {"Successes": f"{len(latencies) / seconds:,.1f}/s", "Failed or unknown": f"{others / seconds:,.1f}/s"}
    for name, quantile in _QUANTILE_BY_NAME.items():
        figures[name] = format_seconds(latencies[math.ceil(quantile * len(latencies)) - 1] if latencies else None)
    return figures

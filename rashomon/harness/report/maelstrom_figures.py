"""The efficiency of a run under Maelstrom's names, for the terminal, the HTML report and `--json`."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

from rashomon.checking.checkers.models.eventual_set.model import EventualSetChecker
from rashomon.checking.checkers.models.eventual_set.stability import Stability
from rashomon.checking.history.message_counts import MessageCounts, MessagesPerOperation
from rashomon.harness.run_result import RunResult

_HIGH_QUANTILES = {0.95: "p95", 0.99: "p99", 1.0: "max"}


class KeyFigure(NamedTuple):
    """A key figure at the top of a report, such as the longest outage. `hint` is the tooltip that explains it."""

    name: str
    value: str
    hint: str = ""
    details: str = ""
    """Related numbers, which are shown below the value."""


@dataclass(frozen=True)
class MaelstromFigures:
    """What a run of programs cost in messages, and how fast its elements spread."""

    messages: MessageCounts
    per_operation: MessagesPerOperation
    ok_fraction: float
    stability: Stability | None
    """None unless the workload is a broadcast or a grow-only set."""

    def as_json(self) -> dict[str, Any]:
        figures: dict[str, Any] = {
            "msgs-per-op": {"servers": self.per_operation.servers, "all": self.per_operation.total},
            "msg-count": {
                "servers": self.messages.servers,
                "clients": self.messages.clients,
                "all": self.messages.total,
            },
            "ok-fraction": self.ok_fraction,
        }
        if stability := self.stability:
            figures["stable-latencies"] = {f"{quantile:g}": ms for quantile, ms in stability.latencies_ms.items()}
            figures |= {"stable-count": stability.stable, "stale-count": stability.stale, "lost-count": stability.lost}
        return figures

    def texts(self) -> Iterator[KeyFigure]:
        yield KeyFigure(
            "msgs-per-op",
            f"{self.per_operation.servers:,.2f}",
            "the messages between nodes, and between nodes and services, divided by all operations",
            f"between servers ({self.messages.servers:,} messages); {self.per_operation.total:,.2f} with those of clients",
        )
        if self.stability is not None and 0.5 in (latencies := self.stability.latencies_ms):
            others = [
                f"{name} {latencies[quantile]:,.0f} ms"
                for quantile, name in _HIGH_QUANTILES.items()
                if quantile in latencies
            ]
            lost = f"; not counting {self.stability.lost:,} lost" if self.stability.lost else ""
            yield KeyFigure(
                "stable-latencies",
                f"{latencies[0.5]:,.0f} ms",
                "the time from when an element was first acknowledged or read until the last read that lacked it",
                f"median; {', '.join(others)}{lost}",
            )


def maelstrom_figures(result: RunResult) -> MaelstromFigures | None:
    """Return the figures of a run. None if its replicas are not programs, or if it had no operations."""
    operations = result.operations
    if result.messages is None or (per_operation := result.messages.per_operation(operations.total)) is None:
        return None
    stability = Stability.from_statistics(result.statistics(EventualSetChecker.name))
    return MaelstromFigures(result.messages, per_operation, operations.ok / operations.total, stability)

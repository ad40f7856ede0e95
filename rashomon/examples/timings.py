"""What the experiments have measured about the speed of a store, and the time limits that follow from it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from rashomon.faults import timing
from rashomon.harness.text import list_first

_MAX_LISTED = 9
_MAX_LIMIT_SECONDS = 120.0
_LIMIT_PER_START = 1.5
"""A store's timeouts and start-up work also delay its first write, so that write indicates the time for later events."""


@dataclass
class Timings:
    """All times in seconds count from the start of the cluster."""

    began: float = 0.0
    started_seconds: float = 0.0
    """When all replicas were listening, and all steps had ended."""
    first_write_seconds: float = 0.0
    replicated_seconds: float = 0.0
    """When the last replica began to serve reads, or 0 if none was seen to lag."""
    visibility_seconds: float = 0.0
    """How long a write took to become visible, or 0 if the usual waits were enough."""

    @property
    def seconds(self) -> float:
        return timing.monotonic() - self.began

    def cluster_limit(self, usual_seconds: float) -> float:
        """Return the limit for an event such as an election or a restart, given the limit for a fast store."""
        start_seconds = max(self.started_seconds, self.first_write_seconds)
        return max(usual_seconds, min(_LIMIT_PER_START * start_seconds, _MAX_LIMIT_SECONDS))

    def visibility_limit(self, usual_seconds: float) -> float:
        """Return the limit for a write to become visible, given the limit for a fast store."""
        return max(usual_seconds, 2 * self.visibility_seconds)

    def summary(self, writers: Sequence[str], replicas: Sequence[str], is_started: bool) -> Iterator[tuple[str, str]]:
        """Yield the title and the text of each line. `is_started` is false for a cluster that was already running."""
        if is_started:
            formed = f"the first write succeeded {self.first_write_seconds:.1f} s after the start"
            if self.replicated_seconds:
                formed += f", and the last replica had data after {self.replicated_seconds:.1f} s"
            yield "formed", formed
        if len(writers) == len(replicas) > 1:
            yield "writes", "acknowledged by every replica"
        else:
            yield "writes", f"acknowledged by {'only ' if replicas[1:] else ''}{list_first(writers, _MAX_LISTED)}"

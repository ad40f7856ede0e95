"""What the experiments have measured about the speed of a store, and the time limits that follow from it."""

from __future__ import annotations

from dataclasses import dataclass

from rashomon.faults import timing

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

"""The clock of a simulated replica. It is a faster, single-threaded `rashomon.node.clock.SkewableClock` on virtual time."""

from __future__ import annotations

from rashomon.simulation.simulator.event_loop import SECOND, EventLoop


class VirtualClock:
    """A simulated replica's clock, with an adjustable offset and rate.

    If offset `o` and rate `r` are set at true time `t0`, the clock shows `t0 + o + (t - t0) * r` at true time `t`. It
    never runs backward: when it is set to an earlier time, it stalls until the skewed time has caught up.
    """

    def __init__(self, loop: EventLoop, offset_seconds: float = 0.0, rate: float = 1.0) -> None:
        self._loop = loop
        self._latest = 0.0
        self.set(offset_seconds, rate)

    def set(self, offset_seconds: float, rate: float) -> None:
        """Change offset and rate from now on. Raises `ValueError` for a rate that isn't above 0."""
        if rate <= 0:
            raise ValueError(f"the rate of a clock must be above 0, not {rate}")
        if hasattr(self, "rate"):
            self.now()  # remember the latest time that the clock may have shown
        self.rate = rate
        # At true time `t`, the clock shows `t * slope + start`.
        self._slope = rate / SECOND
        self._start = self._loop.now * (1.0 - rate) / SECOND + offset_seconds

    def restart(self, offset_seconds: float, rate: float) -> None:
        """Reset the clock for a restarted replica. Unlike after `set`, it may then show an earlier time than before."""
        self.set(offset_seconds, rate)
        self._latest = 0.0

    def now(self) -> float:
        """Return the skewed time in seconds. The value never decreases until the replica restarts."""
        shown = self._loop.now * self._slope + self._start
        if shown > self._latest:
            self._latest = shown
        return self._latest

    def true_ns_until(self, target: float) -> int:
        """Return the true nanoseconds until `now()` reaches `target`, at the current offset and rate."""
        if self.now() >= target:
            return 0
        skewed = self._loop.now * self._slope + self._start
        return max(0, int((target - skewed) / self._slope) + 1)

"""An event loop that keeps pace with the machine's clock, and serves the pipes of programs while it waits.

The loop's clock stops while the harness is behind. If the machine suspends the harness for ten seconds, the loop does not
rush through ten seconds of timeouts afterward, without giving the programs time to respond. Between two reads of the pipes,
the clock advances by at most `MAX_DELAY_NS` more than the loop meant to sleep. A timeout or a quiet period therefore lasts at
least as long in real time, and always includes many reads of the pipes.
"""

from __future__ import annotations

import heapq
import selectors
import time

from rashomon.harness.errors import RunFailed
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND, EventLoop

MAX_DELAY_NS = 25 * MILLISECOND
_EARLY_NS = 100_000
"""An event may run this much before its time, because the shortest sleep of a selector is a millisecond."""
_MAX_SLOWDOWN = 10
_TOLERATED_OVERLOAD_NS = 60 * SECOND
_LONGEST_OVERLOAD_STEP_NS = 5 * SECOND
"""A longer delay counts only this much toward an overload, because the harness was probably suspended, as with Ctrl-Z."""


class PacedLoop(EventLoop):
    """Runs events in real time. The `data` of each key in `selector` is called when its file is ready."""

    def __init__(self, batch_ns: int = 0) -> None:
        """The pipes are served at most once every `batch_ns`."""
        super().__init__()
        self._batch_ns = batch_ns if batch_ns > _EARLY_NS else 0
        self.selector = selectors.DefaultSelector()
        self.skipped_ns = 0
        """The real time for which the loop's clock has stopped because the harness was behind."""
        self._overload_ns = 0
        self._origin_ns = time.monotonic_ns()
        self._clock_ns = 0
        """The loop's clock at the last reading."""

    def run(self, until_ns: int) -> None:
        """Run events and serve pipes until the clock reaches `until_ns`. Raises `RunFailed` if the machine is far too slow."""
        heap, pop = self._heap, heapq.heappop
        while True:
            horizon = min(self._clock_ns + _EARLY_NS, until_ns)
            while heap and heap[0][0] <= horizon and not self.stopped:
                due, _, event, arguments = pop(heap)
                if due > self.now:
                    self.now = due
                event(*arguments)
                self.events += 1
            if self.stopped:
                return
            if horizon == until_ns:
                self.now = max(self.now, until_ns)
                return
            self._serve_pipes(min(heap[0][0], until_ns) if heap else until_ns, until_ns)

    def _serve_pipes(self, wake_ns: int, until_ns: int) -> None:
        """Sleep until `wake_ns` or until a pipe is ready, read the clock, and serve the pipes that are ready."""
        began_ns = time.monotonic_ns() - self._origin_ns
        if (batch_left_ns := self._clock_ns + self._batch_ns - began_ns) > 0:
            time.sleep(batch_left_ns / SECOND)
        sleep_ns = wake_ns - _EARLY_NS - began_ns - max(0, batch_left_ns)
        ready = self.selector.select(sleep_ns / SECOND)
        clock_ns = time.monotonic_ns() - self._origin_ns
        late_ns = clock_ns - (wake_ns if sleep_ns > 0 else self._clock_ns) - MAX_DELAY_NS
        if late_ns > 0:
            self._skip(late_ns)
            clock_ns -= late_ns
        self._clock_ns = clock_ns
        self.now = max(self.now, min(clock_ns, until_ns))
        for key, _ in ready:
            if not self.stopped:
                key.data()

    def _skip(self, late_ns: int) -> None:
        self._origin_ns += late_ns
        self.skipped_ns += late_ns
        self._overload_ns += min(late_ns, _LONGEST_OVERLOAD_STEP_NS)
        if self._overload_ns > _TOLERATED_OVERLOAD_NS + _MAX_SLOWDOWN * self.now:
            raise RunFailed(
                f"this machine is too slow for the run: {self.now / SECOND:.1f} s of it took "
                f"{(self.now + self.skipped_ns) / SECOND:.0f} s. Use fewer replicas, a lower rate, or a less busy machine"
            )

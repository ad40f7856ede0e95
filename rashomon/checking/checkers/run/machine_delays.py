"""The record of how long the machine kept the harness waiting, which shows whether measured times can be trusted.

In a real run with limits, a thread of the harness sleeps in short steps, and records each time that it woke up late::

    {"type": "info", "process": "harness", "f": "delayed", "value": "the harness was delayed for 0.412 s",
     "spans": [[3120000000, 3532000000]]}

A simulated run has no such events, because virtual time does not depend on the machine.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from rashomon.checking.checkers.run.downtime import Span, clip, covered, merge
from rashomon.checking.history.events import Event, harness_event

DELAYED = "delayed"
_FREEZE_NS = 500_000_000
"""A single delay of this length can make replicas and clients time out, and so cause an outage that is much longer."""
_AFTERMATH_NS = 2_000_000_000
"""For this long after a freeze, a failure may still be a consequence of the freeze."""


def delays_event(spans: Sequence[Span]) -> Event:
    """Return the event that records periods in which the harness was ready to run but did not."""
    text = f"the harness was delayed for {sum(end - begin for begin, end in spans) / 1e9:.3f} s"
    return harness_event(DELAYED, text, spans=[list(span) for span in spans])


class MachineDelays:
    """The periods of a run in which the machine kept the harness waiting."""

    def __init__(self, harness_events: Iterable[Event]) -> None:
        recorded = (event["spans"] for event in harness_events if event.get("f") == DELAYED)
        self._spans = merge((int(begin), int(end)) for spans in recorded for begin, end in spans)
        self._freezes = merge((begin, end + _AFTERMATH_NS) for begin, end in self._spans if end - begin >= _FREEZE_NS)

    def within(self, begin: int, end: int) -> int:
        """Return for how many nanoseconds the harness was delayed between two times."""
        return covered(self._spans, begin, end)

    def follows_freeze(self, begin: int, end: int) -> bool:
        """Return whether the machine froze between two times, or shortly before."""
        return any(clip(self._freezes, begin, end + 1))

    def doubt(self, begin: int, end: int) -> str:
        """Return the sentence that blames the machine for a measurement between two times."""
        delayed = self.within(begin - _AFTERMATH_NS - _FREEZE_NS, end) / 1e9
        return (
            f"this machine was too slow (it delayed the harness itself by {delayed:.3f} s): use a less busy machine, "
            "or lower `clients.concurrency` or `clients.rate_per_second`"
        )

"""The clients that currently hold a lock with a lease. Clients register here, and `pause-client` chooses among them."""

from __future__ import annotations

import random
import threading
from collections.abc import Callable
from dataclasses import dataclass


@dataclass(eq=False)
class LockHolder:
    """A client that holds a lock. The client itself records how a pause affected it. Times are in seconds."""

    client: str
    key: str
    lease_ends_at: float
    must_pause: bool = False
    was_chosen: bool = False
    """Whether a fault chose this holder while its lease was valid."""
    paused_at: float | None = None
    resumed_at: float | None = None
    overtaking_writes: int = 0
    """How many writes of other holders the resource accepted during the pause."""
    write_accepted: bool | None = None
    """Whether the resource accepted the write that followed the pause. None if the client was stopped first."""


class LockHolders:
    """The lock holders of one run. Thread-safe."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._changed = threading.Condition()
        self._holders: list[LockHolder] = []
        self.chosen_by_injection: dict[int, LockHolder] = {}

    def add(self, holder: LockHolder) -> None:
        with self._changed:
            self._holders.append(holder)
            self._changed.notify_all()

    def remove(self, holder: LockHolder) -> None:
        with self._changed:
            self._holders = [other for other in self._holders if other is not holder]

    def remove_unless_chosen(self, holder: LockHolder) -> bool:
        """Remove a holder and return True, unless a fault has chosen it."""
        with self._changed:
            if not holder.was_chosen:
                self.remove(holder)
            return not holder.was_chosen

    def is_held(self, key: str) -> bool:
        with self._changed:
            return any(holder.key == key for holder in self._holders)

    def pause(self, injection: int, rng: random.Random, timeout_seconds: float) -> LockHolder | None:
        """Tell a random holder with a valid lease to pause. Returns None if there is none within the timeout."""
        with self._changed:
            if not (candidates := self._changed.wait_for(self._candidates, timeout_seconds)):
                return None
            holder = self.chosen_by_injection[injection] = rng.choice(candidates)
            holder.must_pause = holder.was_chosen = True
            return holder

    def resume(self, injection: int) -> None:
        if holder := self.chosen_by_injection.get(injection):
            holder.must_pause = False

    def _candidates(self) -> list[LockHolder]:
        return [holder for holder in self._holders if not holder.was_chosen and self._now() < holder.lease_ends_at]

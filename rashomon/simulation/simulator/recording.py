"""The history of a simulated run, and the writing of its files."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from rashomon.checking.checkers.run.liveness import observation
from rashomon.checking.history.events import Event, HistoryWriter, harness_event
from rashomon.simulation.simulator.world import BaseWorld

_encode = json.JSONEncoder(separators=(",", ":")).encode

_RECENT_EVENTS = 15_000


class InMemoryHistory:
    """The history of a simulated run, in memory; see `rashomon.checking.history.events.HistoryWriter`."""

    error: str | None = None

    def __init__(self, world: BaseWorld) -> None:
        self.events: list[Event] = []
        self._world = world

    def now(self) -> int:
        return self._world.time_ns if self._world.begun else 0

    def append(self, event: Event) -> Event:
        stamped = {"index": len(self.events), "time": self.now(), **event}
        self.events.append(stamped)
        return stamped

    def note(self, text: str) -> Event:
        return self.append(harness_event("note", text))

    def recorded(self) -> list[Event]:
        return self.events

    def recent(self) -> list[Event]:
        return self.events[-_RECENT_EVENTS:]

    def note_observation(self, f: str, text: str, replicas: Sequence[str] = (), **more: Any) -> None:
        """Append an event that only a simulation can observe, such as an invariant violation. See
        `rashomon.checking.checkers.run.invariants`.
        """
        self.append({**observation(f, text, replicas), **more})


class _LoopClockWriter(HistoryWriter):
    def __init__(self, path: Path, history: InMemoryHistory) -> None:
        super().__init__(path)
        self._history = history

    def now(self) -> int:
        return self._history.now()


class WrittenHistory(InMemoryHistory):
    """A history that also writes each event to a file as it happens, for a run that cannot be simulated again."""

    def __init__(self, world: BaseWorld, path: Path) -> None:
        super().__init__(world)
        self._writer = _LoopClockWriter(path, self)

    def append(self, event: Event) -> Event:
        stamped = self._writer.append(event)
        self.error = self._writer.error
        if "time" in stamped:
            self.events.append(stamped)
        return stamped

    def close(self) -> None:
        self._writer.close()


def write_lines(path: Path, values: Iterable[Any]) -> None:
    with path.open("w", encoding="utf-8") as file:
        file.writelines(f"{_encode(value)}\n" for value in values)

"""Records which crash points were seen, and which of them triggered a fault."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass, field

from rashomon.checking.history.events import Event, harness_event
from rashomon.common.crash_points import HeldCall

_FIELD = "crash_points"


@dataclass(frozen=True)
class PointCoverage:
    """The names of the crash points of a run or a search."""

    seen: list[str] = field(default_factory=list)
    tried: list[str] = field(default_factory=list)
    tried_in_recovery: list[str] = field(default_factory=list)
    unselected: list[str] = field(default_factory=list, kw_only=True)
    """The points that replicas have passed, but that no trigger has selected. They are not among `seen`."""

    @classmethod
    def of(cls, seen: Iterable[str], used: Sequence[HeldCall], unselected: Iterable[str] = ()) -> PointCoverage:
        tried = {held.point for held in used}
        in_recovery = {held.point for held in used if held.is_recovering}
        return cls(sorted(tried.union(seen)), sorted(tried), sorted(in_recovery), unselected=sorted(unselected))

    @classmethod
    def in_history(cls, history: Iterable[Event]) -> PointCoverage:
        return next((cls(**event[_FIELD]) for event in history if _FIELD in event), cls())

    def __add__(self, other: PointCoverage) -> PointCoverage:
        return PointCoverage(**{name: sorted({*own, *getattr(other, name)}) for name, own in vars(self).items()})

    @property
    def reached(self) -> list[str]:
        """All points that replicas have reached, whether they were selected or not."""
        return sorted({*self.seen, *self.unselected})

    def __str__(self) -> str:
        share = f"{len(self.tried)} of the {len(self.seen)} crash points that were seen"
        if len(self.seen) == len(self.tried) == 1:
            return "the only crash point that was seen"
        return f"{share}, {len(self.tried_in_recovery)} of them during a recovery" if self.tried_in_recovery else share

    def as_event(self) -> Event:
        text = f"faults were injected at {self}" if self.seen else "no replica reached a selected crash point"
        return harness_event("note", text) | {_FIELD: asdict(self)}

"""Triggered faults, which are injected when a replica sends, receives or persists something, instead of at a planned
time.

A bug may need a fault between two specific messages, such as after one vote is sent and before the next is requested.
Faults at random times rarely hit such a window. The run and its seed alone determine which events trigger a fault (see
`rashomon.harness.spec.trigger.Trigger`). When the run is saved as a scenario, these faults are listed with their times, like
any other faults.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence

from rashomon.faults.schedule import PlannedInjection, named_streams, subseed
from rashomon.harness.spec.run import FaultChoice, FaultStream, Trigger
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND
from rashomon.simulation.simulator.rare_events import RecentEvents


class Triggers:
    """Decides which replica events inject faults, for all of the nemesis's fault streams that have a trigger."""

    def __init__(self, streams: Sequence[FaultStream], duration_seconds: float, seed: int) -> None:
        self._end_ns = round(duration_seconds * SECOND)
        self._streams = [
            _TriggeredStream(name, stream.trigger, stream.choices, self._end_ns, seed)
            for name, stream in named_streams(streams)
            if stream.trigger is not None
        ]
        triggers = [stream.trigger for stream in streams if stream.trigger is not None]
        self._events: set[tuple[str, str]] = {(trigger.event, trigger.kind) for trigger in triggers}
        self._events |= {stream.leader_event for stream in self._streams if stream.leader_event is not None}
        self._events.add(("reply", ""))
        self._matches_any = any(event == "any" for event, _ in self._events)
        self._recent = RecentEvents() if any(trigger.rarity for trigger in triggers) else None

    def __bool__(self) -> bool:
        """Return whether any stream has a trigger."""
        return bool(self._streams)

    def has_any_for(self, event: str, kind: str) -> bool:
        """Return whether any trigger matches this kind of event. This is a fast filter, since most events match no
        trigger.
        """
        return self._matches_any or (event, kind) in self._events or (event, "") in self._events

    def injections_for(
        self, event: str, kind: str, replica: str, peer: str, now_ns: int, number: int, content: bytes = b""
    ) -> Iterator[PlannedInjection]:
        """Yield the fault injections that a replica's event triggers, numbered consecutively from `number`."""
        if now_ns >= self._end_ns:
            return
        similar = 1.0 if self._recent is None else self._recent.add((event, kind, replica), content, now_ns)
        for stream in self._streams:
            if event == "reply":
                stream.count_reply(now_ns)
            if (event, kind) == stream.leader_event:
                stream.leader = replica
            if stream.matches(event, kind) and (stream.leader_event is None or replica == stream.leader):
                planned = stream.inject(replica, peer, now_ns, number, similar)
                if planned is not None:
                    number += 1
                    yield planned


class _TriggeredStream:
    def __init__(self, name: str, trigger: Trigger, choices: Sequence[FaultChoice], end_ns: int, seed: int) -> None:
        event, _, kind = trigger.leader_event.partition(" ")
        self.leader_event = (event, kind) if event else None
        self.leader: str | None = None
        """The replica on which `leader_event` occurred last."""
        self._name = name
        self._trigger = trigger
        self._choices = choices
        self._weights = [choice.weight for choice in choices]
        self._missing_replies = trigger.after_replies
        self._healed_ns = 0
        self._end_ns = end_ns
        self._seed = seed
        self._rng = random.Random(subseed(seed, name, "moments"))
        self._injected = 0
        self._next_at_ns: dict[str, int] = {}
        """The time at which the previous fault and its cooldown end. Until then, events trigger no fault. The key
        is the replica if the trigger is `per_replica`, and otherwise empty.
        """

    def matches(self, event: str, kind: str) -> bool:
        return self._trigger.event in (event, "any") and self._trigger.kind in ("", kind)

    def count_reply(self, now_ns: int) -> None:
        if now_ns >= self._healed_ns:
            self._missing_replies -= 1

    def inject(self, replica: str, peer: str, now_ns: int, number: int, similar: float) -> PlannedInjection | None:
        """Return the fault injection that this event triggers, or None. `similar` is the number of similar recent events."""
        trigger = self._trigger
        scope = replica if trigger.per_replica else ""
        if self._missing_replies > 0 or now_ns < self._next_at_ns.get(scope, 0):
            return None
        if self._rng.random() * similar**trigger.rarity >= trigger.share:
            return None
        if (at_ns := now_ns + round(trigger.after_ms * MILLISECOND)) >= self._end_ns:
            return None
        choice = self._rng.choices(self._choices, self._weights)[0]
        options = dict(choice.options)
        if trigger.hits != "target":
            options["target"] = replica if trigger.hits == "replica" else peer
        until_ns = min(at_ns + round(choice.for_seconds * SECOND), self._end_ns)
        self._next_at_ns[scope] = until_ns + round(trigger.cooldown_seconds * SECOND)
        self._missing_replies = trigger.after_replies
        self._healed_ns = until_ns
        self._injected += 1
        own_seed = subseed(self._seed, self._name, "injection", self._injected)
        return PlannedInjection(at_ns / SECOND, until_ns / SECOND, choice.fault, options, number, own_seed)

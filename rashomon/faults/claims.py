"""Claims let faults overlap on the same link, disk, replica or clock without hiding or undoing each other.

A fault does not change its target directly. It claims a state for the target under its injection number, and releases
the claim when it is healed. `Claims` keeps each target in the state that results from all current claims, where the
strongest claim wins::

    latency       |===============|                 claim(1, {link: Condition(Mode.LATENCY, latency_ms=50)}), release(1)
    partition             |===============|         claim(2, {link: Condition(Mode.DROP)}), release(2)
    the link      |delayed|dropped        |clear

    pause         |=======================|         claim(3, {"n3": ReplicaClaim.PAUSED}), release(3)
    kill                  |=======|                 claim(4, {"n3": ReplicaClaim.DOWN}), release(4)
    replica n3    |paused |down   |paused |up

The claims on one target combine as follows:

- Each direction of a link gets the strongest mode. The data that this mode lets pass gets the weaker modes, with the
  longest latency and the lowest rate.
- Packets get the largest fractions of lost, duplicated and late messages in each direction.
- Disks get all claimed faults together.
- Replicas are down if any claim says so, or else paused, or else up. A replica that has exited stays down while it is
  claimed as `MAY_CRASH`.
- Clocks get the sum of the offsets and the product of the rates.
"""

from __future__ import annotations

import enum
import functools
import math
import operator
import threading
from collections import Counter
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Generic, TypeVar

from rashomon.faults.cluster import (
    BLOCKING_MODES,
    CLEAR,
    HEALTHY_DISK,
    NO_PACKET_FAULTS,
    STREAMS,
    ClusterError,
    Condition,
    DiskState,
    Mode,
    PacketFaults,
    Streams,
)

Target = TypeVar("Target", bound=Hashable)
State = TypeVar("State")


@dataclass(frozen=True)
class FaultActivity:
    """A snapshot of which faults affect a target, such as a link or a replica. It detects interference with a
    measurement.

    If the snapshot is the same before and after a measurement, and `changing` is false, no fault changed the target in
    between.
    """

    changes: int
    """A counter that increases whenever a change of the target begins or ends."""
    claimants: frozenset[int]
    """The numbers of the fault injections that currently have a claim on the target."""
    changing: bool
    """Whether the target is being changed now."""


class Claims(Generic[Target, State]):
    """Tracks the states that active faults claim for all targets of one kind, such as links, and applies them.
    Thread-safe.

    `combine` merges the claimed states of one target. Without any claims, it returns the normal state.

    `apply` is called whenever claims change. It receives the affected targets, and a function that returns the state
    that a target should currently have. Several threads may call it at once.
    """

    def __init__(
        self,
        combine: Callable[[Iterable[State]], State],
        apply: Callable[[Collection[Target], Callable[[Target], State]], None],
    ) -> None:
        self._combine = combine
        self._apply = apply
        self._lock = threading.Lock()
        """Guards the claims and the change counters. It is not held while targets are being changed, which may take
        seconds.
        """
        self._claims: dict[int, dict[Target, State]] = {}
        self._changes: Counter[Target] = Counter()
        self._changing: Counter[Target] = Counter()
        self._closed = False

    def claim(self, injection: int, states: Mapping[Target, State]) -> None:
        """Claim the given states of targets on behalf of a fault injection, which `injection` identifies by its number.
        Returns once each target is in the state that results from all claims on it.

        If a target cannot be changed, the cluster's error is raised, and the claim remains until it is released. After
        `close`, this raises `ClusterError` and claims nothing.
        """
        with self._lock:
            if self._closed:
                raise ClusterError("this run's faults have already been healed, so no new fault can be injected")
            self._claims.setdefault(injection, {}).update(states)
            self._count_begun_changes(states)
        self._update(states)

    def release(self, injection: int) -> None:
        """Release all claims of a fault injection. Raises the cluster's error if a target cannot be changed."""
        with self._lock:
            targets = self._claims.pop(injection, {})
            self._count_begun_changes(targets)
        self._update(targets)

    def close(self, targets: Iterable[Target] = ()) -> None:
        """Release all claims and reject new claims. Restores `targets`, and every target that was ever claimed, to
        normal.

        Raises the cluster's error if a target cannot be restored. Call it again to retry.
        """
        with self._lock:
            self._closed = True
            self._claims.clear()
            restored = dict.fromkeys([*targets, *self._changes])
            self._count_begun_changes(restored)
        self._update(restored)

    def reapply(self, target: Target) -> None:
        """Apply a target's state again, after something other than a claim changed it. Targets that were never claimed
        are skipped.
        """
        with self._lock:
            if target not in self._changes:
                return
            self._count_begun_changes([target])
        self._update([target])

    def state(self, target: Target, without: int | None = None) -> State:
        """Return the combined state of all claims on the target. If `without` is given, that injection's claim is left
        out.
        """
        return self._combine(state for injection, state in self.claims_on(target).items() if injection != without)

    def claims_on(self, target: Target) -> dict[int, State]:
        """Return a mapping from injection number to the state that the injection claims for the target."""
        with self._lock:
            return {injection: states[target] for injection, states in self._claims.items() if target in states}

    def activity(self, target: Target) -> FaultActivity:
        """Return a snapshot of which faults currently affect the target."""
        with self._lock:
            claimants = frozenset(injection for injection, states in self._claims.items() if target in states)
            return FaultActivity(self._changes[target], claimants, self._changing[target] > 0)

    def _count_begun_changes(self, targets: Iterable[Target]) -> None:
        """Record that a change of each target begins. `_update` makes the change and records its end. The caller holds
        the lock.
        """
        for target in targets:
            self._changes[target] += 1
            self._changing[target] += 1

    def _update(self, targets: Collection[Target]) -> None:
        try:
            self._apply(targets, self.state)
        finally:
            with self._lock:
                for target in targets:
                    self._changes[target] += 1
                    self._changing[target] -= 1


class ReplicaClaim(enum.Flag):
    """The state that a fault claims for a replica's process. Overlapping claims are combined as flags."""

    MAY_CRASH = enum.auto()
    """The replica may exit at any time, for example because its disk fails. It is not restarted until the claim is
    released.
    """
    PAUSED = enum.auto()
    DOWN = enum.auto()


@dataclass(frozen=True)
class Skew:
    """A clock skew: the clock is `offset_seconds` ahead of true time, and runs `rate` times as fast."""

    offset_seconds: float = 0.0
    rate: float = 1.0


_STRENGTH = {mode: strength for strength, mode in enumerate(Mode)}


def strength_of(condition: Condition) -> tuple[float, ...]:
    """Return a key that sorts conditions from weakest to strongest."""
    rate = condition.rate_bytes_per_second
    return _STRENGTH[condition.mode], condition.share, condition.latency_ms, -rate, condition.resets_any_data


def combine_conditions(conditions: Iterable[Condition]) -> Condition:
    """Return the strongest of a link's conditions, with the other conditions as its `weaker` conditions."""
    streams_by_effect: dict[Condition, list[Streams]] = {}
    for condition in conditions:
        for part in (condition, *condition.weaker):
            if part.mode is not Mode.CLEAR:
                streams_by_effect.setdefault(replace(part, streams="both", weaker=()), []).append(part.streams)
    visible: list[Condition] = []
    for effect in sorted(streams_by_effect, key=strength_of, reverse=True):
        part = replace(effect, streams=_combine_streams(streams_by_effect[effect]))
        if not any(_hides(stronger, part) for stronger in visible):
            visible.append(part)
    return replace(visible[0], weaker=tuple(visible[1:])) if visible else CLEAR


def _hides(stronger: Condition, weaker: Condition) -> bool:
    """Return whether a condition leaves a weaker condition without any effect."""
    is_alike = stronger.mode is weaker.mode and stronger.resets_any_data == weaker.resets_any_data
    covers_streams = stronger.affected_streams in ("both", weaker.affected_streams)
    return covers_streams and (is_alike or stronger.mode in BLOCKING_MODES)


def combine_disk_states(states: Iterable[DiskState]) -> DiskState:
    """Combine states by taking the maximum of each field. For example, a disk is full if any claim says that it is full."""
    all_states = [HEALTHY_DISK, *states]
    return DiskState(**{field: max(vars(state)[field] for state in all_states) for field in vars(HEALTHY_DISK)})


def combine_packet_faults(claims: Iterable[PacketFaults]) -> PacketFaults:
    """Combine packet faults by taking the largest fractions in each direction."""
    all_claims = list(claims)
    if len({claim.streams for claim in all_claims}) < 2:
        return _largest_packet_faults(all_claims)
    requests, responses = (
        _largest_packet_faults(replace(claim.in_stream(stream), streams="both") for claim in all_claims)
        for stream in STREAMS
    )
    return requests if requests == responses else replace(requests, streams="requests", opposite=responses)


def _largest_packet_faults(claims: Iterable[PacketFaults]) -> PacketFaults:
    """Combine packet faults by taking the largest fractions, in every stream that one of the claims affects."""
    all_claims = list(claims) or [NO_PACKET_FAULTS]
    return PacketFaults(
        lost=max(claim.lost for claim in all_claims),
        duplicated=max(claim.duplicated for claim in all_claims),
        late=max(claim.late for claim in all_claims),
        late_ms=max(claim.late_ms for claim in all_claims),
        streams=_combine_streams(claim.streams for claim in all_claims),
    )


def _combine_streams(streams: Iterable[Streams]) -> Streams:
    distinct = set(streams)
    return distinct.pop() if len(distinct) == 1 else "both"


def combine_replica_claims(claims: Iterable[ReplicaClaim]) -> ReplicaClaim:
    return functools.reduce(operator.or_, claims, ReplicaClaim(0))


def combine_skews(skews: Iterable[Skew]) -> Skew:
    """Combine clock skews by adding their offsets and multiplying their rates."""
    all_skews = list(skews)
    return Skew(sum(skew.offset_seconds for skew in all_skews), math.prod(skew.rate for skew in all_skews))

"""The context that a fault uses during a run: the cluster, and the claims on its links, replicas, disks and clocks."""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Generic, Self, TypeVar

from rashomon.faults.claims import (
    Claims,
    ReplicaClaim,
    Skew,
    combine_conditions,
    combine_disk_states,
    combine_packet_faults,
    combine_replica_claims,
    combine_skews,
)
from rashomon.faults.cluster import (
    CLEAR,
    HEALTHY_DISK,
    NO_PACKET_FAULTS,
    ClockReading,
    Cluster,
    ClusterError,
    Condition,
    DiskState,
    Link,
    NetworkError,
    PacketFaults,
)
from rashomon.faults.lock_holders import LockHolders
from rashomon.faults.parallel import in_parallel
from rashomon.faults.program_clocks import program_clocks_of
from rashomon.faults.services import targets_of

Target = TypeVar("Target", bound=Hashable)
State = TypeVar("State")
STOPPED_STATES = ("down", "paused")


@dataclass
class FaultContext:
    """Gives a fault access to the cluster. It is passed to the fault's methods, such as `inject` and `heal`.

    A fault measures the cluster through the attribute `cluster`. To change the cluster, it makes a claim, which is a
    request that a link or a replica stay in some state until the claim is released. For example,
    `context.links.claim(number, {link: Condition(Mode.DROP)})` cuts a link, and `context.links.release(number)` undoes
    that. Where faults overlap, the claims on each target are combined, so faults cannot hide or heal each other.
    """

    cluster: Cluster
    """The cluster under test, for measurements such as `ping`, `state` and `status`."""
    links: Claims[Link, Condition]
    """The claims on links, which cut, delay, reset or throttle them."""
    packets: Claims[Link, PacketFaults]
    """The claims that lose, duplicate or delay individual messages or packets on links."""
    disks: Claims[str, DiskState]
    """The claims on the replicas' disks, which make them slow, full or unable to sync."""
    replicas: Claims[str, ReplicaClaim]
    """The claims on the replicas' processes, which keep them down or paused."""
    clocks: Claims[str, Skew]
    """The claims on the replicas' clocks, which skew them."""
    clock_setter: ClockSetter
    """Applies the clock claims, and predicts the time that each skewed clock should show."""
    membership: Reservations
    """The replicas that membership faults have reserved for joining or leaving."""
    lock_holders: LockHolders | None = None
    """The clients that hold a lock with a lease, or None if the workload has no such clients."""
    rolling: threading.Lock = field(default_factory=threading.Lock)
    """Held during a rolling restart, so that overlapping rolling restarts take turns."""
    last_steps: list[Callable[[], None]] = field(default_factory=list)
    """Functions that `close` calls once links, disks and replicas are healed. They may be called more than once."""
    avoided_states: tuple[str, ...] = STOPPED_STATES
    """The states of the replicas that a random choice of targets passes over. Pass them to `choose_targets`."""
    follows_data: bool = False
    """Whether faults between replicas also affect the data in responses. See `rashomon.faults.link_ends`."""
    written_values: Callable[[], Mapping[int, str]] = field(default=dict, kw_only=True)
    """Returns the recognizable part of each recently written value, by the index of its write in the history."""

    @classmethod
    def for_cluster(
        cls,
        cluster: Cluster,
        lock_holders: LockHolders | None = None,
        avoided_states: tuple[str, ...] = STOPPED_STATES,
        follows_data: bool = False,
    ) -> Self:
        """Create a context for the cluster, in which no fault is active yet."""
        clock_setter = ClockSetter(cluster)
        clocks = Claims(combine_skews, clock_setter.apply)

        def skew_again(replica: str) -> None:
            clock_setter.forget(replica)
            clocks.reapply(replica)

        def set_disks(disks: Mapping[str, DiskState]) -> None:
            for replica, disk in disks.items():
                cluster.set_disk(replica, disk)

        return cls(
            cluster,
            links=Claims(combine_conditions, ChangeFilter(cluster.network.apply, CLEAR).apply),
            packets=Claims(combine_packet_faults, ChangeFilter(cluster.set_packet_faults, NO_PACKET_FAULTS).apply),
            disks=Claims(combine_disk_states, ChangeFilter(set_disks, HEALTHY_DISK).apply),
            replicas=Claims(combine_replica_claims, ReplicaController(cluster, on_start=skew_again).apply),
            clocks=clocks,
            clock_setter=clock_setter,
            membership=Reservations(),
            lock_holders=lock_holders,
            avoided_states=avoided_states,
            follows_data=follows_data,
        )

    def close(self) -> list[str]:
        """Heal all faults, and reject any further changes (claims) that faults request.

        Returns an error message for each step that failed. Call it again to retry.
        """
        problems = []
        steps: list[Callable[[], None]] = [
            self._clear_links,
            self.packets.close,
            self.disks.close,  # before restarting replicas, or a full disk would crash them again
            lambda: self.replicas.close(targets_of(self.cluster)),
            self.clocks.close,
            *self.last_steps,
            self.membership.close,
        ]
        for step in steps:
            try:
                step()
            except (NetworkError, ClusterError) as error:
                problems.append(str(error))
        return problems

    def _clear_links(self) -> None:
        """Clear all links, including links that no fault claimed, because a proxy's state may be unknown after an error."""
        self.links.close()
        self.cluster.network.apply(dict.fromkeys(self.cluster.network.conditions(), CLEAR))


class Reservations:
    """Reserves each replica for at most one membership fault at a time, so that faults do not undo each other.
    Thread-safe.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._reserved: dict[str, int] = {}
        """Maps each reserved replica to the number of the fault injection that reserved it."""
        self._closed = False

    def reserve(self, injection: int, replicas: Iterable[str]) -> str:
        """Reserve the first of `replicas` that is free, and return it. Raises `ClusterError` if none is free."""
        with self._lock:
            if self._closed:
                raise ClusterError("this run's faults have already been healed, so no replica can join or leave")
            for replica in replicas:
                if replica not in self._reserved:
                    self._reserved[replica] = injection
                    return replica
        raise ClusterError("every replica that could join or leave is reserved by another membership fault")

    def release(self, injection: int) -> None:
        with self._lock:
            self._reserved = {replica: number for replica, number in self._reserved.items() if number != injection}

    def close(self) -> None:
        """Reject all further reservations."""
        with self._lock:
            self._closed = True


class ChangeFilter(Generic[Target, State]):
    """Passes only the targets (such as links or disks) whose wanted state has changed to the function `change`, in one
    call.

    If `change` fails, the next call of `apply` retries those targets.
    """

    def __init__(self, change: Callable[[Mapping[Target, State]], None], normal: State) -> None:
        self._change = change
        self._normal = normal
        self._lock = threading.Lock()
        self._applied: dict[Target, State | None] = {}
        """The last applied state of every target that was ever claimed. None means unknown, because `change` failed."""

    def apply(self, targets: Collection[Target], wanted: Callable[[Target], State]) -> None:
        with self._lock:
            for target in targets:
                self._applied.setdefault(target, self._normal)
            states = {target: wanted(target) for target in self._applied}
            changes = {target: state for target, state in states.items() if state != self._applied[target]}
            if changes:
                self._applied.update(dict.fromkeys(changes))
                self._change(changes)
                self._applied.update(changes)


class ReplicaController:
    """Kills, restarts, pauses and resumes replicas in parallel, according to the claims on them.

    `on_start` is called with the name of each replica that is restarted or resumed.
    """

    def __init__(self, cluster: Cluster, on_start: Callable[[str], None] = lambda replica: None) -> None:
        self._cluster = cluster
        self._on_start = on_start
        self._locks = {replica: threading.Lock() for replica in targets_of(cluster)}

    def apply(self, replicas: Collection[str], wanted: Callable[[str], ReplicaClaim]) -> None:
        """Bring each replica into its wanted state. Tries all replicas, and then raises `ClusterError` if any failed."""

        def update(replica: str) -> None:
            with self._locks[replica]:
                self._update(replica, wanted(replica))

        change_together = getattr(self._cluster, "change_together", in_parallel)  # some replicas start in an order
        change_together(update, list(replicas))

    def _update(self, replica: str, claims: ReplicaClaim) -> None:
        if allow_exit := getattr(self._cluster, "allow_exit", None):  # a simulated replica knows why it exits
            allow_exit(replica, ReplicaClaim.MAY_CRASH in claims)
        state = self._cluster.state(replica)  # measured, because the replica may have exited unexpectedly
        if ReplicaClaim.DOWN in claims:
            self._cluster.kill(replica)
            return
        if state == "down":
            if ReplicaClaim.MAY_CRASH in claims:
                return
            self._cluster.restart(replica)
            self._on_start(replica)
        if ReplicaClaim.PAUSED in claims:
            if state != "paused":
                self._cluster.pause(replica)
        elif state == "paused":
            self._cluster.resume(replica)
            self._on_start(replica)


@dataclass(frozen=True)
class ClockPrediction:
    """Predicts the time that a replica's clock should show after it was set, and the time that it would show if setting
    it had no effect.
    """

    skew: Skew
    zero_seconds: float
    """The offset between the unskewed replica clock and the reference clock, which have different origins."""
    read_before: ClockReading
    """The reading of the clock just before it was set."""
    rate_before: float
    uncertainty_seconds: float
    """The maximum time between the reading `read_before` and the setting of the clock."""

    def shown(self, true_seconds: float) -> float:
        """Return the time that the clock should show. A clock that was set back stalls until the skewed time has caught
        up.
        """
        elapsed = true_seconds - self.read_before.true_seconds
        skewed = self.zero_seconds + self.read_before.true_seconds + self.skew.offset_seconds + elapsed * self.skew.rate
        return max(self.read_before.shown_seconds, skewed)

    def shown_if_not_set(self, true_seconds: float) -> float:
        elapsed = true_seconds - self.read_before.true_seconds
        return self.read_before.shown_seconds + elapsed * self.rate_before


class ClockSetter:
    """Skews the clocks of replicas, and predicts the time that each clock should show.

    The clock of a replica that is down or paused cannot be set, and a restart removes the skew. So a clock must be set
    again whenever its replica is restarted or resumed. `ProgramClocks` have neither limit, and need no prediction.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._lock = threading.Lock()
        self._predictions: dict[str, ClockPrediction] = {}
        """The prediction for each replica's clock. Clocks that could not be read or set have no entry."""
        self._zeros: dict[str, float] = {}

    def prediction(self, replica: str) -> ClockPrediction | None:
        """Return the prediction for the replica's clock, or None if there is none. Blocks while a clock is being set."""
        with self._lock:
            return self._predictions.get(replica)

    def forget(self, replica: str) -> None:
        """Discard the prediction for a replica that was restarted or resumed, because its clock may have lost its skew."""
        with self._lock:
            self._predictions.pop(replica, None)

    def apply(self, replicas: Collection[str], wanted: Callable[[str], Skew]) -> None:
        """Set each replica's clock to its wanted skew. Tries all clocks, and then raises `ClusterError` if any failed."""
        problems = []
        with self._lock:
            for replica in replicas:
                try:
                    self._set(replica, wanted(replica))
                except ClusterError as error:
                    problems.append(str(error))
        if problems:
            raise ClusterError("; ".join(problems))

    def _set(self, replica: str, skew: Skew) -> None:
        if program_clocks := program_clocks_of(self._cluster):
            program_clocks.set_wall_offset(replica, skew.offset_seconds)
            return
        before = self._predictions.pop(replica, None)
        if self._cluster.state(replica) != "up":
            return
        reading = self._cluster.clock(replica)
        if reading is not None:
            # The clock is unskewed at its first reading. Its origin is that of the host's clock, so a restart keeps it.
            self._zeros.setdefault(replica, reading.shown_seconds - reading.true_seconds)
        try:
            self._cluster.set_clock(replica, skew.offset_seconds, skew.rate)
        except ClusterError:
            if self._cluster.state(replica) != "up":
                return  # killed or paused meanwhile
            raise
        after = self._cluster.clock(replica)
        if reading is not None and after is not None:
            self._predictions[replica] = ClockPrediction(
                skew,
                self._zeros[replica],
                reading,
                rate_before=before.skew.rate if before is not None else 1.0,
                uncertainty_seconds=after.true_seconds
                - reading.true_seconds
                + reading.uncertainty_seconds
                + after.uncertainty_seconds,
            )

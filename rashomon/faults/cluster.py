"""THE CONTRACT between faults and clusters: what a fault may ask of a cluster. The clusters are in `rashomon.harness.clusters`.

`Cluster` is a cluster as faults see it, and `Network` its links. The other classes describe states that a fault can set (of
a link, its messages, or a disk), and measurements.

Not every cluster can do everything: a proxy carries bytes, and can't lose a single message. A method that a cluster doesn't
support raises `ClusterError`; faults that need it say so before the run, in `Fault.unsupported_reason`.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Literal, NamedTuple, Protocol

CLIENT = "client"
"""The source of all links from clients to replicas."""
SPARE = "spare"
"""The part of a replica that is no member at first, as in `rashomon.node.protocol`."""


class Link(NamedTuple):
    """One DIRECTED connection: requests flow from source to target, answers flow back."""

    source: str
    target: str

    def __str__(self) -> str:
        return f"{self.source}->{self.target}"


def all_links(replicas: tuple[str, ...]) -> tuple[Link, ...]:
    """Return every directed link of a cluster: between replicas first, then `client->` each replica."""
    between = [Link(source, target) for source in replicas for target in replicas if source != target]
    return (*between, *(Link(CLIENT, target) for target in replicas))


class Mode(enum.Enum):
    """What a link does, from the weakest to the strongest: where faults overlap, the strongest wins."""

    CLEAR = "clear"
    LATENCY = "latency"
    SLOW = "slow"
    RESET = "reset"
    DROP = "drop"
    REFUSE = "refuse"


@dataclass(frozen=True)
class Condition:
    """The state of one link.

        clear      everything passes
        latency    each chunk of data is delayed by `latency_ms`
        slow       `rate_bytes_per_second` pass
        reset      connections end with an RST
        drop       connections open, and all data are dropped
        refuse     connecting is refused

    `streams` says which direction is affected: `requests` (source to target), `responses` (target to source), or `both`.
    Reset and refuse always affect both.
    """

    mode: Mode = Mode.CLEAR
    streams: Literal["requests", "responses", "both"] = "both"
    latency_ms: int = 0
    rate_bytes_per_second: int = 0
    share: float = 1.0
    """Of a reset: the share of the requests that it hits, where the network can hit single ones."""

    def __str__(self) -> str:
        if self.mode is Mode.LATENCY:
            return f"latency {self.latency_ms} ms"
        if self.mode is Mode.SLOW:
            return f"slow {self.rate_bytes_per_second} bytes/s"
        return str(self.mode.value)


CLEAR = Condition()


@dataclass(frozen=True)
class PacketFaults:
    """Loss, duplication and delay of single messages on a link, drawn for each message.

    `lost`, `duplicated` and `late` are shares of the messages, from 0 to 1. The second copy of a duplicated message arrives
    up to `late_ms` after the first. A late message is delayed by up to `late_ms`, so later messages may overtake it.

    Requests, answers and messages between replicas are affected alike, in addition to the condition of the link and to the
    cluster's `baseline_packet_faults`.
    """

    lost: float = 0.0
    duplicated: float = 0.0
    late: float = 0.0
    late_ms: int = 0

    def __str__(self) -> str:
        shares = {"lost": self.lost, "twice": self.duplicated, f"up to {self.late_ms} ms late": self.late}
        return ", ".join(f"{share * 100:g}% {word}" for word, share in shares.items() if share) or "none"


NO_PACKET_FAULTS = PacketFaults()


@dataclass(frozen=True)
class DeliveryStats:
    """How many of the test messages on a link were lost, duplicated and late."""

    sent: int
    lost: int
    duplicated: int
    late: int


@dataclass(frozen=True)
class DiskState:
    """The faults of a replica's disk.

    `slow_ms`: each sync takes that much longer. `full`: appending fails. `sync_fails`: each sync fails. A replica that can't
    append or sync exits, before it sends anything that depends on the record.
    """

    slow_ms: int = 0
    full: bool = False
    sync_fails: bool = False


HEALTHY_DISK = DiskState()


@dataclass(frozen=True)
class DiskProbe:
    """A measured attempt to append a record to a replica's disk and to sync it; the record is removed afterwards."""

    outcome: Literal["ok", "full", "failed"]
    seconds: float


@dataclass(frozen=True)
class ClockReading:
    """A replica's clock, and at the same moment a clock that no fault changes.

    Each counts from a zero of its own. In a simulated cluster, where clocks may drift without a fault, both drift alike.
    """

    true_seconds: float
    shown_seconds: float
    uncertainty_seconds: float = 0.0
    """How much time may have passed between reading the two clocks."""


@dataclass(frozen=True)
class WipeResult:
    """The size of a replica's journal before and after it was erased."""

    bytes_before: int | None
    """None if unknown, because the replica was down."""
    bytes_after: int


@dataclass(frozen=True)
class Ping:
    """A measured attempt to send a request over a link and to get the answer.

    `outcome` is `ok`, `timeout`, `refused`, `closed` (the connection ended before the answer), or `unprobed` if the source
    could not send, for the reason in `detail`. `seconds` is how long the attempt took.
    """

    link: Link
    outcome: Literal["ok", "timeout", "refused", "closed", "unprobed"]
    seconds: float
    detail: str = ""


@dataclass
class MemberChange:
    """A replica that is to become a member (`join`), or to be none any more (`leave`)."""

    f: Literal["join", "leave"]
    replica: str
    outcome: Literal["confirmed", "failed"] | None = None
    """None while it isn't known yet."""
    reason: str = ""
    """Why it failed, as the replicas said last."""

    def __str__(self) -> str:
        return f"{self.replica} {'joins' if self.f == 'join' else 'leaves'}"


PacketsHit = dict[str, dict[str, int]]
"""Packets by link and what happened to them: `{"n1->n2": {"lost": 38}}`; also `delayed`, `duplicated` and `reset`."""


class Network(Protocol):
    """The links of a cluster."""

    def apply(self, changes: Mapping[Link, Condition]) -> None:
        """Set the conditions of links, and verify them. Raises `NetworkError` if that fails.

        Idempotent; other links stay as they are. Takes time (some ten milliseconds for a partition of five replicas), so
        callers record when it began and when it was complete.
        """

    def conditions(self) -> dict[Link, Condition]:
        """Return the condition of every link, as requested last."""

    @property
    def tainted(self) -> str | None:
        """Why the results of this run can't be trusted (what connects the replicas has failed), or None."""


class NetworkError(Exception):
    """The links could not be changed. The message is one sentence."""


ReplicaState = Literal["up", "down", "paused"]


class Cluster(Protocol):
    """A cluster as faults see it. Methods act or measure now, have a limit of time, and are thread-safe."""

    @property
    def replicas(self) -> tuple[str, ...]:
        """All replicas: `n1`, `n2`, ..."""

    @property
    def leader_role(self) -> str | None:
        """The role that leads in the protocol that runs (`leader`, `primary`), or None if it has none."""

    @property
    def changes_members(self) -> bool:
        """Whether replicas can join and leave."""

    @property
    def network(self) -> Network: ...

    def state(self, replica: str) -> ReplicaState:
        """Return the state of the replica's process, measured at the operating system or the container engine."""

    def status(self, replica: str) -> dict[str, Any] | None:
        """Return what the replica reports about itself (see `rashomon.node.protocol.Status`).

        It is asked directly, not over a link. None if it doesn't answer within a second.
        """

    def ping(self, link: Link, timeout_seconds: float) -> Ping:
        """Send a small request over the link, from its source."""

    def kill(self, replica: str) -> None:
        """Kill the replica with SIGKILL, unless it is down. Returns when the process has ended."""

    def restart(self, replica: str) -> None:
        """Start a replica that is down, with its old data. Returns when it answers, or raises `ClusterError`."""

    def pause(self, replica: str) -> None:
        """Stop the process from running (SIGSTOP, docker pause). Returns when it is stopped."""

    def resume(self, replica: str) -> None:
        """Let the process run again, if it is paused."""

    def set_clock(self, replica: str, offset_seconds: float, rate: float) -> None:
        """Skew the replica's clock by an offset, and let it run `rate` times as fast; (0, 1) is true time.

        The clock never goes back: set to the past, it stands still until the skewed time has caught up. A restart makes it
        true again. Raises `ClusterError` if the replica is down or paused.
        """

    def clock(self, replica: str) -> ClockReading | None:
        """Read the replica's clock; None if it doesn't answer within a second."""

    def wipe(self, replica: str, unnoticed: bool = False) -> WipeResult:
        """Kill the replica and erase its data. `restart` brings it back with an empty journal, in the same run.

        If members can change it returns as a new one, which has to join. `unnoticed`: as the member that it was; only simulated
        clusters can do that.
        """

    def lose_unsynced(self, replica: str) -> int | None:
        """Undo what a replica that is down had written to its disk and not synced. Returns how many bytes that were.

        None if the kill itself has done it. Raises `ClusterError` if it isn't known what was synced.
        """

    def packets_hit(self) -> PacketsHit | None:
        """Return how many packets of replicas and clients were hit by faults so far, without pings and test messages.

        None if the network carries no packets that could be counted.
        """

    def part(self, replica: str) -> str:
        """Return what the replica is for, such as `server`, `spare` or `group 2`. That never changes."""

    def members(self) -> tuple[str, ...]:
        """Return the replicas that count now: those that the leader reports, or else the replica with the longest log.

        Without such a report: those that were known last. At first that are all that aren't spare.
        """

    # Not every cluster supports the following; others raise `ClusterError`.

    def change_members(self, f: Literal["join", "leave"], replica: str, timeout_seconds: float) -> MemberChange:
        """Ask the leader for a change, again and again, until it is confirmed or the time is over.

        A simulated cluster returns at once, and goes on asking while virtual time passes.
        """

    @property
    def baseline_packet_faults(self) -> PacketFaults:
        """The packet faults of every link while no fault is active."""

    def set_packet_faults(self, changes: Mapping[Link, PacketFaults]) -> None:
        """Set the packet faults of links; other links stay as they are."""

    def probe_delivery(self, link: Link, messages: int) -> DeliveryStats:
        """Send test messages over the link, and count how many are lost, duplicated and late.

        The condition of the link doesn't affect them, and they don't affect other messages.
        """

    def set_disk(self, replica: str, disk: DiskState) -> None:
        """Set the state of the replica's disk. It stays so when the replica is killed and restarted."""

    def probe_disk(self, replica: str) -> DiskProbe:
        """Append to the replica's disk and sync it. Works also while the replica is down."""


class ClusterError(Exception):
    """The cluster could not do what was asked. The message is one sentence: what is wrong, where, and what to do."""

    def __init__(self, *args: object, replica: str | None = None) -> None:
        super().__init__(*args)
        self.replica = replica
        """The replica that caused the error, if a single one did."""

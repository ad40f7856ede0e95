"""The interface between faults and clusters. Its implementations are in `rashomon.harness.clusters` and the simulator.

`Cluster` has the operations and measurements that a fault can use, and `Network` has the operations on links. The other
classes describe measurements, and the states that a fault can set for a link, its messages or a disk.

Not every cluster supports every operation. For example, a proxy forwards a byte stream and cannot drop a single
message. An unsupported method raises `ClusterError`. A fault that needs such a method rejects the run beforehand, in
`Fault.unsupported_reason`.
"""

from __future__ import annotations

import enum
import re
from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass, replace
from typing import Any, Literal, NamedTuple, Protocol

CLIENT = "client"
"""The name that stands for all clients as the source of a link."""
SPARE = "spare"
"""The purpose (see `Cluster.part`) of a replica that is not a member when the cluster starts."""


class Link(NamedTuple):
    """A directed connection from a replica or `client` to a replica. Requests flow from source to target, and responses
    flow back.
    """

    source: str
    """The replica that sends the requests, or `client` for all clients."""
    target: str
    """The replica that receives the requests."""

    def __str__(self) -> str:
        return f"{self.source}->{self.target}"

    @property
    def reverse(self) -> Link:
        """The link of the connections that the target opens to the source."""
        return Link(self.target, self.source)


Streams = Literal["requests", "responses", "both"]
"""The directions of a link: `requests` flow from its source to its target, and `responses` flow back."""
Stream = Literal["requests", "responses"]
STREAMS: tuple[Stream, ...] = ("requests", "responses")


def all_links(replicas: tuple[str, ...]) -> tuple[Link, ...]:
    """Return every directed link of a cluster: first the links between replicas, then the links from clients."""
    between = [Link(source, target) for source in replicas for target in replicas if source != target]
    return (*between, *(Link(CLIENT, target) for target in replicas))


class Mode(enum.Enum):
    """The behavior of a link in a `Condition`. The modes are ordered from weakest to strongest. Where faults overlap,
    a stronger mode wins for the data that it drops or resets.
    """

    CLEAR = "clear"
    """All data passes normally."""
    LATENCY = "latency"
    """Each chunk of data is delayed by `Condition.latency_ms`."""
    SLOW = "slow"
    """The bandwidth is limited to `Condition.rate_bytes_per_second`."""
    RESET_RESPONSE = "reset-response"
    """Requests arrive, but the connection is reset in place of the response."""
    DROP_RESPONSE = "drop-response"
    """Requests arrive, but the response is dropped, and the connection hangs."""
    RESET = "reset"
    """Connections are closed with a TCP reset (RST)."""
    DROP = "drop"
    """All data is silently dropped."""
    REFUSE = "refuse"
    """Connections are refused."""


BLOCKING_MODES = (Mode.DROP, Mode.REFUSE)
_RESPONSE_MODES = (Mode.DROP_RESPONSE, Mode.RESET_RESPONSE)


@dataclass(frozen=True)
class Condition:
    """The state of one link, such as clear, delayed or cut. A fault sets the condition of a link through
    `FaultContext.links`.
    """

    mode: Mode = Mode.CLEAR
    """The link's behavior, such as delaying or dropping data. See `Mode`."""
    streams: Streams = "both"
    """The affected direction: `requests` (source to target), `responses` (target to source), or `both`. It applies
    to the modes `latency`, `slow` and `drop`, and to `reset` with `resets_any_data`. If data is dropped in only one
    direction, TCP's acknowledgments still pass, so that data keeps flowing in the other direction.
    """
    latency_ms: int = 0
    """In the mode `latency`, the delay of each chunk of data, in milliseconds."""
    rate_bytes_per_second: int = 0
    """In the mode `slow`, the bandwidth limit of the link."""
    share: float = 1.0
    """The fraction of requests that are reset or lose their response, on networks that can affect individual requests."""
    resets_any_data: bool = False
    """In the mode `reset`, whether any data in `streams` resets its connection, even if no request precedes it."""
    _: KW_ONLY
    holds_requests: bool = False
    """In the modes that lose responses, whether the affected requests arrive only when the condition ends."""
    weaker: tuple[Condition, ...] = ()
    """The conditions of overlapping faults, strongest first. They apply to the data that this condition lets pass."""

    @property
    def affected_streams(self) -> Streams:
        """The directions that the mode affects. Refused and reset connections usually have no direction."""
        has_direction = self.resets_any_data or self.mode not in (Mode.RESET, Mode.REFUSE)
        return self.streams if has_direction else "both"

    def in_stream(self, stream: Stream) -> Condition:
        """Return the effect of this condition and the weaker conditions on one direction, except for `response_losses`.

        The result has the strongest mode. Its latency and its rate, unless 0, apply to all data that the mode lets pass.
        """
        parts = [part for part in (self, *self.weaker) if part.affected_streams in ("both", stream)]
        parts = [part for part in parts if part.mode is not Mode.CLEAR and part.mode not in _RESPONSE_MODES]
        if not parts:
            return CLEAR
        strongest = parts[0]
        if strongest.mode in BLOCKING_MODES:
            return replace(strongest, weaker=())
        if stream == "responses":  # only a request triggers the other resets
            strongest = next((part for part in parts if part.resets_any_data), strongest)
        latency_ms = max((part.latency_ms for part in parts if part.mode is Mode.LATENCY), default=0)
        rate = min((part.rate_bytes_per_second for part in parts if part.mode is Mode.SLOW), default=0)
        return replace(strongest, latency_ms=latency_ms, rate_bytes_per_second=rate, weaker=())

    @property
    def response_losses(self) -> list[Condition]:
        """The strongest condition of each mode that loses responses, unless a stronger mode stops every response."""
        loss_by_mode: dict[Mode, Condition] = {}
        for part in (self, *self.weaker):
            stops_all = part.mode in BLOCKING_MODES or (part.resets_any_data and part.share == 1)
            if stops_all and part.affected_streams != "requests":
                break
            if part.mode in _RESPONSE_MODES:
                loss_by_mode.setdefault(part.mode, part)
        return list(loss_by_mode.values())

    def __str__(self) -> str:
        if self.mode is Mode.LATENCY:
            return f"latency {self.latency_ms} ms"
        if self.mode is Mode.SLOW:
            return f"slow {self.rate_bytes_per_second} bytes/s"
        return str(self.mode.value)


CLEAR = Condition()


@dataclass(frozen=True)
class PacketFaults:
    """The probabilities that a message on a link is lost, duplicated or late. They apply to each message independently.

    `lost`, `duplicated` and `late` range from 0 to 1. A duplicate arrives up to `late_ms` after the original. A late
    message is delayed by up to `late_ms`, so later messages may overtake it.

    These faults apply to the directions in `streams`, in addition to the link's condition and the cluster's
    `baseline_packet_faults`.
    """

    lost: float = 0.0
    duplicated: float = 0.0
    late: float = 0.0
    late_ms: int = 0
    streams: Streams = "both"
    opposite: PacketFaults | None = None
    """The faults of the direction that `streams` leaves out, if overlapping faults affect the directions differently."""

    def in_stream(self, stream: Stream) -> PacketFaults:
        """Return the faults of one direction."""
        return self if self.streams in ("both", stream) else self.opposite or NO_PACKET_FAULTS

    @property
    def probed_stream(self) -> Stream:
        """The direction in which `Cluster.probe_delivery` sends its test messages."""
        return "responses" if self.streams == "responses" else "requests"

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

    `slow_ms` is added to the duration of each sync. If `full` is set, appending fails. If `sync_fails` is set, every
    sync fails. A replica that cannot append or sync a record exits before it sends anything that depends on the record.
    """

    slow_ms: int = 0
    full: bool = False
    sync_fails: bool = False


HEALTHY_DISK = DiskState()


@dataclass(frozen=True)
class DiskProbe:
    """The outcome and duration of a test write and sync on a replica's disk. The test record is removed afterward."""

    outcome: Literal["ok", "full", "failed"]
    seconds: float


@dataclass(frozen=True)
class ClockReading:
    """A simultaneous reading of a replica's clock (`shown_seconds`) and of a reference clock that faults do not affect.

    The two clocks may have different origins. In a simulated cluster, where clocks can drift without any fault, both
    clocks drift equally.
    """

    true_seconds: float
    shown_seconds: float
    uncertainty_seconds: float = 0.0
    """The maximum time between the readings of the replica's clock and the reference clock."""


@dataclass(frozen=True)
class WipeResult:
    """The size of a replica's journal before and after it was erased."""

    bytes_before: int | None
    """The journal's size before the wipe, or None if it is unknown because the replica was down."""
    bytes_after: int


@dataclass(frozen=True)
class Ping:
    """The result of sending a test request over a link and waiting for the response.

    `outcome` is `ok`, `timeout`, `refused`, `closed` (the connection ended before the response), or `unprobed` (the
    source could not send, for the reason in `detail`). `seconds` is the duration of the attempt.
    """

    link: Link
    outcome: Literal["ok", "timeout", "refused", "closed", "unprobed"]
    seconds: float
    detail: str = ""
    may_be_refused: bool = False
    """Whether the outcome is `closed` on a network that shows a refused connection in that way too."""
    request_arrived: bool | None = None
    """Whether the request reached the target, or None if the network cannot tell."""


@dataclass
class MemberChange:
    """A requested membership change, in which a replica joins or leaves the cluster, and its outcome."""

    f: Literal["join", "leave"]
    replica: str
    outcome: Literal["confirmed", "failed"] | None = None
    """The outcome of the membership change, or None while it is pending."""
    reason: str = ""
    """The most recent error that a replica returned for this membership change."""

    def __str__(self) -> str:
        return f"{self.replica} {'joins' if self.f == 'join' else 'leaves'}"


PacketsHit = dict[str, dict[str, int]]
"""The number of packets that faults affected, by link and effect, such as `{"n1->n2": {"lost": 38}}`. The effects are
`lost`, `delayed`, `duplicated` and `reset`. The effect `responses lost` counts whole responses.
"""


class Network(Protocol):
    """The interface through which faults change the links of a cluster."""

    def apply(self, changes: Mapping[Link, Condition]) -> None:
        """Set the conditions of the given links, and verify that they took effect. Raises `NetworkError` on failure.

        The call is idempotent, and leaves other links unchanged. It takes time (tens of milliseconds for a partition of
        five replicas), so callers record both when it began and when it ended.
        """

    def conditions(self) -> dict[Link, Condition]:
        """Return the most recently requested condition of every link."""

    @property
    def tainted(self) -> str | None:
        """The reason why the run's results cannot be trusted because the test network itself failed, or None."""


class NetworkError(Exception):
    """The conditions of a cluster's links could not be changed."""


ReplicaState = Literal["up", "down", "paused"]


class Cluster(Protocol):
    """The interface through which faults control and measure a cluster. Methods have time limits and are thread-safe."""

    @property
    def replicas(self) -> tuple[str, ...]:
        """All replicas: `n1`, `n2`, ..."""

    @property
    def leader_role(self) -> str | None:
        """The name of the leader's role in the system under test, such as `leader` or `primary`. None if it has no leader."""

    @property
    def changes_members(self) -> bool:
        """Whether replicas can join and leave."""

    @property
    def network(self) -> Network: ...

    def state(self, replica: str) -> ReplicaState:
        """Return whether the replica's process is up, down or paused, according to the operating system or container
        engine.
        """

    def status(self, replica: str) -> dict[str, Any] | None:
        """Return the status that the replica reports (see `rashomon.node.protocol.Status`).

        The request bypasses the links that faults affect. Returns None if the replica does not respond within a second.
        """

    def ping(self, link: Link, timeout_seconds: float) -> Ping:
        """Send a small test request from the link's source to its target, and report the result."""

    def kill(self, replica: str) -> None:
        """Kill the replica with SIGKILL, unless it is down. Returns when the process has ended."""

    def restart(self, replica: str) -> None:
        """Start a replica that is down, keeping its data. Returns once it responds, or raises `ClusterError`."""

    def pause(self, replica: str) -> None:
        """Suspend the replica's process (with SIGSTOP or `docker pause`). Returns once it is suspended."""

    def resume(self, replica: str) -> None:
        """Resume the replica's process, if it is paused."""

    def set_clock(self, replica: str, offset_seconds: float, rate: float) -> None:
        """Skew the replica's clock by an offset, and make it run `rate` times as fast. Offset 0 and rate 1 restore true
        time.

        The clock never runs backward: when it is set to an earlier time, it stalls until the skewed time has caught up.
        A restart removes the skew. Raises `ClusterError` if the replica is down or paused.
        """

    def clock(self, replica: str) -> ClockReading | None:
        """Read the replica's clock. Returns None if the replica does not respond within a second."""

    def wipe(self, replica: str, unnoticed: bool = False) -> WipeResult:
        """Kill the replica and erase its data. A later `restart` brings it back into the same run with an empty
        journal.

        If the system supports membership changes, the replica returns as a new replica that must join the cluster. With
        `unnoticed`, it returns as the same member instead. Only simulated clusters support `unnoticed`.
        """

    def lose_unsynced(self, replica: str) -> int | None:
        """Discard the data that a killed replica wrote to disk without syncing it. Returns the number of bytes lost.

        Returns None if the kill itself already discarded that data. Raises `ClusterError` if the replica's syncs were
        not recorded.
        """

    def packets_hit(self) -> PacketsHit | None:
        """Return how many packets of replicas and clients faults have affected so far, excluding pings and test
        messages.

        Returns None if the network cannot count packets.
        """

    def part(self, replica: str) -> str:
        """Return the replica's purpose, such as `server`, `spare` or `group 2`. It is fixed for the whole run."""

    def members(self) -> tuple[str, ...]:
        """Return the current members, as reported by the leader, or else by the replica with the highest commit index.

        If no replica reports members, this returns the last known members. Initially those are all replicas except the
        spares.
        """

    # The following methods are optional. A cluster that does not support one of them raises `ClusterError`.

    def change_members(self, f: Literal["join", "leave"], replica: str, timeout_seconds: float) -> MemberChange:
        """Ask the leader to add or remove a member, and retry until the change is confirmed or the timeout expires.

        A simulated cluster returns immediately, and keeps retrying as virtual time passes.
        """

    @property
    def baseline_packet_faults(self) -> PacketFaults:
        """The rates of loss, duplication and delay that every link has even when no fault is active."""

    def set_packet_faults(self, changes: Mapping[Link, PacketFaults]) -> None:
        """Set the rates of loss, duplication and delay for the given links. Other links are unchanged."""

    def probe_delivery(self, link: Link, messages: int) -> DeliveryStats:
        """Send test messages over the link, and count how many are lost, duplicated and late.

        The test messages are responses if the link's packet faults affect only responses. The link's condition does not
        affect them, and they do not affect other messages.
        """

    def set_disk(self, replica: str, disk: DiskState) -> None:
        """Set the faults of the replica's disk. They persist when the replica is killed and restarted."""

    def probe_disk(self, replica: str) -> DiskProbe:
        """Write and sync a test record on the replica's disk. This also works while the replica is down."""


class ClusterError(Exception):
    """A cluster operation failed. The message says what is wrong, where, and what to do."""

    def __init__(self, *args: object, replica: str | None = None, exit_code: int | None = None) -> None:
        super().__init__(*args)
        self.replica = replica
        """The replica that caused the error, or None if no single replica did."""
        self.exit_code = exit_code
        """The exit code of that replica, if the error is that it exited."""


def term_sort_key(term: object) -> tuple[int, ...]:
    """Return a sort key made of the integers in a term, which may be written as `7`, `3.n2` or `(3, n2)`."""
    return tuple(map(int, re.findall(r"\d+", str(term))))

"""Finds requests and responses in the TCP connections that `wire.py` forwards, and withholds single messages.

No knowledge of the protocol is needed. A request begins when the side that opened the connection sends new data, first
or after data from the other side. The other side's next data is the response. Together, they are an exchange.

This file imports only the standard library and `statements.py`.
"""

from __future__ import annotations

import itertools
import random
import struct
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Literal

if TYPE_CHECKING or __package__:
    from rashomon.harness.clusters.executables import statements
else:
    import statements

_FIN = 0x01
_SYN = 0x02
_RST = 0x04
_FROM_HARNESS = "harness->"
_QUIET_SECONDS = 0.02
"""The reset waits until no data has been withheld for this long. A server that streams its response, or acknowledges a
request early, could otherwise cancel the request.
"""
_MAX_WAIT_SECONDS = 0.5
_MAX_CONNECTIONS = 100_000
MAX_EXCHANGES = 3_000

Part = Literal["request", "response"]


@dataclass
class RecordedExchange:
    """A request on a connection, and whether it has a response."""

    link: str
    connection: int
    statement: statements.Statement
    seconds: float
    """When the request began, counted from the start of the recording."""
    has_response: bool = False
    is_abandoned: bool = False
    """Whether either side closed the connection while data was withheld."""
    hold: str | None = None
    """The name of the hold that has caught the request or the response."""


@dataclass
class TrackedConnection:
    """The state of one TCP connection."""

    link: str
    number: int
    next_sequence: dict[Part, int] = field(default_factory=dict)
    """The sequence number that follows the newest data of each direction. Retransmissions do not go beyond it."""
    turn: Part = "response"
    """The direction of the newest data."""
    withheld_part: Part | None = None
    """The direction whose data is not delivered, if any."""
    withheld: list[bytes] = field(default_factory=list)
    """The packets with new data that were not delivered."""
    withheld_at: float = 0.0
    hangs: bool = False
    reader: statements.StatementReader = field(default_factory=statements.StatementReader)
    exchange: RecordedExchange | None = None
    """The newest request that an `ExchangeRecorder` has seen."""


@dataclass
class ExchangeTracker:
    """Follows the exchanges on TCP connections, and withholds their data on request.

    `deliver` forwards a packet, and `reset` resets both ends of a packet's connection in place of that packet. `call_at`
    schedules a function. Lost messages are counted in `counts`, by link and effect.
    """

    deliver: Callable[[bytes], None]
    reset: Callable[[bytes], None]
    call_at: Callable[[float, Callable[[], None]], None]
    counts: Counter[str]

    def __post_init__(self) -> None:
        self.connections: dict[bytes, TrackedConnection] = {}
        """The connections by their addresses and ports, with the connecting side first."""
        self.recorder: ExchangeRecorder | None = None
        self._numbers = itertools.count(1)

    def watch(self, recorder: ExchangeRecorder | None) -> None:
        """Deliver all held messages, and replace the recorder."""
        for name in self.recorder.holds if self.recorder else ():
            self.release(name, "deliver")
        self.recorder = recorder
        self.keep_only(lambda connection: recorder is not None and not connection.hangs)

    def withholds(
        self, key: bytes, link: str, part: Part, packet: bytes, loss: dict[str, Any] | None, *, is_measurement: bool
    ) -> bool:
        """Return whether a TCP packet belongs to a message that is held back, or to a response that the rule `loss` loses."""
        connection, begins = self.follow(key, link, part, packet)
        recorder = None if is_measurement or link.startswith(_FROM_HARNESS) else self.recorder
        if begins and recorder and recorder.should_hold(connection, part, payload(packet)):
            self.withhold(connection, part, packet)
        elif begins and part == "response" and loss and random.random() < loss["share"]:
            if not is_measurement:
                self.counts[f"{link} responses lost"] += 1
            self.withhold(connection, part, packet)
            connection.hangs = loss["mode"] == "drop-response"
            if not connection.hangs:
                self.reset_when_quiet(connection)
        if connection.withheld_part and connection.exchange and _flags(packet) & (_FIN | _RST):
            connection.exchange.is_abandoned = True
        # Bare acknowledgments always pass.
        return connection.withheld_part == part and bool(payload(packet) or _flags(packet) & (_FIN | _RST))

    def release(self, name: str, how: str) -> int:
        """`deliver` the message that the named hold has caught, or lose it with a `reset` or a `hang`. Returns its size."""
        hold = self.recorder.holds.get(name) if self.recorder else None
        if hold is None or (connection := hold.connection) is None:
            return 0
        size = sum(len(payload(packet)) for packet in connection.withheld)
        if how == "deliver" and not connection.hangs:
            for packet in connection.withheld:
                self.deliver(packet)
            connection.withheld_part = None
            connection.withheld = []
        elif not connection.hangs:
            effect = "reset" if connection.withheld_part == "request" else "responses lost"
            self.counts[f"{connection.link} {effect}"] += 1
        connection.hangs = how == "hang"
        if not connection.hangs:
            hold.connection = None
            self.reset_when_quiet(connection)
        return size

    def follow(self, key: bytes, link: str, part: Part, packet: bytes) -> tuple[TrackedConnection, bool]:
        """Update a connection's state with a packet. Returns the connection, and whether the packet begins a request or
        a response.
        """
        connection = self.connections.get(key)
        if connection is None or (part == "request" and _flags(packet) & _SYN):
            connection = self.connections[key] = TrackedConnection(link, next(self._numbers))
            if len(self.connections) > _MAX_CONNECTIONS:
                del self.connections[next(iter(self.connections))]
        size = len(payload(packet))
        end = (struct.unpack_from("!I", packet, _start(packet) + 4)[0] + size) & 0xFFFFFFFF
        if not size or not 0 < (end - connection.next_sequence.get(part, end - 1)) & 0xFFFFFFFF < 2**31:
            return connection, False
        connection.next_sequence[part] = end
        if connection.withheld_part == part:
            self.withhold(connection, part, packet)
        if part == "request" and statements.gets_no_response(payload(packet)):
            return connection, False
        begins = connection.turn != part
        connection.turn = part
        return connection, begins and connection.withheld_part is None

    def withhold(self, connection: TrackedConnection, part: Part, packet: bytes) -> None:
        """Withhold this packet, and all later data in its direction."""
        connection.withheld_part = part
        connection.withheld_at = time.monotonic()
        connection.withheld.append(packet)

    def reset_when_quiet(self, connection: TrackedConnection) -> None:
        """Discard the withheld data, and reset both ends of the connection once no more data follows."""
        deadline = time.monotonic() + _MAX_WAIT_SECONDS

        def check() -> None:
            due = min(connection.withheld_at + _QUIET_SECONDS, deadline)
            if due > time.monotonic():
                self.call_at(due, check)
            else:
                self._end(connection)

        check()

    def keep_only(self, is_kept: Callable[[TrackedConnection], bool]) -> None:
        """Reset the connections with a lost response, except for those for which `is_kept` is true.

        TCP would otherwise retransmit the response as soon as the link is healed. Other connections are forgotten,
        because their next packets may not be followed.
        """
        for key, connection in list(self.connections.items()):
            if not is_kept(connection):
                self._end(connection)
                del self.connections[key]

    def _end(self, connection: TrackedConnection) -> None:
        if connection.withheld:
            self.reset(connection.withheld[0])
        connection.withheld_part = None
        connection.withheld = []


def _start(packet: bytes) -> int:
    """Return the offset of the TCP header in an IPv4 packet."""
    return (packet[0] & 15) * 4


def _flags(packet: bytes) -> int:
    return packet[_start(packet) + 13]


def payload(packet: bytes) -> bytes:
    """Return the data of a TCP packet."""
    start = _start(packet)
    return packet[start + (packet[start + 12] >> 4) * 4 :]


@dataclass
class ArmedHold:
    """Waits for one message. The first fields are those of `rashomon.harness.clusters.networks.exchange_watch.Hold`."""

    links: list[str]
    part: Part | None
    """The part to hold back, or None if nothing is to be held any more."""
    text: str
    occurrence: int
    """Counts down with each matching request."""
    chosen: RecordedExchange | None = None
    connection: TrackedConnection | None = None
    """The connection on which the message is being held."""


class ExchangeRecorder:
    """Lists the exchanges that begin on any link, and holds back the requests or responses that `holds` select.

    `background` has the link and the shape of each statement that is also sent while the system is idle. Such a statement
    counts only on a connection that has carried another one. Unless `background` is None, routine messages never count.
    """

    def __init__(self, holds: dict[str, dict[str, Any]], background: list[list[Any]] | None) -> None:
        self.exchanges: list[RecordedExchange] = []
        self.holds = {name: ArmedHold(**fields) for name, fields in holds.items()}
        self._background = None if background is None else {(link, shape) for link, shape in background}
        self._used_connections: set[int] = set()
        self._began = time.monotonic()

    def disarm(self) -> None:
        """Hold no message that has not arrived yet."""
        for hold in self.holds.values():
            hold.part = None

    def should_hold(self, connection: TrackedConnection, part: Part, data: bytes) -> bool:
        """Record that a request or a response begins with `data`, and return whether it is to be held back."""
        if part == "request":
            statement = connection.reader.read_request(data)
            seconds = time.monotonic() - self._began
            connection.exchange = RecordedExchange(connection.link, connection.number, statement, seconds)
            if len(self.exchanges) < MAX_EXCHANGES and self._counts(connection, statement):
                self._add(connection.exchange)
        elif connection.exchange:
            connection.reader.read_response(data)
            connection.exchange.has_response = True
        for name, hold in self.holds.items():
            if hold.part == part and hold.chosen is not None and hold.chosen is connection.exchange:
                hold.connection = connection
                hold.part = None
                hold.chosen.hold = name
                return True
        return False

    def _counts(self, connection: TrackedConnection, statement: statements.Statement) -> bool:
        if self._background is None:
            return True
        is_background = (connection.link, statement.shape) in self._background
        return not statement.is_routine and (not is_background or connection.number in self._used_connections)

    def _add(self, exchange: RecordedExchange) -> None:
        self._used_connections.add(exchange.connection)
        self.exchanges.append(exchange)
        for hold in self.holds.values():
            if exchange.link in hold.links and exchange.statement.text == hold.text:
                hold.occurrence -= 1
                hold.chosen = hold.chosen if hold.occurrence else exchange

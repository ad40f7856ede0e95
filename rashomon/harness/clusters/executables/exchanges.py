"""Finds requests and responses in the TCP connections that `wire.py` forwards, and withholds single messages.

No knowledge of the protocol is needed. A request begins when the side that opened the connection sends new data, first
or after data from the other side. The other side's next data is the response. Together, they are an exchange.

A publish may get no response. A request therefore also begins with a connection's first data in a recording, and with each
command to a message broker.

This file imports only the standard library and its neighbors.
"""

from __future__ import annotations

import itertools
import random
import struct
import time
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Literal

if TYPE_CHECKING or __package__:
    from rashomon.harness.clusters.executables import redis_commands, statements
else:
    import redis_commands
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
    number: int | None = None
    """The index in `ExchangeRecorder.exchanges`, or None if the exchange is not listed there."""

    def brief(self) -> dict[str, Any]:
        """Return the fields without the whole statement, which is too long to be fetched every few milliseconds."""
        return {**vars(self), "statement": self.statement[:-1]}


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
    idle_shapes: set[int] = field(default_factory=set)
    """The shapes of the polls that the connection has carried."""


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
        self.follows_always = False
        """Whether connections are also followed without a recorder, so that their prepared statements are known."""
        self._redis = redis_commands.RedisReader()
        self._numbers = itertools.count(1)
        self._listing = 0
        self._listed: list[dict[str, Any]] = []

    def respond(self, request: dict[str, Any]) -> dict[str, Any]:
        """Execute a request of `ExchangeWatch`, and return the fields of the response."""
        recorder = self.recorder or ExchangeRecorder({}, None)
        if "exchanges" in request:
            if request["disarm"]:
                recorder.disarm()
            return self._list_changes(recorder.exchanges, request["known"])
        if "details" in request:
            return recorder.details()
        if "release" in request:
            return {"bytes": self.release(*request["release"])}
        if "follow" in request:
            self.follows_always = True
        else:
            self.watch(request["watch"] and ExchangeRecorder(**request["watch"]))
        return {}

    def _list_changes(self, exchanges: list[RecordedExchange], known: int | None) -> dict[str, Any]:
        """List the exchanges, without the first `unchanged` ones if the caller has the previous listing, numbered `known`.

        The harness asks every few milliseconds, and no packet is forwarded while a long list is being encoded.
        """
        unchanged = 0
        for exchange, listed in zip(exchanges, self._listed if known == self._listing else (), strict=False):
            if vars(exchange) != listed:
                break
            unchanged += 1
        changed = exchanges[unchanged:]
        self._listed[unchanged:] = [vars(exchange).copy() for exchange in changed]
        self._listing += 1
        return {
            "listing": self._listing,
            "unchanged": unchanged,
            "exchanges": [exchange.brief() for exchange in changed],
        }

    def watch(self, recorder: ExchangeRecorder | None) -> None:
        """Deliver all held messages, and replace the recorder."""
        for name in self.recorder.holds if self.recorder else ():
            self.release(name, "deliver")
        if self.recorder and recorder:
            recorder.mark_polling_connections(self.recorder, self.connections.values())
        self.recorder = recorder
        self.keep_only(lambda connection: recorder is not None and not connection.hangs)

    def withholds(
        self, key: bytes, link: str, part: Part, packet: bytes, losses: dict[str, float], *, is_measurement: bool
    ) -> bool:
        """Return whether a TCP packet belongs to a message that is held back, or to a lost response.

        `losses` has the share of lost responses for each mode, strongest first.
        """
        connection, data = self.follow(key, link, part, packet)
        begins = bool(data) and connection.turn != part and connection.withheld_part is None
        is_watched = not is_measurement and not link.startswith(_FROM_HARNESS)
        if data:
            connection.turn = part
        if data and is_watched and self._should_hold(connection, part, data, begins):
            self.withhold(connection, part, packet)
        elif begins and part == "response" and (loss := _choose_loss(losses)):
            if not is_measurement:
                self.counts[f"{link} responses lost"] += 1
            self.withhold(connection, part, packet)
            connection.hangs = loss == "drop-response"
            if not connection.hangs:
                self.reset_when_quiet(connection)
        if connection.withheld_part and connection.exchange and _flags(packet) & (_FIN | _RST):
            connection.exchange.is_abandoned = True
        # Bare acknowledgments always pass.
        return connection.withheld_part == part and bool(payload(packet) or _flags(packet) & (_FIN | _RST))

    def _should_hold(self, connection: TrackedConnection, part: Part, data: bytes, changes_turn: bool) -> bool:
        """Read new data, record it, and return whether it begins a message that is to be held back."""
        if not (self.recorder or self.follows_always):
            return False
        recorder = self.recorder if connection.withheld_part is None else None
        if part == "response":
            connection.reader.read_response(data)
            return recorder is not None and recorder.holds_response(connection, changes_turn)
        statement = connection.reader.read_request(data)
        return recorder is not None and recorder.holds_request(connection, statement, changes_turn)

    def release(self, name: str, how: str) -> int:
        """`deliver` the message that the named hold has caught, or lose it with a `reset` or a `hang`. Returns its size."""
        hold = self.recorder.holds.get(name) if self.recorder else None
        if hold is None:
            return 0
        if hold.occurrence is None:
            hold.part = None
        size = sum(self._release(connection, how) for connection in hold.connections)
        if how != "hang":
            hold.connections.clear()
        return size

    def _release(self, connection: TrackedConnection, how: str) -> int:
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
            self.reset_when_quiet(connection)
        return size

    def follow(self, key: bytes, link: str, part: Part, packet: bytes) -> tuple[TrackedConnection, bytes]:
        """Update a connection's state with a packet. Returns the connection, and the new data of a request or a response."""
        connection = self.connections.get(key)
        if connection is None or (part == "request" and _flags(packet) & _SYN):
            reader = statements.StatementReader(self._redis)
            connection = self.connections[key] = TrackedConnection(link, next(self._numbers), reader=reader)
            if len(self.connections) > _MAX_CONNECTIONS:
                del self.connections[next(iter(self.connections))]
        data = payload(packet)
        end = (struct.unpack_from("!I", packet, _start(packet) + 4)[0] + len(data)) & 0xFFFFFFFF
        new_bytes = (end - connection.next_sequence.get(part, end - len(data))) & 0xFFFFFFFF
        if not data or not 0 < new_bytes < 2**31:
            return connection, b""
        connection.next_sequence[part] = end
        if connection.withheld_part == part:
            self.withhold(connection, part, packet)
        return connection, b"" if statements.gets_no_response(data) else data[-new_bytes:]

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

        TCP would otherwise retransmit the response as soon as the link is healed. Other connections are forgotten
        if their next packets may not be followed.
        """
        for key, connection in list(self.connections.items()):
            if not is_kept(connection) and (connection.withheld or connection.hangs or not self.follows_always):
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


def _choose_loss(losses: dict[str, float]) -> str | None:
    return next((mode for mode, share in losses.items() if random.random() < share), None)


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
    occurrence: int | None
    """Counts down with each matching request."""
    chosen: RecordedExchange | None = None
    connections: list[TrackedConnection] = field(default_factory=list)
    """The connections on which a message is being held."""


class ExchangeRecorder:
    """Lists the exchanges that begin on any link, and holds back the requests or responses that `holds` select.

    `background` has the link and the shape of each statement that the idle system repeats. Such a statement is a poll, and is
    listed in `polls` instead, except in two cases:

    - Its connection has carried another statement in this recording.
    - It touches data, its sender is handling a request, and its connection has never carried this poll.

    Unless `background` is None, routine messages are never listed.
    """

    def __init__(self, holds: dict[str, dict[str, Any]], background: list[list[Any]] | None) -> None:
        self.exchanges: list[RecordedExchange] = []
        self.polls: list[RecordedExchange] = []
        self.holds = {name: ArmedHold(**fields) for name, fields in holds.items()}
        self._background = None if background is None else {(link, shape) for link, shape in background}
        self._used_connections: set[int] = set()
        self._seen_connections: set[int] = set()
        self._unanswered_by_connection: dict[int, list[RecordedExchange]] = {}
        self._began = time.monotonic()

    def disarm(self) -> None:
        """Hold no message that has not arrived yet."""
        for hold in self.holds.values():
            hold.part = None

    def mark_polling_connections(self, previous: ExchangeRecorder, connections: Iterable[TrackedConnection]) -> None:
        """Note which connections have carried each poll, if `previous` is the recording in which the polls were identified."""
        if previous._background or not self._background:
            return
        connection_by_number = {connection.number: connection for connection in connections}
        for exchange in previous.exchanges:
            if connection := connection_by_number.get(exchange.connection):
                connection.idle_shapes.add(exchange.statement.shape)

    def details(self) -> dict[str, Any]:
        """Return the whole statements of the exchanges, and the polls."""
        wholes = [exchange.statement.whole for exchange in self.exchanges]
        return {"statements": wholes, "polls": [poll.brief() for poll in self.polls]}

    def holds_request(self, connection: TrackedConnection, statement: statements.Statement, changes_turn: bool) -> bool:
        """Record the request that a packet begins, if any, and return whether it is to be held back."""
        if not changes_turn and not self._is_new_request(connection, statement):
            return False
        self._seen_connections.add(connection.number)
        exchange = RecordedExchange(connection.link, connection.number, statement, time.monotonic() - self._began)
        connection.exchange = exchange
        if statement.is_routine and self._background is not None:
            return False
        if self._is_poll(connection, statement):
            connection.idle_shapes.add(statement.shape)
            if len(self.polls) < MAX_EXCHANGES:
                self.polls.append(exchange)
        elif len(self.exchanges) < MAX_EXCHANGES:
            self._add(exchange)
        return self._catches(connection, "request", exchange)

    def holds_response(self, connection: TrackedConnection, changes_turn: bool) -> bool:
        """Record the response that a packet begins, if any, and return whether the packet is to be held back."""
        answered = self._unanswered_by_connection.pop(connection.number, []) if changes_turn else []
        for exchange in answered:
            exchange.has_response = True
        for hold in self.holds.values():
            if hold.part and hold.occurrence is None and connection.link in hold.links:
                hold.connections.append(connection)
                return True
        return any(self._catches(connection, "response", exchange) for exchange in answered)

    def _is_new_request(self, connection: TrackedConnection, statement: statements.Statement) -> bool:
        """Return whether a packet begins a request although the previous request has no response."""
        previous = connection.exchange
        if statement.is_routine:
            return False
        if previous is None or connection.number not in self._seen_connections:
            return True
        if statement.text:  # it must not be omitted as a part of a poll or a handshake
            return connection.reader.is_broker or previous.number is None
        return statement.is_encrypted and previous.statement.is_routine and previous.number is None

    def _catches(self, connection: TrackedConnection, part: Part, exchange: RecordedExchange) -> bool:
        for name, hold in self.holds.items():
            if hold.part == part and hold.chosen is exchange:
                hold.connections.append(connection)
                hold.part = None
                exchange.hold = name
                connection.exchange = exchange
                return True
        return False

    def _is_background(self, link: str, statement: statements.Statement) -> bool:
        return (link, statement.shape) in (self._background or ())

    def _is_poll(self, connection: TrackedConnection, statement: statements.Statement) -> bool:
        if not self._is_background(connection.link, statement) or connection.number in self._used_connections:
            return False
        if not statement.tables or statement.shape in connection.idle_shapes:
            return True
        to_sender = f"->{connection.link.partition('->')[0]}"
        return not any(waiting[0].link.endswith(to_sender) for waiting in self._unanswered_by_connection.values())

    def _add(self, exchange: RecordedExchange) -> None:
        if not self._is_background(exchange.link, exchange.statement):
            self._used_connections.add(exchange.connection)
        if not exchange.statement.is_one_way:
            self._unanswered_by_connection.setdefault(exchange.connection, []).append(exchange)
        exchange.number = len(self.exchanges)
        self.exchanges.append(exchange)
        for hold in self.holds.values():
            if hold.occurrence is not None and exchange.link in hold.links and exchange.statement.text == hold.text:
                hold.occurrence -= 1
                hold.chosen = hold.chosen if hold.occurrence else exchange

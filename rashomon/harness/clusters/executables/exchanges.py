"""Finds requests and responses in the TCP connections that `wire.py` forwards, and withholds single messages.

No knowledge of the protocol is needed. A request begins when the side that opened the connection sends new data, first
or after data from the other side. The other side's next data is the response. Together, they are an exchange.

This file imports only the standard library.
"""

from __future__ import annotations

import re
import struct
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Literal

_FIN, _SYN, _RST = 0x01, 0x02, 0x04
_QUIET_SECONDS = 0.02
"""The reset waits until no data has been withheld for this long. A server that streams its response, or acknowledges a
request early, could otherwise cancel the request.
"""
_MAX_WAIT_SECONDS = 0.5
_MAX_CONNECTIONS = 100_000
_MAX_EXCHANGES = 200
_MAX_SEARCHED = 300
_HTTP_REQUEST = re.compile(r"([A-Z]{3,7}) (/[^ ?#;]*)\S* HTTP/1")
_PATH_WORD = re.compile(r"|v\d|[a-z]{1,14}(?:[-_][a-z]{1,14})?")
_REDIS_COMMAND = re.compile(r"\*\d+\r\n\$\d+\r\n([A-Za-z]{2,20})\r\n")
# A statement counts only at the start of a query of PostgreSQL (simple or parsed) or MySQL, never within a value.
_STATEMENT = re.compile(
    r"(?:Q.{4}|P.{4}[^\0]*\0|.{3}\0[\x03\x16](?:\0\x01)?)\s*"
    r"(?i:(BEGIN|START\s+TRANSACTION|COMMIT|ROLLBACK|SAVEPOINT|SELECT|INSERT\s+INTO|UPDATE|DELETE\s+FROM))\b(.*)",
    re.DOTALL | re.ASCII,
)
_TABLE = re.compile(r"\s+[\"`]?([A-Za-z_][\w.]{0,39})", re.ASCII)

Part = Literal["request", "response"]


@dataclass
class TrackedConnection:
    """The state of one TCP connection."""

    link: str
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
    exchange: list[Any] | None = None
    """The entry of an `ExchangeRecorder` for the newest request."""


class ExchangeTracker:
    """Follows the exchanges on TCP connections, and withholds their data on request.

    `reset` resets both ends of a packet's connection, in place of that packet. `call_at` schedules a function.
    """

    def __init__(self, reset: Callable[[bytes], None], call_at: Callable[[float, Callable[[], None]], None]) -> None:
        self.connections: dict[bytes, TrackedConnection] = {}
        """The connections by their addresses and ports, with the connecting side first."""
        self._reset = reset
        self._call_at = call_at

    def follow(self, key: bytes, link: str, part: Part, packet: bytes, start: int) -> tuple[TrackedConnection, bool]:
        """Update a connection's state with a packet. Returns the connection, and whether the packet begins a request or
        a response. `start` is the offset of the TCP header.
        """
        connection = self.connections.get(key)
        if connection is None or (part == "request" and packet[start + 13] & _SYN):
            connection = self.connections[key] = TrackedConnection(link)
            if len(self.connections) > _MAX_CONNECTIONS:
                del self.connections[next(iter(self.connections))]
        size = len(payload(packet, start))
        end = (struct.unpack_from("!I", packet, start + 4)[0] + size) & 0xFFFFFFFF
        if not size or not 0 < (end - connection.next_sequence.get(part, end - 1)) & 0xFFFFFFFF < 2**31:
            return connection, False
        connection.next_sequence[part] = end
        if connection.withheld_part == part:
            self.withhold(connection, part, packet)
        begins, connection.turn = connection.turn != part, part
        return connection, begins and connection.withheld_part is None

    def withhold(self, connection: TrackedConnection, part: Part, packet: bytes) -> None:
        """Withhold this packet, and all later data in its direction."""
        connection.withheld_part, connection.withheld_at = part, time.monotonic()
        connection.withheld.append(packet)

    def reset_when_quiet(self, connection: TrackedConnection) -> None:
        """Discard the withheld data, and reset both ends of the connection once no more data follows."""
        deadline = time.monotonic() + _MAX_WAIT_SECONDS

        def check() -> None:
            due = min(connection.withheld_at + _QUIET_SECONDS, deadline)
            if due > time.monotonic():
                self._call_at(due, check)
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
            self._reset(connection.withheld[0])
        connection.withheld_part, connection.withheld = None, []


def is_withheld(connection: TrackedConnection, part: Part, packet: bytes, start: int) -> bool:
    """Return whether a packet must not be delivered. Bare acknowledgments always pass."""
    return connection.withheld_part == part and bool(payload(packet, start) or packet[start + 13] & (_FIN | _RST))


def payload(packet: bytes, start: int) -> bytes:
    """Return the data of a TCP packet whose header begins at `start`."""
    return packet[start + (packet[start + 12] >> 4) * 4 :]


class ExchangeRecorder:
    """Lists the exchanges that begin on any link, and holds back the request or the response of one of them.

    The arguments select that exchange, as in `rashomon.harness.clusters.networks.exchange_watch`.
    """

    def __init__(self, links: list[str], part: Part | None, text: str, occurrence: int) -> None:
        self.exchanges: list[list[Any]] = []
        """For each exchange: its link, its text, whether it has a response, and whether it was held."""
        self.held: TrackedConnection | None = None
        self.part = part
        """The part to hold back, or None if nothing is to be held any more."""
        self._links, self._text, self._left = links, text, occurrence
        self._chosen: list[Any] | None = None

    def should_hold(self, connection: TrackedConnection, part: Part, data: bytes) -> bool:
        """Record that a request or a response begins with `data`, and return whether it is the one to hold back."""
        if part == "request":
            connection.exchange = [connection.link, quote(data), False, False]
            if len(self.exchanges) < _MAX_EXCHANGES:
                self.exchanges.append(connection.exchange)
                if connection.link in self._links and connection.exchange[1] == self._text:
                    self._left -= 1
                    self._chosen = self._chosen if self._left else connection.exchange
        elif connection.exchange:
            connection.exchange[2] = True
        if part != self.part or self._chosen is None or connection.exchange is not self._chosen:
            return False
        self.held, self.part, self._chosen[3] = connection, None, True
        return True


def quote(data: bytes) -> str:
    """Return the beginning of an HTTP request line, an SQL statement or a Redis command, or "" for any other message.

    Only keywords, the name of a table, and the words of a path are kept, so the result contains no value or credential.
    """
    text = data[:_MAX_SEARCHED].decode("latin-1")
    if request := _HTTP_REQUEST.match(text):
        words = [word if _PATH_WORD.fullmatch(word) else "*" for word in request[2].split("/")[1:5]]
        return f"{request[1]} /{'/'.join(words)}"
    if command := _REDIS_COMMAND.match(text):
        return command[1].upper()
    if statement := _STATEMENT.match(text):
        return " ".join(filter(None, (" ".join(statement[1].upper().split()), _table(statement[1], statement[2]))))
    return ""


def _table(keywords: str, rest: str) -> str:
    has_table = keywords.upper().startswith(("INSERT", "UPDATE", "DELETE"))
    return name[1] if has_table and (name := _TABLE.match(rest)) else ""

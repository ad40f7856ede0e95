"""Names the messages of HTTP, PostgreSQL, MySQL, Redis, AMQP 0-9-1 and NATS.

A name consists of keywords, the name of a table, or the short lowercase words of a path. Values in SQL, keys, query strings,
headers and bodies never leave the packet forwarder. A secret that looks like a word of a path does, as in `GET /reset/sesame`.

This file imports only the standard library and its neighbors.

For maintainers: adding a wire protocol for flows

Flows work with an unknown protocol too, but its messages are only numbered, and each counts as a write to all data.

1. Return a `Statement` for each message from `StatementReader.read_request`. Give commits no tables.
2. Extend `TRANSACTION_STARTS` and `TRANSACTION_ENDS`.
3. Change `harness/clusters/executables/exchanges.py` only if requests and responses do not alternate, or if a message's
   first packet is not enough to name it.
"""

from __future__ import annotations

import itertools
import re
import zlib
from collections.abc import Iterator
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING or __package__:
    from rashomon.harness.clusters.executables import redis_commands, sql_text
else:
    import redis_commands
    import sql_text

TRANSACTION_STARTS = ("BEGIN", "START TRANSACTION", "MULTI")
TRANSACTION_ENDS = ("COMMIT", "ROLLBACK", "EXEC")
MAX_WHOLE_LENGTH = 4_000

_MAX_SEARCHED = 20_000
_MAX_PREPARED = 5_000
_HTTP_REQUEST = re.compile(r"([A-Z]{3,7}) (/[^ ?#;]*)\S* HTTP/1")
_PATH_WORD = re.compile(r"|v\d|[a-z]{1,14}(?:[-_][a-z]{1,14})?")
_GENERATED_WORD = re.compile(r"[0-9a-fA-F-]{32,}|(?<![A-Za-z])[A-Za-z]*+\d[A-Za-z\d]*")
_REDIS_BRACKETS = ("MULTI", "EXEC", "WATCH", "UNWATCH")
_POSTGRESQL_START = re.compile(r"\0\0..(\0\x03\0.|\x04\xd2\x16.)|[pX]\0\0", re.DOTALL)
"""The start of a session, a request for encryption, a password, or the end of a session."""
_POSTGRESQL_MESSAGE = re.compile(r"([QPBDECSH])(\0...)", re.DOTALL)
_TLS_HANDSHAKE = ("\x14\x03\x03", "\x16\x03\x01", "\x16\x03\x03")
_TLS_DATA = "\x17\x03\x03"
_QUERY, _PREPARE, _EXECUTE, _CLOSE = "\x03", "\x16", "\x17", "\x19"  # the commands of MySQL

_NATS_LINE = re.compile(
    r"(?:(H?PUB) +(\S+) +(\S+ +)??(?:\d+ +)?(\d{1,9})|(?:CONNECT \{|SUB |UNSUB )[^\r]*|P[IO]NG)\r\n"
)
_AMQP_START = "AMQP\0\0\x09\x01"
_AMQP_FRAME = re.compile(r"([\x01\x02\x03\x08])(..)(....)", re.DOTALL)
"""The type, the channel and the size. A frame ends with one more byte."""
_AMQP_HEARTBEAT = b"\x08\0\0\0\0\0\0\xce"
_AMQP_CHANNEL_OPEN = (20, 10)
_AMQP_CONFIRM_SELECT = (85, 10)
_AMQP_NAME_BY_METHOD = {
    (40, 10): "exchange.declare",
    (40, 20): "exchange.delete",
    (40, 30): "exchange.bind",
    (40, 40): "exchange.unbind",
    (50, 10): "queue.declare",
    (50, 20): "queue.bind",
    (50, 30): "queue.purge",
    (50, 40): "queue.delete",
    (50, 50): "queue.unbind",
    (60, 20): "basic.consume",
    (60, 30): "basic.cancel",
    (60, 40): "basic.publish",
    (60, 70): "basic.get",
    (60, 80): "basic.ack",
    (60, 90): "basic.reject",
    (60, 110): "basic.recover",
    (60, 120): "basic.nack",
    (90, 20): "tx.commit",
    (90, 30): "tx.rollback",
}
"""The names by the numbers of the class and the method. The other methods only manage connections and channels."""
_AMQP_ACKNOWLEDGMENTS = ("basic.ack", "basic.reject", "basic.nack")


class Statement(NamedTuple):
    """What a message does, as far as that can be recognized."""

    text: str = ""
    """The beginning of the message without its values, such as `UPDATE coupons`. Empty if it is not recognized."""
    shape: int = 0
    """A checksum that is the same whenever the statement is sent, also with other values."""
    tables: tuple[str, ...] = ()
    """The tables that the message touches. One empty name stands for all data, as in Redis. A commit has no tables."""
    writes: bool = False
    """Whether the message may change or lock the `tables`."""
    is_routine: bool = False
    """Whether the message only opens or checks a connection, or prepares a statement."""
    lease_seconds: float | None = None
    """The time after which a key that the message sets in Redis expires."""
    is_one_way: bool = False
    """Whether the protocol has no response to the message, as for a publish without confirms."""
    is_encrypted: bool = False
    whole: str = ""
    """All SQL of the message with placeholders instead of its values, or the names of all its commands."""


_ROUTINE = Statement(is_routine=True)
_unknown_shapes = itertools.count(2**32)
"""Shapes that equal no checksum."""


class StatementReader:
    """Names the messages of one connection, and remembers its prepared statements."""

    def __init__(self, redis: redis_commands.RedisReader | None = None) -> None:
        self.is_broker = False
        """Whether the protocol is AMQP or NATS, in which messages follow each other without a response."""
        self._is_amqp = False
        self._confirmed_channels: set[str] = set()
        self._redis = redis or redis_commands.RedisReader()
        self._unread = 0
        """The number of bytes that are missing from the last frame, if the protocol states its length."""
        self._prepared: dict[str, Statement] = {}
        self._unnumbered: Statement | None = None
        """The statement whose number MySQL's next response contains."""

    def read_request(self, data: bytes) -> Statement:
        """Name the message that a packet begins. The rest of a long frame is routine."""
        skipped = min(self._unread, len(data))
        self._unread -= skipped
        return _combined(list(self._read(data[skipped:]))) if skipped < len(data) else _ROUTINE

    def _read(self, data: bytes) -> Iterator[Statement]:
        text = data.decode("latin-1")
        if text.startswith(_AMQP_START) or (self._is_amqp and _AMQP_FRAME.match(text)) or _is_amqp_method(data):
            yield from self._read_amqp(text.removeprefix(_AMQP_START))
        elif request := _HTTP_REQUEST.match(text, 0, _MAX_SEARCHED):
            words = [word if _PATH_WORD.fullmatch(word) else "*" for word in request[2].split("/")[1:5]]
            line = f"{request[1]} /{'/'.join(words)}"
            yield Statement(line, _checksum(line), ("",), request[1] not in ("GET", "HEAD"))
        elif redis_commands.COMMAND_START.match(text):
            yield from map(_redis_statement, self._redis.read(text))
        elif _NATS_LINE.match(text):
            yield from self._read_nats(text)
        elif text.startswith(_TLS_DATA):
            yield _unrecognized(len(data))._replace(is_encrypted=True)
        elif _is_mongodb(data):
            yield _unrecognized(len(data))
        elif _is_mysql(data) and not _is_postgresql(text):
            yield from self._read_mysql(text)
        elif _POSTGRESQL_START.match(text) or text.startswith(_TLS_HANDSHAKE):
            yield _ROUTINE
        elif _POSTGRESQL_MESSAGE.match(text):
            yield from self._read_postgresql(text)
        else:
            yield _unrecognized(len(data))

    def read_response(self, data: bytes) -> None:
        if self._unnumbered is not None and data[4:5] == b"\0":
            self._remember(data[5:9].decode("latin-1"), self._unnumbered)
        self._unnumbered = None
        if not self.is_broker:  # another protocol may only have looked like the beginning of a long frame
            self._unread = 0

    def _read_postgresql(self, text: str) -> Iterator[Statement]:
        position = 0
        tag = ""
        parsed = None
        while message := _POSTGRESQL_MESSAGE.match(text, position):
            tag = message[1]
            position = position + 1 + max(4, _number(message[2]))
            first, second, *_ = [*text[message.end() : position].split("\0", 2), ""]
            if tag == "Q":
                yield from _read_sql(first, sql_text.POSTGRESQL, is_cut=position > len(text))
            elif tag == "P":
                parsed = _read_sql(second, sql_text.POSTGRESQL, is_cut=position > len(text))[0]
                self._remember(first, parsed)
            elif tag == "B":
                yield self._recall(second)
        self._unread = max(0, position - len(text))
        if parsed is not None and tag == "P":  # the rest of the message follows in another packet
            yield parsed

    def _read_mysql(self, text: str) -> Iterator[Statement]:
        while len(text) > 4 and text[3] == "\0":  # packets of the handshake have other sequence numbers
            end = 4 + int.from_bytes(text[:3].encode("latin-1"), "little")
            command = text[4]
            body = text[5:end]
            self._unread = max(0, end - len(text))
            text = text[end:]
            if command == _QUERY:
                yield from _read_sql(body.removeprefix("\0\x01"), sql_text.MYSQL, is_cut=self._unread > 0)
            elif command == _PREPARE:
                self._unnumbered = _read_sql(body, sql_text.MYSQL, is_cut=self._unread > 0)[0]
            elif command == _EXECUTE:  # MariaDB can execute a statement before its number is known
                yield self._unnumbered or self._recall(body[:4])

    def _read_amqp(self, text: str) -> Iterator[Statement]:
        self._is_amqp = True
        self.is_broker = True
        position = 0
        while frame := _AMQP_FRAME.match(text, position):
            position = frame.end() + _number(frame[3]) + 1
            if frame[1] == "\x01":
                yield self._read_amqp_method(frame[2], text[frame.end() : position - 1])
        self._unread = max(0, position - len(text))

    def _read_amqp_method(self, channel: str, body: str) -> Statement:
        method = _number(body[:2]), _number(body[2:4])
        if method == _AMQP_CONFIRM_SELECT:
            self._confirmed_channels.add(channel)
        elif method == _AMQP_CHANNEL_OPEN:
            self._confirmed_channels.discard(channel)
        if (name := _AMQP_NAME_BY_METHOD.get(method)) is None:
            return _ROUTINE
        if name in _AMQP_ACKNOWLEDGMENTS:
            return Statement(name, _checksum(name), ("",), True, is_one_way=True, whole=name)
        is_one_way = name == "basic.publish" and channel not in self._confirmed_channels
        writes = not name.endswith((".declare", ".bind"))
        return Statement(name, _shape(name, body[4:]), ("",), writes, is_one_way=is_one_way, whole=name)

    def _read_nats(self, text: str) -> Iterator[Statement]:
        self.is_broker = True
        position = 0
        while line := _NATS_LINE.match(text, position):
            name, subject, reply_subject, size = line.groups()
            position = line.end()
            if name:
                position += int(size) + 2
                is_one_way = not reply_subject and not text.startswith("PING", position)
                yield Statement(name, _shape(name, subject), ("",), True, is_one_way=is_one_way, whole=name)
        self._unread = max(0, position - len(text))

    def _recall(self, name: str) -> Statement:
        """Return a prepared statement. If its text is unknown, it gets a shape that no other statement has."""
        if name not in self._prepared:
            self._remember(name, _unrecognized(next(_unknown_shapes)))
        return self._prepared[name]

    def _remember(self, name: str, statement: Statement) -> None:
        self._prepared[name] = statement
        if len(self._prepared) > _MAX_PREPARED:
            del self._prepared[next(iter(self._prepared))]


def gets_no_response(data: bytes) -> bool:
    """Return whether the data is outside any exchange: it closes a prepared statement of MySQL, or is a heartbeat of AMQP."""
    return data == _AMQP_HEARTBEAT or (len(data) == 9 and data.startswith(f"\x05\0\0\0{_CLOSE}".encode()))


def _is_amqp_method(data: bytes) -> bool:
    end = 7 + int.from_bytes(data[3:7], "big")
    return data[0] == 1 and data[end : end + 1] == b"\xce"


def _is_mongodb(data: bytes) -> bool:
    """Return whether the data begins with its own length, which can look like any letter, and has MongoDB's opcode."""
    return int.from_bytes(data[:4], "little") == len(data) and data[13:16] == b"\x07\0\0"


def _is_postgresql(text: str) -> bool:
    """Return whether the data consists of whole messages of PostgreSQL. Their tags can look like lengths of MySQL."""
    position = 0
    while message := _POSTGRESQL_MESSAGE.match(text, position):
        position += 1 + _number(message[2])
    return position == len(text)


def _is_mysql(data: bytes) -> bool:
    """Return whether the data consists of whole packets of MySQL, or begins a query that is too long for one segment."""
    position = 0
    while position + 4 < len(data) and data[position + 3] < 8:  # the sequence number
        position += 4 + int.from_bytes(data[position : position + 3], "little")
    return position == len(data) or (data[1:2] != b"\0" and data[3:5] == f"\0{_QUERY}".encode())


def _combined(statements: list[Statement]) -> Statement:
    """Describe a message with several statements, such as a pipeline, and name it after its first write."""
    parts = [part for part in statements if not part.is_routine] or statements[:1] or [_ROUTINE]
    if len(parts) == 1:
        return parts[0]
    main = max(parts, key=lambda part: (part.text not in _REDIS_BRACKETS, part.writes, bool(part.tables)))
    return main._replace(
        shape=_checksum(str(sorted({part.shape for part in parts}))),
        tables=tuple(dict.fromkeys(table for part in parts for table in part.tables)),
        lease_seconds=min((part.lease_seconds for part in parts if part.lease_seconds), default=None),
        is_one_way=all(part.is_one_way for part in parts),
        whole=_shortened("; ".join(part.whole or "…" for part in parts)),
    )


def _redis_statement(command: redis_commands.RedisCommand) -> Statement:
    name = command.name
    shape = _shape(command.script or name, "" if command.is_routine else command.key)
    return Statement(name, shape, ("",), command.writes, command.is_routine, command.lease_seconds, whole=name)


@lru_cache(maxsize=500)
def _read_sql(text: str, dialect: re.Pattern[str], *, is_cut: bool) -> tuple[Statement, ...]:
    """Return at least one statement. `is_cut` says that the text continues in another packet."""
    sql = text[:_MAX_SEARCHED].encode("latin-1").decode("utf-8", "replace")
    parts = list(sql_text.summarize(sql, dialect))
    if is_cut or len(text) > _MAX_SEARCHED:
        parts[-1] = parts[-1]._replace(whole=f"{parts[-1].whole} …".lstrip())
    return tuple(
        Statement(
            part.text, _checksum(part.pattern), part.tables, part.writes, part.is_routine, whole=_shortened(part.whole)
        )
        for part in parts
    )


def _shortened(sql: str) -> str:
    """Omit the middle of a long statement, since its conditions and locks are at the end."""
    half = MAX_WHOLE_LENGTH // 2 - 2
    return sql if len(sql) <= MAX_WHOLE_LENGTH else f"{sql[:half]} … {sql[-half:]}"


def _shape(command: str, key: str) -> int:
    """Return the shape of a command for a key, a queue or a subject. The IDs within the key do not count."""
    return _checksum(f"{command} {_GENERATED_WORD.sub('?', key)}")


def _number(text: str) -> int:
    return int.from_bytes(text.encode("latin-1"), "big")


def _unrecognized(shape: int) -> Statement:
    return Statement("", shape, ("",), True)


def _checksum(text: str) -> int:
    return zlib.crc32(text.encode())

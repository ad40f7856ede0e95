"""Names the messages of HTTP, PostgreSQL, MySQL and Redis.

A name consists of keywords, the name of a table, or the short lowercase words of a path. Values in SQL, keys, query strings,
headers and bodies never leave the packet forwarder. A secret that looks like a word of a path does, as in `GET /reset/sesame`.

This file imports only the standard library.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Iterator
from typing import NamedTuple

TRANSACTION_STARTS = ("BEGIN", "START TRANSACTION", "MULTI")
TRANSACTION_ENDS = ("COMMIT", "ROLLBACK", "EXEC")

_MAX_SEARCHED = 20_000
_MAX_PREPARED = 5_000
_HTTP_REQUEST = re.compile(r"([A-Z]{3,7}) (/[^ ?#;]*)\S* HTTP/1")
_PATH_WORD = re.compile(r"|v\d|[a-z]{1,14}(?:[-_][a-z]{1,14})?")
_REDIS_COMMAND = re.compile(r"\*\d+\r\n\$\d+\r\n([A-Za-z]{2,20})\r\n(?:\$\d+\r\n([A-Za-z_-]+:)?)?")
_REDIS_ROUTINE = re.compile("AUTH|HELLO|CLIENT|SELECT|PING|INFO|COMMAND|QUIT")
_REDIS_READ = re.compile(r"M?GET|H(M?GET|GETALL|EXISTS|LEN)|EXISTS|P?TTL|[LZ]RANGE|LLEN|S(MEMBERS|ISMEMBER)|[SZ]CARD")
_REDIS_EXPIRY = re.compile(
    r"\r\n(?:([EP])X|(P)?(?:SETEX|EXPIRE)\r\n\$\d+\r\n[^\r]*)\r\n\$\d+\r\n(\d{1,12})\r\n", re.IGNORECASE
)
_POSTGRESQL_START = re.compile(r"\0\0..(\0\x03\0.|\x04\xd2\x16.)|[pX]\0\0", re.DOTALL)
"""The start of a session, a request for encryption, a password, or the end of a session."""
_POSTGRESQL_MESSAGE = re.compile(r"([QPBDECSH])(\0...)", re.DOTALL)
_TLS_HANDSHAKE = ("\x14\x03\x03", "\x16\x03\x01", "\x16\x03\x03")
_QUERY, _PREPARE, _EXECUTE, _CLOSE = "\x03", "\x16", "\x17", "\x19"  # the commands of MySQL

_COMMENT = r"/\*.*?(?:\*/|\Z)|--[^\n]*"
_POSTGRESQL_LITERAL = re.compile(
    rf"({_COMMENT})|\b[Ee]'(?:[^'\\]|\\.|'')*'?|'[^']*'?|(\$[A-Za-z_]*\$).*?(?:\2|\Z)", re.DOTALL
)
_MYSQL_LITERAL = re.compile(rf"""({_COMMENT}|#[^\n]*)|'(?:[^'\\]|\\.)*'?|"(?:[^"\\]|\\.)*"?""", re.DOTALL)
_KEYWORDS = re.compile(
    r"[\s(]*(BEGIN|START\s+TRANSACTION|COMMIT|ROLLBACK|SAVEPOINT|RELEASE|SELECT|WITH|CALL|LOCK|NOTIFY|UPDATE"
    r"|(?:INSERT|REPLACE|MERGE)(?:\s+IGNORE)?\s+INTO|DELETE\s+FROM)\b",
    re.IGNORECASE,
)
_ROUTINE_SQL = re.compile(r"\s*(\Z|(SET|SHOW|RESET|DISCARD|DEALLOCATE|USE)\b|SELECT\s+\d+\s*\Z)", re.IGNORECASE)
_TABLE = re.compile(
    r"\b(?:FROM|INTO|JOIN|(?<!FOR )(?<!KEY )(?<!DO )UPDATE)\s+(?:ONLY\s+)?(?:\w+\.)?([A-Z_]\w{0,62})\b(?!\))",
    re.IGNORECASE | re.ASCII,
)
_WRITES = re.compile(r"\b(INSERT|UPDATE|DELETE|REPLACE|MERGE|CALL|LOCK|NOTIFY|FOR SHARE)\b|_lock\w* ?\(", re.IGNORECASE)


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


_ROUTINE = Statement(is_routine=True)


class StatementReader:
    """Names the messages of one connection, and remembers its prepared statements."""

    def __init__(self) -> None:
        self._prepared: dict[str, Statement] = {}
        self._unnumbered: Statement | None = None
        """The statement whose number MySQL's next response contains."""

    def read_request(self, data: bytes) -> Statement:
        """Name a message by the data of its first packet."""
        text = data[:_MAX_SEARCHED].decode("latin-1")
        if request := _HTTP_REQUEST.match(text):
            words = [word if _PATH_WORD.fullmatch(word) else "*" for word in request[2].split("/")[1:5]]
            line = f"{request[1]} /{'/'.join(words)}"
            return Statement(line, _checksum(line), ("",), request[1] not in ("GET", "HEAD"))
        if command := _REDIS_COMMAND.match(text):
            return _read_redis(command, text)
        if _is_mongodb(data):
            statements = [_unrecognized(len(data))]
        elif _is_mysql(data) and not _is_postgresql(text):
            statements = list(self._read_mysql(text))
        elif _POSTGRESQL_START.match(text) or text.startswith(_TLS_HANDSHAKE):
            statements = []
        elif _POSTGRESQL_MESSAGE.match(text):
            statements = list(self._read_postgresql(text))
        else:
            statements = [_unrecognized(len(data))]
        # Drivers send `BEGIN` or `SET` together with the statement that matters.
        main = max(statements, key=lambda part: (not part.is_routine, part.writes, bool(part.tables)), default=_ROUTINE)
        return main._replace(tables=tuple(dict.fromkeys(table for part in statements for table in part.tables)))

    def read_response(self, data: bytes) -> None:
        if self._unnumbered is not None and data[4:5] == b"\0":
            self._remember(data[5:9].decode("latin-1"), self._unnumbered)
        self._unnumbered = None

    def _read_postgresql(self, text: str) -> Iterator[Statement]:
        position = 0
        tag = ""
        parsed = None
        while message := _POSTGRESQL_MESSAGE.match(text, position):
            tag = message[1]
            position = position + 1 + max(4, int.from_bytes(message[2].encode("latin-1"), "big"))
            first, second, *_ = [*text[message.end() : position].split("\0", 2), ""]
            if tag == "Q":
                yield from _read_sql(first, _POSTGRESQL_LITERAL)
            elif tag == "P":
                parsed = _read_sql(second, _POSTGRESQL_LITERAL)[0]
                self._remember(first, parsed)
            elif tag == "B":
                yield self._prepared.get(second, _unrecognized(0))
        if parsed is not None and tag == "P":  # the rest of the message follows in another packet
            yield parsed

    def _read_mysql(self, text: str) -> Iterator[Statement]:
        while len(text) > 4 and text[3] == "\0":  # packets of the handshake have other sequence numbers
            end = 4 + int.from_bytes(text[:3].encode("latin-1"), "little")
            command = text[4]
            body = text[5:end]
            text = text[end:]
            if command == _QUERY:
                yield from _read_sql(body.removeprefix("\0\x01"), _MYSQL_LITERAL)
            elif command == _PREPARE:
                self._unnumbered = _read_sql(body, _MYSQL_LITERAL)[0]
            elif command == _EXECUTE:  # MariaDB can execute a statement before its number is known
                yield self._unnumbered or self._prepared.get(body[:4], _unrecognized(0))

    def _remember(self, name: str, statement: Statement) -> None:
        self._prepared[name] = statement
        if len(self._prepared) > _MAX_PREPARED:
            del self._prepared[next(iter(self._prepared))]


def gets_no_response(data: bytes) -> bool:
    """Return whether a message only closes a prepared statement of MySQL. The next request follows at once."""
    return len(data) == 9 and data.startswith(f"\x05\0\0\0{_CLOSE}".encode())


def _is_mongodb(data: bytes) -> bool:
    """Return whether the data begins with its own length, which can look like any letter, and has MongoDB's opcode."""
    return int.from_bytes(data[:4], "little") == len(data) and data[13:16] == b"\x07\0\0"


def _is_postgresql(text: str) -> bool:
    """Return whether the data consists of whole messages of PostgreSQL. Their tags can look like lengths of MySQL."""
    position = 0
    while message := _POSTGRESQL_MESSAGE.match(text, position):
        position += 1 + int.from_bytes(message[2].encode("latin-1"), "big")
    return position == len(text)


def _is_mysql(data: bytes) -> bool:
    """Return whether the data consists of whole packets of MySQL, or begins a query that is too long for one segment."""
    position = 0
    while position + 4 < len(data) and data[position + 3] < 8:  # the sequence number
        position += 4 + int.from_bytes(data[position : position + 3], "little")
    return position == len(data) or (data[1:2] != b"\0" and data[3:5] == f"\0{_QUERY}".encode())


def _read_redis(command: re.Match[str], text: str) -> Statement:
    name = command[1].upper()
    lease_seconds = None
    if expiry := _REDIS_EXPIRY.search(text):
        lease_seconds = int(expiry[3]) / (1000 if (expiry[1] or expiry[2] or "").upper() == "P" else 1)
    shape = _checksum(f"{name} {command[2]}")
    writes = not _REDIS_READ.fullmatch(name)
    return Statement(name, shape, ("",), writes, bool(_REDIS_ROUTINE.fullmatch(name)), lease_seconds)


def _read_sql(sql: str, literals: re.Pattern[str]) -> list[Statement]:
    without_values = re.sub('["`]', "", literals.sub(lambda found: " " if found[1] else "?", sql))
    return [_read_statement(" ".join(part.split())) for part in without_values.split(";")]


def _read_statement(sql: str) -> Statement:
    shape = _checksum(re.sub(r"(?:(?:\w*\d\w*|[?$])[, ]*)+", "?", sql))
    is_routine = bool(_ROUTINE_SQL.match(sql))
    if not (keywords := _KEYWORDS.match(sql)):
        return _ROUTINE if is_routine else _unrecognized(shape)
    text = keywords[1].upper()
    tables = tuple(dict.fromkeys(_TABLE.findall(sql)))
    if tables and text != "WITH":
        text = f"SELECT FROM {tables[0]}" if text == "SELECT" else f"{text} {tables[0]}"
    writes = bool(_WRITES.search(sql))
    if writes and not tables:
        tables = ("",)
    return Statement(text, shape, tables, writes, is_routine)


def _unrecognized(shape: int) -> Statement:
    return Statement("", shape, ("",), True)


def _checksum(text: str) -> int:
    return zlib.crc32(text.encode())

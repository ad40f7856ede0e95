"""The checkpoints of Redis or Valkey, as `DUMP`s of the keys in all logical databases.

A restore writes only the keys that differ, and closes no connection. Each key gets the time to live with which it was saved.
"""

from __future__ import annotations

import re
import socket
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from io import BufferedRWPair
from typing import Any, NamedTuple

from rashomon.flows.checkpoints.store import (
    INITIAL,
    RETRY_SECONDS,
    CheckpointStore,
    MappingVersions,
    RestoreError,
)

RedisCommand = Sequence[bytes | str | int]

_MAX_KEYS = 100_000
_EXPIRY_TOLERANCE_MS = 500


class _RedisKey(NamedTuple):
    database: int
    name: bytes


class _DumpedValue(NamedTuple):
    dump: bytes
    ttl_ms: int
    """0 if the key does not expire."""


class _RedisConnection:
    def __init__(self, stream: BufferedRWPair) -> None:
        self._stream = stream

    def send(self, *commands: RedisCommand) -> list[Any]:
        """Pipeline commands, and return their replies. Raises `OSError` if the server is not ready."""
        for command in commands:
            words = [word if isinstance(word, bytes) else str(word).encode() for word in command]
            self._stream.write(
                b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)
            )
        self._stream.flush()
        return [self._read_reply() for _ in commands]

    def _read_reply(self) -> Any:
        line = self._stream.readline()
        text = line[1:-2]
        match line[:1]:
            case b"$":
                return None if text == b"-1" else self._stream.read(int(text) + 2)[:-2]
            case b":":
                return int(text)
            case b"+":
                return text
            case b"*":
                return [self._read_reply() for _ in range(int(text))]
            case b"-" if not text.startswith((b"LOADING", b"BUSY ")):
                raise RestoreError(text.decode(errors="replace").partition(", with args")[0])
        raise ConnectionError("the server is not ready")


class RedisStore(CheckpointStore):
    """The server on a loopback port. `logins` has possible arguments of `AUTH`."""

    def __init__(self, name: str, port: int, logins: list[list[str]]) -> None:
        super().__init__()
        self._name = name
        self._port = port
        self._logins = [[], *logins]
        self._versions = MappingVersions[_RedisKey, _DumpedValue]()
        self._seen: dict[_RedisKey, _DumpedValue] = {}
        """The content after the latest save or restore. A restored hash or set can have another dump than its original."""
        self._seen_at = 0.0

    def save(self, number: int) -> list[str]:
        with self._connect() as connection:
            present = _read_keys(connection)
        elapsed_ms = (time.monotonic() - self._seen_at) * 1000
        content = dict(present)
        for key in present.keys() & self._seen.keys() & self._versions.current.keys():
            now = present[key]
            before = self._seen[key]
            drift_ms = abs(before.ttl_ms - elapsed_ms - now.ttl_ms)
            has_same_expiry = (
                drift_ms < _EXPIRY_TOLERANCE_MS if now.ttl_ms and before.ttl_ms else now.ttl_ms == before.ttl_ms
            )
            if now.dump == before.dump and has_same_expiry:
                content[key] = self._versions.current[key]
        has_changed = _dumps(present) != _dumps(self._seen)
        self._versions.add(number, content)
        self._seen = present
        self._seen_at = time.monotonic()
        return [self._name] if has_changed else []

    def restore(self, number: int) -> None:
        self._versions.move_to(number)
        wanted = self._versions.current
        with self._connect() as connection:
            present = _read_keys(connection)
            commands = _removals(connection, [key for key in present if key not in wanted])
            written = []
            for key, value in wanted.items():
                if differs := key not in present or present[key].dump != value.dump:
                    written.append(key)
                if differs or 0 < present[key].ttl_ms < _EXPIRY_TOLERANCE_MS:  # it may expire before the next command
                    commands.append((key, ("RESTORE", key.name, value.ttl_ms, value.dump, "REPLACE")))
                elif value.ttl_ms:
                    commands.append((key, ("PEXPIRE", key.name, value.ttl_ms)))
                elif present[key].ttl_ms:
                    commands.append((key, ("PERSIST", key.name)))
            dumps = _transact(connection, [*commands, *((key, ("DUMP", key.name)) for key in written)])[len(commands) :]
        self._seen = wanted | {key: wanted[key]._replace(dump=dump) for key, dump in zip(written, dumps, strict=True)}
        self._seen_at = time.monotonic()

    def reset(self) -> None:
        self._versions.reset()
        self.restore(INITIAL)

    @contextmanager
    def _connect(self) -> Iterator[_RedisConnection]:
        with socket.create_connection(("127.0.0.1", self._port), RETRY_SECONDS) as link, link.makefile("rwb") as stream:
            link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            connection = _RedisConnection(stream)
            for login in self._logins:
                try:
                    if login:
                        connection.send(("AUTH", *login))
                    connection.send(("DBSIZE",))
                except RestoreError:
                    continue
                self._logins = [login]
                _require_direct(connection, link.getsockname()[1])
                yield connection
                return
        raise RestoreError("its password is unknown: set REDIS_PASSWORD in its environment")


def _require_direct(connection: _RedisConnection, own_port: int) -> None:
    """Raise `RestoreError` unless the server itself has accepted this loopback connection, and thus runs in this container.

    A forwarder or a proxy opens another connection, which the server lists instead.
    """
    try:
        (clients,) = connection.send(("CLIENT", "LIST"))
    except RestoreError as error:
        raise RestoreError(f"it may be a proxy for a server elsewhere, because CLIENT LIST failed: {error}") from None
    if not re.search(rb" addr=\S*127\.0\.0\.1\]?:%d " % own_port, clients):
        raise RestoreError("its container only forwards to a server elsewhere")


def _dumps(content: dict[_RedisKey, _DumpedValue]) -> dict[_RedisKey, bytes]:
    return {key: value.dump for key, value in content.items()}


def _transact(connection: _RedisConnection, commands: Sequence[tuple[_RedisKey, RedisCommand]]) -> list[Any]:
    """Execute commands atomically, each in the database of its key, and return their replies."""
    sent: list[RedisCommand] = []
    selected = None
    for key, command in commands:
        if key.database != selected:
            selected = key.database
            sent.append(("SELECT", selected))
        sent.append(command)
    replies = connection.send(("MULTI",), *sent, ("EXEC",))[-1] if sent else []
    return [reply for command, reply in zip(sent, replies, strict=True) if command[0] != "SELECT"]


def _read_keys(connection: _RedisConnection) -> dict[_RedisKey, _DumpedValue]:
    """Return all keys, or none if the server is a replica, which follows its primary."""
    (info,) = connection.send(("INFO",))
    if b"cluster_enabled:1" in info:
        raise RestoreError("it is part of a Redis Cluster")
    if b"role:slave" in info:
        return {}
    keys = []
    for database in map(int, re.findall(rb"(?m)^db(\d+):", info)):
        cursor = None
        while cursor != b"0":
            _, (cursor, names) = connection.send(("SELECT", database), ("SCAN", cursor or 0, "COUNT", 10_000))
            keys += [_RedisKey(database, name) for name in names]
            if len(keys) > _MAX_KEYS:
                raise RestoreError(f"it has more than {_MAX_KEYS:,} keys")
    replies = _transact(connection, [(key, (verb, key.name)) for key in keys for verb in ("DUMP", "PTTL")])
    values = zip(keys, replies[::2], replies[1::2], strict=True)
    return {key: _DumpedValue(dump, 0 if ttl == -1 else max(ttl, 1)) for key, dump, ttl in values if dump is not None}


def _removals(connection: _RedisConnection, keys: Sequence[_RedisKey]) -> list[tuple[_RedisKey, RedisCommand]]:
    """Return the commands that remove keys. A stream with consumer groups is only emptied, or its readers would fail."""
    kinds = _transact(connection, [(key, ("TYPE", key.name)) for key in keys])
    streams = [key for key, kind in zip(keys, kinds, strict=True) if kind == b"stream"]
    groups = _transact(connection, [(key, ("XINFO", "GROUPS", key.name)) for key in streams])
    kept = {key for key, found in zip(streams, groups, strict=True) if found}
    return [(key, ("XTRIM", key.name, "MAXLEN", 0) if key in kept else ("DEL", key.name)) for key in keys]

"""A client for Redis with Sentinel. It gets the primary's address from its replica's Sentinel, and sends operations
there.

With `sentinel: false`, it talks to its own replica instead. If that replica is a backup, reads use its local copy.
"""

from __future__ import annotations

from typing import Any

from redis import ReadOnlyError
from redis import Redis as Connection
from redis.backoff import NoBackoff
from redis.retry import Retry
from redis.sentinel import MasterNotFoundError, Sentinel

LOGIN: dict[str, Any] = {}
"""Further arguments of each connection, such as `password`."""


class Redis:
    not_done = (MasterNotFoundError, ReadOnlyError)
    options: dict[str, Any]

    def connect(self, host: str, timeout: float) -> None:
        # Without `retry`, redis-py would send an operation up to eleven times.
        options: dict[str, Any] = {
            "socket_timeout": timeout,
            "socket_connect_timeout": timeout,
            "retry": Retry(NoBackoff(), 0),
        }
        self.here = Connection(host, **options, **LOGIN)
        self.primary = self.here
        if self.options["sentinel"]:
            self.primary = Sentinel([(host, 26379)], sentinel_kwargs=options, **options).master_for("main")

    def read(self, key: str) -> int | None:
        value = self.primary.get(key)
        return None if value is None else int(value)

    def write(self, key: str, value: int) -> None:
        self.primary.set(key, value)

    def role(self) -> str:
        return "primary" if self.here.role()[0] == b"master" else "backup"

    def close(self) -> None:
        self.here.close()
        self.primary.close()

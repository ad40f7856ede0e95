"""The Redlock algorithm: a client holds a lock if it has set the lock's key on a majority of the servers within the lease."""

from __future__ import annotations

import os
import time
from contextlib import suppress
from typing import Any

from redis import Redis, RedisError
from redis.backoff import NoBackoff
from redis.retry import Retry

PORT = 6379
PORT_BY_REPLICA: dict[str, int] = {}
"""The replicas that do not listen on `PORT`, as in `{"n2": 6380}`."""
LOGIN: dict[str, Any] = {}
"""Further arguments of each connection, such as `password`."""
DELETE_IF_OWNER = "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('del', KEYS[1]) or 0"


class NotAcquired(Exception):
    """The client gave up on the lock because servers were unreachable or slow."""


class Redlock:
    not_done = (NotAcquired,)
    options: dict[str, Any]

    def connect(self, host: str, timeout: float) -> None:
        hosts = [host, *(other for other in os.environ["REPLICAS"].split() if other != host)]
        seconds = timeout / (2 * len(hosts))  # an acquire may need two requests to each server
        self.servers: list[Any] = [
            Redis(
                name,
                PORT_BY_REPLICA.get(name, PORT),
                socket_timeout=seconds,
                socket_connect_timeout=seconds,
                retry=Retry(NoBackoff(), 0),
                **LOGIN,
            )
            for name in hosts
        ]
        self.majority = len(hosts) // 2 + 1
        self.has_pending_request = False

    def acquire(self, key: str, owner: str) -> bool:
        lease, began = self.options["lease_seconds"], time.monotonic()
        votes = self.broadcast("SET", key, owner, "NX", "PX", round(lease * 1000))
        self.has_pending_request = len(votes) < len(self.servers)
        is_in_time = time.monotonic() - began < lease * 0.99 - 0.002  # allows for clock drift
        if sum(votes) >= self.majority and is_in_time:
            return True
        deleted = self.broadcast("EVAL", DELETE_IF_OWNER, 1, key, owner)
        if self.has_pending_request or len(deleted) < len(self.servers) or not is_in_time:
            raise NotAcquired("no majority granted the lock, and some servers did not respond in time")
        return False

    def release(self, key: str, owner: str) -> bool | None:
        deleted = self.broadcast("EVAL", DELETE_IF_OWNER, 1, key, owner)
        if len(deleted) < self.majority:
            raise ConnectionError("no majority of the servers responded")
        if self.has_pending_request or len(deleted) < len(self.servers):
            return None  # a server may still have the key
        return sum(deleted) >= self.majority

    def role(self) -> None:
        self.servers[0].ping()  # the servers have no roles, so this is only a health check

    def close(self) -> None:
        for server in self.servers:
            server.close()

    def broadcast(self, *command: str | int) -> list[bool]:
        """Send a command to every server. For each server that responds, return whether the command had an effect."""
        responses = []
        for server in self.servers:
            with suppress(RedisError):
                responses.append(bool(server.execute_command(*command)))
        return responses

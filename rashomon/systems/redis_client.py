"""A client for Redis. It gets the primary's address from a Sentinel, and sends operations there.

With `sentinel: false`, it talks to its own replica instead. If that replica is a backup, reads use its local copy.
With `cluster: true`, it sends each operation to the primary that has the key in a Redis Cluster.
"""

from __future__ import annotations

import json
from contextlib import suppress
from typing import Any

from redis import VERSION, ReadOnlyError, RedisCluster, RedisError
from redis import Redis as Connection
from redis.backoff import NoBackoff
from redis.retry import Retry
from redis.sentinel import MasterNotFoundError, Sentinel

PORT = 6379
PORT_BY_REPLICA: dict[str, int] = {}
"""The replicas that do not listen on `PORT`, as in `{"n2": 6380}`."""
LOGIN: dict[str, Any] = {}
"""Further arguments of each connection, such as `password`."""
SENTINELS: list[tuple[str, int]] = []
"""The host and port of each Sentinel. If the list is empty, each replica has its own Sentinel on port 26379."""
SENTINEL_LOGIN: dict[str, Any] = {}
MASTER_NAME = "main"
"""The name under which the Sentinels monitor the primary. If it is empty, the client uses the first name that they have."""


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
        port = PORT_BY_REPLICA.get(host, PORT)
        self.here = Connection(host, port, **options, **LOGIN)
        self.primary: Any = self.here
        if self.options["sentinel"]:
            sentinel = Sentinel(sentinels_for(host), sentinel_kwargs=options | SENTINEL_LOGIN, **options, **LOGIN)
            self.primary = sentinel.master_for(MASTER_NAME or monitored_name(sentinel))
        elif self.options.get("cluster"):
            if VERSION < (6,):  # its RedisCluster ignores `retry`
                raise ImportError("redis-py before version 6 repeats writes to a cluster: run `pip install 'redis>=6'`")
            if self.here.cluster("info")["cluster_state"] != "ok":
                raise ConnectionError(f"{host} reports that the cluster is down")
            self.primary = RedisCluster(host, port, **options, **LOGIN)

    def read(self, key: str) -> Any:
        value = self.primary.get(key)
        return None if value is None else stored_value(value)

    def write(self, key: str, value: Any) -> None:
        if not self.primary.set(key, json.dumps(value)):
            raise RuntimeError("the response to SET was not OK")

    def delete(self, key: str) -> None:
        if self.primary.delete(key) not in (0, 1):
            raise RuntimeError("the response to DEL was not a number of keys")

    def role(self) -> str:
        return "primary" if self.here.role()[0] == b"master" else "backup"

    def close(self) -> None:
        self.here.close()
        self.primary.close()


def stored_value(data: bytes) -> Any:
    """Parse a value. A corrupted value is returned as text, so that the checker sees a value that nobody wrote."""
    try:
        return json.loads(data)
    except ValueError:
        return data.decode(errors="backslashreplace")


def sentinels_for(host: str) -> list[tuple[str, int]]:
    """Return the Sentinels in the order in which to try them. The clients of each replica begin with another one."""
    if not SENTINELS:
        return [(host, 26379)]
    first = (int(host[1:]) - 1) % len(SENTINELS)
    return SENTINELS[first:] + SENTINELS[:first]


def monitored_name(sentinel: Any) -> str:
    for server in sentinel.sentinels:
        with suppress(RedisError):
            if names := server.sentinel_masters():
                return str(min(names))
    raise ConnectionError("no Sentinel responds with the name of a primary")

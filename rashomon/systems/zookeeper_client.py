"""A client for ZooKeeper. Reads use the replica's local copy. With the option `sync`, the replica first catches up with
the leader.

A former leader that does not yet know that it was replaced also responds to `sync`, so such reads can still be stale.
With `majority_reads`, a majority confirms each read.
"""

from __future__ import annotations

import json
import re
from contextlib import suppress
from typing import Any
from urllib.parse import quote

from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError, NodeExistsError, NoNodeError

PORT = 2181
PORT_BY_REPLICA: dict[str, int] = {}
"""The replicas that do not listen on `PORT`, as in `{"n2": 2182}`."""


class ZooKeeper:
    options: dict[str, Any]

    def connect(self, host: str, timeout: float) -> None:
        self.timeout = timeout
        self.zookeeper = KazooClient(f"{host}:{PORT_BY_REPLICA.get(host, PORT)}", timeout=5)
        self.zookeeper.start(timeout)

    def read(self, key: str) -> Any:
        if self.options["majority_reads"]:
            return self.confirm(key)
        if self.options["sync"]:
            self.wait(self.zookeeper.sync_async(path(key)))
        try:
            return self.look(key)[0]
        except NoNodeError:
            return None

    def write(self, key: str, value: Any) -> None:
        self.store(key, json.dumps(value).encode())

    def delete(self, key: str) -> None:
        """Empty the key's znode. A new znode would count its versions from 0 again, which `cas` could not notice."""
        self.store(key, b"")

    def cas(self, key: str, old: Any, new: Any) -> bool:
        return bool(self.confirm(key, old, new) == old)

    def role(self) -> str:
        return "leader" if re.search("Mode: (leader|standalone)", self.zookeeper.command(b"srvr")) else "follower"

    def close(self) -> None:
        self.zookeeper.stop()
        self.zookeeper.close()

    def look(self, key: str) -> tuple[Any, int]:
        """Return the key's value and version from the replica's local copy. An empty znode means that the key has no
        value.
        """
        data, status = self.wait(self.zookeeper.get_async(path(key)))
        return stored_value(data) if data else None, status.version

    def confirm(self, key: str, old: Any = None, new: Any = None) -> Any:
        """Return the key's value after a majority has confirmed that it is current. If the value equals `old` and `new`
        is given, atomically replace the value with `new`, and return the previous value.
        """
        while True:
            try:
                current, version = self.look(key)
            except NoNodeError:
                self.create(key)
                continue
            transaction = self.zookeeper.transaction()
            if new is not None and current == old:
                transaction.set_data(path(key), json.dumps(new).encode(), version)
            else:
                transaction.check(path(key), version)
            (result,) = self.wait(transaction.commit_async())
            if not isinstance(result, Exception):  # a transaction returns its errors instead of raising them
                return current
            if not isinstance(result, BadVersionError):
                raise result

    def store(self, key: str, data: bytes) -> None:
        try:
            self.wait(self.zookeeper.set_async(path(key), data))
        except NoNodeError:
            self.create(key)
            self.wait(self.zookeeper.set_async(path(key), data))

    def create(self, key: str) -> None:
        with suppress(NodeExistsError):
            self.wait(self.zookeeper.create_async(path(key)))

    def wait(self, result: Any) -> Any:
        return result.get(timeout=self.timeout)


def stored_value(data: bytes) -> Any:
    """Parse a value. A corrupted value is returned as text, so that the checker sees a value that nobody wrote."""
    try:
        return json.loads(data)
    except ValueError:
        return data.decode(errors="backslashreplace")


def path(key: str) -> str:
    return "/" + quote(key, safe="")  # an unescaped slash would refer to a parent znode that does not exist

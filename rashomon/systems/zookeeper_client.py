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
from kazoo.exceptions import BadVersionError, NodeExistsError, NoNodeError, RolledBackError

PORT = 2181
PORT_BY_REPLICA: dict[str, int] = {}
"""The replicas that do not listen on `PORT`, as in `{"n2": 2182}`."""
DELETIONS = "/"
"""The znode whose version counts the deletions. A key that is created again reuses its versions, so `confirm` checks both."""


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
        return self.look(key)[0]

    def write(self, key: str, value: Any) -> None:
        data = json.dumps(value).encode()
        while True:
            with suppress(NoNodeError):
                self.wait(self.zookeeper.set_async(path(key), data))
                return
            with suppress(NodeExistsError):
                self.wait(self.zookeeper.create_async(path(key), data))
                return

    def delete(self, key: str) -> None:
        transaction = self.zookeeper.transaction()
        transaction.delete(path(key))
        transaction.set_data(DELETIONS, b"")
        with suppress(NoNodeError):
            self.commit(transaction)

    def cas(self, key: str, old: Any, new: Any) -> bool:
        return bool(self.confirm(key, old, new) == old)

    def role(self) -> str:
        return "leader" if re.search("Mode: (leader|standalone)", self.zookeeper.command(b"srvr")) else "follower"

    def close(self) -> None:
        self.zookeeper.stop()
        self.zookeeper.close()

    def look(self, key: str) -> tuple[Any, int | None]:
        """Return the key's value and version from the replica's local copy. Both are None if the key has no znode."""
        try:
            data, status = self.wait(self.zookeeper.get_async(path(key)))
        except NoNodeError:
            return None, None
        return stored_value(data), status.version

    def confirm(self, key: str, old: Any = None, new: Any = None) -> Any:
        """Return the key's value after a majority has confirmed that it is current. If the value equals `old` and `new`
        is given, atomically replace the value with `new`, and return the previous value.
        """
        data = json.dumps(new).encode()
        while True:
            deletions = self.zookeeper.exists_async(DELETIONS)  # a session's requests are executed in order
            current, version = self.look(key)
            replaces = new is not None and current == old
            transaction = self.zookeeper.transaction()
            if version is None:
                transaction.create(path(key), data)  # fails if the znode exists by now
                if not replaces:
                    transaction.delete(path(key))
            else:
                transaction.check(DELETIONS, self.wait(deletions).version)
                if replaces:
                    transaction.set_data(path(key), data, version)
                else:
                    transaction.check(path(key), version)
            with suppress(BadVersionError, NodeExistsError, NoNodeError):
                self.commit(transaction)
                return current

    def commit(self, transaction: Any) -> None:
        for result in self.wait(transaction.commit_async()):  # a transaction returns its errors instead of raising them
            if isinstance(result, Exception) and not isinstance(result, RolledBackError):
                raise result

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

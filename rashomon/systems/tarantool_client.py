"""A client for Tarantool with a single master, n1. With `local_reads`, reads use the replica's local copy and may be
stale.

Tarantool makes a write visible before it is in the master's log, so a kill can lose a write that was already read. Each
read therefore also performs a dummy write. The log is written in order, so when that write is acknowledged, the log
contains everything that the read saw. So does a delete that finds no key.
"""

from __future__ import annotations

import json
from typing import Any

from tarantool import Connection

PORT = 3301
PORT_BY_REPLICA: dict[str, int] = {}
"""The replicas that do not listen on `PORT`, as in `{"n2": 3302}`."""
LOGIN: dict[str, Any] = {}
"""Further arguments of each connection, such as `password`."""
CREATES_SPACES = False
"""Whether a client creates the spaces if they are missing, because no script does."""
SCHEMA = """
    box.schema.space.create('kv', {if_not_exists = true})
    box.space.kv:create_index('primary', {parts = {1, 'string'}, if_not_exists = true})
    box.schema.space.create('reads', {is_local = true, if_not_exists = true})
    box.space.reads:create_index('primary', {if_not_exists = true})
"""
READ = """
    local found = box.space.kv:get(...)
    box.space.reads:replace({1})
    return found and found[2]
"""
WRITE = "box.space.kv:replace({...})"
DELETE = """
    if not box.space.kv:delete(...) then box.space.reads:replace({1}) end
"""
COMPARE_AND_SET = """
    local key, old, new = ...
    local found = box.space.kv:get(key)
    if (found and found[2]) ~= old then return false end
    box.space.kv:replace({key, new})
    return true
"""


class Changed(Exception):
    """A compare-and-set wrote nothing, because the key had a different value, or the same value in a different JSON
    encoding.
    """


class Tarantool:
    not_done = (Changed,)
    options: dict[str, Any]

    def connect(self, host: str, timeout: float) -> None:
        options = {"socket_timeout": timeout, "connection_timeout": timeout, "reconnect_max_attempts": 0, **LOGIN}
        self.here = Connection(host, PORT_BY_REPLICA.get(host, PORT), fetch_schema=False, **options)
        self.master = Connection("n1", PORT_BY_REPLICA.get("n1", PORT), fetch_schema=False, **options)
        if CREATES_SPACES:
            self.master.eval(SCHEMA)

    def read(self, key: str) -> Any:
        source = self.here if self.options["local_reads"] else self.master
        stored = source.eval(READ, key).data[0]
        return stored and json.loads(stored)

    def write(self, key: str, value: Any) -> None:
        self.master.eval(WRITE, key, json.dumps(value))  # the library raises an error unless the response is OK

    def delete(self, key: str) -> None:
        self.master.eval(DELETE, key)

    def cas(self, key: str, old: Any, new: Any) -> bool:
        expected = None if old is None else json.dumps(old)
        if not self.master.eval(COMPARE_AND_SET, key, expected, json.dumps(new)).data[0]:
            raise Changed
        return True

    def role(self) -> str:
        return "replica" if self.here.eval("return box.info.ro").data[0] else "master"

    def snapshot(self, host: str) -> None:
        self.here.eval("box.snapshot()")

    def close(self) -> None:
        self.here.close()
        self.master.close()

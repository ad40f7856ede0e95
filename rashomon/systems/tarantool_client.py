"""A client of Tarantool with one master, n1. With `local_reads` a replica reads its own copy, which may be old.

A write can be read before it is in the master's log, and is gone if the master is killed then. So each read writes something
itself: the log is in order, so by the time of the answer it has all that was read.
"""

from __future__ import annotations

import json
from typing import Any

from tarantool import Connection

READ = """
    local found = box.space.kv:get(...)
    box.space.reads:replace({1})
    return found and found[2]
"""
WRITE = "box.space.kv:replace({...})"
COMPARE_AND_SET = """
    local key, old, new = ...
    local found = box.space.kv:get(key)
    if (found and found[2]) ~= old then return false end
    box.space.kv:replace({key, new})
    return true
"""


class Changed(Exception):
    """The key had another value, or the same one written in another way: so nothing was written."""


class Tarantool:
    not_done = (Changed,)
    options: dict[str, Any]

    def connect(self, host: str, timeout: float) -> None:
        options = {"socket_timeout": timeout, "connection_timeout": timeout, "reconnect_max_attempts": 0}
        self.here = Connection(host, 3301, fetch_schema=False, **options)
        self.master = Connection("n1", 3301, fetch_schema=False, **options)

    def read(self, key: str) -> Any:
        source = self.here if self.options["local_reads"] else self.master
        found = source.eval(READ, key).data[0]
        return found and json.loads(found)

    def write(self, key: str, value: Any) -> None:
        self.master.eval(WRITE, key, json.dumps(value))

    def cas(self, key: str, old: Any, new: Any) -> bool:
        expected = None if old is None else json.dumps(old)
        if not self.master.eval(COMPARE_AND_SET, key, expected, json.dumps(new)).data[0]:
            raise Changed
        return True

    def role(self) -> str:
        return "replica" if self.here.eval("return box.info.ro").data[0] else "master"

    def close(self) -> None:
        self.here.close()
        self.master.close()

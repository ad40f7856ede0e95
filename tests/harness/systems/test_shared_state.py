"""State that all clients of a process share is detected and named, without false positives."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from rashomon.harness.systems.executables.clients import Session, load_class
from rashomon.harness.systems.executables.shared_state import SharedState

HEAD = """
import functools, itertools, json, logging, threading
from collections import Counter, OrderedDict
import helper_of_client

def cached(cache):
    def decorate(method):
        @functools.wraps(method)
        def call(self, key, *more):
            result = method(self, key, *more)
            cache[key] = result
            return result
        return call
    return decorate
"""
CLASS = """
class Store:
    def connect(self, host, timeout):
        self.seen = {}

    def read(self, key):
        return self.seen.get(key)

    def write(self, key, value):
        self.seen[key] = value
"""
SHARED = {
    "`newest`, a default of `Store.__init__`": (
        "    def __init__(self, newest={}): self.newest = newest\n"
        "    def write(self, key, value): self.newest[key] = (1, value)"
    ),
    "`newest`, a default of `Store.write`": (
        "    def write(self, key, value, *, newest={}): newest[key.encode()] = value"
    ),
    "`Store.newest`": (
        "    newest = OrderedDict()\n    def write(self, key, value): self.newest[f'/kv/{key}'] = json.dumps(value)"
    ),
    "`Store.last`": "    last = None\n    def write(self, key, value): type(self).last = value",
    "`NEWEST` in client.py": "    def write(self, key, value): NEWEST.append((0, value))\nNEWEST = []",
    "`memory` in client.py": (
        "    def write(self, key, value): memory.newest = value\nclass Memory: newest = 0\nmemory = Memory()"
    ),
    "`NEWEST` in helper_of_client.py": "    def write(self, key, value): helper_of_client.NEWEST[key] = value",
    "`cache` in the closure of `Store.write`": "    @cached(cache={})\n    def write(self, key, value): return value",
    "`Store.write.newest`": "    def write(self, key, value): Store.write.newest = {key: value}",
}
HARMLESS = {
    "its own": "",
    "constants": (
        "    keys = ('k0', 'k1', 1000007)\n    def write(self, key, value): return CODES[key]\nCODES = {'k0': 1, 'k1': 2}"
    ),
    "counters": (
        "    number, statuses = itertools.count(), Counter()\n"
        "    def write(self, key, value):\n"
        "        next(self.number); self.statuses[200] += 1; self.statuses['ok'] += 1; Store.calls = 100"
    ),
    "a logger": (
        "    def write(self, key, value): log.info('%s is %s', key, value)\n"
        "log = logging.getLogger('client')\nlog.setLevel('INFO')\nlog.propagate = False\n"
        "log.addHandler(logging.handlers.MemoryHandler(99))"
    ),
    "all objects": "    def write(self, key, value): self.seen[key] = value; objects.append(self)\nobjects = []",
    "a thread's own": "    def write(self, key, value): own.value = value\nown = threading.local()",
    "a pure function": (
        "    def write(self, key, value): self.seen[path(key)] = value\n"
        "@functools.lru_cache\ndef path(key): return f'/kv/{key}'"
    ),
}


@pytest.fixture(autouse=True)
def modules() -> Iterator[None]:
    """Forget the modules and directories that a client was imported from."""
    path = sys.path.copy()
    yield
    sys.path[:] = path
    for name in ("client", "helper_of_client"):
        sys.modules.pop(name, None)


def found(directory: Path, body: str) -> list[str]:
    """Return the state that two objects of a class with this body share after both have written."""
    (directory / "helper_of_client.py").write_text("NEWEST = {}\n")
    (directory / "client.py").write_text(f"{HEAD}import logging.handlers\n{CLASS}{body}\n")
    kind = load_class(f"{directory / 'client.py'}:Store")
    shared = SharedState(kind)
    sessions = [Session(kind, {}, shared) for _ in range(2)]
    for number, session in enumerate(sessions):
        for request in (
            {"connect": ["n1", 1.0]},
            {"f": "write", "key": f"k{number}", "value": 100 if number == 0 else 1000007},
            {"f": "read", "key": "k0", "value": None},
        ):
            assert "ok" in json.loads(session.handle(request)), request
    names: list[str] = json.loads(sessions[0].handle({"shared": True}))["ok"]
    return names


@pytest.mark.long
@pytest.mark.parametrize("name", SHARED)
def test_shared_state_that_remembers_operations_is_named(tmp_path: Path, name: str) -> None:
    assert found(tmp_path, SHARED[name]) == [name]


@pytest.mark.long
@pytest.mark.parametrize("name", HARMLESS)
def test_shared_state_that_remembers_no_operations_is_not_reported(tmp_path: Path, name: str) -> None:
    assert found(tmp_path, HARMLESS[name]) == []

"""Submodules may move, but a path that the manual or a built-in campaign shows must keep working."""

from __future__ import annotations

import pytest

import rashomon
from rashomon.common.fault_catalog import FAULTS
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import Registry

DOCUMENTED_PATHS = {
    "rashomon.node.examples.one_value:FirstValueWins": PROTOCOLS,
    "rashomon.node.examples.one_value:OneAcceptor": PROTOCOLS,
    "rashomon.node.examples.total_order:TotalOrder": PROTOCOLS,
    # docs/how-to/write-an-extension.md imports these two as base classes.
    "rashomon.faults.processes:Kill": FAULTS,
    "rashomon.node.protocols.raft:Raft": PROTOCOLS,
}


@pytest.mark.parametrize(("path", "registry"), DOCUMENTED_PATHS.items(), ids=list(DOCUMENTED_PATHS))
def test_a_documented_path_names_its_class(path: str, registry: Registry) -> None:
    assert registry[path].__name__ == path.partition(":")[2]


def test_the_reentrant_lock_lets_the_holder_acquire_again() -> None:
    acquire = {"process": 0, "f": "acquire", "key": "lock", "value": "a"}
    history = [{**acquire, "type": "invoke"}, {**acquire, "type": "ok", "result": 1}] * 2
    assert rashomon.check(history, "lock").verdict == "violation"
    assert rashomon.check(history, "rashomon:ReentrantLock").verdict == "valid"

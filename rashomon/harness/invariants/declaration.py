"""Finds the invariants that a protocol declares in `Protocol.invariants_class`."""

from __future__ import annotations

from rashomon.harness.invariants.invariants import Invariants
from rashomon.node.protocol import Protocol
from rashomon.node.registry import Registry

_BY_PATH = Registry("invariants", {})


def invariants_of(protocol: type[Protocol]) -> type[Invariants]:
    """Return the class that the protocol declares or inherits, or the base class, which checks nothing."""
    declared = protocol.invariants_class
    if declared is None:
        return Invariants
    return _BY_PATH[declared] if isinstance(declared, str) else declared

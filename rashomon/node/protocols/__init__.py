"""The built-in replication protocols. Each has its own module or package, whose docstring explains the algorithm."""

from __future__ import annotations

from rashomon.node.registry import Registry, UnknownName, declared_traits
from rashomon.node.traits import ProtocolTraits

PROTOCOLS = Registry(
    "system",
    {
        "cached": "rashomon.node.protocols.cached.protocol:Cached",
        "causal": "rashomon.node.protocols.causal:Causal",
        "leased-primary": "rashomon.node.protocols.leased_primary:LeasedPrimary",
        "log-shipping": "rashomon.node.protocols.log_shipping:LogShipping",
        "multi-paxos": "rashomon.node.protocols.multi_paxos:MultiPaxos",
        "naive-two-phase": "rashomon.node.protocols.naive_two_phase:NaiveTwoPhase",
        "partitioned": "rashomon.node.protocols.partitioned.protocol:Partitioned",
        "paxos": "rashomon.node.protocols.paxos:Paxos",
        "primary-backup": "rashomon.node.protocols.primary_backup:PrimaryBackup",
        "quorum": "rashomon.node.protocols.quorum:Quorum",
        "raft": "rashomon.node.protocols.raft:Raft",
        "read-only-replicas": "rashomon.node.protocols.read_only_replicas:ReadOnlyReplicas",
        "two-phase-commit": "rashomon.node.protocols.two_phase_commit:TwoPhaseCommit",
    },
    groups=("rashomon.protocols", "rashomon.systems"),
)
"""The registry of protocols by name. A user's protocol is named by its path, `package.module:Class`."""


def protocol_traits(name: str) -> ProtocolTraits:
    """Return the traits of a protocol, and import its class if necessary. An unknown name has the default traits."""
    try:
        return declared_traits(PROTOCOLS[name], ProtocolTraits)
    except UnknownName:
        return ProtocolTraits()

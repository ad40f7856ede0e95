"""The lemmas of each protocol's proof, judged from what its replicas write, send and answer."""

from __future__ import annotations

import importlib

from rashomon.harness.invariants.invariants import Lemmas
from rashomon.node.protocol import Protocol

_LEMMAS = {
    "rashomon.node.protocols.cached.protocol:Cached": "cached:CachedLemmas",
    "rashomon.node.protocols.causal:Causal": "causal:CausalLemmas",
    "rashomon.node.protocols.leased_primary:LeasedPrimary": "leased_primary:LeasedPrimaryLemmas",
    "rashomon.node.protocols.multi_paxos:MultiPaxos": "multi_paxos:MultiPaxosLemmas",
    "rashomon.node.protocols.paxos:Paxos": "paxos:PaxosLemmas",
    "rashomon.node.protocols.partitioned.protocol:Partitioned": "partitioned:PartitionedLemmas",
    "rashomon.node.protocols.primary_backup:PrimaryBackup": "primary_backup:PrimaryBackupLemmas",
    "rashomon.node.protocols.quorum:Quorum": "quorum:QuorumLemmas",
    "rashomon.node.protocols.read_only_replicas:ReadOnlyReplicas": "read_only_replicas:ReadOnlyReplicasLemmas",
    "rashomon.node.protocols.two_phase_commit:TwoPhaseCommit": "two_phase_commit:TwoPhaseCommitLemmas",
    "rashomon.node.protocols.raft:Raft": "raft:RaftLemmas",
}


def lemmas_of(protocol: type[Protocol]) -> type[Lemmas]:
    """The lemmas of a protocol: its own, or those of the shipped protocol that it is derived from."""
    for base in protocol.__mro__:
        name = _LEMMAS.get(f"{base.__module__}:{base.__qualname__}")
        if name is not None:
            module, _, attribute = name.partition(":")
            lemmas: type[Lemmas] = getattr(importlib.import_module(f"{__name__}.{module}"), attribute)
            return lemmas
    return Lemmas

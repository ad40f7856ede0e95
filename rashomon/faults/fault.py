"""THE CONTRACT of a fault: how it is injected, healed, and verified by measurement.

A fault is created once from its options, and may be injected several times, also while other injections are active. For
each injection the nemesis calls::

    injection = fault.inject(context, number, random)     # break something; returns what was hit, and how
    evidence = fault.verify(context, injection)           # measure that it is broken
    ...                                                   # for as long as the schedule says
    fault.heal(context, injection)                        # repair it
    evidence = fault.verify_healed(context, injection)    # measure that it works again

`heal` is called for every injection, also if `inject` raised an error halfway, and may be called twice. So a fault changes
the cluster only through the claims of its `FaultContext`, which are registered before anything is changed. They also keep
overlapping faults from hiding or healing one another.

Few faults can't do all of it at once, since others have to agree first. They go on in `finish_injecting` and `finish_healing`.
"""

from __future__ import annotations

import random
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, ClassVar

from pydantic import BaseModel, ConfigDict

from rashomon.faults.cluster import SPARE, Link
from rashomon.faults.cluster_kinds import CLUSTER_KINDS, ClusterKind
from rashomon.faults.context import FaultContext
from rashomon.faults.traits import FaultTraits


class FaultOptions(BaseModel):
    """The base class of a fault's options. Every field has a default and a description; unknown names are refused."""

    model_config = ConfigDict(extra="forbid", frozen=True)


@dataclass(frozen=True)
class RunContext:
    """What is known of a run before it starts: enough to say whether it supports a fault."""

    cluster: str
    """The kind of cluster: `local`, `docker`, `simulated`."""
    replicas: tuple[str, ...]
    system: str
    leader_role: str | None
    """The role that leads in this system, or None. The targets `leader` and `primary` need one, and it is a target itself."""
    has_clocks: bool = True
    """Whether the clocks of the replicas can be set."""
    records_syncs: bool = True
    """Whether it is known what replicas on this machine have synced."""
    hits_packets: bool = True
    """Whether the network can hit single packets."""
    is_attached: bool = False
    """Whether the replicas run already, started by somebody else: then only their links with clients can be impaired."""
    parts: Mapping[str, str] = field(default_factory=dict)
    """The part of each replica; without those that are servers, like all others."""
    changes_members: bool = False
    """Whether replicas can join and leave."""
    roles: tuple[str, ...] = ()
    """The roles that replicas may report, as far as they are known. Each is a target."""
    can_be_simulated: bool = True
    """Whether the system also runs on a simulated cluster. Advice must not name one otherwise."""
    is_described: bool = False
    """Whether the system is described in a YAML file, with a client of its own."""
    membership_requirements: str = ""
    """What the user has to provide so that members can change. Empty if the user cannot enable that."""

    @property
    def cluster_kind(self) -> ClusterKind:
        """What the cluster can do."""
        return CLUSTER_KINDS[self.cluster]

    @property
    def members(self) -> tuple[str, ...]:
        """The replicas that are members when the run begins."""
        return tuple(replica for replica in self.replicas if self.parts.get(replica) != SPARE)


@dataclass(frozen=True)
class Injection:
    """One injection of a fault: which replicas and links it hit, and how."""

    fault: str
    number: int
    """Unique in the run."""
    targets: tuple[str, ...]
    """The replicas that were hit."""
    description: str
    """For people, to follow the fault's name: `halves: n1 n4 | n2 n3 n5, drop`."""
    links: tuple[Link, ...] = ()
    """The links that were changed."""
    roles: dict[str, str] = field(default_factory=dict)
    """The role of each target when it was hit; without replicas that didn't answer."""
    details: dict[str, Any] = field(default_factory=dict)
    """JSON values that the fault needs to verify and to heal."""


@dataclass(frozen=True)
class Evidence:
    """A measurement of whether an injection, or its healing, took effect."""

    effective: bool | None
    """None if it could not be measured, for the reason in `detail`."""
    detail: str
    """One sentence with figures: `12 of 12 cut links let no ping through`."""
    measurements: list[dict[str, Any]] = field(default_factory=list)
    """The single measurements, as JSON objects."""


class Fault(ABC):
    name: ClassVar[str]
    """As in campaigns: `partition`."""
    summary: ClassVar[str]
    """One sentence for `rashomon list faults`."""
    Options: ClassVar[type[FaultOptions]] = FaultOptions
    traits: ClassVar[FaultTraits] = FaultTraits()
    """Its category, the option values to explore, and whether events can trigger it. Subclasses do not inherit traits."""

    def __init__(self, options: FaultOptions) -> None:
        self.options = options

    def unsupported_reason(self, run: RunContext) -> str | None:
        """Return None if the run supports the fault, else one sentence: why not, and what to use instead."""
        return None

    @abstractmethod
    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        """Break something. All choices follow from `random` and the state of the cluster."""

    def finish_injecting(self, context: FaultContext, injection: Injection) -> Iterator[float]:
        """Do what is left after `inject` and takes time. Yields how many seconds to wait; ended early when the run ends."""
        return iter(())

    @abstractmethod
    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        """Measure whether the injection is in effect now. Takes a few seconds at most."""

    @abstractmethod
    def heal(self, context: FaultContext, injection: Injection) -> None:
        """Undo this injection, and no other. Idempotent."""

    def finish_healing(self, context: FaultContext, injection: Injection) -> Iterator[float]:
        """Do what is left after `heal` and takes time. Yields how many seconds to wait."""
        return iter(())

    @abstractmethod
    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        """Measure whether everything that this injection broke works again, unless another fault keeps it broken."""

"""Faults that affect individual packets: loss (`packet-loss`), duplication (`packet-duplicate`) and delay
(`packet-reorder`).

They need a local cluster whose replicas run in network namespaces. TCP retransmits a lost packet, so the message is not
lost. It arrives late, and delays all later messages on the same connection. UDP datagrams are lost permanently.
"""

from __future__ import annotations

from rashomon.faults.fault import RunContext
from rashomon.faults.links import links_problem
from rashomon.faults.messages import Duplicate, MessageFault, MessageLoss, Reorder
from rashomon.faults.targets import target_problem
from rashomon.faults.traits import FaultTraits


class PacketFault(MessageFault):
    """The base class of packet faults. A subclass also inherits from a message fault, and applies that fault to packets."""

    noun = "packets"

    def unsupported_reason(self, run: RunContext) -> str | None:
        if not (run.cluster_kind.runs_on_this_machine and run.hits_packets):
            return (
                f"{self.name}: replicas of {run.system} have no networks of their own here, in which it could hit packets: "
                "use the fault latency or reset, or see `rashomon doctor`"
            )
        return links_problem(self.name, self.options, run) or target_problem(self.options.target, run)


class PacketLoss(PacketFault, MessageLoss):
    """Drops network packets at random. TCP retransmits them, so connections stall, whereas UDP datagrams are lost.

    This fault needs a local cluster with network namespaces. On a simulated cluster, use `message-loss`.
    """

    name = "packet-loss"
    summary = "packets get lost, so that connections stall (not behind proxies)"
    traits = FaultTraits(category="packet")


class PacketDuplicate(PacketFault, Duplicate):
    """Delivers some network packets twice. TCP discards the duplicates, whereas UDP datagrams arrive twice.

    This fault needs a local cluster with network namespaces. On a simulated cluster, use `duplicate`.
    """

    name = "packet-duplicate"
    summary = "packets arrive twice (not behind proxies)"
    traits = FaultTraits(category="packet")


class PacketReorder(PacketFault, Reorder):
    """Reorders network packets by delaying some of them. TCP restores the order, whereas UDP datagrams arrive out of
    order.

    This fault needs a local cluster with network namespaces. On a simulated cluster, use `reorder`.
    """

    name = "packet-reorder"
    summary = "packets are late, so that later packets overtake them (not behind proxies)"
    traits = FaultTraits(category="packet")

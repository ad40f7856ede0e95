"""Faults of single packets: loss (`packet-loss`), duplication (`packet-duplicate`) and delay (`packet-reorder`).

They hit local replicas that have networks of their own. Below TCP a lost packet is no lost message: it is sent again, so
the message arrives late, and so do all that follow it on the same connection. Datagrams (UDP) are lost for good.
"""

from __future__ import annotations

from rashomon.faults.fault import RunContext
from rashomon.faults.links import links_problem
from rashomon.faults.messages import Duplicate, MessageFault, MessageLoss, Reorder
from rashomon.faults.targets import target_problem
from rashomon.faults.traits import FaultTraits


class PacketFault(MessageFault):
    """Does to packets what the other base class of a fault does to messages."""

    noun = "packets"

    def unsupported_reason(self, run: RunContext) -> str | None:
        if not (run.cluster_kind.runs_on_this_machine and run.hits_packets):
            return (
                f"{self.name}: replicas of {run.system} have no networks of their own here, in which it could hit packets: "
                "use the fault latency or reset, or see `rashomon doctor`"
            )
        return links_problem(self.name, self.options, run) or target_problem(self.options.target, run)


class PacketLoss(PacketFault, MessageLoss):
    name = "packet-loss"
    summary = "packets get lost, so that connections stall (not behind proxies)"
    traits = FaultTraits(category="packet")


class PacketDuplicate(PacketFault, Duplicate):
    name = "packet-duplicate"
    summary = "packets arrive twice (not behind proxies)"
    traits = FaultTraits(category="packet")


class PacketReorder(PacketFault, Reorder):
    name = "packet-reorder"
    summary = "packets are late, so that later packets overtake them (not behind proxies)"
    traits = FaultTraits(category="packet")

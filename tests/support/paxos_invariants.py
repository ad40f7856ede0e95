"""Checks the invariants of Multi-Paxos from outside, by reading every message and every replica's state."""

from __future__ import annotations

import json
from collections import defaultdict

from rashomon.node.protocol import Message, Protocol
from rashomon.node.protocols.multi_paxos import MultiPaxos
from tests.support.fake_network import FakeNetwork
from tests.support.stress import ProtocolViolation


class PaxosInvariants:
    """Raises `ProtocolViolation` if an invariant of Multi-Paxos is violated:

    - a ballot is used by its owner alone, and not again after a restart;
    - under one ballot only one decree is proposed for a slot;
    - a decree that a majority has accepted under one ballot is chosen, and no other decree is ever chosen for that slot;
    - all replicas apply the chosen decrees, and have the same state after the same number of slots.
    """

    def __init__(self, net: FakeNetwork) -> None:
        self.net = net
        self.majority = len(net.hosts) // 2 + 1
        self.owners: dict[tuple[int, ...], int] = {}
        self.proposed: dict[tuple[int, tuple[int, ...]], str] = {}
        self.acceptors: dict[tuple[int, tuple[int, ...]], set[str]] = defaultdict(set)
        self.chosen: dict[int, str] = {}
        self.applied: dict[tuple[str, int], int] = {}
        self.digests: dict[int, str] = {}
        net.message_observers.append(self.on_message)
        net.turn_observers.append(self.after_turn)

    def on_message(self, source: str, target: str, message: Message) -> None:
        ballot = tuple(message.get("ballot", ()))
        match message["type"]:
            case "prepare":
                incarnation = self.net.hosts[source].incarnation
                if int(source[1:]) != ballot[1] or self.owners.setdefault(ballot, incarnation) != incarnation:
                    raise ProtocolViolation(f"{source} uses the ballot {ballot} a second time")
            case "accept":
                for slot, decree in message["entries"]:
                    text = json.dumps(decree)
                    if self.proposed.setdefault((slot, ballot), text) != text:
                        raise ProtocolViolation(f"two decrees for slot {slot} under the ballot {ballot}")
                    self.count_vote(source, slot, ballot)
            case "accepted":
                for slot in message["slots"]:
                    self.count_vote(source, slot, ballot)

    def count_vote(self, acceptor: str, slot: int, ballot: tuple[int, ...]) -> None:
        acceptors = self.acceptors[slot, ballot]
        acceptors.add(acceptor)
        if len(acceptors) >= self.majority:
            decree = self.proposed[slot, ballot]
            if self.chosen.setdefault(slot, decree) != decree:
                raise ProtocolViolation(f"slot {slot}: {self.chosen[slot]} and {decree} are both chosen")

    def after_turn(self, protocol: Protocol) -> None:
        assert isinstance(protocol, MultiPaxos)
        place = (protocol.io.id, self.net.hosts[protocol.io.id].incarnation)
        before = self.applied.get(place, 0)
        if protocol.applied == before:
            return
        if protocol.applied < before:
            raise ProtocolViolation(f"{place[0]} goes back from slot {before} to {protocol.applied}")
        self.applied[place] = protocol.applied
        for slot in range(before + 1, protocol.applied + 1):
            decree = protocol.log.get(slot)
            if decree is not None and self.chosen.get(slot) != json.dumps(decree):
                raise ProtocolViolation(
                    f"{place[0]} applies {decree} in slot {slot}, chosen is {self.chosen.get(slot)}"
                )
        digest = protocol.machine.digest()
        if self.digests.setdefault(protocol.applied, digest) != digest:
            raise ProtocolViolation(f"{place[0]} has another state than others after slot {protocol.applied}")

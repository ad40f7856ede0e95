"""Checks the invariants of Raft from outside, by reading every message and every replica's state."""

from __future__ import annotations

import json

from rashomon.node.protocol import Message, Protocol
from rashomon.node.protocols.raft import Raft
from tests.support.fake_network import FakeNetwork
from tests.support.stress import ProtocolViolation


class RaftInvariants:
    """Raises `ProtocolViolation` if an invariant of Raft is violated:

    - a term has at most one leader, which has not been restarted since;
    - entries of the same index and term are the same, and so are the entries before them (log matching);
    - a leader's log has every entry that was applied in an earlier term (leader completeness);
    - all replicas apply the same entries, and have the same state after the same number of entries.
    """

    def __init__(self, net: FakeNetwork) -> None:
        self.net = net
        self.leaders: dict[int, tuple[str, int]] = {}
        self.entries: dict[tuple[int, int], str] = {}
        self.first_applied: dict[int, tuple[str, int]] = {}
        """For each log index, the entry and the term in which it was first applied."""
        self.applied: dict[tuple[str, int], int] = {}
        self.digests: dict[int, str] = {}
        net.message_observers.append(self.on_message)
        net.turn_observers.append(self.after_turn)

    def on_message(self, source: str, target: str, message: Message) -> None:
        if message["type"] == "append":
            previous = message["prev_term"]
            for index, (term, command) in enumerate(message["entries"], message["prev"] + 1):
                text = json.dumps([previous, command])
                if self.entries.setdefault((index, term), text) != text:
                    raise ProtocolViolation(f"{source} has another entry {index} of term {term}, or another before it")
                previous = term

    def after_turn(self, protocol: Protocol) -> None:
        assert isinstance(protocol, Raft)
        place = (protocol.io.id, self.net.hosts[protocol.io.id].incarnation)
        if protocol.quorum == 1:  # a single member leads and applies before anything is on its disk
            return
        if protocol.leading:
            self.check_leader(protocol, place)
        before = self.applied.get(place, 0)
        if protocol.applied == before:
            return
        if protocol.applied < before:
            raise ProtocolViolation(f"{place[0]} goes back from entry {before} to {protocol.applied}")
        self.applied[place] = protocol.applied
        for index in range(max(before, protocol.log.last_removed) + 1, protocol.applied + 1):
            text = json.dumps(protocol.log[index])
            if self.first_applied.setdefault(index, (text, protocol.term))[0] != text:
                raise ProtocolViolation(
                    f"entry {index}: {place[0]} carries out {text}, others {self.first_applied[index][0]}"
                )
        digest = protocol.machine.digest()
        if self.digests.setdefault(protocol.applied, digest) != digest:
            raise ProtocolViolation(f"{place[0]} has another state than others after entry {protocol.applied}")

    def check_leader(self, protocol: Raft, place: tuple[str, int]) -> None:
        leader = self.leaders.get(protocol.term)
        if leader == place:
            return
        if leader is not None:
            raise ProtocolViolation(f"{place[0]} and {leader[0]} both lead in term {protocol.term}")
        self.leaders[protocol.term] = place
        for index, (text, term) in self.first_applied.items():
            if term >= protocol.term or index <= protocol.log.last_removed:
                continue
            if index > protocol.log.last_index or json.dumps(protocol.log[index]) != text:
                raise ProtocolViolation(
                    f"{place[0]} leads in term {protocol.term} without entry {index} of term {term}"
                )

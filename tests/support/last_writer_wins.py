"""An eventually consistent store for the simulator: local reads and writes, the last writer wins, and replicas gossip."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Literal

from rashomon.node.machine import Machine
from rashomon.node.protocol import Io, Message, Outcome, Protocol, ProtocolOptions, Record, Request, Status

_GOSSIP_SECONDS = 0.25


class LastWriterOptions(ProtocolOptions):
    clock: Literal["wall", "lamport", "version"] = "wall"
    flaw: Literal["none", "never repairs", "forgets", "no tombstones", "forgets recent changes", "first wins"] = "none"


class LastWriterWins(Protocol):
    name = "last-writer-wins"
    promises = "eventual consistency"
    machines = {"kv": frozenset({"read", "write", "delete"})}
    machines_reason = "cas requires consensus"
    Options = LastWriterOptions

    def __init__(self, io: Io, machine: Machine, options: LastWriterOptions) -> None:
        super().__init__(io, machine, options)
        self.clock = options.clock
        self.flaw = options.flaw
        self.entries: dict[str, list[Any]] = {}
        """The time, the writer and the value of each key."""
        self.sent: dict[str, list[Any]] = {}

    def recover(self, records: Sequence[Record]) -> None:
        kept = {"forgets": 0, "forgets recent changes": len(records) // 3}.get(self.flaw, len(records))
        for record in records[:kept]:
            self.entries.update(record["entries"])
        self.io.set_timer("gossip", _GOSSIP_SECONDS)

    def on_request(self, request: Request) -> None:
        f, key = request.operation["f"], request.operation["key"]
        if f == "delete" and self.flaw == "no tombstones":
            self.entries.pop(key, None)
        elif f != "read" and not (self.flaw == "first wins" and f == "write" and key in self.entries):
            self._merge({key: [self._next_time(key), self.io.id, request.operation["value"]]})
        self.io.reply(
            request, Outcome.ok(self.entries.get(key, [None])[-1] if f == "read" else False if f == "delete" else None)
        )

    def _next_time(self, key: str) -> float:
        if self.clock == "wall":
            return self.io.now()
        known = self.entries.values() if self.clock == "lamport" else [self.entries.get(key, [0])]
        return 1 + max((entry[0] for entry in known), default=0)

    def _merge(self, entries: dict[str, list[Any]]) -> None:
        if newer := {key: entry for key, entry in entries.items() if entry[:2] > self.entries.get(key, [])[:2]}:
            self.io.append({"type": "merged", "entries": newer})
            self.entries.update(newer)

    def on_message(self, sender: str, message: Message) -> None:
        self._merge(message["entries"])

    def on_timer(self, name: str) -> None:
        self.io.set_timer("gossip", _GOSSIP_SECONDS)
        entries = {key: entry for key, entry in self.entries.items() if self.sent.get(key) != entry}
        if self.flaw == "never repairs":
            self.sent.update(entries)
        for peer in self.io.peers:
            self.io.send(peer, {"type": "gossip", "entries": entries})

    def status(self) -> Status:
        return {"role": "replica", "leader": None, "term": None, "log_index": 0, "commit_index": 0, "digest": ""}

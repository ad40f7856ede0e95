"""A small protocol that supports membership changes, for testing how hosts and faults handle them.

One replica is the permanent leader, so the protocol does not survive that replica's failure. A request is acknowledged
once a majority of the current members has stored it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from rashomon.node.members import Members
from rashomon.node.protocol import Message, Outcome, Protocol, Record, Request, Status


class ChangingMembers(Protocol):
    name = "changing-members"
    promises = "linearizable while the first replica is up"
    roles = ("leader", "follower")
    leader_role = "leader"
    changes_members = True

    def recover(self, records: Sequence[Record]) -> None:
        self.members = list(self.io.first_members)
        self.log: list[Record] = []
        for record in records:
            self._store(record)
        self.stored: dict[str, int] = {}
        self.open: dict[int, Request] = {}
        self.io.log("starts")
        self.io.set_timer("send", 0.05)

    def _store(self, record: Record) -> Any:
        self.log.append(record)
        if "members" in record:
            self.members = record["members"]
            return None
        return self.machine.apply_effect(record["effect"])

    @property
    def leader(self) -> str | None:
        return self.members[0] if self.members else None

    def on_request(self, request: Request) -> None:
        if self.leader != self.io.id:
            self.io.reply(request, Outcome.fail("not the leader", leader=self.leader))
            return
        executed = self.machine.execute(request.operation)
        self._add(
            {"effect": executed.effect}, request._replace(operation={**request.operation, "value": executed.result})
        )

    def on_change(self, request: Request) -> None:
        f, replica = request.operation["f"], request.operation["key"]
        if self.leader != self.io.id:
            self.io.reply(request, Outcome.fail("not the leader", leader=self.leader))
        elif f == "leave" and replica == self.io.id:
            self.io.reply(request, Outcome.fail("the leader can't leave"))
        elif (f == "join") == (replica in self.members):
            self.io.reply(request, Outcome.ok(None))
        else:
            others = [member for member in self.members if member != replica]
            members = [*others, replica] if f == "join" else others
            self._add({"members": members}, request._replace(operation={"f": f, "key": replica, "value": None}))

    def _add(self, record: Record, request: Request) -> None:
        self._store(record)
        self.io.append(record)
        self.open[len(self.log)] = request
        self._respond()

    def on_timer(self, name: str) -> None:
        self.io.set_timer("send", 0.05)
        if self.leader == self.io.id:
            for peer in self.members[1:]:
                first = self.stored.get(peer, 0)
                self.io.send(peer, {"type": "store", "first": first, "records": self.log[first:]})

    def on_message(self, sender: str, message: Message) -> None:
        if message["type"] == "stored":
            self.stored[sender] = message["count"]
            self._respond()
            return
        for record in message["records"][max(0, len(self.log) - message["first"]) :]:
            self._store(record)
            self.io.append(record)
        self.io.send(sender, {"type": "stored", "count": len(self.log)})

    def _respond(self) -> None:
        members = Members(self.members)
        for index, request in list(self.open.items()):
            if members.agree({self.io.id, *(peer for peer, count in self.stored.items() if count >= index)}):
                del self.open[index]
                self.io.reply(request, Outcome.ok(request.operation["value"]))

    def status(self) -> Status:
        return {
            "role": "leader" if self.leader == self.io.id else "follower",
            "leader": self.leader,
            "term": 1,
            "log_index": len(self.log),
            "commit_index": len(self.log),
            "digest": self.machine.digest(),
            "members": list(self.members),
        }

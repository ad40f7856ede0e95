"""Protocols as a user would write them from the manual alone, without invariants or code from the built-in protocols."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from rashomon import Outcome, Protocol
from rashomon.node.protocol import Message, Record, Request, Status

Write = list[Any]
"""`[request, result, change]`"""


class KeptCopies(Protocol):
    """n1 takes all requests, and sends each write to the others. A write is acknowledged when a majority has it on disk."""

    name = "kept-copies"
    promises = "linearizable, and unavailable while n1 is down"
    progresses_with = "all"

    def recover(self, records: Sequence[Record]) -> None:
        self.writes: dict[str, Write] = {}
        self.waiting: dict[str, Request] = {}
        for record in records:
            self.install(record["write"])
        self.stored = dict.fromkeys(self.io.peers, 0)
        self.on_timer("send")

    def install(self, write: Write) -> None:
        self.machine.apply_effect(write[2])
        self.writes[write[0]] = write

    def store(self, write: Write) -> None:
        self.io.append({"write": write})
        self.install(write)

    def on_request(self, request: Request) -> None:
        name = f"{request.client} {request.sequence}"
        if self.io.id != "n1":
            self.io.reply(request, Outcome.fail("n1 takes the requests", leader="n1"))
        elif request.operation["f"] in self.machine.queries:
            self.io.reply(request, Outcome.ok(self.machine.execute(request.operation).result))
        else:
            self.waiting[name] = request
            if name not in self.writes:
                result, change = self.machine.execute(request.operation)
                self.store([name, result, change])
            self.on_timer("send")

    def on_timer(self, name: str) -> None:
        self.io.set_timer("send", 0.1)
        for peer in self.io.peers if self.io.id == "n1" else ():
            after = self.stored[peer]
            self.io.send(peer, {"type": "writes", "after": after, "writes": list(self.writes.values())[after:][:50]})

    def on_message(self, sender: str, message: Message) -> None:
        if message["type"] == "writes":
            if message["after"] <= len(self.writes):
                for write in message["writes"][len(self.writes) - message["after"] :]:
                    self.store(write)
            self.io.send(sender, {"type": "stored", "count": len(self.writes)})
            return
        self.stored[sender] = max(self.stored[sender], message["count"])
        decided = sorted([*self.stored.values(), len(self.writes)])[-self.io.majority]
        for name, result, _ in list(self.writes.values())[:decided]:
            if name in self.waiting:
                self.io.reply(self.waiting.pop(name), Outcome.ok(result))

    def status(self) -> Status:
        count = len(self.writes)
        return {
            "role": "replica",
            "leader": "n1",
            "term": None,
            "log_index": count,
            "commit_index": count,
            "digest": self.machine.digest(),
        }


class ForgetsRequests(KeptCopies):
    """A restarted replica has its data, but not which requests they are from."""

    def recover(self, records: Sequence[Record]) -> None:
        super().recover(records)
        self.writes = {
            f"old {number}": [f"old {number}", *write[1:]] for number, write in enumerate(self.writes.values())
        }


class LosesTheEnd(KeptCopies):
    """Bug: the last record of the journal is always treated as partially written."""

    def recover(self, records: Sequence[Record]) -> None:
        super().recover(records[:-1])


class Registers(Protocol):
    """A majority holds the newest value of each key (Attiya, Bar-Noy and Dolev, 1995)."""

    name = "registers"
    promises = "linearizable while a majority is up and connected"

    def recover(self, records: Sequence[Record]) -> None:
        self.values: dict[str, list[Any]] = {}
        """`[version, value]` for each key. A version consists of a number and the name of its writer."""
        self.number = len(records)
        self.open: dict[int, dict[str, Any]] = {}
        for record in records:
            self.store(record["key"], record["copy"])
        self.io.append({"key": "", "copy": [[0, ""], None]})  # so that no later life uses the numbers of this one
        self.on_timer("repeat")

    def store(self, key: str, copy: list[Any]) -> bool:
        is_newer = copy[0] > self.values.get(key, [[0, ""], None])[0]
        if is_newer:
            self.values[key] = copy
            self.machine.apply_effect([key, copy[1]])
        return is_newer

    def on_request(self, request: Request) -> None:
        self.number += 1
        task = {"request": request, "phase": "ask", "from": {}, "copy": [[0, ""], None], "began": self.io.now()}
        self.open[self.next_number()] = task
        self.on_timer("repeat")

    def next_number(self) -> int:
        return self.number * 1000 + self.io.random.randrange(1000)

    def on_timer(self, name: str) -> None:
        self.io.set_timer("repeat", 0.1)
        for number, task in list(self.open.items()):
            if self.io.now() - task["began"] > 5.0:
                del self.open[number]
                continue
            key = task["request"].operation["key"]
            message = {"type": task["phase"], "number": number, "key": key, "copy": task["copy"]}
            for peer in self.io.peers:
                self.io.send(peer, message)
            self.on_message(self.io.id, message)

    def on_message(self, sender: str, message: Message) -> None:
        kind, key = message["type"], message["key"]
        if kind in ("ask", "store"):
            if kind == "store" and self.store(key, message["copy"]):
                self.io.append({"key": key, "copy": message["copy"]})
            response = {**message, "type": f"{kind}-done", "copy": self.values.get(key, [[0, ""], None])}
            if sender == self.io.id:
                self.on_message(sender, response)
            else:
                self.io.send(sender, response)
        elif task := self.find_task(message):
            self.on_answer(sender, task, message)

    def find_task(self, message: Message) -> dict[str, Any] | None:
        return self.open.get(message["number"])

    def on_answer(self, sender: str, task: dict[str, Any], message: Message) -> None:
        if message["type"] != f"{task['phase']}-done":
            return
        task["from"][sender] = message["copy"]
        if len(task["from"]) < self.io.majority:
            return
        request: Request = task["request"]
        is_read = request.operation["f"] == "read"
        if task["phase"] == "ask":
            newest = max(task["from"].values(), key=lambda copy: copy[0])
            version = [newest[0][0] + 1, f"{self.io.id} {self.number}"]
            task.update(
                {"phase": "store", "from": {}, "copy": newest if is_read else [version, request.operation["value"]]}
            )
            self.on_timer("repeat")
        else:
            self.open = {number: other for number, other in self.open.items() if other is not task}
            self.io.reply(request, Outcome.ok(task["copy"][1] if is_read else None))

    def status(self) -> Status:
        count = len(self.values)
        return {
            "role": "replica",
            "leader": None,
            "term": None,
            "log_index": count,
            "commit_index": count,
            "digest": self.machine.digest(),
        }


class AcceptsAnyResponse(Registers):
    """Bug: a response counts for every task that is waiting for a response of the same kind and key."""

    def find_task(self, message: Message) -> dict[str, Any] | None:
        tasks = (task for task in self.open.values() if task["request"].operation["key"] == message["key"])
        return next((task for task in tasks if message["type"] == f"{task['phase']}-done"), None)


class ReusesTaskNumbers(Registers):
    """Bug: task numbers start at 1 again after a restart, so a response to an earlier task can match a new task."""

    def recover(self, records: Sequence[Record]) -> None:
        self.tasks = 0
        super().recover(records)

    def next_number(self) -> int:
        self.tasks += 1
        return self.tasks

"""Zab: a primary orders state changes, and each new primary first brings a quorum to one history.

F. Junqueira, B. Reed, M. Serafini: "Zab: High-performance broadcast for primary-backup systems", DSN 2011.

    phase               leader                                  follower
    1 discovery         "invite"                                "accepted epoch": the last epoch that it accepted
                        "new epoch": one above all of these     "promise": accepts no older epoch, and tells its history
    2 synchronization   "new leader": the latest history        stores that as its own history: "ack"
    3 broadcast         "propose": state changes                stores them: "ack"

The paper's channels are reliable and in order; here a message may be lost, late or repeated. So each says where in the history
its entries belong, and everything is sent again until it is acknowledged. Reads don't enter the history: the leader answers
them when a quorum has confirmed, after the read arrived, that it still follows.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from rashomon import Io, Machine, Outcome, Protocol, ProtocolOptions, Request

Entry = dict[str, Any]  # epoch, client, sequence, result and effect; it is identified by its epoch and its place

TICK_SECONDS = 0.1
SILENCE_SECONDS = 1.0  # a leader or a follower that is silent for so long is given up


def summary(history: Sequence[Entry]) -> list[list[int]]:
    """Return where the entries of each epoch end: `[[epoch, end], ...]`."""
    ends: list[list[int]] = []
    while (start := ends[-1][1] if ends else 0) < len(history):
        epoch = history[start]["epoch"]
        ends.append([epoch, bisect_right(history, epoch, lo=start, key=lambda entry: entry["epoch"])])
    return ends


def shared(first: list[list[int]], other: list[list[int]]) -> int:
    """Return how many entries two histories have in common. Equal epoch and place means equal up to there."""
    common = 0
    for (epoch, end), (other_epoch, other_end) in zip(first, other, strict=False):
        if epoch == other_epoch:
            common = min(end, other_end)
        if epoch != other_epoch or end != other_end:
            break
    return common


@dataclass
class Leadership:
    """What a leader, or a replica that would like to lead, knows of its followers. It counts itself among them."""

    accepted: dict[str, int] = field(default_factory=dict)  # the last epoch that each accepted before
    epoch: int = 0  # 0: not chosen yet
    promises: dict[str, dict[str, Any]] = field(default_factory=dict)  # the histories before this epoch
    stored: dict[str, int] = field(default_factory=dict)  # how much of this epoch's history each has
    sent: dict[str, int] = field(default_factory=dict)
    heard: dict[str, float] = field(default_factory=dict)
    active: bool = False  # a quorum has the initial history
    round: int = 0  # counts what is sent, to tell new acknowledgements from old ones
    confirmed: dict[str, int] = field(default_factory=dict)  # the latest round that each has answered
    # Open requests: (end of the history, request, result)
    writes: list[tuple[int, Request, Any]] = field(default_factory=list)
    # (round, end of the history, request, result)
    reads: list[tuple[int, int, Request, Any]] = field(default_factory=list)


class Zab(Protocol):
    name = "zab"
    promises = "linearizable under kills, pauses, partitions, wrong clocks, and lost, late and repeated messages"
    roles = ("looking", "follower", "leader")
    leader_role = "leader"

    def __init__(self, io: Io, machine: Machine, options: ProtocolOptions) -> None:
        super().__init__(io, machine, options)
        self.accepted: tuple[int, str] = (0, "")  # the last epoch accepted, and its leader
        self.current = 0  # the last epoch whose initial history is stored
        self.history: list[Entry] = []
        self.committed = 0
        self.applied = 0  # the machine has executed so many entries; a leader's is ahead of `committed`
        self.results: dict[str, tuple[int, int, Any]] = {}  # of each client: (sequence, end of the history, result)
        self.leader: str | None = None
        self.leading: Leadership | None = None

    # Storage

    def recover(self, records: Sequence[dict[str, Any]]) -> None:
        for record in records:
            if record["type"] == "accepted":
                self.accepted = (record["epoch"], record["leader"])
            else:
                self.current = record["epoch"]
                self.history[record["after"] :] = record["entries"]
        self.look()

    def store(self, epoch: int, after: int, entries: list[Entry]) -> None:
        """Replace the history from `after` on, and remember that it is that of `epoch`."""
        self.io.append({"type": "history", "epoch": epoch, "after": after, "entries": entries})
        self.current = epoch
        self.history[after:] = entries
        if self.applied > after:
            self.start_again()

    def accept_epoch(self, epoch: int, leader: str) -> None:
        self.io.append({"type": "accepted", "epoch": epoch, "leader": leader})
        self.accepted = (epoch, leader)

    def start_again(self) -> None:
        self.machine.restore(None)
        self.results = {}
        self.applied = 0
        self.apply(self.committed)

    def apply(self, end: int) -> None:
        for entry in self.history[self.applied : end]:
            self.applied += 1
            self.machine.apply_effect(entry["effect"])
            self.results[entry["client"]] = (entry["sequence"], self.applied, entry["result"])

    # Phase 0: who leads. Any choice is safe.

    def look(self) -> None:
        """Give up the present leader, and look for another."""
        if self.leading:
            writes = [request for _, request, _ in self.leading.writes]
            for request in (*writes, *(request for _, _, request, _ in self.leading.reads)):
                self.io.reply(request, Outcome.info("the leader gave up"))
        self.leader = self.leading = None
        if self.applied > self.committed:
            self.start_again()
        self.io.set_timer("silence", self.io.random.uniform(0.2, 1))

    def follow(self, leader: str) -> None:
        self.leader = leader
        self.leading = None
        self.io.set_timer("silence", SILENCE_SECONDS)

    def may_follow(self, leader: str) -> bool:
        """Whether this replica has no other leader, and is none itself."""
        return self.leader in (None, leader) and not (self.leading and self.leading.epoch)

    def on_timer(self, name: str) -> None:
        if name == "tick":
            if self.leading:
                self.tick(self.leading)
        elif self.leader or self.leading:
            if not (self.leading and self.leading.active):
                self.look()
        else:
            self.leading = Leadership()
            self.io.set_timer("silence", SILENCE_SECONDS)
            self.on_accepted_epoch(self.io.id, {"epoch": self.accepted[0]})
            self.on_timer("tick")

    def tick(self, leading: Leadership) -> None:
        """Send everything again that isn't acknowledged. Give up without a quorum."""
        self.forget_silent(leading)
        if leading.active and len(leading.stored) < self.io.majority:
            self.look()
            return
        leading.sent = dict(leading.stored)
        self.send_all(leading)
        self.io.set_timer("tick", TICK_SECONDS)

    def forget_silent(self, leading: Leadership) -> None:
        """Treat followers that are silent as if they had never followed."""
        for peer in self.io.peers:
            if peer in leading.promises and self.io.now() - leading.heard[peer] > SILENCE_SECONDS:
                for known in (leading.promises, leading.stored, leading.confirmed):
                    known.pop(peer, None)

    def send_all(self, leading: Leadership) -> None:
        leading.round += 1
        for peer in self.io.peers:
            self.send_next(leading, peer)

    def send_next(self, leading: Leadership, peer: str) -> None:
        """Send a peer what it needs next."""
        if not leading.epoch:
            self.io.send(peer, {"type": "invite"})
        elif peer not in leading.promises:
            self.io.send(peer, {"type": "new epoch", "epoch": leading.epoch, "summary": summary(self.history)})
        elif self.io.id in leading.stored:  # the initial history is chosen
            is_new = peer not in leading.stored
            after = shared(leading.promises[peer]["summary"], summary(self.history)) if is_new else leading.sent[peer]
            message = {"type": "new leader" if is_new else "propose", "epoch": leading.epoch, "round": leading.round}
            self.io.send(
                peer, {**message, "after": after, "entries": self.history[after:], "committed": self.committed}
            )
            if not is_new:
                leading.sent[peer] = len(self.history)

    # Messages

    def on_message(self, sender: str, message: dict[str, Any]) -> None:
        handlers = {
            "invite": self.on_invite,
            "accepted epoch": self.on_accepted_epoch,
            "new epoch": self.on_new_epoch,
            "refuse": self.on_refuse,
            "promise": self.on_promise,
            "new leader": self.on_entries,
            "propose": self.on_entries,
            "ack": self.on_ack,
        }
        handlers[message["type"]](sender, message)

    # Phase 1: discovery

    def on_invite(self, sender: str, message: dict[str, Any]) -> None:
        if self.may_follow(sender):  # but it doesn't yet: perhaps the sender hears nobody
            self.io.send(sender, {"type": "accepted epoch", "epoch": self.accepted[0]})

    def on_accepted_epoch(self, sender: str, message: dict[str, Any]) -> None:
        leading = self.leading
        if not leading or leading.epoch:
            return
        leading.accepted[sender] = message["epoch"]
        if len(leading.accepted) >= self.io.majority:
            leading.epoch = max(leading.accepted.values()) + 1
            self.accept_epoch(leading.epoch, self.io.id)
            self.io.set_timer("silence", SILENCE_SECONDS)
            self.on_promise(self.io.id, self.promise(summary(self.history)))
            self.send_all(leading)

    def on_new_epoch(self, sender: str, message: dict[str, Any]) -> None:
        if not self.may_follow(sender):
            return
        epoch = message["epoch"]
        if epoch <= self.accepted[0] and (epoch, sender) != self.accepted:
            self.io.send(sender, {"type": "refuse", "epoch": self.accepted[0]})
            return
        if epoch > self.accepted[0]:
            self.accept_epoch(epoch, sender)
        self.follow(sender)
        self.io.send(sender, self.promise(message["summary"]))

    def promise(self, leaders: list[list[int]]) -> dict[str, Any]:
        """Tell the own history, but only the part that the leader lacks."""
        own = summary(self.history)
        after = shared(own, leaders)
        history = {"summary": own, "after": after, "entries": self.history[after:]}
        return {"type": "promise", "epoch": self.accepted[0], "current": self.current, **history}

    def on_refuse(self, sender: str, message: dict[str, Any]) -> None:
        """A replica has accepted a later epoch, so it can only follow if there is a new one."""
        if self.leading and 0 < self.leading.epoch <= message["epoch"]:
            self.look()

    def on_promise(self, sender: str, message: dict[str, Any]) -> None:
        leading = self.leading
        if not leading or message["epoch"] != leading.epoch:
            return
        leading.heard[sender] = self.io.now()
        leading.promises[sender] = message
        if self.io.id not in leading.stored and len(leading.promises) >= self.io.majority:
            latest = max(leading.promises.values(), key=self.recency)
            self.store(leading.epoch, latest["after"], latest["entries"])
            self.io.set_timer("silence", SILENCE_SECONDS)
            self.apply(len(self.history))
            leading.stored[self.io.id] = len(self.history)
            self.commit(leading)
            self.send_all(leading)
        elif self.io.id in leading.stored and sender not in leading.stored:
            self.send_next(leading, sender)

    def recency(self, promise: dict[str, Any]) -> tuple[int, ...]:
        """The history that sorts last has every entry that may be committed."""
        return (promise["current"], *(promise["summary"] or [[0, 0]])[-1])

    # Phases 2 and 3: synchronization and broadcast

    def on_entries(self, sender: str, message: dict[str, Any]) -> None:
        if self.accepted != (message["epoch"], sender) or not self.may_follow(sender):
            return
        if self.current < message["epoch"]:
            if message["type"] == "propose":
                return
            self.store(message["epoch"], message["after"], message["entries"])
        else:  # the history is the beginning of the leader's
            new = (
                message["entries"][len(self.history) - message["after"] :]
                if message["after"] <= len(self.history)
                else []
            )
            if new:
                self.store(self.current, len(self.history), new)
        self.follow(sender)
        self.committed = max(self.committed, min(message["committed"], len(self.history)))
        self.apply(self.committed)
        self.io.send(
            sender, {"type": "ack", "epoch": self.current, "stored": len(self.history), "round": message["round"]}
        )

    def on_ack(self, sender: str, message: dict[str, Any]) -> None:
        leading = self.leading
        if not leading or message["epoch"] != leading.epoch or sender not in leading.promises:
            return
        leading.heard[sender] = self.io.now()
        leading.stored[sender] = max(leading.stored.get(sender, 0), message["stored"])
        leading.sent.setdefault(sender, message["stored"])
        leading.confirmed[sender] = max(leading.confirmed.get(sender, 0), message["round"])
        self.commit(leading)

    def commit(self, leading: Leadership) -> None:
        """Commit what a quorum has, and answer the clients that waited for it."""
        leading.active = leading.active or len(leading.stored) >= self.io.majority
        if len(leading.stored) >= self.io.majority:
            self.committed = max(self.committed, sorted(leading.stored.values())[-self.io.majority])
        leading.confirmed[self.io.id] = leading.round
        rounds = sorted(leading.confirmed.values())
        confirmed = rounds[-self.io.majority] if len(rounds) >= self.io.majority else 0
        for end, request, result in leading.writes:
            if end <= self.committed:
                self.io.reply(request, Outcome.ok(result))
        for number, end, request, result in leading.reads:
            if end <= self.committed and number <= confirmed:
                self.io.reply(request, Outcome.ok(result))
        leading.writes = [write for write in leading.writes if write[0] > self.committed]
        leading.reads = [read for read in leading.reads if read[1] > self.committed or read[0] > confirmed]

    # Clients

    def on_request(self, request: Request) -> None:
        leading = self.leading
        if not leading or not leading.active:
            self.io.reply(request, Outcome.fail("this replica doesn't lead", leader=self.leader))
            return
        if request.operation["f"] in self.machine.queries:
            self.read(leading, request)
        else:
            self.write(leading, request)
        self.send_all(leading)
        self.commit(leading)

    def read(self, leading: Leadership, request: Request) -> None:
        """Answer when all that the result shows is committed, and a quorum has answered what is sent from now on."""
        result = self.machine.execute(request.operation).result
        leading.reads.append((leading.round + 1, len(self.history), request, result))

    def write(self, leading: Leadership, request: Request) -> None:
        sequence, end, result = self.results.get(request.client, (-1, 0, None))
        if request.sequence < sequence:
            self.io.reply(request, Outcome.info("the client has sent a later request"))
            return
        if request.sequence > sequence:
            result, effect = self.machine.execute(request.operation)
            entry = {"epoch": leading.epoch, "client": request.client, "sequence": request.sequence}
            self.store(leading.epoch, len(self.history), [{**entry, "result": result, "effect": effect}])
            end = leading.stored[self.io.id] = len(self.history)
            self.apply(end)
        leading.writes.append((end, request, result))

    def status(self) -> Any:
        role = "leader" if self.leading and self.leading.active else "follower" if self.leader else "looking"
        leader = self.io.id if role == "leader" else self.leader
        progress = {"log_index": len(self.history), "commit_index": self.committed, "digest": self.machine.digest()}
        return {"role": role, "leader": leader, "term": self.accepted[0], **progress}

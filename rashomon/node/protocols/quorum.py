"""Quorum replication: every replica holds a copy, and each read contacts enough replicas to see every completed write.

## The idea

There is no leader, log or failure detector, and any replica serves any client. Each replica has a versioned copy of
each key. A write is sent to all N replicas and completes when `write_quorum` (W) of them have it on disk. A read
queries all replicas and takes the newest of the first `read_quorum` (R) responses. If R + W > N, every read quorum
overlaps every write quorum. That is enough for reads and blind writes of single registers. Compare-and-set requires
consensus and is not supported.

## Versions

A version is a pair `(counter, replica number)`. A writer first queries R replicas for their versions and picks a higher
counter. If two writers pick the same counter, their replica numbers break the tie. Clocks are not used. A writer stores
its own copy on disk before sending it, so a version is never used for two values.

## Read repair

A read that finds a value on only some replicas has seen an incomplete write, which may never complete. If the read
simply returned that value, a later read from other replicas could return an older value (a new-old inversion). The read
therefore first writes the newest copy back to W replicas, unless W replicas have already reported it.

## Retried writes

If a write were executed twice with another write in between, it would restore an overwritten value. A retried write
must therefore keep its version. A single replica assigns the version ("numbers" the write) and stores it on disk. The
request's id determines that replica, and all others forward the request to it. No other replica can take over this job,
because the two would have to agree on the version, and reads and writes of registers cannot solve consensus (Herlihy).
A write therefore waits while its assigned replica is unavailable.

## Messages

In messages, a replica's copy of a key has the form `[version, effect]`, where `effect` is the change that the write
made.

| message | fields | meaning |
|---|---|---|
| `ask` | task, key | a request for the receiver's copy |
| `copy` | task, copy | the sender's copy, whose effect is null if the key was never written |
| `store` | task, key, copy | store this copy if it is newer than the receiver's copy |
| `stored` | task | the sender has this copy or a newer copy on disk |
| `forward` | client, sequence, operation | a write whose version the receiver must assign |
| `done` | client, sequence, result | the forwarded write is complete |

## Guarantees and limits

With R + W > N, the protocol is linearizable under any crashes, restarts, pauses, partitions, clock errors, and lost,
duplicated or delayed messages. A read needs R reachable replicas, and W if it has to write back. A write needs R
replicas to pick its version, W replicas to store it, and the replica that assigns the version. With R + W <= N, reads
can miss completed writes, which is faster but not linearizable. The protocol does not tolerate the loss of a disk.

Sources: Gifford, "Weighted voting for replicated data", 1979; Attiya, Bar-Noy and Dolev, "Sharing memory robustly in
message-passing systems", 1995, for reads that write back; Lynch and Shvartsman, 1997, for multiple writers; Herlihy,
"Wait-free synchronization", 1991. The course covers this topic in docs/course/quorums.md.
"""

from __future__ import annotations

import zlib
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from pydantic import Field

from rashomon.node.machine import Machine, Operation
from rashomon.node.option_types import CompactionInterval, Seconds
from rashomon.node.protocol import Io, Message, Outcome, ProtocolOptions, Record, Request, Status, replica_number
from rashomon.node.protocols.pending import RequestId
from rashomon.node.protocols.record_counting import RecordCountingProtocol
from rashomon.node.traits import ProtocolTraits

Version = tuple[int, int]
"""The version of a write: a counter, followed by the number of the replica that assigned it."""

NO_VERSION: Version = (0, 0)
BLIND = ("write", "delete")
"""The only supported operations that change the state: blind writes, whose effect does not depend on the current value."""
PENDING_LIMIT = 10_000

NEVER_OLDER = "a copy never becomes older"
ONE_VALUE = "a version of a key has one value"


class QuorumOptions(ProtocolOptions):
    promise_depends_on = frozenset({"read_quorum", "write_quorum"})

    read_quorum: int = Field(
        default=0,
        ge=0,
        le=25,
        description="The read quorum R: the number of replicas that must respond to a read. 0 means a majority. Reads can "
        "be stale unless `read_quorum` plus `write_quorum` exceeds the number of replicas.",
    )
    write_quorum: int = Field(
        default=0,
        ge=0,
        le=25,
        description="The write quorum W: the number of replicas that must have a write on disk before it is acknowledged. 0 "
        "means a majority.",
    )
    retry_seconds: Seconds = Field(
        default=0.25, description="How long a replica waits for a response before it retransmits a message, in seconds."
    )
    answer_seconds: Seconds = Field(
        default=10.0,
        description="The server-side request timeout, in seconds. If no quorum has responded by then, the client is told "
        "that the outcome is unknown.",
    )
    snapshot_every: CompactionInterval = 5_000


@dataclass(frozen=True)
class Copy:
    """A replica's copy of a key: the version and the effect of the newest write that the replica has."""

    version: Version
    effect: Any

    def as_json(self) -> list[Any]:
        return [self.version, self.effect]


NOTHING = Copy(NO_VERSION, None)


@dataclass
class QuorumOperation:
    """A read or write in progress. It first queries all replicas for their copies, and then stores a copy on a write
    quorum.
    """

    number: int
    operation: Operation
    since: float
    sent_at: float
    id: RequestId | None = None
    """The client and sequence number of a write, or None for a read."""
    requests: list[Request] = field(default_factory=list)
    forwarded_by: list[str] = field(default_factory=list)
    """The peers that forwarded this write and are waiting for its result."""
    copies: dict[str, Copy] = field(default_factory=dict)
    """The copy that each replica has returned in the query phase."""
    storing: Copy | None = None
    stored_by: set[str] = field(default_factory=set)
    result: Any = None


@dataclass
class Forwarded:
    """A write that this replica has forwarded to the replica that assigns its version."""

    since: float
    sent_at: float
    operation: Operation
    requests: list[Request]


class Quorum(RecordCountingProtocol):
    """Leaderless read and write quorums for registers (the ABD algorithm).

    The protocol is linearizable if `read_quorum` plus `write_quorum` exceeds the number of replicas. It does not
    support compare-and-set.
    """

    name = "quorum"
    promises = (
        "Linearizable reads and writes (if R + W > N) under crashes, restarts, pauses, partitions, and lost or delayed "
        "messages. Reads are available while a quorum is running and connected. A write also needs the replica that "
        "assigns its version."
    )
    Options = QuorumOptions
    invariants_class = "rashomon.harness.invariants.quorum:QuorumInvariants"
    machines = {"kv": frozenset({"read", *BLIND})}
    machines_reason = "an operation that depends on the current value, such as cas, requires consensus"
    traits = ProtocolTraits(
        trigger_messages=("ask", "copy", "forward", "store", "stored"),
        trigger_records=("numbered", "copy"),
        cost_rank=90,
    )
    message_templates = {
        "ask": "ask: what are the value and version of {key}?",
        "copy": ("copy of {key}: {copy:versioned-value}", "copy: {copy:versioned-value}"),
        "store": "store {key}: {copy:versioned-value}",
        "numbered": "numbered: {client}'s write of {write[1]} gets version {write[2]:pair}",
        "stored": "stored",
        "forward": "forward: {client}'s {operation}",
        "done": "done: {client}'s request {sequence}, result {result}",
    }

    options: QuorumOptions

    @classmethod
    def stale_seconds(cls, options: Any) -> float:
        """Only a read brings a replica up to date, and quorums of a stated size need not overlap."""
        return float("inf") if options.read_quorum or options.write_quorum else 0.0

    def __init__(self, io: Io, machine: Machine, options: QuorumOptions) -> None:
        super().__init__(io, machine, options)
        self.read_quorum = min(options.read_quorum or io.majority, len(io.replicas))
        self.write_quorum = min(options.write_quorum or io.majority, len(io.replicas))
        # Durable. The state machine is rebuilt from the copies.
        self.copies: dict[str, Copy] = {}
        self.numbered: dict[str, list[Any]] = {}
        """Each client's last write whose version this replica assigned, as `[sequence, key, version, effect, result]`."""
        # In memory only.
        self.tasks: dict[int, QuorumOperation] = {}
        self.next_task = 0
        self.writing: dict[RequestId, QuorumOperation] = {}
        """The writes in progress whose versions this replica assigns, by client and sequence number."""
        self.forwarded: dict[RequestId, Forwarded] = {}

    # ---- start, timers and status

    def recover(self, records: Sequence[Record]) -> None:
        for record in records:
            if record["type"] == "numbered":
                _, key, version, effect, _ = self.numbered[record["client"]] = record["write"]
                self._install(key, Copy(_version(version), effect))
            else:
                self._install(record["key"], _copy(record["copy"]))
        self.record_count = len(records)
        # Start at a random number, so that delayed responses to an earlier incarnation do not match new tasks.
        self.next_task = self.io.random.getrandbits(40)
        self.io.set_timer("tick", self.options.retry_seconds / 2)

    def on_timer(self, name: str) -> None:
        self.io.set_timer("tick", self.options.retry_seconds / 2)
        self._time_out_requests()
        self._compact_if_due()
        long_ago = self.io.now() - self.options.retry_seconds
        for task in self.tasks.values():
            if task.sent_at <= long_ago:
                self._send_task(task)
        for key, forwarded in self.forwarded.items():
            if forwarded.sent_at <= long_ago:
                self._forward(key, forwarded)

    def status(self) -> Status:
        newest = max((copy.version for copy in self.copies.values()), default=NO_VERSION)
        return {
            "role": "replica",
            "leader": None,
            "term": None,
            "log_index": newest[0],
            "commit_index": newest[0],
            "digest": self.machine.digest(),
            "details": {
                "read_quorum": self.read_quorum,
                "write_quorum": self.write_quorum,
                "keys": len(self.copies),
                "tasks": len(self.tasks),
                "forwarded": len(self.forwarded),
            },
        }

    # ---- clients

    def on_request(self, request: Request) -> None:
        id = request.id
        if len(self.tasks) + len(self.forwarded) >= PENDING_LIMIT:
            self._reply_failure(request, "too many requests are open")
        elif self._is_query(request):
            self._begin(QuorumOperation(0, request.operation, self.io.now(), self.io.now(), requests=[request]))
        elif request.operation["f"] not in BLIND:
            self._reply_failure(request, "quorum offers reads and writes: anything else would need agreement")
        elif self._numbered_by(id) == self.io.id:
            task = self._write(id, request.operation)
            if task is None:
                self._reply_to_outdated(request)
            else:
                task.requests.append(request)
                self._advance(task)
        elif id in self.forwarded:
            self.forwarded[id].requests.append(request)
        else:
            self.forwarded[id] = Forwarded(self.io.now(), self.io.now(), request.operation, [request])
            self._forward(id, self.forwarded[id])

    def _numbered_by(self, id: RequestId) -> str:
        """Return the replica that assigns this write's version. Every replica computes the same result for every retry."""
        replicas = self.io.replicas
        return replicas[zlib.crc32(f"{id[0]}/{id[1]}".encode("utf-8", "surrogatepass")) % len(replicas)]

    def _forward(self, id: RequestId, forwarded: Forwarded) -> None:
        forwarded.sent_at = self.io.now()
        message = {"type": "forward", "client": id[0], "sequence": id[1], "operation": forwarded.operation}
        self.io.send(self._numbered_by(id), message)

    def _on_forward(self, sender: str, message: Message) -> None:
        id = (message["client"], message["sequence"])
        task = self._write(id, message["operation"])
        if task is not None:
            if sender not in task.forwarded_by:
                task.forwarded_by.append(sender)
            self._advance(task)
        # A write that is older than the client's last write gets no response, because the client is no longer waiting
        # for it.

    def _on_done(self, message: Message) -> None:
        forwarded = self.forwarded.pop((message["client"], message["sequence"]), None)
        for request in forwarded.requests if forwarded else []:
            self.io.reply(request, Outcome.ok(message["result"]))

    def _reply_to_outdated(self, request: Request) -> None:
        error = "an earlier request than the last one of this client: forgotten"
        self.io.reply(request, Outcome.info(error))

    def _time_out_requests(self) -> None:
        limit = self.io.now() - self.options.answer_seconds
        for task in [task for task in self.tasks.values() if task.since < limit]:
            self._end(task)
            for request in task.requests:
                self.io.reply(request, Outcome.info("no quorum has answered"))
        for id in [id for id, forwarded in self.forwarded.items() if forwarded.since < limit]:
            for request in self.forwarded.pop(id).requests:
                self.io.reply(
                    request, Outcome.info(f"{self._numbered_by(id)}, which numbers this write, has not answered")
                )

    # ---- reading and writing

    def _begin(self, task: QuorumOperation) -> QuorumOperation:
        """Register a new read or write, and send the messages of its current phase to all peers."""
        self.next_task += 1
        task.number = self.next_task
        self.tasks[task.number] = task
        self._send_task(task)
        if task.id is None:
            self._advance(task)
        return task

    def _write(self, id: RequestId, operation: Operation) -> QuorumOperation | None:
        """Find or start the task for a write whose version this replica assigns. Returns None if the client has a later
        write.
        """
        if id in self.writing:
            return self.writing[id]
        client, sequence = id
        last = self.numbered.get(client)
        if last is not None and sequence < last[0]:
            return None
        task = QuorumOperation(0, operation, self.io.now(), self.io.now(), id)
        if last is not None and sequence == last[0]:
            _, _, version, effect, task.result = last
            task.storing = Copy(_version(version), effect)
            task.stored_by = {self.io.id}
        self.writing[id] = task
        return self._begin(task)

    def _send_task(self, task: QuorumOperation) -> None:
        task.sent_at = self.io.now()
        key = task.operation["key"]
        for peer in self.io.peers:
            if task.storing is None and peer not in task.copies:
                self.io.send(peer, {"type": "ask", "task": task.number, "key": key})
            elif task.storing is not None and peer not in task.stored_by:
                copy = task.storing.as_json()
                self.io.send(peer, {"type": "store", "task": task.number, "key": key, "copy": copy})

    def _advance(self, task: QuorumOperation) -> None:
        """Move a read or write to its next phase, if a quorum has responded."""
        if task.storing is None:
            task.copies[self.io.id] = self._copy(task.operation["key"])
            if len(task.copies) < self.read_quorum:
                return
            if task.id is None:
                self._store_newest(task)
            else:
                self._store_new(task, task.id)
            if task.id is not None or len(task.stored_by) < self.write_quorum:
                self._send_task(task)
        if len(task.stored_by) >= self.write_quorum:
            self._finish(task)

    def _store_newest(self, task: QuorumOperation) -> None:
        """Start the write-back phase of a read. The read returns the newest copy once a write quorum has it."""
        key = task.operation["key"]
        newest = max(task.copies.values(), key=lambda copy: copy.version)
        self._keep(key, newest)
        task.result = self.machine.execute(task.operation).result
        task.storing = newest
        task.stored_by = {replica for replica, copy in task.copies.items() if copy.version == newest.version}
        task.stored_by.add(self.io.id)

    def _store_new(self, task: QuorumOperation, id: RequestId) -> None:
        """Assign a write a version higher than any in the read quorum's responses, and store it locally."""
        key = task.operation["key"]
        executed = self.machine.execute(task.operation)
        version = self._new_version(max(copy.version for copy in task.copies.values()))
        task.result = executed.result
        task.storing = Copy(version, executed.effect)
        write = [id[1], key, version, executed.effect, executed.result]
        self.numbered[id[0]] = write
        # A single record holds the copy and its request, so neither can be on disk without the other.
        self._append({"type": "numbered", "client": id[0], "write": write})
        self._install(key, task.storing)
        task.stored_by = {self.io.id}

    def _new_version(self, highest: Version) -> Version:
        return highest[0] + 1, replica_number(self.io.id)

    def _finish(self, task: QuorumOperation) -> None:
        self._end(task)
        for request in task.requests:
            self.io.reply(request, Outcome.ok(task.result))
        if task.id is not None:
            client, sequence = task.id
            for origin in task.forwarded_by:
                self.io.send(origin, {"type": "done", "client": client, "sequence": sequence, "result": task.result})

    def _end(self, task: QuorumOperation) -> None:
        self.tasks.pop(task.number, None)
        if task.id is not None:
            self.writing.pop(task.id, None)

    # ---- copies

    def _copy(self, key: str) -> Copy:
        return self.copies.get(key, NOTHING)

    def _keep(self, key: str, copy: Copy) -> None:
        """Write a copy to disk and install it, if it is newer than this replica's copy."""
        if copy.version > self._copy(key).version:
            self._append({"type": "copy", "key": key, "copy": copy.as_json()})
            self._install(key, copy)

    def _install(self, key: str, copy: Copy) -> None:
        if copy.version <= self._copy(key).version:
            return
        self.copies[key] = copy
        self.machine.apply_effect(copy.effect)

    def _compact_if_due(self) -> None:
        if self.record_count <= self.options.snapshot_every:
            return
        records: list[Record] = [
            {"type": "numbered", "client": client, "write": write} for client, write in self.numbered.items()
        ]
        records += [{"type": "copy", "key": key, "copy": copy.as_json()} for key, copy in self.copies.items()]
        self.io.compact(records)
        # Count only new records, because another compaction could not remove the copies and client records just
        # written.
        self.record_count = 0

    # ---- messages

    def on_message(self, sender: str, message: Message) -> None:
        match message["type"]:
            case "ask":
                copy = self._copy(message["key"]).as_json()
                self.io.send(sender, {"type": "copy", "task": message["task"], "copy": copy})
            case "copy":
                task = self.tasks.get(message["task"])
                if task is not None and task.storing is None:
                    task.copies[sender] = _copy(message["copy"])
                    self._advance(task)
            case "store":
                self._keep(message["key"], _copy(message["copy"]))
                self.io.send(sender, {"type": "stored", "task": message["task"]})
            case "stored":
                task = self.tasks.get(message["task"])
                if task is not None and task.storing is not None:
                    task.stored_by.add(sender)
                    self._advance(task)
            case "forward":
                self._on_forward(sender, message)
            case "done":
                self._on_done(message)


def _copy(value: Any) -> Copy:
    version, effect = value
    return Copy(_version(version), effect)


def _version(value: Any) -> Version:
    counter, writer = value
    return counter, writer

"""Seeded bugs for quorum replication."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.node.bugs import Bug
from rashomon.node.protocol import Record, replica_number
from rashomon.node.protocols.pending import RequestId
from rashomon.node.protocols.quorum import Quorum, QuorumOperation, Version


class NoWriteBack(Bug, Quorum):
    mistake = "A read returns the newest copy that it finds, without writing it back to other replicas."
    rule = "A read must store its value on a write quorum before it returns. Otherwise a later read may return an older value."
    shows_under = ("latency", "partition")

    def _store_newest(self, task: QuorumOperation) -> None:
        super()._store_newest(task)
        task.stored_by = set(self.io.replicas)


class VersionsByClock(Bug, Quorum):
    mistake = "A version is a timestamp from the writer's clock, so the write with the latest timestamp wins."
    rule = (
        "A write's version must be higher than every version stored in a read quorum. The clocks of different replicas cannot "
        "be compared."
    )
    shows_under = ("clock",)

    def _new_version(self, highest: Version) -> Version:
        return round(self.io.now() * 1e6), replica_number(self.io.id)


class QuorumsDoNotOverlap(Bug, Quorum):
    mistake = "Read and write quorums are only half of the replicas, so they may not overlap."
    rule = "Read and write quorums must overlap (R + W > N), so that a read sees every completed write."
    shows_under = ("partition",)

    def recover(self, records: Sequence[Record]) -> None:
        self.read_quorum = self.write_quorum = max(1, len(self.io.replicas) // 2)
        super().recover(records)


class RetriesWrittenTwice(Bug, Quorum):
    mistake = "A retried write gets a new version from the replica that receives the retry."
    rule = "A write must be executed only once, because a second execution can bring back a value that was overwritten."
    shows_under = ("latency", "partition")

    def _numbered_by(self, id: RequestId) -> str:
        return self.io.id

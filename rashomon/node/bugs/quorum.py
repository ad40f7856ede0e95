"""Seeded bugs for quorum replication."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.node.bugs import Bug
from rashomon.node.protocol import Record, replica_number
from rashomon.node.protocols.quorum import Quorum, QuorumOperation, RequestId, Version


class NoWriteBack(Bug, Quorum):
    mistake = "A read returns the newest copy that it finds, and doesn't store it on other replicas."
    rule = "A read stores its value on a write quorum before it returns it. Otherwise the next read may return an older one."
    shows_under = ("latency", "partition")

    def _store_newest(self, task: QuorumOperation) -> None:
        super()._store_newest(task)
        task.stored_by = set(self.io.replicas)


class VersionsByClock(Bug, Quorum):
    mistake = "A version is the time on the writer's clock, so that the write with the latest time wins."
    rule = "A new version is above all versions that a read quorum knows; clocks of two replicas can't be compared."
    shows_under = ("clock",)

    def _new_version(self, highest: Version) -> Version:
        return round(self.io.now() * 1e6), replica_number(self.io.id)


class QuorumsDoNotOverlap(Bug, Quorum):
    mistake = "Half of the replicas are a quorum, for reads and for writes."
    rule = "R + W > N: a read meets every finished write."
    shows_under = ("partition",)

    def recover(self, records: Sequence[Record]) -> None:
        self.read_quorum = self.write_quorum = max(1, len(self.io.replicas) // 2)
        super().recover(records)


class RetriesWrittenTwice(Bug, Quorum):
    mistake = "A write that is sent again gets a new version from the replica that receives it."
    rule = "A request is executed once: a second execution would bring back a value that was overwritten."
    shows_under = ("latency", "partition")

    def _numbered_by(self, id: RequestId) -> str:
        return self.io.id

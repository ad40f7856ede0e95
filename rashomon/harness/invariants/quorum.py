"""The invariants of quorum registers (Attiya, Bar-Noy and Dolev, "Sharing memory robustly in message-passing systems",
1995).

- Monotonic copies: the version of a key on a replica's disk never decreases, and each version has a single value.
- Durability: the value that an operation returns or writes is on the disks of W replicas when the reply is sent.
- Freshness: a read returns a version at least as new as that of every operation that completed before the read arrived.

Durability and freshness are checked only if R + W > N, because smaller quorums guarantee neither.
"""

from __future__ import annotations

import json
from collections.abc import Sequence, Set
from typing import Any

from rashomon.harness.invariants.ballots import NO_BALLOT, Ballot, as_ballot
from rashomon.harness.invariants.invariants import Invariants, RequestId
from rashomon.harness.invariants.replicated_log import describe
from rashomon.node.protocol import Outcome, Record, Request
from rashomon.node.protocols.quorum import NEVER_OLDER, ONE_VALUE

STORED = "what is answered is on the disks of a write quorum"
NEWEST = "an operation meets everything that was finished before it came"


class QuorumInvariants(Invariants):
    def setup(self) -> None:
        self.write_quorum = min(self.options.write_quorum or self.majority, len(self.replicas))
        self.read_quorum = min(self.options.read_quorum or self.majority, len(self.replicas))
        self.overlap = self.read_quorum + self.write_quorum > len(self.replicas)
        self.copies: dict[str, dict[str, Ballot]] = {}
        """The version on each replica's disk, by key and replica."""
        self.values: dict[tuple[str, Ballot], Any] = {}
        """The effect of each write, by key and version."""
        self.versions: dict[tuple[str, str], list[Ballot]] = {}
        """All versions that have a given value, by key and JSON-encoded value."""
        self.writes: dict[RequestId, Ballot] = {}
        self.finished: dict[str, Ballot] = {}
        """The newest version that a completed operation has read or written, for each key."""
        self._floors: dict[int, Ballot] = {}

    def unavailable_reason(self, survivors: Set[str]) -> str | None:
        needed = max(self.read_quorum, self.write_quorum)
        return f"a quorum needs {needed} replicas" if len(survivors) < needed else None

    def on_start(self, replica: str, records: Sequence[Record]) -> None:
        for copies in self.copies.values():
            copies.pop(replica, None)
        self._replay(replica, records)

    def on_compact(self, replica: str, records: Sequence[Record]) -> None:
        before = {key: copies[replica] for key, copies in self.copies.items() if replica in copies}
        self.on_start(replica, records)
        for key, version in before.items():
            after = self.copies[key].get(replica, NO_BALLOT)
            if after < version:
                self.violated(
                    NEVER_OLDER,
                    f"{replica} lost a write to {key} when it compacted its journal.\n"
                    f"Its copy went back from {describe_version(version)} to {describe_version(after)}.",
                    replica,
                )
                return

    def on_record(self, replica: str, record: Record) -> None:
        if record["type"] == "numbered":
            sequence, key, number, effect, _ = record["write"]
            self.writes[record["client"], sequence] = as_ballot(number)
        else:
            key, (number, effect) = record["key"], record["copy"]
        version = as_ballot(number)
        if (key, version) not in self.values:
            self.values[key, version] = effect
            self.versions.setdefault((key, as_json(effect and effect[1])), []).append(version)
        elif (first := self.values[key, version]) != effect:
            self.violated(
                ONE_VALUE,
                f"{replica} stored a second value under {describe_version(version)} of {key}.\n"
                f"The version was first stored as {describe(first, 'effect')}.\n"
                f"{replica} stored it as {describe(effect, 'effect')}.",
                replica,
            )
        copies = self.copies.setdefault(key, {})
        copies[replica] = max(version, copies.get(replica, NO_BALLOT))

    def on_request(self, replica: str, request: Request) -> None:
        self._floors[request.token] = self.finished.get(request.operation["key"], NO_BALLOT)

    def on_reply(self, replica: str, request: Request, outcome: Outcome, position: int | None) -> None:
        floor = self._floors.pop(request.token, NO_BALLOT)
        key = request.operation["key"]
        if outcome.type != "ok" or not self.overlap:
            return
        is_read = self.machine.is_query(request.operation)
        if is_read:
            known = self.versions.get((key, as_json(outcome.result)), [])
            candidates = [NO_BALLOT, *known] if outcome.result is None else known
        else:
            candidates = [self.writes.get(request.id, NO_BALLOT)]
        copies = self.copies.get(key, {}).values()
        stored = [
            version
            for version in candidates
            if version == NO_BALLOT or sum(copy >= version for copy in copies) >= self.write_quorum
        ]
        operation = f"{request.client}'s {request.operation['f']} of {key}"
        if not stored or (not is_read and stored == [NO_BALLOT]):
            version = max(candidates, default=NO_BALLOT)
            copy_count = sum(copy >= version for copy in copies) if version != NO_BALLOT else 0
            self.violated(
                STORED,
                f"{replica} replied to a client before a write quorum had the value on disk.\n"
                f"It completed {operation} with {describe_version(version)}.\n"
                f"That version was on {copy_count} of the disks, but a write quorum is {self.write_quorum}.",
                replica,
            )
            return
        version = max(stored)
        if is_read and version < floor:
            self.violated(
                NEWEST,
                f"{replica} served a stale read.\n"
                f"An operation with {describe_version(floor)} had completed before the read arrived.\n"
                f"{replica} completed {operation} with {describe_version(version)}.",
                replica,
            )
        self.finished[key] = max(version, self.finished.get(key, NO_BALLOT))


def as_json(value: Any) -> str:
    return json.dumps(value, sort_keys=True)


def describe_version(version: Ballot) -> str:
    return f"version {version[0]}.{version[1]}"

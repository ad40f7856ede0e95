"""Seeded bugs for Raft."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.node.bugs import Bug
from rashomon.node.protocol import Message, Record, Request
from rashomon.node.protocols.raft import Raft
from rashomon.node.protocols.raft_log import Entry


class VotesTwice(Bug, Raft):
    mistake = "A replica persists its term but not its vote, so after a restart it can vote again in the same term."
    rule = "A replica may vote only once per term, even across restarts, so the vote must be on disk before it is sent."
    shows_under = ("kill",)

    def _term_record(self) -> Record:
        return {**super()._term_record(), "voted": None}


class CommitsByCounting(Bug, Raft):
    mistake = (
        "A leader commits entries from earlier terms as soon as a majority has them, without committing an entry of "
        "its own term."
    )
    rule = (
        "A leader may commit an entry by counting its copies only if the entry is from the leader's own term. "
        "Committing that entry also commits all earlier entries."
    )
    shows_under = ("kill", "partition")

    def _may_commit(self, index: int) -> bool:
        return True

    def _begin_term(self) -> int:
        return self.log.last_index


class NoLogMatching(Bug, Raft):
    mistake = (
        "A follower appends entries whenever its log is long enough, without checking the term of the preceding entry."
    )
    rule = (
        "A follower may append entries only if the preceding entry has the same index and term as in the leader's log."
    )
    shows_under = ("partition", "kill")

    def _matches(self, index: int, term: int) -> bool:
        return index <= self.log.last_index


class ShortLogWins(Bug, Raft):
    mistake = "A replica votes for the first candidate that asks, even if the candidate's log is behind its own."
    rule = "A replica may vote only for a candidate whose log is at least as up to date as its own."
    shows_under = ("partition", "kill")

    def _is_up_to_date(self, last_index: int, last_term: int) -> bool:
        return True


class StaleReads(Bug, Raft):
    mistake = "A replica that believes it is the leader serves reads immediately from its local state."
    rule = "Before serving a read, a leader must confirm that a majority still follows it, because it may have been deposed."
    shows_under = ("partition", "pause")

    def _read(self, request: Request) -> None:
        self._reply_from_machine(request)


class ReadsBeforeItsFirstCommit(Bug, Raft):
    mistake = "A new leader serves reads from its applied state before it has committed an entry of its own term."
    rule = (
        "A new leader must commit its no-op entry before serving reads, because until then it does not know which "
        "entries are committed."
    )
    shows_under = ("kill", "message-loss")

    def _read_index(self) -> int:
        return self.applied


class CutsWhatMatches(Bug, Raft):
    mistake = "A follower truncates its log after the entries that it just received, even if the later entries do not conflict."
    rule = (
        "A follower may drop only conflicting entries. Otherwise a delayed message can remove entries that the "
        "follower has already acknowledged."
    )
    shows_under = ("partition", "duplicate")

    def _merge_entries(self, first: int, entries: Sequence[Entry]) -> None:
        new = max(first, self.applied + 1)
        if entries and new < first + len(entries):
            self._write(new, entries[new - first :])


class MajorityOffByOne(Bug, Raft):
    mistake = "The quorum for electing a leader and committing an entry is one replica smaller than a majority."
    rule = "Any two quorums must share a replica."
    shows_under = ("partition",)

    def recover(self, records: Sequence[Record]) -> None:
        self.quorum = max(1, self.quorum - 1)
        super().recover(records)


class SnapshotWithoutClients(Bug, Raft):
    mistake = "A snapshot contains the state machine, but not the table of the clients' last requests."
    rule = "Snapshots must include the table of the clients' last requests, which prevents a retry from being executed again."
    shows_under = ("kill",)

    def _snapshot(self) -> Message:
        return {**super()._snapshot(), "clients": {}}


class RetriesAppliedTwice(Bug, Raft):
    mistake = "A request that is in the log twice is executed twice."
    rule = "A request must be executed only once, and a retry must get the original result."
    shows_under = ("kill", "partition")
    shows_at = {"kill": ("send append",), "partition": ("send append",)}
    hint_reason = (
        "the retry must reach a new leader that already has the original entry, just before that leader commits it"
    )

    def _is_repeated(self, client: str, sequence: int) -> bool:
        return False

"""Seeded bugs for Raft."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.node.bugs import Bug
from rashomon.node.protocol import Message, Outcome, Record, Request
from rashomon.node.protocols.raft import Raft
from rashomon.node.protocols.raft_log import Entry


class VotesTwice(Bug, Raft):
    mistake = "A replica writes its term to disk but not its vote, so that it votes again after a restart."
    rule = "A replica votes once in a term, also if it is restarted: the vote is on disk before it is sent."
    shows_under = ("kill",)

    def _term_record(self) -> Record:
        return {**super()._term_record(), "voted": None}


class CommitsByCounting(Bug, Raft):
    mistake = (
        "A leader commits entries of earlier terms as soon as a majority has them, without an entry of its own term."
    )
    rule = "Only entries of the leader's own term are committed by counting, and earlier ones along with them."
    shows_under = ("kill", "partition")

    def _may_commit(self, index: int) -> bool:
        return True

    def _begin_term(self) -> int:
        return self.log.last_index


class NoLogMatching(Bug, Raft):
    mistake = "A follower appends all entries that it is sent, if only its log is long enough."
    rule = "Entries are appended only after an entry with the same index and term as the leader's, so that logs stay equal."
    shows_under = ("partition", "kill")

    def _matches(self, index: int, term: int) -> bool:
        return index <= self.log.last_index


class ShortLogWins(Bug, Raft):
    mistake = "A replica votes for the first candidate that asks, even if its log lacks entries of the voter's log."
    rule = "A vote goes only to a candidate whose log is at least as up to date as the voter's own."
    shows_under = ("partition", "kill")

    def _is_up_to_date(self, last_index: int, last_term: int) -> bool:
        return True


class StaleReads(Bug, Raft):
    mistake = "A replica that believes it is the leader answers reads at once from its own state."
    rule = "Before it answers a read, a leader asks whether a majority still follows it: it may have been deposed."
    shows_under = ("partition", "pause")

    def _read(self, request: Request) -> None:
        self.io.reply(request, Outcome.ok(self.machine.execute(request.operation).result))


class ReadsBeforeItsFirstCommit(Bug, Raft):
    mistake = "A new leader answers reads from what it has applied, before an entry of its own term is committed."
    rule = "Until its no-op is committed, a leader can't know how much earlier leaders had committed."
    shows_under = ("kill", "message-loss")

    def _read_index(self) -> int:
        return self.applied


class CutsWhatMatches(Bug, Raft):
    mistake = "A follower drops all entries after those that it was just sent, even if they are of the same leader."
    rule = "A follower drops only entries that differ: a late message must not remove entries that were acknowledged since."
    shows_under = ("partition", "duplicate")

    def _merge_entries(self, first: int, entries: Sequence[Entry]) -> None:
        new = max(first, self.applied + 1)
        if entries and new < first + len(entries):
            self._write(new, entries[new - first :])


class MajorityOffByOne(Bug, Raft):
    mistake = "One replica less than a majority is enough to elect a leader and to commit an entry."
    rule = "Any two groups that decide must share a replica."
    shows_under = ("partition",)

    def recover(self, records: Sequence[Record]) -> None:
        self.quorum = max(1, self.quorum - 1)
        super().recover(records)


class SnapshotWithoutClients(Bug, Raft):
    mistake = "A snapshot contains the machine's state, but not the table of the clients' last requests."
    rule = "The client table is part of the replicated state: it prevents a second execution of a request."
    shows_under = ("kill",)

    def _snapshot(self) -> Message:
        return {**super()._snapshot(), "clients": {}}


class RetriesAppliedTwice(Bug, Raft):
    mistake = "A request that is in the log twice is executed twice."
    rule = "A request is executed once, and a client that sends it again gets the first result."
    shows_under = ("kill", "partition")
    shows_at = {"kill": ("send append",), "partition": ("send append",)}
    hint_reason = (
        "the repetition must reach a new leader that has the first entry, in the moment before it commits that"
    )

    def _is_repeated(self, client: str, sequence: int) -> bool:
        return False

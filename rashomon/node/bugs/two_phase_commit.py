"""Seeded bugs for two-phase commit."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from rashomon.node.bugs import Bug
from rashomon.node.protocol import Outcome, Record, Request
from rashomon.node.protocols.two_phase_commit import Prepared, TwoPhaseCommit


class CommitsWithoutAll(Bug, TwoPhaseCommit):
    mistake = "The leader commits as soon as a majority has voted yes."
    rule = "An operation may commit only if every replica has voted yes and has the operation on disk."
    shows_under = ("latency", "kill")

    def _are_enough(self, votes: Collection[str]) -> bool:
        return len(votes) + 1 >= self.io.majority


class ForgetsPrepared(Bug, TwoPhaseCommit):
    mistake = "A replica forgets its prepared operation when it restarts."
    rule = (
        "A prepared operation must be on disk before the vote is sent, so that the replica can still commit it after "
        "a crash."
    )
    shows_under = ("kill",)

    def recover(self, records: Sequence[Record]) -> None:
        decided = {record["number"] for record in records if record["type"] == "decision"}
        kept = [record for record in records if record["type"] != "prepared" or record["number"] in decided]
        super().recover(kept)


class DecidesAlone(Bug, TwoPhaseCommit):
    mistake = "A replica that has voted yes aborts the operation by itself if the decision does not arrive promptly."
    rule = "A replica that has voted yes must wait for the leader's decision, however long that takes."
    shows_under = ("partition", "kill")

    def _wait_for_decision(self, prepared: Prepared) -> None:
        self._learn_decision(prepared.number, False)


class ReadsInDoubt(Bug, TwoPhaseCommit):
    mistake = "A replica that is waiting for a decision serves reads as if there were no prepared operation."
    rule = (
        "A replica must not serve reads until it knows the decision, because the prepared operation may already be "
        "acknowledged."
    )

    def _read(self, request: Request) -> None:
        self._reply_from_machine(request)


class NoIdempotence(Bug, TwoPhaseCommit):
    mistake = "A retried request is executed a second time."
    rule = "A request that was already executed must get the stored result."
    shows_under = ("latency",)

    def _remembered(self, request: Request) -> Outcome | None:
        return None

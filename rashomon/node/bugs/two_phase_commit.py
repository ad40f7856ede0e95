"""Seeded bugs for two-phase commit."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from rashomon.node.bugs import Bug
from rashomon.node.protocol import Outcome, Record, Request
from rashomon.node.protocols.two_phase_commit import Prepared, TwoPhaseCommit


class CommitsWithoutAll(Bug, TwoPhaseCommit):
    mistake = "The leader commits as soon as a majority has voted yes."
    rule = "An operation is committed only if every replica has voted yes and has it on disk."
    shows_under = ("latency", "kill")

    def _are_enough(self, votes: Collection[str]) -> bool:
        return len(votes) + 1 >= self.io.majority


class ForgetsPrepared(Bug, TwoPhaseCommit):
    mistake = "A replica keeps a prepared operation in memory only, and has forgotten it after a restart."
    rule = "An operation is on disk before the vote leaves, so that the replica can execute it after a crash."
    shows_under = ("kill",)

    def recover(self, records: Sequence[Record]) -> None:
        decided = {record["number"] for record in records if record["type"] == "decision"}
        kept = [record for record in records if record["type"] != "prepared" or record["number"] in decided]
        super().recover(kept)


class DecidesAlone(Bug, TwoPhaseCommit):
    mistake = "A replica in doubt that gets no answer at once treats the operation as aborted, and goes on."
    rule = "A replica that has voted yes waits for the leader's decision, however long that takes."
    shows_under = ("partition", "kill")

    def _wait_for_decision(self, prepared: Prepared) -> None:
        self._learn_decision(prepared.number, False)


class ReadsInDoubt(Bug, TwoPhaseCommit):
    mistake = "A replica in doubt answers reads as if there were no prepared operation."
    rule = (
        "A prepared operation may be acknowledged already: until the replica knows the decision, it answers no reads."
    )
    shows_under = ()

    def _read(self, request: Request) -> None:
        self.io.reply(request, Outcome.ok(self.machine.execute(request.operation).result))


class NoIdempotence(Bug, TwoPhaseCommit):
    mistake = "A request that is sent again is executed again."
    rule = "A request that was executed already is answered with the remembered result."
    shows_under = ("latency",)

    def _remembered(self, request: Request) -> Outcome | None:
        return None

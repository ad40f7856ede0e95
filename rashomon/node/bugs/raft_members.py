"""Seeded bugs for Raft's membership changes."""

from __future__ import annotations

from rashomon.node.bugs import Bug
from rashomon.node.protocols.raft import Raft
from rashomon.node.protocols.raft_members import MembershipChange, Progress


class ChangesMembersTooEarly(Bug, Raft):
    mistake = "A new leader changes the members before an entry of its own term is committed."
    rule = (
        "Only after a commit in its own term does a leader know which members count: two leaders could each change those "
        "that the last one left, and then decide with majorities that share no replica."
    )
    shows_under = ("join", "leave", "partition")

    def _may_begin_change(self) -> bool:
        return True


class TwoChangesAtOnce(Bug, Raft):
    mistake = "A leader changes the members again while the last change is not committed."
    rule = "Members change one at a time: majorities of members that differ by two replicas may share none."
    shows_under = ("join", "leave", "partition")

    def _is_change_open(self) -> bool:
        return self._is_newcomer(self.change.replica) if self.change else False


class CountsNewcomersAtOnce(Bug, Raft):
    mistake = "A replica that joins is a member at once, with an empty log."
    rule = (
        "A newcomer first gets the log, and counts when it lacks almost nothing: before, it can acknowledge no entry."
    )
    shows_under = ("join",)

    def _has_caught_up(self, change: MembershipChange, progress: Progress) -> bool:
        return True


class DisturbsAfterLeaving(Bug, Raft):
    mistake = "A replica that has left, and so hears no leader, enters one new term after the other and asks for votes."
    rule = "Who has left disturbs nobody: a higher term would depose the leader, again and again."
    shows_under = ("leave",)

    def _may_stand(self) -> bool:
        return super()._may_stand() or self.log.last_index > 0

    def _start_pre_vote(self) -> None:
        if self.is_member:
            super()._start_pre_vote()
        else:
            self._start_election()

    def _must_ignore(self, candidate: str) -> bool:
        return False


class VotesWithoutItsDisk(Bug, Raft):
    mistake = "A replica that has lost its disk votes and counts as the member that it was."
    rule = "A replica without its disk has forgotten its votes and entries: it is a new one, which must join first."
    shows_under = ("replace", "kill")

    def _draw_disk_number(self) -> int:
        return 0

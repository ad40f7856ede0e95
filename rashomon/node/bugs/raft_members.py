"""Seeded bugs for Raft's membership changes."""

from __future__ import annotations

from rashomon.node.bugs import Bug
from rashomon.node.protocols.raft import Raft
from rashomon.node.protocols.raft_members import MembershipChange, Progress


class ChangesMembersTooEarly(Bug, Raft):
    mistake = "A new leader starts a membership change before it has committed an entry of its own term."
    rule = (
        "A leader must commit an entry of its own term before it changes the membership. Otherwise two leaders can "
        "make different changes to the same membership, and their majorities may not overlap."
    )
    shows_under = ("join", "leave", "partition")

    def _may_begin_change(self) -> bool:
        return True


class TwoChangesAtOnce(Bug, Raft):
    mistake = "A leader starts a membership change while the previous change is still uncommitted."
    rule = (
        "Only one membership change may be in progress, because memberships that differ by two replicas can have "
        "disjoint majorities."
    )
    shows_under = ("join", "leave", "partition")

    def _is_change_open(self) -> bool:
        return self._is_newcomer(self.change.replica) if self.change else False


class CountsNewcomersAtOnce(Bug, Raft):
    mistake = "A joining replica becomes a voting member immediately, while its log is still empty."
    rule = (
        "A joining replica must nearly catch up before it counts toward majorities, because until then it cannot "
        "acknowledge new entries."
    )
    shows_under = ("join",)

    def _has_caught_up(self, change: MembershipChange, progress: Progress) -> bool:
        return True


class DisturbsAfterLeaving(Bug, Raft):
    mistake = (
        "A removed replica, which no longer hears from the leader, keeps starting elections with ever higher terms."
    )
    rule = "A removed replica must not disrupt the cluster. Its higher terms would depose the leader repeatedly."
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
    mistake = "A replica that has lost its disk still votes, and counts as the same member."
    rule = "A replica that has lost its disk has forgotten its votes and entries, so it must rejoin as a new member."
    shows_under = ("replace", "kill")

    def _draw_disk_number(self) -> int:
        return 0

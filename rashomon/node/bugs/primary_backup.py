"""Seeded bugs for primary-backup. They are tested with crashes, because a partition also breaks the correct protocol."""

from __future__ import annotations

from rashomon.node.bugs import Bug
from rashomon.node.protocol import Message, Outcome, Request, replica_number
from rashomon.node.protocols.primary_backup import PrimaryBackup, View


class AcknowledgesBeforeBackups(Bug, PrimaryBackup):
    mistake = "The primary answers when it has sent the update to the backups, and doesn't wait for their OK."
    rule = "A client is answered when every backup has the update on its disk."
    shows_under = ("kill",)

    def _acknowledged(self) -> int:
        return self.applied


class StaleBackupPromoted(Bug, PrimaryBackup):
    mistake = "After a crash of all, the lowest-numbered replica becomes primary, even if it was excluded before."
    rule = "After a crash of all, the member of the last view with the longest log becomes primary."
    shows_under = ("kill",)

    def _successor(self, known: dict[str, tuple[View, int]]) -> str | None:
        return super()._successor(known) and min(known, key=replica_number)


class ReturnsWithoutState(Bug, PrimaryBackup):
    mistake = "A backup that returns becomes a member again with its old state, and ignores the state that it is sent."
    rule = "A replica that was no member needs the whole state before its OK counts."
    shows_under = ("kill",)

    def _on_state(self, sender: str, view: View, message: Message) -> None:
        own = {"machine": self.machine.snapshot(), "clients": dict(self.clients)}
        super()._on_state(sender, view, {**message, **own})


class NoIdempotence(Bug, PrimaryBackup):
    mistake = "A request that is sent again is executed again."
    rule = "A request that was executed already is answered with the remembered result."
    shows_under = ("kill", "latency")

    def _remembered(self, request: Request) -> Outcome | None:
        return None


class AppliesOutOfOrder(Bug, PrimaryBackup):
    mistake = "A backup installs updates in the order in which they arrive, and acknowledges the highest number."
    rule = "A backup installs updates in the order of their numbers, and acknowledges the last one before a gap."
    shows_under = ("latency", "kill")

    def _on_update(self, sender: str, view: View, message: Message) -> None:
        if self.role == "backup" and view.same_epoch(self.view) and message["first"] != self.applied + 1:
            highest_update = max(self.applied, message["first"] + len(message["entries"]) - 1)
            self.applied = message["first"] - 1  # as if the update were the next one
            super()._on_update(sender, view, message)
            self.applied = max(self.applied, highest_update)
        else:
            super()._on_update(sender, view, message)

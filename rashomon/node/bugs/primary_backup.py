"""Seeded bugs for primary-backup. They are tested with crashes, because a partition also breaks the correct protocol."""

from __future__ import annotations

from rashomon.node.bugs import Bug
from rashomon.node.protocol import Message, Outcome, Request, replica_number
from rashomon.node.protocols.primary_backup import PrimaryBackup, View


class AcknowledgesBeforeBackups(Bug, PrimaryBackup):
    mistake = "The primary replies as soon as it has sent the update to the backups, without waiting for their acknowledgments."
    rule = "The primary may reply to a client only when every backup has the update on disk."
    shows_under = ("kill",)

    def _acknowledged(self) -> int:
        return self.applied


class StaleBackupPromoted(Bug, PrimaryBackup):
    mistake = (
        "After all replicas crash, the lowest-numbered replica becomes primary, even if it had been excluded from "
        "the view."
    )
    rule = "After all replicas crash, the new primary must be the member of the last view that has the longest log."
    shows_under = ("kill",)

    def _successor(self, known: dict[str, tuple[View, int]]) -> str | None:
        return super()._successor(known) and min(known, key=replica_number)


class ReturnsWithoutState(Bug, PrimaryBackup):
    mistake = "A returning backup rejoins with its stale state, and ignores the state that the primary sends it."
    rule = "A replica that was not a member must receive the whole state before its acknowledgments count."
    shows_under = ("kill",)

    def _on_state(self, sender: str, view: View, message: Message) -> None:
        super()._on_state(sender, view, {**message, **self._machine_and_clients()})


class NoIdempotence(Bug, PrimaryBackup):
    mistake = "A retried request is executed a second time."
    rule = "A request that was already executed must get the stored result."
    shows_under = ("kill", "latency")

    def _remembered(self, request: Request) -> Outcome | None:
        return None


class AppliesOutOfOrder(Bug, PrimaryBackup):
    mistake = "A backup applies updates in arrival order, and acknowledges the highest update number that it has seen."
    rule = "A backup must apply updates in sequence, and acknowledge only the updates before the first gap."
    shows_under = ("latency", "kill")

    def _on_update(self, sender: str, view: View, message: Message) -> None:
        if self.role == "backup" and view.same_epoch(self.view) and message["first"] != self.applied + 1:
            highest_update = max(self.applied, message["first"] + len(message["entries"]) - 1)
            self.applied = message["first"] - 1  # as if the update were the next one
            super()._on_update(sender, view, message)
            self.applied = max(self.applied, highest_update)
        else:
            super()._on_update(sender, view, message)

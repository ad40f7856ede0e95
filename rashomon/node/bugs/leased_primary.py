"""Seeded bugs for the `leased-primary` protocol."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.node.bugs import Bug
from rashomon.node.protocol import Message, Record
from rashomon.node.protocols.leased_primary import LeasedPrimary


class DoesNotWait(Bug, LeasedPrimary):
    mistake = "A replica that believes the primary dead votes for another one, although it has granted a lease."
    rule = "No primary is elected before every granted lease has certainly ended."
    shows_under = ("partition",)

    def _bound_seconds(self) -> float:
        return 0.0


class IgnoresDrift(Bug, LeasedPrimary):
    mistake = "A replica that granted a lease waits exactly as long as the lease lasts, by its own clock."
    rule = "Clocks run at different speeds: a replica that granted a lease waits longer, by the most that two clocks differ."
    shows_under = ("partition", "clock")

    def _grant_seconds(self) -> float:
        return self.options.lease_seconds


class ServesAfterExpiry(Bug, LeasedPrimary):
    mistake = "A primary answers reads until it hears of another primary."
    rule = "A primary looks at its clock before each answer, and answers nothing after its lease."
    shows_under = ("partition",)

    def _has_lease(self) -> bool:
        return True

    def _resign_if_alone(self) -> None:
        """Never resign."""


class NoFencing(Bug, LeasedPrimary):
    mistake = "A backup takes entries from every sender, also from a primary of an earlier term."
    rule = "A backup refuses messages of an earlier term than the latest that it knows."
    shows_under = ("partition", "pause")

    def on_message(self, sender: str, message: Message) -> None:
        if message["type"] != "append" or message["term"] >= self.term or self.leading:
            super().on_message(sender, message)
            return
        latest, self.term = self.term, message["term"]
        self._on_append(sender, message)
        self.term = latest


class ForgetsGrants(Bug, LeasedPrimary):
    mistake = "A replica that was restarted votes at once, as if it had granted no lease."
    rule = "A replica that can't remember whether it granted a lease waits until any such lease has ended."
    shows_under = ("kill", "partition")

    def recover(self, records: Sequence[Record]) -> None:
        super().recover(records)
        self.granted_at = None

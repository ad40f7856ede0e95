"""Seeded bugs for the `leased-primary` protocol."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.node.bugs import Bug
from rashomon.node.protocol import Message, Record
from rashomon.node.protocols.leased_primary import LeasedPrimary


class DoesNotWait(Bug, LeasedPrimary):
    mistake = "A replica that suspects the primary votes for a new primary, although the lease that it granted is still valid."
    rule = "A new primary may be elected only after every granted lease has certainly expired."
    shows_under = ("partition",)

    def _bound_seconds(self) -> float:
        return 0.0


class IgnoresDrift(Bug, LeasedPrimary):
    mistake = (
        "A replica that granted a lease waits exactly the lease's duration on its own clock, with no margin for "
        "clock drift."
    )
    rule = "A replica that granted a lease must wait longer than the lease, by the maximum drift between two clocks."
    shows_under = ("partition", "clock")

    def _grant_seconds(self) -> float:
        return self.options.lease_seconds


class ServesAfterExpiry(Bug, LeasedPrimary):
    mistake = "A primary keeps serving reads after its lease has expired, until it hears from another primary."
    rule = "A primary must check its clock before each reply, and must not reply after its lease has expired."
    shows_under = ("partition",)

    def _has_lease(self) -> bool:
        return True

    def _resign_if_alone(self) -> None:
        """Never resign."""


class NoFencing(Bug, LeasedPrimary):
    mistake = "A backup accepts log entries from any sender, including a primary of an earlier term."
    rule = "A backup must reject messages whose term is lower than the latest term that it knows."
    shows_under = ("partition", "pause")

    def on_message(self, sender: str, message: Message) -> None:
        if message["type"] != "append" or message["term"] >= self.term or self.leading:
            super().on_message(sender, message)
            return
        latest, self.term = self.term, message["term"]
        self._on_append(sender, message)
        self.term = latest


class ForgetsGrants(Bug, LeasedPrimary):
    mistake = "A restarted replica votes immediately, as if it had never granted a lease."
    rule = "A replica that cannot remember whether it granted a lease must wait until any such lease has expired."
    shows_under = ("kill", "partition")

    def recover(self, records: Sequence[Record]) -> None:
        super().recover(records)
        self.granted_at = None

"""Seeded bugs for log shipping. The seeded bugs of primary-backup also apply to this protocol."""

from __future__ import annotations

from rashomon.node.bugs import Bug
from rashomon.node.protocols.log_shipping import LogShipping


class PromotedWithoutReplay(Bug, LogShipping):
    mistake = "A backup that becomes primary answers at once, from the part of its log that it has executed so far."
    rule = "A backup that becomes primary replays its log to the end before it answers any client."
    shows_under = ("kill",)

    def _prepare_to_lead(self) -> None:
        self.unapplied.clear()


class LogCutTooEarly(Bug, LogShipping):
    mistake = "When a backup replaces its log by a checkpoint, it drops updates that it has not executed yet."
    rule = "A checkpoint replaces only the part of the log that it contains."
    shows_under = ("kill",)

    def _compact(self) -> None:
        if not self.options.passive:
            self.unapplied.clear()
        super()._compact()

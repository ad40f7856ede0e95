"""Seeded bugs for log shipping. The seeded bugs of primary-backup also apply to this protocol."""

from __future__ import annotations

from rashomon.node.bugs import Bug
from rashomon.node.protocols.log_shipping import LogShipping


class PromotedWithoutReplay(Bug, LogShipping):
    mistake = "A backup that becomes primary serves clients immediately, without applying the rest of its log."
    rule = "A backup that becomes primary must replay its whole log before it serves any client."
    shows_under = ("kill",)

    def _prepare_to_lead(self) -> None:
        self.unapplied.clear()


class LogCutTooEarly(Bug, LogShipping):
    mistake = "When a backup replaces its log with a checkpoint, it drops updates that it has not applied yet."
    rule = "A checkpoint may replace only the log entries whose effects it contains."
    shows_under = ("kill",)

    def _compact(self) -> None:
        if not self.options.passive:
            self.unapplied.clear()
        super()._compact()

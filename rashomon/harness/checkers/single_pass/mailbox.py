"""Re-exports `MailboxChecker` from `models/mailbox/single_pass.py`, so that its old import path keeps working."""

from __future__ import annotations

from rashomon.harness.checkers.models.mailbox.single_pass import MailboxChecker

__all__ = ["MailboxChecker"]

"""Keeps the path `single_pass.mailbox:MailboxChecker` working. The checker is in `models/mailbox/single_pass.py`."""

from __future__ import annotations

from rashomon.harness.checkers.models.mailbox.single_pass import MailboxChecker

__all__ = ["MailboxChecker"]

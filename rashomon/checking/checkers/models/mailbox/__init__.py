"""The model `mailbox`, with its algorithms and explanations."""

from __future__ import annotations

from rashomon.checking.checkers.models.mailbox.model import Mailbox

__all__ = ["Mailbox"]

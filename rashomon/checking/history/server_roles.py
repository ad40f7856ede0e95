"""The outcome from which a history takes its field `server_role`."""

from __future__ import annotations

from rashomon.node.protocol import Outcome


class OutcomeWithRole(Outcome):
    """The success of a transaction, with the role that its server has reported right before it."""

    server_role: str

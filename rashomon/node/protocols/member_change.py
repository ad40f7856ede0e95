"""Tracks the membership change that is in progress, and the administrator requests that are waiting for it."""

from __future__ import annotations

from rashomon.node.protocol import Io, Outcome, Request


class PendingMemberChange:
    """The membership change that the leader is carrying out, if any. Only one change can be in progress at a time."""

    def __init__(self, io: Io) -> None:
        self._io = io
        self._requests: list[Request] = []
        self._expires_at = 0.0
        self.f = ""
        """The kind of membership change: `join` or `leave`."""
        self.replica = ""
        """The replica that is joining or leaving, or an empty string if no change is in progress."""
        self.index = 0
        """The log index of the membership change, or 0 if it is not in the log yet."""

    def begin(self, request: Request, seconds: float) -> bool:
        """Start the requested membership change, with a time limit of `seconds`.

        Returns False if a change is already in progress. The caller does not need to reply then: a request for the same
        change waits for its outcome, and a request for a different change is rejected.
        """
        f, replica = request.operation["f"], request.operation["key"]
        if self.replica and (f, replica) != (self.f, self.replica):
            reason = f"{self.replica} is about to {self.f}: only one member can change at a time"
            self._io.reply(request, Outcome.fail(reason))
            return False
        self._requests.append(request)
        if self.replica:
            return False
        self.f = f
        self.replica = replica
        self.index = 0
        self._expires_at = self._io.now() + seconds
        return True

    @property
    def is_late(self) -> bool:
        """Whether the membership change has exceeded the time limit that was passed to `begin`."""
        return bool(self.replica) and self._io.now() > self._expires_at

    def end(self, outcome: Outcome) -> None:
        """Finish the membership change, and reply to every request that is waiting for it. Does nothing if there is no
        change.
        """
        requests, self._requests = self._requests, []
        self.f = self.replica = ""
        for request in requests:
            self._io.reply(request, outcome)

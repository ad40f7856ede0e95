"""A replica that joins or leaves, and the administrators who wait for it. There is one such change at a time."""

from __future__ import annotations

from rashomon.node.protocol import Io, Outcome, Request


class PendingMemberChange:
    """The change that is under way at the replica that leads, if there is one."""

    def __init__(self, io: Io) -> None:
        self._io = io
        self._requests: list[Request] = []
        self._expires_at = 0.0
        self.f = ""
        """`join` or `leave`."""
        self.replica = ""
        """The replica that joins or leaves; empty if nothing is under way."""
        self.place = 0
        """Where the log says so; 0 if it doesn't yet."""

    def begin(self, request: Request, seconds: float) -> bool:
        """Begin the change that is asked for. Returns False if it is under way already, or another one is.

        In both cases nobody else has to answer the request.
        """
        f, replica = request.operation["f"], request.operation["key"]
        if self.replica and (f, replica) != (self.f, self.replica):
            reason = f"{self.replica} is about to {self.f}: only one member can change at a time"
            self._io.reply(request, Outcome.fail(reason))
            return False
        self._requests.append(request)
        if self.replica:
            return False
        self.f, self.replica, self.place = f, replica, 0
        self._expires_at = self._io.now() + seconds
        return True

    @property
    def is_late(self) -> bool:
        """Whether it takes longer than `begin` has allowed."""
        return bool(self.replica) and self._io.now() > self._expires_at

    def end(self, outcome: Outcome) -> None:
        """Answer all who have asked for the change. Does nothing if there is none."""
        requests, self._requests = self._requests, []
        self.f = self.replica = ""
        for request in requests:
            self._io.reply(request, outcome)

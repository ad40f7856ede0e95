"""Chooses the replica for a client's next attempt, and the delay before it. This module does no I/O."""

from __future__ import annotations

import random
from collections.abc import Callable, Collection, Sequence

from rashomon.checking.history.operation_errors import is_connect_failure
from rashomon.node.protocol import Outcome

_FIRST_BACKOFF_SECONDS = 0.05  # doubles with each consecutive failure
_MAX_BACKOFF_SECONDS = 0.25
_FIRST_CONNECT_BACKOFF_SECONDS = 0.25
_MAX_CONNECT_BACKOFF_SECONDS = 1.0
_LATE_REPETITIONS = 0.2  # fraction of retries after an unknown outcome that are delayed by `_LATE_SECONDS`
_LATE_SECONDS = (0.5, 3.0)


class ReplicaSelector:
    """Chooses the replica for the next attempt, and the delay before it."""

    def __init__(
        self,
        replicas: Sequence[str],
        first: int,
        moves: bool,
        rng: random.Random,
        members: Callable[[], Sequence[str]] | None = None,
    ) -> None:
        """Start with the replica at index `first`. If `moves` is true, switch to another replica after a failure.

        If the membership can change, `members` returns the current members. A non-member is then chosen only if a
        leader hint names it.
        """
        self._replicas = replicas
        self._first = first
        self._members = members
        self._index = first % len(replicas)
        self._selected: str | None = None
        """The replica that was last chosen with `select`, or None."""
        if members is not None:
            self._select_member(first)
        self._rng = rng
        self.moves = moves
        self.first_backoff_seconds = _FIRST_BACKOFF_SECONDS
        self.delays_retries = True
        """Whether some retries after an unknown outcome are delayed on purpose."""
        self._failures = 0
        """How many attempts have failed since the last success."""
        self._connect_failures = 0
        """The number of consecutive attempts, ending with the latest attempt, that failed to connect."""
        self._hinted = False
        """Whether the current replica was chosen because the previous replica named it as the leader."""
        self.is_sticky: Callable[[], bool] = lambda: False
        """A function that returns True while the client should keep its replica despite failures. Leader hints are
        still followed.
        """

    @property
    def replica(self) -> str:
        return self._replicas[self._index]

    def select(self, replica: str) -> None:
        self._index = self._replicas.index(replica)
        self._selected = replica

    def record(self, outcome: Outcome) -> None:
        """Update the choice of replica after an attempt.

        If the attempt failed and the client may switch replicas, follow the response's leader hint. Without a hint,
        switch to the next replica unless `is_sticky` returns True.
        """
        self._connect_failures = self._connect_failures + 1 if is_connect_failure(outcome.error) else 0
        if outcome.type == "ok":
            self._failures = 0
            return
        self._failures += 1
        self._hinted = False
        if not self.moves:
            return
        hint = outcome.leader
        if hint is not None and hint in self._replicas and hint != self.replica:
            self._hinted = True
            self.select(hint)
        elif not self.is_sticky():
            self._index = (self._index + 1) % len(self._replicas)
            if self._members is not None and self.replica not in (members := self._members()):
                self.select(next((other for other in self._replicas[self._index :] if other in members), members[0]))

    def delay_seconds(self) -> float:
        """Return the backoff before the next attempt. It doubles with each consecutive failure, up to a limit.

        The backoff is zero after a success, and after a first failure that named the leader. Connection failures get
        the longest and most widely randomized backoff, because a service may be overloaded if all clients reconnect at
        once.
        """
        if self._connect_failures:
            backoff = _FIRST_CONNECT_BACKOFF_SECONDS * 2.0 ** min(self._connect_failures - 1, 8)
            return min(_MAX_CONNECT_BACKOFF_SECONDS, backoff) * self._rng.random()
        if self._failures == 0 or (self._failures == 1 and self._hinted):
            return 0.0
        backoff = self.first_backoff_seconds * 2.0 ** min(self._failures - 1, 8)
        return min(_MAX_BACKOFF_SECONDS, backoff) * self._rng.uniform(0.5, 1.0)

    def retry_unknown_delay_seconds(self) -> float:
        """Return the delay before retrying an operation with an unknown outcome. Some delays are long, to test late
        duplicates.
        """
        is_late = self.delays_retries and self._rng.random() < _LATE_REPETITIONS
        return self._rng.uniform(*_LATE_SECONDS) if is_late else self.delay_seconds()

    def follow_leader(self) -> None:
        """Update the choice of replica. Call this before each attempt.

        `LeaderSelector` switches to the current leader here. A pinned client switches only while its replica is not a
        cluster member.
        """
        if self._members is not None and not self.moves:
            self._select_member(self._first)

    def _select_member(self, number: int) -> None:
        """Use the explicitly selected replica if it is a member. Otherwise pick a member by the client's `number`, to
        spread clients evenly.
        """
        assert self._members is not None
        members = self._members()
        replica = self._selected if self._selected in members else members[number % len(members)]
        self._index = self._replicas.index(replica)


class LeaderSelector(ReplicaSelector):
    """Sends operations to the leader, for systems whose responses do not name the leader. The harness polls the
    replicas' roles.

        one leader         every client uses it, even after a failure
        several leaders    a client keeps its leader, and tries the next leader after a failure (each may lead different keys)
        no known leader    a client keeps its replica, because another replica might serve stale reads

    Roles are polled about twice a second, so clients keep using the old leader briefly after a failover.
    """

    def __init__(
        self, replicas: Sequence[str], first: int, rng: random.Random, leaders: Callable[[], Collection[str]]
    ) -> None:
        """Create a selector. `leaders` is a function that returns the replicas currently known to be leaders."""
        super().__init__(replicas, first, True, rng)
        self._leaders = leaders

    def record(self, outcome: Outcome) -> None:
        index = self._index
        super().record(outcome)
        self._index = index
        if outcome.type != "ok":
            self._select_next_leader()

    def follow_leader(self) -> None:
        if self.replica not in self._leaders():
            self._select_next_leader()

    def _select_next_leader(self) -> None:
        """Switch to the next leader in replica order. Keep the current replica if there is no other leader."""
        if self.is_sticky():
            return
        leaders = self._leaders()
        after = self._index + 1
        others = (*self._replicas[after:], *self._replicas[: self._index])
        self.select(next((replica for replica in others if replica in leaders), self.replica))

"""The invariants of `leased-primary`: all of Raft's invariants, and two that keep leases from overlapping.

- Lease expiry: a primary serves a read locally only within `lease_seconds`, on its own clock, of a response from a
  majority.
- Lease grant: a replica that has responded to a primary does not help to elect another primary until the lease has
  ended. It measures this on its own clock, and adds the largest possible drift between the two clocks.

Each invariant refers to a single clock, so it must hold even when clocks jump. If all clocks stay within `max_drift`,
the two invariants together imply that no new primary is elected while the old primary still serves reads. Both can
detect a bug before two primaries actually overlap.
"""

from __future__ import annotations

import math
from collections import Counter

from rashomon.harness.invariants.raft import CONFIRMED, ROUNDING_SECONDS, RaftInvariants
from rashomon.node.protocol import Message, Request

BOUND = "a replica that granted a lease helps to elect no other primary before the lease has ended"


class LeasedPrimaryInvariants(RaftInvariants):
    messages = RaftInvariants.messages | {"prevote", "prevoted", "refused", "alive"}
    broadcasts = RaftInvariants.broadcasts | {"prevote"}

    def setup(self) -> None:
        super().setup()
        self.lease_seconds = self.options.lease_seconds
        self.bound_seconds = self.lease_seconds * (1 + self.options.max_drift) / (1 - self.options.max_drift)
        self.granted: dict[str, tuple[str, float]] = {}
        """The primary to which each replica last granted a lease, and the time of the grant on the replica's own clock."""
        self._lease_reads: Counter[int] = Counter()
        """The number of reads served under a lease in each term.

        The check that a primary stops serving when its lease expires is slow, so it runs only for the 1st, 2nd, 4th,
        8th, ... read.
        """

    def on_message(self, replica: str, peer: str, kind: str, message: Message) -> None:
        if kind in ("prevote", "vote"):
            self._check_binding(replica, replica)
        elif kind in ("prevoted", "voted") and message["granted"]:
            self._check_binding(replica, peer)
        elif kind in self.received_messages and message["round"]:
            self.granted[replica] = (peer, self.clocks.acted_at)
        super().on_message(replica, peer, kind, message)

    def check_confirmed(self, replica: str, request: Request, arrived_at: float) -> None:
        """Extend Raft's read check: if the primary were cut off now, it must stop serving reads when its lease expires."""
        super().check_confirmed(replica, request, arrived_at)
        responded_at = self.majority_responded_at(replica)
        if not -math.inf < responded_at < arrived_at:
            return
        term = self.last_led_terms[replica]
        self._lease_reads[term] += 1
        end = responded_at + self.lease_seconds + ROUNDING_SECONDS
        if self._lease_reads[term].bit_count() == 1 and self.clocks.answers_alone(replica, request.operation, end):
            self.violated(
                CONFIRMED,
                f"{replica} would keep serving reads after its lease has expired.\n"
                f"The lease ends {self.lease_seconds:g} s after the last response from a majority, on its own clock.\n"
                f"A copy of {replica} that received no more messages still served a read after that time.",
                replica,
            )

    def _check_binding(self, replica: str, candidate: str) -> None:
        if self.clocks.read is None:
            return
        primary, granted_at = self.granted.get(replica, (candidate, 0.0))
        seconds = self.clocks.acted_at - granted_at
        if candidate != primary and seconds < self.bound_seconds - ROUNDING_SECONDS:
            action = "started an election" if candidate == replica else f"supported the election of {candidate}"
            self.violated(
                BOUND,
                f"{replica} {action} before the lease that it granted to {primary} had expired.\n"
                f"It had granted the lease {seconds:.3f} s earlier on its own clock, and had to wait "
                f"{self.bound_seconds:.3f} s.",
                primary,
                replica,
            )

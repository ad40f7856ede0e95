"""The terms on which a lock is requested, and their format in a history.

An `acquire` states its terms in its value, so that a history can be checked without the campaign that produced it:

    {"owner": "p3.17", "lease_seconds": 2, "refuses_under_contention": true}
"""

from __future__ import annotations

import math
from typing import Any, NamedTuple, TypeGuard

from rashomon.checking.history.values import show

MIN_LEASE_SECONDS = 0.01
MAX_LEASE_SECONDS = 1_000_000_000
_CLOCK_DRIFT = 0.01
_CLOCK_RESOLUTION_SECONDS = 0.002


class LockTerms(NamedTuple):
    """The ways in which a lock promises less than a linearizable lock that never expires."""

    lease_seconds: float | None = None
    refuses_under_contention: bool = False

    @property
    def guaranteed_seconds(self) -> float:
        """How long after the invocation of its `acquire` a holder can rely on the lock, given slightly inexact clocks."""
        if self.lease_seconds is None:
            return math.inf
        return self.lease_seconds * (1 - _CLOCK_DRIFT) - _CLOCK_RESOLUTION_SECONDS

    def value_for(self, owner: Any) -> Any:
        """Return the value of an `acquire` by `owner`. With the default terms, that is just the owner."""
        stated = {name: term for name, term in self._asdict().items() if term}
        return {"owner": owner, **stated} if stated else owner


def states_terms(value: Any) -> bool:
    return isinstance(value, dict) and any(name in value for name in LockTerms._fields)


def owner_in(value: Any) -> Any:
    return value.get("owner") if states_terms(value) else value


def terms_in(value: Any) -> LockTerms:
    if not states_terms(value):
        return LockTerms()
    return LockTerms(**{name: value[name] for name in LockTerms._fields if name in value})


def terms_problem(value: Any) -> str | None:
    """Return why the terms in an operation's value are malformed, or None."""
    if states_terms(value) and (unknown := [name for name in value if name not in ("owner", *LockTerms._fields)]):
        return f"the value has the unknown field {show(unknown[0])}: use owner, {' and '.join(LockTerms._fields)}"
    lease, refuses = terms_in(value)
    if lease is not None and not (is_number(lease) and MIN_LEASE_SECONDS <= lease <= MAX_LEASE_SECONDS):
        return f"lease_seconds must be a number from {MIN_LEASE_SECONDS} to {MAX_LEASE_SECONDS:,}, not {show(lease)}"
    return None if type(refuses) is bool else f"refuses_under_contention must be true or false, not {show(refuses)}"


def is_number(value: Any) -> TypeGuard[float]:
    """Return whether a value is a number, such as a fencing token. True and false are not numbers."""
    return isinstance(value, int | float) and not isinstance(value, bool)

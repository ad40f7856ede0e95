"""The rules for one lock with leases. Each rule yields its violations, with the operations that prove them.

A client certainly holds the lock from the return of its `acquire` until it calls `release`, or until its lease ends. The lease
counts from the call of `acquire`, less 1% and 2 ms for inexact clocks. The rules have these limits:

- A lock that expires late, or never, is no violation, and renewals are not modeled.
- A refusal is accepted whenever an operation with an unknown outcome may have left the lock occupied.
- A grant that arrives after its own lease has ended cannot always be ordered, so a wrong token in it may go unnoticed.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from rashomon.checking.checkers.anomalies import Anomaly
from rashomon.checking.checkers.models.lock.grants import (
    Grant,
    SuffixMinimum,
    expiry_ns,
    find_grants,
    is_granted,
    may_be_granted,
    owner_of,
    split_by_owner,
)
from rashomon.checking.checkers.models.lock.terms import is_number, terms_in
from rashomon.checking.checkers.models.shared.wording import fact, timeline
from rashomon.checking.checkers.text.describe import called, seconds, who
from rashomon.checking.history.operations import HistoryOperation, begin_of, calls_of, end_of


class LeaseViolation(NamedTuple):
    anomaly: Anomaly
    lines: list[str]
    proof: list[HistoryOperation | None]


class _Claims:
    """Acquires that may have occupied the lock, each until the completion of an operation, or forever (None)."""

    def __init__(self, end_by_acquire: Mapping[HistoryOperation, HistoryOperation | None]) -> None:
        self._end_by_acquire = end_by_acquire
        self._earliest = SuffixMinimum(end_by_acquire, self._until, begin_of)
        self._latest = SuffixMinimum(end_by_acquire, lambda claim: -self._until(claim), lambda claim: -claim.began)

    def _until(self, acquire: HistoryOperation) -> float:
        return end_of(self._end_by_acquire[acquire])

    def any_during(self, operation: HistoryOperation) -> bool:
        acquire = self._earliest.after(operation.began, other_than=operation)
        return acquire is not None and acquire.began < end_of(operation)

    def last_before(self, operation: HistoryOperation) -> list[HistoryOperation]:
        """Return the last claim that was over before `operation`, with the operation that ended it."""
        acquire = self._latest.after(-operation.began)
        return [] if acquire is None else list(filter(None, [acquire, self._end_by_acquire[acquire]]))


class LeaseRules:
    """Checks the operations on one key, which include the failed ones and are in the order of their invocations."""

    def __init__(self, operations: Sequence[HistoryOperation]) -> None:
        self._operations = operations
        self._by_owner = split_by_owner(operations)
        self._grants = find_grants(operations)
        self.grant_by_write = dict(self._attribute_writes())

    def violations(self) -> Iterator[LeaseViolation]:
        yield from self._two_holders()
        yield from self._stale_writes()
        yield from self._wrong_tokens()
        yield from self._wrong_refusals()
        for owned in self._by_owner:
            yield from self._wrong_releases(owned)

    def _attribute_writes(self) -> Iterator[tuple[HistoryOperation, Grant]]:
        """Pair each completed write with its owner's latest grant, unless the owner may have got the lock again."""
        for owned in self._by_owner:
            acquires = SuffixMinimum(filter(may_be_granted, owned), end_of, begin_of)
            grant = None
            for operation in owned:
                if is_granted(operation):
                    grant = self._grants[operation]
                elif operation.f == "write" and operation.type == "ok" and grant and grant.held_from < operation.began:
                    again = acquires.after(grant.acquire.began, other_than=grant.acquire)
                    if again is None or again.began > end_of(operation):
                        yield operation, grant

    def _two_holders(self) -> Iterator[LeaseViolation]:
        for second in self._grants.values():
            first = second.successor
            if first is None or not first.overlaps(second):
                continue
            if first.held_from > second.held_from:
                continue  # the later grant reports the overlap
            lines = _describe_order(first, second)
            proof = [first.acquire, second.acquire, first.first_release]
            if first.first_release is None and expiry_ns(first.acquire) is not None:
                lines.append(f"{who(first.acquire)} had not released the lock.")
            if second.acquire.began < first.held_from or second.acquire.type == "info":
                lines.append(_describe_end(second))
                proof.append(second.first_release)
            if owner_of(first.acquire) == owner_of(second.acquire):
                yield LeaseViolation(
                    "acquired twice", ["A client acquired a lock that it already held.", *lines], proof
                )
            else:
                yield LeaseViolation("two holders", ["Two clients held the lock at the same time.", *lines], proof)

    def _stale_writes(self) -> Iterator[LeaseViolation]:
        accepted = {write: grant for write, grant in self.grant_by_write.items() if write.result is not False}
        newest = SuffixMinimum(accepted, lambda write: -end_of(write), lambda write: -accepted[write].held_until)
        for write, former in accepted.items():
            if (overwritten := newest.after(-write.began)) is None:
                continue
            successor = accepted[overwritten]
            if former.held_from < successor.held_until and not former.overlaps(successor):
                lines = [
                    "A former holder's write was accepted after its successor's.",
                    *_describe_order(former, successor),
                    f"The resource accepted {who(overwritten)}'s write at {called(overwritten)}, "
                    f"and then {who(write)}'s write at {called(write)}.",
                    "" if is_number(former.acquire.result) else "The lock has no fencing tokens to prevent this.",
                ]
                proof = [former.acquire, former.first_release, successor.acquire, overwritten, write]
                yield LeaseViolation("stale write", lines, proof)

    def _wrong_tokens(self) -> Iterator[LeaseViolation]:
        fenced = [grant for grant in self._grants.values() if is_number(grant.acquire.result)]
        smallest = SuffixMinimum(fenced, lambda grant: grant.held_until, lambda grant: grant.acquire.result)
        acquire_by_token: dict[float, HistoryOperation] = {}
        reported = set()
        for grant in fenced:
            acquire = grant.acquire
            if (twin := acquire_by_token.setdefault(acquire.result, acquire)) is not acquire:
                lines = ["The same fencing token was issued twice.", *timeline([twin, acquire])]
                yield LeaseViolation("fencing token given twice", lines, [twin, acquire])
            later = smallest.after(grant.held_from, other_than=grant)
            if later is None or later in reported or later.overlaps(grant) or later.acquire.result >= acquire.result:
                continue
            reported.add(later)
            lines = ["A later acquire received a smaller fencing token.", fact(acquire), fact(later.acquire)]
            proof: list[HistoryOperation | None] = [acquire, later.acquire]
            if later.acquire.began < grant.held_from:
                lines.append(_describe_end(later))
                proof.append(later.first_release)
            yield LeaseViolation("fencing token went back", lines, proof)

    def _wrong_refusals(self) -> Iterator[LeaseViolation]:
        acquires = calls_of(self._operations, "acquire")
        holders = self._possible_holders(acquires)
        contenders = _Claims({acquire: self._end_of_contention(acquire) for acquire in acquires})
        for refusal in acquires:
            may_contend = terms_in(refusal.value).refuses_under_contention
            claims = contenders if may_contend else holders
            if refusal.result is not False or claims.any_during(refusal):
                continue
            proof = [*claims.last_before(refusal), refusal]
            lines = ["An acquire was rejected although the lock was free.", *timeline(proof)]
            lines.append(f"No other client {'held or requested' if may_contend else 'held'} the lock at that time.")
            yield LeaseViolation("acquire refused wrongly", lines, [*proof])

    def _end_of_contention(self, acquire: HistoryOperation) -> HistoryOperation | None:
        """Return the operation after which `acquire` occupies no server. A successor proves that only for a majority."""
        if is_granted(acquire):
            return self._grants[acquire].confirmed_release
        return acquire if acquire.type == "ok" else None

    def _possible_holders(self, operations: Sequence[HistoryOperation]) -> _Claims:
        return _Claims(
            {
                operation: self._grants[operation].ended_by if operation in self._grants else None
                for operation in operations
                if may_be_granted(operation)
            }
        )

    def _wrong_releases(self, owned: Sequence[HistoryOperation]) -> Iterator[LeaseViolation]:
        if not (releases := calls_of(owned, "release")):
            return
        possible = self._possible_holders(owned)
        grants = [self._grants[operation] for operation in owned if operation in self._grants]
        certain = SuffixMinimum(grants, lambda grant: grant.held_until, lambda grant: grant.held_from)
        for release in releases:
            if release.result is True and not possible.any_during(release):
                earlier = possible.last_before(release)
                lines = ["A client released a lock that it did not hold.", *timeline([*earlier, release])]
                lines.append("" if earlier else "This owner had not acquired the lock.")
                yield LeaseViolation("released without holding", lines, [*earlier, release])
            grant = certain.after(end_of(release))
            if release.result is False and grant is not None and grant.held_from < release.began:
                lines = [
                    "The holder's release was rejected.",
                    fact(grant.acquire),
                    _describe_lease(grant),
                    fact(release),
                ]
                yield LeaseViolation("release refused wrongly", lines, [grant.acquire, release])


def _describe_order(first: Grant, second: Grant) -> list[str]:
    return [fact(first.acquire), _describe_end(first), fact(second.acquire)]


def _describe_lease(grant: Grant) -> str:
    if (expiry := expiry_ns(grant.acquire)) is None:
        return ""
    lease = terms_in(grant.acquire.value).lease_seconds
    return f"{who(grant.acquire)}'s lease of {lease:g} s was guaranteed until {seconds(expiry)}."


def _describe_end(grant: Grant) -> str:
    """Say why a grant lasted at least until `held_until`."""
    if grant.acquire.type == "info":
        return f"That request succeeded, because {fact(grant.witness)}"
    lease = _describe_lease(grant)
    release = grant.first_release
    if release is None:
        return lease or f"{who(grant.acquire)} never released the lock."
    return f"{lease}\n{who(release)} did not begin to release the lock until {called(release)}.".lstrip()

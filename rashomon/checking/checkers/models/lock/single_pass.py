"""The `lock` checker."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from functools import partial
from itertools import accumulate
from operator import attrgetter
from typing import NamedTuple

from rashomon.checking.checkers.anomalies import Anomaly
from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.models.lock.leases import LeasedLock
from rashomon.checking.checkers.models.lock.model import holder_of
from rashomon.checking.checkers.models.lock.terms import is_number
from rashomon.checking.checkers.models.shared.wording import action, format_finding
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.rule_checker import check_run_by_rules
from rashomon.checking.checkers.single_pass import KeyHistory, SinglePassChecker
from rashomon.checking.checkers.text.describe import REENTRANT_LOCK, called, returned, via, who
from rashomon.checking.history.events import Event
from rashomon.checking.history.operations import HistoryOperation, end_of, precedes, unrejected
from rashomon.checking.history.values import canonical


class _HeldInterval(NamedTuple):
    """An interval in which one client certainly held the lock."""

    acquire: HistoryOperation
    release: HistoryOperation | None
    """The first release that may have ended the interval, or None if the history has no such release."""

    @property
    def begin(self) -> int:
        return self.acquire.ended or 0

    @property
    def end(self) -> float:
        return float("inf") if self.release is None else self.release.began


class LockChecker(SinglePassChecker):
    """Checks that a lock has at most one holder at a time, and that its fencing tokens increase.

    Once a client's `acquire` has succeeded, the client certainly holds the lock until the next `release` is invoked. A
    `release` does not count if it names a different owner than the `acquire` did. If two clients certainly hold the
    lock at the same time, the anomaly is **two holders**. If the same holder acquires the lock again while holding it,
    the anomaly is **acquired twice**:

        p1  acquire |==|- - - - - - - - - - -|==| release
        p2            acquire |==|- - - - - - - - - - - -

    An `acquire` must return a greater token than every `acquire` that returned before it was invoked. Otherwise the
    anomaly is **fencing token went back** or **fencing token given twice**. The resource that the token protects would
    then accept a client that has lost the lock.

    The statistics are `acquired`, `refused`, `two_holders`, `acquired_twice`, `tokens_back` and `longest_held_seconds`.

    If the lock has leases or may be refused under contention, this checker replaces `linearizable`. A client then
    certainly holds the lock only within its lease. The checker also reports wrong refusals, wrong releases, and a
    **stale write**: a former holder's write that the resource accepted after its successor's. The statistics are then
    `acquired`, `refused`, `writes`, `writes_after_lease` and `writes_rejected`.
    """

    name = "lock"
    question = "Did the lock always have at most one holder, and did its fencing tokens always increase?"
    counters = ("acquired", "refused", "two_holders", "acquired_twice", "tokens_back", "longest_held_seconds")

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        if isinstance(options.model, LeasedLock):
            return check_run_by_rules(history, options.model, options.limits)
        return super().check(history, options)

    def summary(self) -> str:
        problems = self.describe_counts(
            " and ",
            two_holders="while another client held the lock",
            acquired_twice="by a client that already held the lock",
            tokens_back="with a token that did not increase",
        )
        outcome = problems or "there were never two holders, and the tokens always increased"
        return f"{self.statistics['acquired']} acquisitions: {outcome}"

    def check_key(self, history: KeyHistory) -> None:
        acquires = unrejected(history.ok("acquire"), "acquire")
        self.count("acquired", len(acquires))
        self.count("refused", len(history.ok("acquire")) - len(acquires))
        self._find_two_holders(history, acquires)
        self._check_tokens(acquires)

    def _find_two_holders(self, history: KeyHistory, acquires: list[HistoryOperation]) -> None:
        releases = unrejected(history.operations, "release")
        intervals = [_HeldInterval(acquire, _first_release(acquire, releases)) for acquire in acquires]
        intervals = [held for held in intervals if held.begin < held.end]
        for acquire, release in intervals:
            if release is not None:
                seconds = round((release.call_ns - (acquire.return_ns or 0)) / 1e9, 3)
                self.statistics["longest_held_seconds"] = max(self.statistics["longest_held_seconds"], seconds)
        longest: _HeldInterval | None = None
        for held in sorted(intervals, key=lambda held: held.begin):
            if longest is not None and held.begin < longest.end:
                self._add_overlap(longest, held)
            if longest is None or held.end > longest.end:
                longest = held

    def _add_overlap(self, first: _HeldInterval, second: _HeldInterval) -> None:
        is_same = holder_of(first.acquire) == holder_of(second.acquire)
        self.count("acquired_twice" if is_same else "two_holders")
        holder = who(first.acquire)
        sentence = format_finding(
            "A client acquired a lock that it already held."
            if is_same
            else "Two clients held the lock at the same time.",
            f"{holder} had acquired the lock{via(first.acquire)} by {returned(first.acquire)}.",
            f"{who(second.acquire)} had acquired the lock{via(second.acquire)} by {returned(second.acquire)}.",
            f"{holder} never released the lock."
            if first.release is None
            else f"{who(first.release)} did not begin to release the lock until {called(first.release)}.",
            f"Hint: {REENTRANT_LOCK}" if is_same else "",
        )
        proof = [first.acquire, second.acquire, *([] if first.release is None else [first.release])]
        self.add_finding("acquired twice" if is_same else "two holders", sentence, proof)

    def _check_tokens(self, acquires: list[HistoryOperation]) -> None:
        with_token = [acquire for acquire in acquires if is_number(acquire.result)]
        by_return = sorted(with_token, key=end_of)
        returns = list(map(end_of, by_return))
        # Entry `i` has the greatest token among the first `i` acquires that returned.
        greatest_so_far = [None, *accumulate(by_return, partial(max, key=attrgetter("result")))]
        for acquire in with_token:
            greatest = greatest_so_far[bisect_left(returns, acquire.began)]
            if greatest is not None and acquire.result <= greatest.result:
                self.count("tokens_back")
                twice = acquire.result == greatest.result
                sentence = format_finding(
                    "The same fencing token was issued twice."
                    if twice
                    else "A later acquire received a smaller fencing token.",
                    action(greatest, f"acquired the lock with token {greatest.result}"),
                    action(acquire, f"acquired the lock with token {acquire.result}"),
                )
                anomaly: Anomaly = "fencing token given twice" if twice else "fencing token went back"
                self.add_finding(anomaly, sentence, [greatest, acquire])


def _first_release(acquire: HistoryOperation, releases: list[HistoryOperation]) -> HistoryOperation | None:
    """Return the first release that may have freed the lock after this acquire, or None if there is none.

    The release must have the same owner, unless either operation names no owner. It must not have returned before the
    acquire was invoked.
    """
    owner = canonical(acquire.value)
    for release in releases:
        # A release that is concurrent with the acquire may take effect right after it.
        if not precedes(release, acquire) and (
            release.value is None or owner is None or canonical(release.value) == owner
        ):
            return release
    return None

"""The `counter` checker."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Sequence
from itertools import accumulate

from rashomon.checking.checkers.checker import CheckerTraits
from rashomon.checking.checkers.models.shared.wording import action, format_finding
from rashomon.checking.checkers.result import Omission
from rashomon.checking.checkers.single_pass import MAX_FINDINGS, KeyHistory, SinglePassChecker
from rashomon.checking.history.operations import HistoryOperation, precedes, successes_of


class CounterChecker(SinglePassChecker):
    """Checks that every sum returned by a counter is possible, given the amounts that were added.

    A sum must include every positive `add` that returned before the read was invoked. It may include every `add` that
    was invoked before the read returned:

        add 1   |===|
        add 5          |======|
        add 7                            |===|
        read                |======|              at least 1, at most 6

    For a negative `add` the rule is reversed: it lowers the upper bound if it must be included, and the lower bound if
    it may be included. An `add` with an unknown outcome may or may not be included. The sum that an `add` returns is
    checked like that of a read.

    The anomalies are:

    - **counter too low**: the sum is below the lower bound, so an add was lost or became visible too late.
    - **counter too high**: the sum is above the upper bound, so an add was applied twice or was never requested.

    The statistics are `reads` (the number of sums checked, including those returned by adds), `too_low`, `too_high` and
    `loosest` (the widest gap between the two bounds; the smaller it is, the more bugs this checker can detect).
    """

    name = "counter"
    question = "Is every sum that was read possible, given the amounts that were added?"
    traits = CheckerTraits(unreadable_workloads=("register", "causal", "log", "set"))
    counters = ("reads", "too_low", "too_high", "loosest")

    def summary(self) -> str:
        reads, low, high = (self.statistics[name] for name in ("reads", "too_low", "too_high"))
        if low or high:
            return f"of {reads} sums, {low} were too low and {high} were too high"
        return f"all {reads} sums are within the bounds that the adds allow"

    def check_key(self, history: KeyHistory) -> None:
        adds = history.possible("add")
        returned_adds = _Sums(successes_of(adds), lambda add: add.ended or 0)
        called_adds = _Sums(adds, lambda add: add.began)
        for operation in history.operations:
            if operation.type == "ok" and operation.result is not None and operation.f in ("read", "add"):
                self._check_sum(history, operation, returned_adds, called_adds)

    def _check_sum(self, history: KeyHistory, read: HistoryOperation, returned_adds: _Sums, called_adds: _Sums) -> None:
        """Check the sum returned by `read`, which is either a read or an add."""
        own_amount = read.value if read.f == "add" else 0
        end = read.ended or 0
        # The sum that an add returns certainly includes its own amount, which is not yet in `returned_adds`.
        lower_bound = returned_adds.positive(read.began) + called_adds.negative(end) + max(own_amount, 0)
        upper_bound = called_adds.positive(end) + returned_adds.negative(read.began) + min(own_amount, 0)
        self.count("reads")
        self.statistics["loosest"] = max(self.statistics["loosest"], upper_bound - lower_bound)
        if lower_bound <= read.result <= upper_bound:
            return
        low = read.result < lower_bound
        self.count("too_low" if low else "too_high")
        if len(self.findings) >= MAX_FINDINGS:
            return
        verb = "read" if read.f == "read" else f"added {own_amount} and got the sum"
        sentence = format_finding(
            f"The counter returned a sum that was too {'low' if low else 'high'}.",
            action(read, f"{verb} {read.result}"),
            f"The sum must have been at least {lower_bound} by then."
            if low
            else f"The sum can have been at most {upper_bound} by then.",
        )
        # The bound includes the adds that had certainly been applied. Show the largest of them, until they suffice as a
        # proof.
        sign = 1 if low else -1
        preceding_adds = [add for add in history.ok("add") if add.value * sign > 0 and precedes(add, read)]
        bound = (lower_bound if low else upper_bound) - sum(add.value for add in preceding_adds)
        proof = [read]
        for add in sorted(preceding_adds, key=lambda add: -abs(add.value)):
            if (bound - read.result) * sign > 0:
                break
            bound += add.value
            proof.append(add)
        omission = Omission.of(None, read) if low else None
        self.add_finding("counter too low" if low else "counter too high", sentence, proof, omission)


class _Sums:
    """Prefix sums of the positive and of the negative amounts that were added before each position in the history."""

    def __init__(self, adds: Sequence[HistoryOperation], position: Callable[[HistoryOperation], int]) -> None:
        ordered = sorted(adds, key=position)
        self._positions = [position(add) for add in ordered]
        self._positive: list[int] = [0, *accumulate(max(add.value, 0) for add in ordered)]
        self._negative: list[int] = [0, *accumulate(min(add.value, 0) for add in ordered)]

    def positive(self, until: int) -> int:
        return self._positive[bisect_left(self._positions, until)]

    def negative(self, until: int) -> int:
        return self._negative[bisect_left(self._positions, until)]

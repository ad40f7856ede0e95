"""The `bank` model, for the histories of Jepsen's bank test."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from decimal import Decimal
from typing import Any

from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.models.rule_model import MAX_FINDINGS, RuleModel, operations_by_key
from rashomon.checking.checkers.models.shared.signatures import ModelWithSignatures
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.rule_checker import check_run_by_rules
from rashomon.checking.checkers.text.describe import returned, via, who
from rashomon.checking.history.events import Event
from rashomon.checking.history.operations import (
    NEVER,
    HistoryOperation,
    PairedOperations,
    calls_of,
    end_of,
    grouped,
    successes_of,
)
from rashomon.checking.history.values import is_array, show
from rashomon.common.text import counted


def _has_balances(result: Any) -> bool:
    balances = list(result.values()) if isinstance(result, dict) else result
    return is_array(balances) and all(balance is None or _is_number(balance) for balance in balances)


class BankAccounts(RuleModel, ModelWithSignatures):
    """Accounts between which clients transfer money, as in Jepsen's bank test. Every read must see the same total.

    The total is the initial value if one is given (`--initial 100`), and otherwise the total that most reads saw, or
    the earlier total if it changed for good. A read must return a balance for each account that it names. Negative
    balances are only counted.
    """

    name = "bank"
    functions = {
        "transfer": "moves money between two accounts; the value, such as {from, to, amount}, is not checked",
        "read": "returns the balances of all accounts, as an object or an array",
    }
    changes = ("transfer",)
    observations = ("read",)
    takes_no_value = ("read",)
    result_types = {
        "read": (_has_balances, "a read of a bank returns the balances as an object or an array of numbers")
    }

    def __init__(self, total: Any = None) -> None:
        if total is not None and not _is_number(total):
            raise ValueError(f"the total of the accounts must be a number, not {show(total)}")
        self.total = None if total is None else _exact(total)

    def pure(self, operation: HistoryOperation) -> bool:
        return operation.f == "read"

    def shows_change(self, observations: Iterable[HistoryOperation]) -> bool:
        first_by_key: dict[str, Any] = {}
        return any(first_by_key.setdefault(read.key, read.result) != read.result for read in observations)

    def missing_evidence(self, successes: Iterable[HistoryOperation]) -> str | None:
        if any(operation.f == "read" and operation.result for operation in successes):
            return None
        return "no read showed an account: create the accounts before the test, and record the balances of each read"

    def check(self, record: PairedOperations, budget: Budget) -> CheckResult:
        findings: list[Finding] = []
        looks = wrong = negative = 0
        for operations in operations_by_key(record).values():
            reads = successes_of(operations, "read")
            totals = {read: _total(read) for read in budget.checking(reads)}
            expected, witness = self._expected_total(totals, operations)
            wrong_reads = [read for read, total in totals.items() if total is None or total != expected]
            findings += [self._explain(read, expected, witness) for read in wrong_reads[: MAX_FINDINGS - len(findings)]]
            looks, wrong = looks + len(reads), wrong + len(wrong_reads)
            negative += sum(any((balance or 0) < 0 for balance in _balances(read).values()) for read in reads)
        result = summarize_totals(
            looks, wrong, findings, {"negative balances": negative}, subject="reads of the accounts"
        )
        remark = f"; {counted(negative, 'read')} saw a negative balance, which this model allows"
        return replace(result, sentence=result.sentence + remark) if negative else result

    def _expected_total(
        self, totals: Mapping[HistoryOperation, Decimal | None], operations: Sequence[HistoryOperation]
    ) -> tuple[Decimal | None, HistoryOperation | None]:
        """Return the total that every read must see, and the first read that saw it if the total was not given."""
        known = {read: total for read, total in totals.items() if total is not None}
        if self.total is not None or not known:
            return self.total, None
        transfers = (other for other in calls_of(operations, "transfer") if other.type != "fail")
        expected = _original_total(known, min((transfer.began for transfer in transfers), default=NEVER))
        return expected, next(read for read, total in totals.items() if total == expected)

    def _explain(self, read: HistoryOperation, expected: Decimal | None, witness: HistoryOperation | None) -> Finding:
        if _total(read) is None:
            account = next(account for account, balance in _balances(read).items() if balance is None)
            lines = [f"A read returned no balance for the account {show(account)}.", _describe(read)]
            return self.finding("missing balance", lines, [read])
        lines = [
            f"A read saw a total of {_total(read)} in the accounts instead of {expected}.",
            _describe(read),
            f"{_describe(witness)} Transfers cannot change that total." if witness else "",
        ]
        return self.finding("wrong total", lines, [read, witness or read])


def _original_total(totals: Mapping[HistoryOperation, Decimal], first_transfer: float) -> Decimal:
    """Return the total that the accounts most likely began with. `totals` is in the order of the reads' invocations.

    This is the most common total, unless an earlier total gave way to it for good. A single read that overlaps or follows a
    transfer does not establish an earlier total, since it may have seen half of the transfer.
    """
    accounts = max(len(_balances(read)) for read in totals)
    reads_by_total = grouped(totals, totals.__getitem__)
    common = max(reads_by_total, key=lambda total: len(reads_by_total[total]))
    changed_by = end_of(reads_by_total[common][0])
    for total, reads in reads_by_total.items():
        is_established = len(reads) > 1 or end_of(reads[0]) < first_transfer
        if total == common or (
            is_established and reads[-1].began < changed_by and len(_balances(reads[0])) == accounts
        ):
            return total
    return common


def check_transfers(history: Sequence[Event], limits: Limits) -> CheckResult:
    """Check the history of a run whose operations are `transfer` and `read`."""
    return check_run_by_rules(history, BankAccounts(), limits)


def summarize_totals(
    looks: int, wrong: int, findings: list[Finding], statistics: dict[str, Any], subject: str
) -> CheckResult:
    """Return the result of checking `looks` reads of all accounts, of which `wrong` saw a wrong total.

    `subject` names these reads in the result's sentence.
    """
    name = BankAccounts.name
    statistics = {"looks": looks, "wrong totals": wrong, **statistics}
    if not looks:
        return CheckResult(name, "unknown", "no transaction read all accounts", statistics=statistics)
    if not wrong:
        return CheckResult(name, "valid", f"all {looks:,} {subject} saw the same total", statistics=statistics)
    return CheckResult(name, "violation", f"{wrong:,} of {looks:,} {subject} saw a wrong total", findings, statistics)


def _is_number(value: Any) -> bool:
    return type(value) is int or (type(value) is float and Decimal(value).is_finite())


def _exact(number: float) -> Decimal:
    """Return a number as it was written, so that 0.1 and 0.2 add up to 0.3."""
    return Decimal(number if isinstance(number, int) else repr(number))


def _balances(read: HistoryOperation) -> Mapping[Any, Any]:
    return read.result if isinstance(read.result, dict) else dict(enumerate(read.result))


def _total(read: HistoryOperation) -> Decimal | None:
    """Return the sum of the balances that a read returned, or None if a balance is null."""
    balances = list(_balances(read).values())
    if None in balances:
        return None
    return Decimal(sum(balances)) if float not in map(type, balances) else sum(map(_exact, balances), Decimal())


def _describe(read: HistoryOperation) -> str:
    total = "" if _total(read) is None else f", a total of {_total(read)}"
    return f"{who(read)} read {show(read.result)}{via(read)} by {returned(read)}{total}."

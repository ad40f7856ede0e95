"""The `bank` checker, which verifies that every transaction that reads all accounts sees the same total.

An account is either a number or a list of credits and debits. The checker looks at read-only transactions that read
several accounts, and expects a total of 0. If such a transaction sees only one half of a transfer, the finding names
the transfer:

    A transaction saw only one half of a transfer.
    p3 saw a total of 5 in a0, a1, a2, but the total must be 0.
    It saw the 5 of p1's transfer in a1, but not the -5 in a0.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from rashomon.checking.checkers.checker import CheckerTraits, CheckOptions
from rashomon.checking.checkers.isolation.models import LEVELS, MODEL_OF
from rashomon.checking.checkers.isolation.of_runs import Isolation, LevelOptions
from rashomon.checking.checkers.models.bank import check_transfers, summarize_totals
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.text.describe import who
from rashomon.checking.history.events import BadHistory, Event
from rashomon.checking.history.operations import (
    TRANSACTION,
    HistoryOperation,
    calls_of,
    pair_events,
    proof_as_json,
    successes_of,
)
from rashomon.checking.history.values import as_list, show

_MAX_FINDINGS = 10
_WEAKEST_LEVEL_WITH_CORRECT_TOTALS = [level.name for level in LEVELS].index("parallel-snapshot-isolation")


class Bank(Isolation):
    """Checks that every transaction that reads all bank accounts sees a total of 0, as in Jepsen's bank test.

    Transfers move money between accounts, so the total never changes. Every successful read-only transaction with more
    than one read is assumed to read all accounts.

    If the option `level` is weaker than `parallel-snapshot-isolation`, a wrong total is reported as an allowed anomaly
    and not as a violation.

    A history of `transfer` and `read` operations is checked against the model [`bank`](models.md#bank) instead.
    """

    name = "bank"
    question = "Does every transaction that reads all accounts see the same total?"
    traits = CheckerTraits(needs_one_of=(TRANSACTION, "transfer"))
    Options = LevelOptions

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        try:
            all_operations = pair_events(history).operations
        except BadHistory as error:
            return self._unknown(f"the history is malformed: {error}")
        operations = calls_of(all_operations, TRANSACTION)
        if not operations and any(operation.f == "transfer" for operation in all_operations):
            return check_transfers(history, options.limits)
        audits = [operation for operation in successes_of(operations) if _reads_accounts(operation)]
        try:
            wrong = [operation for operation in audits if sum(map(_balance, _accounts(operation).values()))]
        except TypeError as error:
            return self._unknown(f"an account must be a number or a list of numbers: {error}")
        level = self.options.level
        is_allowed = bool(level and MODEL_OF[level].level < _WEAKEST_LEVEL_WITH_CORRECT_TOTALS)
        findings = [_explain(operation, operations) for operation in wrong[: 1 if is_allowed else _MAX_FINDINGS]]
        result = summarize_totals(len(audits), len(wrong), findings, {}, subject="transactions that read the accounts")
        if wrong and is_allowed:
            sentence = f"{result.sentence}, which {level} allows"
            return replace(result, verdict="valid", sentence=sentence, findings=[], allowed=findings)
        return result


def _accounts(audit: HistoryOperation) -> dict[str, Any]:
    return {key: value for _, key, value in audit.result}


def _reads_accounts(operation: HistoryOperation) -> bool:
    return len(operation.value) > 1 and all(f == "r" for f, _, _ in operation.value)


def _balance(account: Any) -> Any:
    return sum(as_list(account))


def _explain(audit: HistoryOperation, operations: Iterable[HistoryOperation]) -> Finding:
    """Return the finding for a wrong total. If possible, it names a transfer of which only one half was seen."""
    accounts = _accounts(audit)
    total = sum(map(_balance, accounts.values()))
    wrong_total = f"{who(audit)} saw a total of {show(total)} in {', '.join(accounts)}, but the total must be 0."
    amounts = Counter(abs(movement) for account in accounts.values() for movement in as_list(account))
    halves = {amount for amount, count in amounts.items() if count % 2}
    for transfer in operations:
        parts = {key: value for f, key, value in transfer.value if f == "append" and abs(value) in halves}
        if len(parts) < 2 or not parts.keys() <= accounts.keys():
            continue
        (seen, amount), (missed, other) = _seen_first(parts, accounts)
        half = f"that {who(transfer)}'s transfer added {show(amount)} to {seen}, but not {show(other)} to {missed}"
        sentence = f"A transaction saw only one half of a transfer.\n{wrong_total}\nIt saw {half}."
        shown = proof_as_json([transfer, audit])
        return Finding("bank", "wrong total", sentence, None, shown, audit.return_ns)
    sentence = f"A transaction saw a wrong total of the accounts.\n{wrong_total}"
    return Finding("bank", "wrong total", sentence, None, [audit.as_json()], audit.return_ns, minimal=False)


def _seen_first(parts: Mapping[str, Any], accounts: Mapping[str, Any]) -> list[tuple[str, Any]]:
    return sorted(parts.items(), key=lambda part: part[1] not in as_list(accounts[part[0]]))

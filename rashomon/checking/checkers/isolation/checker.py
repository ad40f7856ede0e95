"""The entry points for checking transactions. Modules that need numpy are imported only when a check runs."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, Final

from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.isolation.models import MODEL_OF
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.text.reading_notes import add_reading_notes, name_positions
from rashomon.checking.history.formats import HistoryReader
from rashomon.checking.history.operations import HistoryOperation, PairedOperations

if TYPE_CHECKING:
    from rashomon.checking.checkers.isolation.transactions import TransactionHistory

STRONGEST: Final = "isolation"
"""The model name that asks for the strongest isolation levels that a history satisfies, instead of one particular level."""
MODEL_NAMES: Final = (STRONGEST, *MODEL_OF)


def check_file(
    reader: HistoryReader,
    model: str,
    limits: Limits,
    report: Callable[[int], None],
    initial: Any = None,
    whole: bool = True,
    starts_empty: bool = True,
) -> CheckResult:
    """Check the transactions in a file against one of `MODEL_NAMES`. Raises `BadInput` if they cannot be checked.

    `report` is called periodically with the number of events read so far. `initial` is the initial value of the
    registers. If `whole` is false, a last line that may be truncated is ignored. Unless `starts_empty` is
    true, a violation becomes `unknown` if initial values of the registers would explain it.
    """
    from rashomon.checking.checkers.isolation.recorder import read_file

    return _check(read_file(reader, report, whole, initial), model, limits, initial, starts_empty)


def check_list(
    history: PairedOperations | Iterable[Mapping[str, Any] | HistoryOperation],
    model: str,
    limits: Limits,
    initial: Any = None,
    is_run: bool = False,
    starts_empty: bool = True,
) -> CheckResult:
    """Check the transactions in a list, in the same way as `check_file`.

    If `is_run` is true, findings identify a transaction by its process and time. Otherwise they use its position in the
    list.
    """
    from rashomon.checking.checkers.isolation.recorder import read_list, transactions_from

    transactions = (
        transactions_from(history, initial)
        if isinstance(history, PairedOperations)
        else read_list(history, is_run, initial)
    )
    return _check(transactions, model, limits, initial, starts_empty, is_run)


def _check(
    history: TransactionHistory, model: str, limits: Limits, initial: Any, starts_empty: bool, is_run: bool = False
) -> CheckResult:
    from rashomon.checking.checkers.isolation.initial_values import doubt_empty_start
    from rashomon.checking.checkers.isolation.report import check_transactions

    result = check_transactions(history, model, limits, initial, is_run)
    if result.verdict == "violation" and initial is None and not starts_empty:
        result = doubt_empty_start(result, history, lambda reading: check_transactions(reading, model, limits))
    add_reading_notes(result, history.notes, history.has_rounded_times)
    return result if history.has_clock_times or not history.line_name else name_positions(result)

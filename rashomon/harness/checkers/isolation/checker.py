"""Judges transactions. What needs numpy and scipy is imported only when a history is judged."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any, Final

from rashomon.harness.checkers.checker import Limits
from rashomon.harness.checkers.isolation.models import MODEL_OF
from rashomon.harness.checkers.reading_notes import add_reading_notes, name_positions
from rashomon.harness.checkers.result import CheckResult
from rashomon.harness.errors import BadInput
from rashomon.harness.history.formats import HistoryReader
from rashomon.harness.history.operations import HistoryOperation, PairedOperations

if TYPE_CHECKING:
    from rashomon.harness.checkers.isolation.transactions import TransactionHistory

STRONGEST: Final = "isolation"
"""In place of a model: name the strongest ones that the history fits."""
MODEL_NAMES: Final = (STRONGEST, *MODEL_OF)


_MISSING = "two more packages are needed to judge transactions: pip install scipy python-sat"


def check_packages() -> None:
    """Raise `BadInput` if transactions can't be judged here."""
    if not all(map(find_spec, ("scipy", "pysat"))):
        raise BadInput(_MISSING)


@contextmanager
def _needs_packages() -> Iterator[None]:
    try:
        yield
    except ModuleNotFoundError as error:
        raise BadInput(_MISSING) from error


def check_file(
    reader: HistoryReader,
    model: str,
    limits: Limits,
    report: Callable[[int], None],
    initial: Any = None,
    whole: bool = True,
) -> CheckResult:
    """Return the verdict on the transactions in a file, for one of `MODEL_NAMES`. Raises `BadInput` if they can't be judged.

    `report` is called now and then with the number of events read so far. `initial` is what registers hold at first.
    Without `whole`, a last line that may have been cut is left out.
    """
    with _needs_packages():
        from rashomon.harness.checkers.isolation.reading import read_file

        return _check(read_file(reader, report, whole, initial), str(reader.path), model, limits, initial)


def check_list(
    history: PairedOperations | Iterable[Mapping[str, Any] | HistoryOperation],
    model: str,
    limits: Limits,
    initial: Any = None,
    is_run: bool = False,
) -> CheckResult:
    """Return the verdict on the transactions in a list, as `check_file` does.

    Those of a run are named by process and time, and else by their place in the list.
    """
    with _needs_packages():
        from rashomon.harness.checkers.isolation.reading import read_list, transactions_from

        transactions = (
            transactions_from(history, initial)
            if isinstance(history, PairedOperations)
            else read_list(history, is_run, initial)
        )
        return _check(transactions, "the history", model, limits, initial, is_run)


def _check(
    history: TransactionHistory, name: str, model: str, limits: Limits, initial: Any, is_run: bool = False
) -> CheckResult:
    from rashomon.harness.checkers.isolation.report import check_transactions

    result = check_transactions(history, model, limits, initial, is_run)
    add_reading_notes(result, name, result.statistics.get("ok") != 0, history.warning, history.notes)
    return result if history.has_clock_times or not history.line_name else name_positions(result)

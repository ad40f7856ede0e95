"""Registers whose values are written once: see `clusters`, and `failed_cas` for failed compare-and-sets."""

from __future__ import annotations

from collections.abc import Hashable, Sequence

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.decision import Contradiction, Decision, Undecided
from rashomon.harness.checkers.models.register.clusters import RegisterHistory
from rashomon.harness.checkers.models.register.failed_cas import check_failed_cas, linearize_clusters
from rashomon.harness.history.garbage import garbage_collection_paused
from rashomon.harness.history.operations import HistoryOperation


def decide(operations: Sequence[HistoryOperation], initial: Hashable, budget: Budget) -> Decision:
    """Decide a register that holds `initial` at first, in O(n log n).

    Undecided if a value was written twice, and for a few histories with failed compare-and-sets. Raises `Stopped`.
    """
    with garbage_collection_paused():
        history = RegisterHistory(operations, initial, budget)
        try:
            history.build()
            check_failed_cas(history)
        except Contradiction as contradiction:
            return Decision(False, str(contradiction), history.with_evidence(contradiction.operations))
        except Undecided as undecided:
            return Decision(None, str(undecided))
        finally:
            history.dissolve()
    return Decision(True)


def linearize(operations: Sequence[HistoryOperation], initial: Hashable, budget: Budget) -> list[HistoryOperation]:
    """Return the operations in an order that explains them. Raises `Contradiction`, `Undecided`, `Stopped`."""
    history = RegisterHistory(operations, initial, budget)
    try:
        history.build()
        check_failed_cas(history)
        return linearize_clusters(history)
    finally:
        history.dissolve()

"""The entry points of the fast algorithm for registers whose values are written only once.

`clusters` has the main algorithm, and `failed_cas` handles failed compare-and-sets.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.decision import Contradiction, Decision, Undecided
from rashomon.checking.checkers.models.register.clusters import RegisterHistory
from rashomon.checking.checkers.models.register.failed_cas import check_failed_cas, linearize_clusters
from rashomon.checking.history.gc_pause import garbage_collection_paused
from rashomon.checking.history.operations import HistoryOperation


def decide(operations: Sequence[HistoryOperation], initial: Hashable, budget: Budget) -> Decision:
    """Check a register with the initial value `initial`, in O(n log n).

    The result is undecided if a value was written twice, and for a few histories with failed compare-and-sets. May
    raise `Stopped`.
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
            history.clear_chains()
    return Decision(True)


def linearize(operations: Sequence[HistoryOperation], initial: Hashable, budget: Budget) -> list[HistoryOperation]:
    """Return a linearization of the operations. May raise `Contradiction`, `Undecided` or `Stopped`."""
    history = RegisterHistory(operations, initial, budget)
    try:
        history.build()
        check_failed_cas(history)
        return linearize_clusters(history)
    finally:
        history.clear_chains()

"""The `linearizable` checker: is there a single order of the operations that explains every result the clients saw?

Each operation takes effect at one instant, its linearization point, between its invocation and its completion. An
operation with an unknown outcome takes effect at any time after its invocation, or never. A single copy of the state
machine that executes the operations in this order must return the results in the history. Keys are checked separately,
because a history is linearizable if and only if the history of each key is (Herlihy and Wing, 1990).

    checker          the entry point, which takes a history and returns a result
    scheduler        assigns keys to processes, and divides the time and memory among them
    processes        the pool of worker processes that check keys
    decision         the results and exceptions of the algorithms
    algorithms       checks one key, with a fast algorithm if one applies and otherwise with a search
    search           the generic search for any model, exponential in the number of concurrent operations
    abstraction      lets a model merge equivalent states during the search
    linearization    finds and verifies a linearization of a valid history
    explain/         finds the first violations, reduces each to a minimal proof, and describes it

Design decisions:

**Fast algorithms come first, and a search is the fallback.** Most models can be checked in O(n log n) if every value is
written once, and the workloads are designed to do so. The search handles any model, within time and memory limits. Both
are tested against brute force. docs/concepts/checker-limits.md says which histories are hard.
"""

from __future__ import annotations

from rashomon.harness.checkers.linearizable.checker import Linearizable

__all__ = ["Linearizable"]

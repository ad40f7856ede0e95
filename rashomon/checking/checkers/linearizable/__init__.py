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
are tested against brute force. docs/how-to/check-a-history.md has advice for hard histories.

Most models have an algorithm that takes O(n log n) time, where n is the number of operations on the key plus the number
of elements read. Unknown outcomes do not slow it down. The algorithm applies under these conditions:

- `register`, and `kv` without append: Every value is written only once, whether by a write or a `cas`. There is no
  delete.
- `kv` with append: Every value is put or appended only once. The values are all strings or all arrays of plain values,
  and none is empty. Either no value is a suffix of another, or no value is a prefix of another. There is no `cas` or
  delete. The key starts out missing or as the empty string.
- `queue`, `stack`, `log`, `mailbox`: Every value is inserted only once.
- `counter`: All nonzero additions have the same amount. Alternatively, all additions have the same sign, every
  acknowledged addition has its result, and the sums leave no gap that an addition with an unknown outcome could fill.
- `lock`: Every operation names its owner, and each owner has at most one pending operation.
- `set`: Every acknowledged `add` and `remove` reports whether it changed the set. If the set is read as a whole, each
  element is added only once, and there is no `remove` or `contains`.
- `revisions`: The algorithm finds a contradiction, or can attribute each revision that no response accounts for to a
  change with an unknown outcome. It tries only a few such attributions.
- `write-once`: Always.

The search takes roughly linear time while few operations are pending at once. It may reach its limits with few distinct
values and about 25 busy clients (five for a stack), or with dozens of unknown outcomes.
"""

from __future__ import annotations

from rashomon.checking.checkers.linearizable.checker import Linearizable

__all__ = ["Linearizable"]

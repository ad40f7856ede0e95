"""Fast algorithms: they decide the history of one key in O(n log n), however many operations are concurrent or crashed.

Each needs values that are unambiguous: written, enqueued, pushed, appended or added only once, say. Without that it is
`Undecided`, and `search` decides. All offer the same two functions:

    decide(operations, budget)       a `Decision`: linearizable, not linearizable, or undecided
    linearize(operations, budget)    the operations in an order that explains all results

`operations` belong to one key, in the order of their invocations, without those that failed or have a `model.problem`. The key
holds the model's initial state at first; `register` takes that state as a third argument, and `kv` turns a key into a register.
`revisions` takes the model, which says whether revisions may jump.

The other files are parts of these algorithms, or help the search:

    register_clusters, failed_cas    for registers; `late_schedule` is the first attempt of `failed_cas`
    monotonic                        for counters and logs
    emptiness, nesting               for queues and stacks
    element                          one element of a set that is never read as a whole
    duplicates                       queues and stacks with equal values: guesses which one was taken
    windows, kv_states               make the search faster for registers, and for keys that are appended to
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.decision import Decision
from rashomon.harness.checkers.models.counter import Counter
from rashomon.harness.checkers.models.counter import fast as counter
from rashomon.harness.checkers.models.lock import Lock
from rashomon.harness.checkers.models.lock import fast as lock
from rashomon.harness.checkers.models.log import Log
from rashomon.harness.checkers.models.log import fast as log
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.models.queue import Queue, Stack
from rashomon.harness.checkers.models.queue import fast as queue
from rashomon.harness.checkers.models.register import WriteOnce
from rashomon.harness.checkers.models.set import Set
from rashomon.harness.checkers.models.set import fast as set_
from rashomon.harness.checkers.models.stack import fast as stack
from rashomon.harness.checkers.models.write_once import fast as write_once
from rashomon.harness.history.operations import HistoryOperation


class FastAlgorithm(NamedTuple):
    decide: Callable[[Sequence[HistoryOperation], Budget], Decision]
    linearize: Callable[[Sequence[HistoryOperation], Budget], list[HistoryOperation]]


FAST_ALGORITHMS: dict[type[Model], FastAlgorithm] = {
    Counter: FastAlgorithm(counter.decide, counter.linearize),
    Lock: FastAlgorithm(lock.decide, lock.linearize),
    Log: FastAlgorithm(log.decide, log.linearize),
    Queue: FastAlgorithm(queue.decide, queue.linearize),
    Set: FastAlgorithm(set_.decide, set_.linearize),
    Stack: FastAlgorithm(stack.decide, stack.linearize),
    WriteOnce: FastAlgorithm(write_once.decide, write_once.linearize),
}
"""By the exact class of the model: a class derived from one of these is another model, and is left to the search."""

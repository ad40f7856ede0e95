"""The sentences of findings, with the names of the anomalies: one file for each model.

`explain(violation)` calls `explain` of the model's file, which tries one explanation after the other, the plainest first. The
functions in these files are named after the violation that they explain, and return None if it is another one.

Several models use `unwritten_value` (a value that nobody wrote), `failed_operation` (an operation that failed, and took effect
all the same) and `any_model` (violations that have no name).
"""

from __future__ import annotations

from collections.abc import Callable

from rashomon.harness.checkers.limits import Stopped
from rashomon.harness.checkers.linearizable.explain.sentences import any_model
from rashomon.harness.checkers.linearizable.explain.sentences.failed_operation import add_failed_operations
from rashomon.harness.checkers.linearizable.explain.sentences.violation import Explanation, Violation
from rashomon.harness.checkers.models.counter import Counter
from rashomon.harness.checkers.models.counter import explain as counter
from rashomon.harness.checkers.models.kv import KeyValue
from rashomon.harness.checkers.models.kv import explain as kv
from rashomon.harness.checkers.models.lock import Lock
from rashomon.harness.checkers.models.lock import explain as lock
from rashomon.harness.checkers.models.log import Log
from rashomon.harness.checkers.models.log import explain as log
from rashomon.harness.checkers.models.mailbox import Mailbox
from rashomon.harness.checkers.models.mailbox import explain as mailbox
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.models.queue import Queue, Stack
from rashomon.harness.checkers.models.queue import explain as queue
from rashomon.harness.checkers.models.register import Register, WriteOnce
from rashomon.harness.checkers.models.register import sentences as register
from rashomon.harness.checkers.models.revisions import Revisions
from rashomon.harness.checkers.models.revisions import explain as revisions
from rashomon.harness.checkers.models.set import Set
from rashomon.harness.checkers.models.set import explain as set
from rashomon.harness.checkers.models.write_once import explain as write_once

_EXPLAIN: dict[type[Model], Callable[[Violation], Explanation]] = {
    Counter: counter.explain,
    KeyValue: kv.explain,
    Lock: lock.explain,
    Log: log.explain,
    Mailbox: mailbox.explain,
    Queue: queue.explain,
    Register: register.explain,
    Revisions: revisions.explain,
    Set: set.explain,
    Stack: queue.explain,
    WriteOnce: write_once.explain,
}


def explain(violation: Violation) -> Explanation:
    """Return the name of the anomaly, and a sentence about it: a less specific one if the budget is spent."""
    try:
        explanation = _EXPLAIN.get(type(violation.model), any_model.explain)(violation)
    except Stopped:
        return any_model.explain(violation)
    try:
        return add_failed_operations(violation, explanation)
    except Stopped:
        return explanation

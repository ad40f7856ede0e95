"""The `queue` model."""

from __future__ import annotations

from rashomon.checking.checkers.models.shared.queue_or_stack import QueueOrStack
from rashomon.checking.checkers.models.traits import ModelTraits


class Queue(QueueOrStack):
    """A first-in, first-out queue that is initially empty.

    `dequeue` removes and returns the oldest value, or returns null if the queue is empty. For that reason, null cannot
    be enqueued. The result of `enqueue` is ignored.
    """

    name = "queue"
    put, take, end = "enqueue", "dequeue", 0
    functions = {
        "enqueue": "adds the value, which must not be null, at the back",
        "dequeue": "removes and returns the oldest value, or returns null if the queue is empty",
    }
    changes = ("enqueue",)
    observations = ("dequeue",)
    traits = ModelTraits(
        algorithms="rashomon.checking.checkers.models.queue.search:QueueAlgorithms",
        explainer="rashomon.checking.checkers.models.queue.explain:QueueExplainer",
        lost_operations_rule="rashomon.checking.checkers.run.loss_rules:in_queues",
        is_faster_with_unique_values=True,
    )

"""The `stack` model."""

from __future__ import annotations

from rashomon.checking.checkers.models.shared.queue_or_stack import QueueOrStack
from rashomon.checking.checkers.models.traits import ModelTraits


class Stack(QueueOrStack):
    """A last-in, first-out stack that is initially empty.

    `pop` removes and returns the newest value, or returns null if the stack is empty. For that reason, null cannot be
    pushed. The result of `push` is ignored.
    """

    name = "stack"
    put, take, end = "push", "pop", -1
    functions = {
        "push": "adds the value, which must not be null, on top",
        "pop": "removes and returns the top value, or returns null if the stack is empty",
    }
    changes = ("push",)
    observations = ("pop",)
    traits = ModelTraits(
        algorithms="rashomon.checking.checkers.models.stack.search:StackAlgorithms",
        explainer="rashomon.checking.checkers.models.queue.explain:StackExplainer",
        lost_operations_rule="rashomon.checking.checkers.run.loss_rules:in_queues",
        is_faster_with_unique_values=True,
    )

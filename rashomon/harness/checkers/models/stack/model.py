"""The model `stack`: last in, first out, empty at first.

`pop` returns the value that it takes out, or null if there is none. So null can't be put in. Results of `push` are
ignored.
"""

from __future__ import annotations

from rashomon.harness.checkers.models.shared.queue_or_stack import QueueOrStack
from rashomon.harness.checkers.models.traits import ModelTraits


class Stack(QueueOrStack):
    name = "stack"
    put, take, end = "push", "pop", -1
    functions = {
        "push": "value, never null, is put on top",
        "pop": "the result is the value that was on top; null if there is none",
    }
    traits = ModelTraits(
        algorithms="rashomon.harness.checkers.models.stack.algorithms:StackAlgorithms",
        explainer="rashomon.harness.checkers.models.stack.explain:StackExplainer",
        gone_rule="rashomon.harness.checkers.models.queue.gone:count_gone",
        is_faster_with_unique_values=True,
    )

"""The model `stack`: last in, first out, empty at first.

`pop` returns the value that it takes out, or null if there is none. So null can't be put in. Results of `push` are
ignored.
"""

from __future__ import annotations

from rashomon.harness.checkers.models.shared.queue_or_stack import QueueOrStack


class Stack(QueueOrStack):
    name = "stack"
    put, take, end = "push", "pop", -1
    functions = {
        "push": "value, never null, is put on top",
        "pop": "the result is the value that was on top; null if there is none",
    }

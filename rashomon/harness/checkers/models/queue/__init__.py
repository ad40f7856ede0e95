"""The model `queue`, with its algorithms and explanations.

`Stack` is exported because users and stored runs may name it as `models.queue:Stack`.
"""

from __future__ import annotations

from rashomon.harness.checkers.models.queue.model import Queue
from rashomon.harness.checkers.models.stack.model import Stack

__all__ = ["Queue", "Stack"]

"""The interface of a workload's client. It performs no I/O, so that the same code runs in real and in virtual time.

A client is a generator: it yields the body of a request, and is resumed with the body of the response. The caller adds
`msg_id`, sends the request to the client's node, and matches the response by `in_reply_to`. If no response arrives in time, the
caller resumes the generator with `TIMEOUT`.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Generator, Mapping, Sequence
from typing import Any, ClassVar, Final

from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome

Body = dict[str, Any]
"""The `body` of a message."""
Exchange = Generator[Body, Body, Outcome]
"""One operation in progress. It yields requests, is resumed with their responses, and returns the outcome."""

TIMEOUT: Final[Body] = {"type": "error", "code": 0, "text": "timeout"}


class MalformedResponse(Exception):
    """A response does not have the shape that the protocol requires.

    The message is a clause that says what is wrong and what is expected, such as "`messages` must be a list, but is a string".
    The caller adds the node's name and the offending line.
    """


class MaelstromClient(ABC):
    """One client, such as `c3`. It is bound to one node, and has at most one pending request."""

    workload_options: ClassVar[Mapping[str, str]] = {}
    """The defaults of the workload's options that differ for programs."""
    sends_topology: ClassVar[bool] = False
    """Whether the client tells its node the neighbors that the system's option `topology` selects."""

    def __init__(self, node: str, nodes: Sequence[str], topology: str) -> None:
        self.node = node
        self.nodes = nodes
        self.topology = topology

    @classmethod
    def timeout_seconds(cls, latency_seconds: float) -> float:
        """Return how long the client waits for a response by default, given the mean latency between nodes."""
        return 5.0

    def setup_requests(self) -> list[Body]:
        """Return the requests that a node needs after `init` and before any operation, such as `topology`."""
        return []

    @abstractmethod
    def execute(self, operation: Operation) -> Exchange:
        """Perform one operation with one or more requests. Raises `MalformedResponse`."""

"""The interface of the kinds of client: a Python class (`class_client.py`), HTTP requests (`http/client.py`), and
commands (`command/client.py`).
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from rashomon.harness.checkers.text.client_advice import CLASS_ADVICE, ClientAdvice

NON_OPERATION_METHODS = {"connect", "close", "role", "members", "join", "leave"}
"""The methods of a client class that manage connections or the cluster, as opposed to performing operations."""
EXECUTABLES_DIRECTORY = Path(__file__).with_name("executables")


class ClientInterface(ABC):
    """Describes a system's client without running it, and says how `executables/clients.py` starts it. Campaigns are
    validated against this information.
    """

    client_name: str
    """The name of the client in error messages."""
    described_as: str
    """The key or the value by which a description names the client."""
    methods: frozenset[str] | None
    """The names of the client's methods, or None if they are unknown."""
    method_noun = "a method"
    uses_request_ids = False
    functions_without_request_id: frozenset[str] = frozenset()
    shows_responses = False
    """Whether the operation `LAST_RESPONSE` returns the response to the previous operation."""
    is_learned = False
    """Whether experiments have shown what the responses mean, so that a run reads any other response in both ways."""
    chooses_server = False
    """Whether an operation may go to another replica than the one that the harness has named."""
    notices_pause = True
    """Whether the health check needs a response of the replica's own process. The kernel accepts a connection without it."""
    runs_in_virtual_time = True
    setup_requests = 0
    """The number of requests that prepare the cluster. See `setup_requests.py`."""
    only_creates = False
    """Whether `write` returns False for a key that exists."""
    image_of = ""
    """The Compose service whose files the client needs, or ""."""
    private_directory: Path | None = None
    """The directory in which the client runs a program of this machine. Such a program gets a private view of all files."""
    is_guessed = False
    """Whether the client tries the examples of a manual, which the user has not reviewed as a description."""
    advice: ClientAdvice = CLASS_ADVICE
    """The questions that help to rule out the client as the cause of a finding."""

    @property
    def described_operations(self) -> frozenset[str]:
        """The methods that are meant to be sent by a workload, without helpers and those that manage the cluster."""
        return (self.methods or frozenset()) - NON_OPERATION_METHODS

    @property
    def problem_of_environment(self) -> str | None:
        """Why the client cannot work on this machine or with the current environment variables, or None."""
        return None

    def fitted_load(self, clients: Mapping[str, Any], replicas: int) -> dict[str, Any]:
        """Return other values for the keys of a campaign's `clients` that this client cannot sustain on this machine."""
        return {}

    @abstractmethod
    def problem_of_call(self, function: str, arguments: int) -> str | None:
        """Return why the client's method cannot be called with this many arguments, or None."""

    @abstractmethod
    def start_arguments(self, options: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]]:
        """Return the class that performs the operations, as `file.py:Class`, and its options for those of the system."""

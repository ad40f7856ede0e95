"""The interface of the kinds of client: a Python class (`class_client.py`), HTTP requests (`http/client.py`),
commands (`command/client.py`), and SQL (`sql/client.py`).

For maintainers: adding a kind of client

A description names its client with `client`, `http`, `sql` or `command`. The last is an example to follow.

1. Write the schema of the new section, as in `harness/systems/command/description.py`. Add its key to `Description` in
   `harness/systems/description.py`, and to `_has_one_client` there.
2. Write the class that performs the operations in `harness/systems/executables/`. It runs in the clients' process, and
   imports only the standard library and its neighbors. As a subclass of `DescribedOperations`, it only has to connect
   and to send a request, and gets patterns and the rule for new responses.
3. Implement `ClientInterface`, and return it from `_client_of` in `harness/systems/external_loader.py`. Its attributes
   declare what generic code has to know, such as `chooses_server`. Its `advice` is in
   `checking/checkers/text/client_advice.py`.
4. To learn the section with `init --examples`, write a parser that returns `FoundExamples`, and a subclass of
   `ExampleSender`, as in `init/trials/commands.py` and `init/trials/command_sender.py`. `as_http_status` in
   `checking/history/response_patterns.py` says what a status suggests.
5. Add the section to `tests/harness/systems/test_every_key.py` and to `docs/tools/templates/system-descriptions.md`.
   Test that a correct store is valid and that a broken one is a violation, as
   `tests/init/trials/end_to_end/test_client_programs.py` does. Run `tests/compatibility/` and `make reference` too.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from rashomon.checking.checkers.text.client_advice import CLASS_ADVICE, ClientAdvice
from rashomon.faults.traits import OptionsByName
from rashomon.harness.systems.client import Client
from rashomon.harness.systems.place import Environment
from rashomon.harness.systems.setup_requests import set_up
from rashomon.harness.systems.software import Software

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
    """The directory of the description, if the client runs code of the user, which gets a private view of all files."""
    advice: ClientAdvice = CLASS_ADVICE
    """The questions that help to rule out the client as the cause of a finding."""
    drivers: Sequence[Software] = ()
    """The packages that a built-in client needs."""
    search_workloads: Mapping[str, Sequence[Mapping[str, Any]]] = {}
    """The workloads of a search, each with the sets of options to choose from. By default, it has all that the client fits."""
    needs_mild_latency = False
    """Whether a search begins with the `mild_latency` of its playbook."""

    def workload_defaults(self, options: OptionsByName) -> Mapping[str, Any]:
        """Return the defaults of workloads that follow from the system's options."""
        return {}

    def checker_options(self, options: OptionsByName, workload: Mapping[str, Any]) -> Mapping[str, Mapping[str, Any]]:
        """Return the defaults of checkers that follow from the options of the system and the workload."""
        return {}

    def statements(self, options: OptionsByName, transaction: Mapping[str, Any]) -> list[str]:
        """Return what the client has sent for an operation of a finding, if it can tell."""
        return []

    @property
    def variables(self) -> Environment:
        """Additional environment variables of the processes that run the client."""
        return {}

    def secret_options(self, service_variables: Callable[[], Mapping[str, str]]) -> Mapping[str, Any]:
        """Return options that must stay out of command lines and files. The argument reads those of a Compose file."""
        return {}

    def prepare_cluster(self, replicas: Sequence[str], connect: Callable[[], Client], seconds: float) -> None:
        """Prepare a cluster that has just started for the workload. Raises `ClusterError`."""
        if self.setup_requests:
            set_up(self.setup_requests, self.methods or (), replicas, connect, seconds)

    def server_versions(self, replicas: Iterable[str], connect: Callable[[], Client]) -> dict[str, str]:
        """Return what a server says about its own version, by the name of each answer. Empty if it cannot be asked."""
        return {}

    def clean_up_cluster(self, replicas: Iterable[str], connect: Callable[[], Client]) -> None:  # noqa: B027
        """Remove what `prepare_cluster` has created, through the replicas that still run."""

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

    def problem_of_call(self, function: str, arguments: int) -> str | None:
        """Return why the client's method cannot be called with this many arguments, or None."""
        return None

    @abstractmethod
    def start_arguments(self, options: OptionsByName) -> tuple[str, Mapping[str, Any]]:
        """Return the class that performs the operations, as `file.py:Class`, and its options for those of the system."""

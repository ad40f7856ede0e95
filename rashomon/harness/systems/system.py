"""The interface of a system under test: how to start a replica, whether it is ready, and whether it is the leader.

A cluster (`rashomon.harness.clusters.cluster`) starts and kills replicas, and puts proxies between replicas and
clients. Any program can be a replica. A `System` tells the cluster how to run it::

    class Dictionary(System):
        def command(self, place):
            return [sys.executable, "dictionary.py", str(place.port)]

        def client(self):
            return DictionaryClient()          # see `rashomon.harness.systems.client`

Only these two methods are required. A campaign names the system as `package.module:Dictionary`, in place of a protocol
name.
"""

from __future__ import annotations

import http.client
from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

from pydantic import BaseModel, ConfigDict

from rashomon.faults.cluster import ClockReading
from rashomon.faults.services import NO_SERVICES, ServiceMap
from rashomon.faults.traits import FaultTraits
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.assertion import Assertion
from rashomon.harness.systems.client import Client
from rashomon.harness.systems.client_interface import ClientInterface
from rashomon.harness.systems.http.description import HttpDescription
from rashomon.harness.systems.interception import Interception
from rashomon.harness.systems.maintenance_task import MaintenanceTask
from rashomon.harness.systems.place import PING_SECONDS, Connect, RunClients
from rashomon.harness.systems.place import Place as Place
from rashomon.harness.systems.place import Programs as Programs
from rashomon.harness.systems.software import Software
from rashomon.harness.systems.traits import CaseDefaults, ReplicaTraits, SystemTraits
from rashomon.node.machine import Machine

EVENTUAL = "eventual"
CAUSAL_MODELS = ("sequential", "causal")
"""The values of `consistency` that are checked as causal. Only very short histories can be checked for the first."""
WEAK_MODELS = (*CAUSAL_MODELS, EVENTUAL)
"""The values of `consistency` that allow stale reads."""
HARNESS = "harness"
"""The name of the harness as a network endpoint. Faults never affect its connections. The workload's clients are called
`client`.
"""


class SystemOptions(BaseModel):
    """The base class for the options of a `System`. It is a pydantic model, and every field should have a default and a
    description.
    """

    model_config = ConfigDict(extra="forbid", frozen=True)


class System(ABC):
    """Describes how to run the replicas of a system under test, and how to connect to them.

    Subclass `System` and implement `command` and `client`. All other methods and attributes have defaults. A campaign
    refers to the class as `module:Class` under `systems`. Rashomon creates one instance per run, and stores the
    campaign's options in `self.options`.

    ```python
    class Dictionary(System):
        def command(self, place):
            return [sys.executable, "dictionary.py", str(place.port)]

        def client(self):
            return DictionaryClient()
    ```

    Replicas must reach each other through the addresses in `place.peers`, and store their data in `place.folder`.

    This class gets no further members. A new fact becomes a field in `traits.py`. A new ability gets a separate
    `typing.Protocol`, as in `abilities.py`, which only the systems with that ability implement.
    """

    Options: type[BaseModel] = SystemOptions
    """The pydantic model of the options that a campaign can set, usually a subclass of `SystemOptions`."""
    roles: tuple[str, ...] = ()
    """The roles that replicas may report in their status. Empty if the roles are unknown."""
    consistency: str = "linearizable"
    """What the system promises for single operations: `linearizable` or one of `WEAK_MODELS`. It selects the checkers."""
    leader_role: str | None = None
    """The `role` that the leader reports in its status, or None if the system has no leader."""
    changes_members: bool = False
    """Whether the system supports membership changes, in which replicas join and leave a running cluster."""
    clusters: tuple[str, ...] = ("local",)
    """The kinds of cluster that can run this system: `local`, `docker` or `simulated`."""
    recognizes_repetitions: bool = False
    """Whether the system deduplicates operations that are retried with the same `RequestId`. If it does not, clients
    never retry an operation with an unknown outcome.
    """
    replicas: int | None = None
    """The number of replicas, if the system supports only one cluster size. None if the campaign chooses the size."""
    record_name: str = "record"
    """The application's word for a record, such as `order`."""
    cluster_scripts: Mapping[str, str] = {}
    """The shell scripts `setup`, `ready` and `recover` by name, as in a system description. They need `traits.runs_scripts`."""
    http: HttpDescription | None = None
    """The `http` section of the system's description, if it has one."""
    assertions: Mapping[str, Assertion] = {}
    """The commands by name that must print a certain output after the recovery. They need `traits.runs_scripts`."""
    maintenance: Mapping[str, MaintenanceTask] = {}
    """The `maintenance` section of the system's description, if it has one."""
    search_options: Mapping[str, Any] = {}
    """Other defaults of the options for a search on real replicas, such as a low threshold for snapshots."""
    expects_clock_faults: bool = False
    """Whether clock faults may be injected. The harness sets this before the replicas start."""
    expects_disk_faults: bool = False
    """Whether writes and syncs may have to fail or be delayed. The harness sets this before the replicas start."""
    is_traced: bool = False
    """Whether the call server keeps an undo log of the replicas' files; see `enable_sync_tracing`."""
    interceptions: Mapping[str, Interception] = {}
    """For a Compose project, what to intercept in each container. The harness sets this before the containers start."""

    ready_seconds: float | None = None
    """The startup timeout in seconds. With None, the timeout depends on the number of replicas."""
    assemble_command: Sequence[str] = ()
    """A command that forms a cluster from the started replicas. It runs in the environment of the first replica, and is
    retried until it succeeds.
    """

    parts: Mapping[str, str] = {}
    """Maps each replica to the purpose that the campaign assigns to it, such as `server` or `spare`. Set before a run
    begins. If the mapping is empty, all replicas are servers.
    """
    last_error: str = ""
    """The error from the last readiness check that failed, for use in error messages. Empty if the error is unknown."""

    def __init__(self, options: BaseModel | None = None) -> None:
        self.options = options or self.Options()

    @property
    def traits(self) -> SystemTraits:
        return SystemTraits()

    @property
    def case_defaults(self) -> CaseDefaults:
        return CaseDefaults()

    @property
    def replica_traits(self) -> ReplicaTraits:
        return ReplicaTraits()

    @property
    def title_for_people(self) -> str:
        """The name of the system in messages, such as `raft` or the file name of its description."""
        return type(self).__name__

    @property
    def client_interface(self) -> ClientInterface | None:
        """Describes which operations the client implements, so that workloads can leave out the other operations. It is
        None if the client always implements all operations.
        """
        return None

    def enable_action_log(self) -> None:  # noqa: B027
        """Make the replicas record their actions for the invariant checker, if they can. Called before they start."""

    def enable_sync_tracing(self) -> bool:
        """Prepare for a simulated power loss, before the replicas start.

        Returns True if the call server will keep an undo log of the replicas' files, which slows the replicas down.
        """
        return False

    def detached_cluster(self, kind: str | None, replicas: int | None) -> tuple[str, int]:
        """Return the kind and size of the cluster that `rashomon up` starts, given the options that the user passed."""
        return kind or "docker", replicas or 5

    def unsupported_reason(self, machine: type[Machine], functions: Iterable[str] = ()) -> str | None:
        """Return None if the system supports these functions of the state machine, or otherwise a sentence that
        explains why not.
        """
        return None

    def problem_of_workload(self, workload: str) -> str | None:
        """Return why the system cannot run the workload with this name, regardless of its client, or None."""
        return None

    def with_defaults(self, case: RunSpec) -> RunSpec:
        """Return a case of a campaign with the defaults that are specific to this system."""
        return case

    def problem_of_case(self, case: RunSpec) -> str | None:
        """Return why the system cannot run with the options and replicas of a case, or None."""
        return None

    def ignored_options(self, case: RunSpec) -> dict[str, str]:
        """Return the system's options that have no effect in a case, with reasons as in `Fault.ignored_options`."""
        return {}

    def problem_of_fault(self, case: RunSpec, name: str, traits: FaultTraits, options: Mapping[str, Any]) -> str | None:
        """Return why a fault cannot affect the system in this case and what to use instead, or None."""
        return None

    def required_software(self) -> Sequence[Software]:
        """Return the programs and Python packages that the system is known to need with its options."""
        return ()

    def services(self, replicas: int) -> ServiceMap:
        """Return the services that faults can target in a cluster with this many replicas. Only a Compose project has any."""
        return NO_SERVICES

    def serves_clients(self, replica: str) -> bool:
        """Return whether the replica accepts operations and status requests."""
        return True

    @property
    def supports_single_replica(self) -> bool:
        """Whether the system can run with only one replica."""
        return self.replicas in (None, 1) and not self.case_defaults.default_parts

    def isolation_level(self, options: Mapping[str, Any]) -> str:
        """Return the standard name of the isolation level that the system provides with these options, or an empty
        string if unknown.
        """
        return ""

    def stale_seconds(self, options: Mapping[str, Any]) -> float:
        """Return how long, with these options, a replica may by design serve a stale value while there are no faults.

        That is the time to live of a cache, or `math.inf` if the replicas do not promise to converge.
        """
        return 0.0

    def isolation_level_reason(self, options: Mapping[str, Any]) -> str:
        """Return the reason why the system is checked against `isolation_level`, as a clause that can follow "because"."""
        return "the system promises it"

    @abstractmethod
    def command(self, place: Place) -> Sequence[str]:
        """Return the command line that runs one replica. The program must stay in the foreground until it is killed."""

    @abstractmethod
    def client(self) -> Client:
        """Return a new `Client` that has not been opened yet."""

    def environment(self, place: Place) -> Mapping[str, str]:
        """Return environment variables to set for the replica's command, in addition to the harness's own environment."""
        return {}

    def programs_at(self, place: Place) -> Programs:
        """Return the programs that make up the replica at `place`. The default is `command`, run in the current directory."""
        return Programs({place.replica: self.command(place)}, self.environment(place), Path.cwd())

    def client_over(self, connect: Connect) -> Client:
        """Return a new client that opens its connections with `connect`. The default ignores `connect` and calls `client`."""
        return self.client()

    def start_clients(self, run: RunClients, replicas: Sequence[str]) -> None:  # noqa: B027
        """Start any helper processes that the clients need. This method is called before the replicas are up."""

    def ping(self, address: str, timeout_seconds: float) -> None:
        """Send a request without side effects to the replica at `address` (`host:port`), and wait for the response.

        Raises `OSError` or `http.client.HTTPException` if there is no response. The default request is `GET /`.
        """
        http_ping(address, "/", timeout_seconds)

    def is_ready(self, place: Place) -> bool:
        """Return whether the replica can serve clients. The check connects to the replica directly, so network faults
        do not affect it.
        """
        try:
            self.ping(f"{place.host}:{place.port}", PING_SECONDS)
        except (OSError, http.client.HTTPException):
            return False
        return True

    def status(self, place: Place) -> dict[str, Any] | None:
        """Return the replica's status, or None if the replica does not respond. If the system has roles, the status
        includes the key `role`.
        """
        return {} if self.is_ready(place) else None

    def begin_run(self, places: Sequence[Place], run: str, seed: int, timeout_seconds: float) -> None:  # noqa: B027
        """Form a cluster from the replicas, which are running and have no data. Raises `ClusterError` on failure.

        The default does nothing, which suits replicas that find each other through their command line or environment.
        """

    def clock(self, place: Place) -> ClockReading | None:
        """Read the replica's clock, or return None if that is not possible."""
        return None

    @property
    def has_own_client(self) -> bool:
        """Whether the user wrote the client. Such a client may have bugs, so Rashomon checks it too."""
        return True

    def shared_by_clients(self) -> Sequence[str]:
        """Return the names of variables that all client instances share and in which they store data from operations,
        such as written values. Called after the clients have finished.

        State that clients share can hide lost writes, because a client may return a value from that state and not from
        the system.
        """
        return ()

    # Hints for a replica that fails to start. Each hint is appended to an error message, and may be empty.

    def hint_for_death(self, place: Place, exit_code: int | None, reason: str) -> str:
        """Return advice to append to the error message for a replica that has exited, or an empty string."""
        return ""

    def hint_for_silence(self, replica: str, ports: Sequence[int]) -> str:
        """Return advice to append to the error message for a replica that does not respond, or an empty string.

        `ports` lists the ports on which the replica is listening.
        """
        return ""

    def facts_for_commands(self, places: Sequence[Place]) -> dict[str, Any]:
        """Return information about this system as JSON values. `rashomon up` saves it when it leaves a cluster running,
        so that later commands such as `rashomon exec` can use it.
        """
        return {}


# The default health check of a replica.


def http_ping(address: str, path: str, timeout_seconds: float) -> None:
    """Send `GET path` over a new connection, and accept any status. Raises `OSError` or `HTTPException` if there is no
    response.
    """
    # Uses the standard library's client, because its errors distinguish a refused connection from a broken connection.
    with closing(http.client.HTTPConnection(address, timeout=timeout_seconds)) as connection:
        connection.request("GET", path, headers={"Connection": "close"})
        connection.getresponse().read()

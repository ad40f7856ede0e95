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

import copy
import http.client
from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any, ClassVar, Literal, Self

from pydantic import BaseModel, ConfigDict

from rashomon.faults.cluster import ClockReading, ClusterError, Ping, WipeResult
from rashomon.faults.services import NO_SERVICES, ServiceMap
from rashomon.faults.traits import FaultTraits
from rashomon.harness.spec.run import MAX_REPLICAS, RunSpec
from rashomon.harness.systems.assertion import Assertion
from rashomon.harness.systems.client import Client
from rashomon.harness.systems.client_interface import ClientInterface
from rashomon.harness.systems.http.description import HttpDescription
from rashomon.harness.systems.interception import Interception
from rashomon.harness.systems.maintenance_task import MaintenanceTask
from rashomon.harness.systems.place import PING_SECONDS, ClockOffset, Connect, RunClients
from rashomon.harness.systems.place import Place as Place
from rashomon.harness.systems.place import Programs as Programs
from rashomon.harness.systems.software import Software
from rashomon.node.machine import Machine
from rashomon.node.protocol import SERVER, SPARE, Outcome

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

    This class gets no further members. A new ability gets a separate `typing.Protocol`, which only the systems with that
    ability implement.
    """

    Options: type[BaseModel] = SystemOptions
    """The pydantic model of the options that a campaign can set, usually a subclass of `SystemOptions`."""
    roles: tuple[str, ...] = ()
    """The roles that replicas may report in their status. Empty if the roles are unknown."""
    consistency: str = "linearizable"
    """What the system promises for single operations: `linearizable` or one of `WEAK_MODELS`. It selects the checkers."""
    workload_defaults: Mapping[str, Any] = {}
    """Other defaults for the options of workloads. Each applies to the workloads that have such an option."""
    can_delete: bool = False
    """Whether the system is known to support `delete`, so that a search may send it without being asked to."""
    may_promise_less: bool = False
    """Whether the user has a description of the system that does not state its `consistency`."""
    leader_role: str | None = None
    """The `role` that the leader reports in its status, or None if the system has no leader."""
    can_restore_members: bool = False
    """Whether only faults change the members, so that any difference from the initial members may be undone."""
    changes_members: bool = False
    """Whether the system supports membership changes, in which replicas join and leave a running cluster."""
    known_parts: tuple[str, ...] | None = (SERVER, SPARE)
    """The purposes, such as `server` and `spare`, that a campaign may assign to individual replicas with its `replicas`
    key. None allows any name.
    """
    clusters: ClassVar[tuple[str, ...]] = ("local",)
    """The kinds of cluster that can run this system: `local`, `docker` or `simulated`."""
    recognizes_repetitions: bool = False
    """Whether the system deduplicates operations that are retried with the same `RequestId`. If it does not, clients
    never retry an operation with an unknown outcome.
    """
    uses_request_ids: bool = False
    """Whether the client of an external system passes request IDs on to the system."""
    functions_without_request_id: frozenset[str] = frozenset()
    """The functions whose requests are known to carry no request ID."""
    takes_odd_values: ClassVar[bool] = False
    """Whether clients may write any JSON value that the state machine accepts. If not, the built-in workloads use only
    small integers and short names, unless the campaign sets the workload option `odd_values`.
    """
    replicas: ClassVar[int | None] = None
    """The number of replicas, if the system supports only one cluster size. None if the campaign chooses the size."""
    default_parts: ClassVar[Mapping[str, int]] = {}
    """The default number of replicas of each kind, if the system needs replicas of different kinds."""
    max_replicas: ClassVar[int] = MAX_REPLICAS
    """The largest number of replicas that a campaign may choose."""
    accepts_replica_names: ClassVar[bool] = False
    """Whether a campaign may name the replicas with the key `names`."""
    default_workload: ClassVar[str] = "register"
    """The workload of a campaign that names none."""
    explored_faults: ClassVar[tuple[str, ...] | None] = None
    """The faults that `rashomon explore` tries if the campaign names none. None selects the default faults."""
    survived_faults: ClassVar[Sequence[tuple[str, Mapping[str, Any]]]] = ()
    """Further faults that the system should survive, with their options. A search on real replicas tries them too."""
    record_name: ClassVar[str] = "record"
    """The application's word for a record, such as `order`."""
    runs_scripts: ClassVar[bool] = False
    """Whether the replicas have a directory and a network namespace in which the user's shell scripts can run."""
    cluster_scripts: ClassVar[Mapping[str, str]] = {}
    """The shell scripts `setup`, `ready` and `recover` by name, as in a system description. They need `runs_scripts`."""
    http: ClassVar[HttpDescription | None] = None
    """The `http` section of the system's description, if it has one."""
    assertions: ClassVar[Mapping[str, Assertion]] = {}
    """The commands by name that must print a certain output after the recovery. They need `runs_scripts`."""
    maintenance: ClassVar[Mapping[str, MaintenanceTask]] = {}
    """The `maintenance` section of the system's description, if it has one."""
    search_options: ClassVar[Mapping[str, Any]] = {}
    """Other defaults of the options for a search on real replicas, such as a low threshold for snapshots."""
    has_clocks: ClassVar[bool] = False
    """Whether the system implements `set_clock` and `clock`, which clock skew faults need."""
    has_program_clocks: ClassVar[bool] = False
    """Whether the cluster can instead shift the clocks of the replicas' programs, which must run in network namespaces."""
    expects_clock_faults: bool = False
    """Whether clock faults may be injected. The harness sets this before the replicas start."""
    expects_disk_faults: bool = False
    """Whether writes and syncs may have to fail or be delayed. The harness sets this before the replicas start."""
    is_traced: bool = False
    """Whether the call server keeps an undo log of the replicas' files; see `enable_sync_tracing`."""
    interceptions: Mapping[str, Interception] = {}
    """For a Compose project, what to intercept in each container. The harness sets this before the containers start."""
    harness_files: ClassVar[tuple[str, ...]] = ()
    """The entries of a replica's directory that hold evidence or settings of the harness. Disk faults spare them."""
    records_syncs: ClassVar[bool] = False
    """Whether Rashomon can find out which writes a local replica has synced, which `kill` with `power: true` requires.

    Each replica must either call `rashomon.node.synced.record_syncs` for its data directory at startup, or run
    under the call server.
    """
    is_attached: ClassVar[bool] = False
    """Whether the replicas are already running and are not managed by Rashomon. Faults can then affect only the links
    between clients and replicas.
    """
    harmless_exit_codes: ClassVar[Mapping[int, str]] = {}
    """Maps exit codes that do not indicate a crash to their meaning, such as `{6: "its disk failed"}`. Any other
    non-zero exit code counts as a crash, which is a violation, unless an external signal or a shortage of resources may
    have caused the exit.
    """
    begin_run_erases: ClassVar[bool] = False
    """Whether `begin_run` discards the state of an earlier run. If not, the cluster first restarts the replicas with
    empty directories.
    """
    accepts_seeded_bugs: ClassVar[bool] = True
    """Whether a campaign may list `bugs` for the system. Each bug still decides which protocols it applies to."""
    needs_state_machine: ClassVar[bool] = False
    """Whether the system can only run workloads that name a state machine."""
    redirects_to_leader: ClassVar[bool] = True
    """Whether clients can find the leader without help from the harness. If not, each client stays with one replica by
    default, and in `leader` mode the harness tells the clients which replica is the leader.
    """
    sends_data_in_responses: ClassVar[bool] = True
    """Whether a replica may send data over a connection that another replica has opened. If not, every message between
    replicas is a request, and faults leave the empty responses alone.
    """
    roles_come_from_client: ClassVar[bool] = False
    """Whether the role in a replica's status comes from the `role` method of the system's client. That method may be
    wrong, so the harness checks the reported roles for plausibility.
    """
    is_embedded: ClassVar[bool] = False
    """Whether the system is a database that runs in the process of its client, so that replicas receive no requests."""
    needs_client_check: ClassVar[bool] = True
    """Whether a client with a `client_interface` must pass `rashomon check-client` before its first campaign."""
    has_local_files: ClassVar[bool] = True
    """Whether the files of started replicas are in directories whose changes the harness can watch."""
    can_be_watched: ClassVar[bool] = True
    """Whether the replicas' log lines can trigger faults, and also their file changes unless they are containers."""
    needs_docker: ClassVar[bool] = False
    """Whether the replicas are containers even in a local cluster, like the services of a compose file."""
    network_namespaces: ClassVar[Literal["unused", "optional", "required"]] = "unused"
    """Whether each replica of a local cluster gets its own network namespace. With `optional`, proxies are the fallback."""
    membership_requirements: ClassVar[str] = ""
    """Describes, for error messages, what the user must provide to enable membership changes. Empty if they cannot be
    enabled.
    """

    most_stored_bytes: ClassVar[int | None] = None
    """An upper bound on the disk space that one replica uses, or None if unknown. With a small bound, the cluster may
    keep the data directories in memory.
    """
    quoted_lines: ClassVar[int] = 1
    """The number of lines from the end of a replica's log that are quoted when the replica exits unexpectedly."""
    needs_others: ClassVar[bool] = False
    """Whether a replica may be unable to respond until other replicas are up. If so, a restart waits only briefly for
    the replica to become ready.
    """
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
    listed_replicas: ClassVar[int | None] = None
    """The default number of replicas, if the system has a setting that lists a value for each."""
    last_error: str = ""
    """The error from the last readiness check that failed, for use in error messages. Empty if the error is unknown."""

    def __init__(self, options: BaseModel | None = None) -> None:
        self.options = options or self.Options()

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

    @property
    def problem_of_faults(self) -> str | None:
        """Why no fault at all can affect the system, or None."""
        return None

    def required_software(self) -> Sequence[Software]:
        """Return the programs and Python packages that the system is known to need with its options."""
        return ()

    def problem_of_upgrade(self, changes: Mapping[str, Any]) -> str | None:
        """Return why single replicas cannot be restarted with these changes to the options, or None."""
        return (
            f"the replicas of {self.title_for_people} can't run with different options, which needs a system description "
            "with `run` or `compose`: use `kill` to restart replicas unchanged"
        )

    def missing_for_upgrade(self, changes: Mapping[str, Any]) -> str | None:
        """Return a message that names the software which these changed options need and this machine lacks, or None."""
        return None

    def with_options(self, changes: Mapping[str, Any]) -> Self:
        """Return a shallow copy of the system with changed options, from which an upgraded replica is started."""
        changed = copy.copy(self)
        changed.options = self.Options.model_validate({**self.options.model_dump(), **changes})
        return changed

    def services(self, replicas: int) -> ServiceMap:
        """Return the services that faults can target in a cluster with this many replicas. Only a Compose project has any."""
        return NO_SERVICES

    def serves_clients(self, replica: str) -> bool:
        """Return whether the replica accepts operations and status requests."""
        return True

    @property
    def supports_single_replica(self) -> bool:
        """Whether the system can run with only one replica."""
        return self.replicas in (None, 1) and not self.default_parts

    def check_access(self) -> None:  # noqa: B027
        """Raise `BadInput` or `RunFailed` if an already running system is unreachable, or rejects the login."""

    def check_recording(self) -> None:  # noqa: B027
        """Raise `BadInput` if a recording of the system is unusable. The workload `flows` also reads those of a description."""

    def acquire_resources(self) -> None:  # noqa: B027
        """Create what a cluster needs inside an already running system, such as a table. Called before clients start."""

    def describe_lost_resources(self) -> str | None:
        """Return why a run can have no findings, if its resources were not made to survive what has happened."""
        return None

    def release_resources(self) -> None:  # noqa: B027
        """Undo `acquire_resources`, even if it failed or was never called. Called after all clients have ended."""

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

    def ping_peer(self, place: Place, peer: str, timeout_seconds: float) -> Ping | None:
        """Make the replica at `place` ping another replica, to measure the link between them.

        Return None if the system cannot do that. The cluster then sends its own ping through the link's proxy.
        """
        return None

    def start_message_log(self, place: Place) -> ClockOffset:
        """Make a replica record the messages that it sends and receives. Raises `ClusterError` if it cannot."""
        raise ClusterError("it does not pass through Rashomon's network")

    def read_message_log(self, place: Place) -> bytes:
        """Return a replica's `rashomon.node.message_log`. Raises `ClusterError`."""
        raise NotImplementedError

    def erase(self, place: Place) -> WipeResult | None:
        """Make a running replica erase its stored data.

        Return None if the system cannot do that. The cluster then empties the replica's directory.
        """
        return None

    def set_clock(self, place: Place, offset_seconds: float, rate: float) -> None:
        """Set the offset (in seconds) and the rate of the replica's clock, to simulate clock skew. Requires `has_clocks`."""
        raise ClusterError(f"cannot set the clock of {place.replica}: {type(self).__name__} does not support that")

    def clock(self, place: Place) -> ClockReading | None:
        """Read the replica's clock, or return None if that is not possible."""
        return None

    def change_members(
        self, place: Place, f: Literal["join", "leave"], other: Place, timeout_seconds: float
    ) -> Outcome:
        """Send one request to the replica at `place` to add (`join`) or remove (`leave`) the replica `other`.

        Requires `changes_members`. See `rashomon.node.protocol.Protocol.on_change` for the meaning of the outcome.
        """
        raise ClusterError(f"{self.title_for_people} does not support membership changes")

    def starts_anew(self, replica: str, members: Sequence[str]) -> bool:
        """Notify the system that `replica` has joined or left. `members` is the new member list, or is empty if the
        replica has left.

        Returns whether the cluster must empty the replica's directory and restart the replica for the change to take
        effect.
        """
        return False

    def found_again(self) -> None:  # noqa: B027
        """Notify the system that all replicas are being restarted with empty directories to form a new cluster."""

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

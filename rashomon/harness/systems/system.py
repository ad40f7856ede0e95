"""THE CONTRACT of a system: how one replica is started, whether it is ready, and whether it leads.

A cluster (`rashomon.harness.clusters.cluster`) starts and kills replicas, and puts proxies between replicas and clients. It
can run any program as a replica. The system tells it how::

    class Dictionary(System):
        def command(self, place):
            return [sys.executable, "dictionary.py", str(place.port)]

        def client(self):
            return DictionaryClient()          # `rashomon.harness.systems.client`

These two methods are enough. Campaigns name the system as `package.module:Dictionary`, where they otherwise name a protocol.
The other methods have defaults.
"""

from __future__ import annotations

import http.client
import socket
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, ClassVar, Literal, Protocol

from pydantic import BaseModel, ConfigDict

from rashomon.faults.cluster import ClockReading, ClusterError, Ping, WipeResult
from rashomon.harness.systems.client import Client, Connect
from rashomon.node.machine import Machine
from rashomon.node.protocol import SERVER, SPARE, Outcome

HARNESS = "harness"
"""The harness itself, whose connections no fault hits. Clients are `client`, as in links."""
PING_SECONDS = 1.0
"""A replica that doesn't answer the harness within this time counts as not answering."""


@dataclass(frozen=True)
class Place:
    """Where a cluster runs one replica, and where that replica finds the others."""

    replica: str
    """Its name: `n1`, `n2`, ..."""
    host: str
    port: int
    """The replica listens at `host:port`. Clients and other replicas connect through proxies, the harness directly."""
    control_port: int
    """A second port, without a proxy, that a replica may use for the harness alone."""
    folder: Path = Path()
    """For the replica's data: empty when a run begins, and kept when the replica is killed."""
    peers: Mapping[str, str] = field(default_factory=dict)
    """Each other replica, and the `host:port` at which this one reaches it: the proxy of the link between them."""
    token: str = ""
    """A secret that the harness sends with its requests to `control_port`, so that the replica accepts no others."""
    ends_with_stdin: bool = False
    """Whether the replica should exit when its standard input is closed, which happens when the harness dies."""
    connect: Connect = socket.create_connection
    """How the harness connects to the replica directly, not over a link that faults can hit."""
    start: int = 1
    """How often the replica has been started since its cluster was founded, this time included."""

    @property
    def temporary(self) -> Path:
        """A folder for the replica's own `/tmp`, if its programs have one."""
        return self.folder.with_name(f"{self.replica}.tmp")


@dataclass(frozen=True)
class Programs:
    """What has to run as one replica."""

    commands: Mapping[str, Sequence[str]]
    """By name. The replica is down as soon as one of them has ended."""
    environment: Mapping[str, str]
    folder: Path
    """Where they run."""
    user: str = ""
    """The user that they run as; empty for the present one."""
    prepare: str = ""
    """A shell script for the folder while it is empty."""
    temporary: Path | None = None
    """The folder that they see as `/tmp`, if they have one of their own."""
    record: Path | None = None
    """The folder in which their writes and syncs are noted, if they are: see `rashomon.harness.clusters.power`."""


class ProgramEnded(ClusterError):
    """A program ended when it should have started. The message is the last line of its log, which may be empty."""

    def __init__(self, reason: str, exit_code: int) -> None:
        super().__init__(reason)
        self.exit_code = exit_code


RunClients = Callable[[str, Sequence[str], Mapping[str, str]], Path]
"""Runs a program where `client` or `harness` is: see
`rashomon.harness.clusters.networks.network.ClusterNetwork.run_clients`."""


class SystemOptions(BaseModel):
    """The base class of a system's options. Every field has a default and a description."""

    model_config = ConfigDict(extra="forbid", frozen=True)


class ClientInterface(Protocol):
    """What is known about the client of a system before it runs. Campaigns are checked against it."""

    @property
    def client_name(self) -> str:
        """What messages call the client."""

    @property
    def methods(self) -> frozenset[str] | None:
        """The names of the client's methods, or None if they are unknown."""

    @property
    def problem_of_environment(self) -> str | None:
        """Why the client cannot work with the current environment variables, or None."""

    def problem_of_call(self, function: str, arguments: int) -> str | None:
        """Return why the client's method cannot be called with this many arguments, or None."""


class System(ABC):
    """The program that all replicas run. Made for one run, with the options of the campaign."""

    Options: type[BaseModel] = SystemOptions
    roles: tuple[str, ...] = ()
    """The roles that its replicas may report, if they are known."""
    leader_role: str | None = None
    """The `role` in the status of the replica that leads; None if the system has no leader."""
    changes_members: bool = False
    """Whether replicas can join and leave while it runs."""
    known_parts: tuple[str, ...] | None = (SERVER, SPARE)
    """The parts that a campaign may give its replicas; None: any."""
    clusters: ClassVar[tuple[str, ...]] = ("local",)
    """The kinds of clusters that can run it."""
    recognizes_repetitions: bool = False
    """Whether a replica executes an operation only once if it is sent again with the same `RequestId`. If not, clients never
    send an operation again whose outcome is unknown."""
    takes_odd_values: ClassVar[bool] = False
    """Whether clients may write any JSON value that the state machine takes. If not, the shipped workloads write small whole
    numbers and short names, unless the campaign sets their option `odd_values`."""
    replicas: ClassVar[int | None] = None
    """The number of its replicas, if it can't have any other."""
    has_clocks: ClassVar[bool] = False
    """Whether `set_clock` and `clock` work."""
    records_syncs: ClassVar[bool] = False
    """Whether each replica on this machine calls `rashomon.node.synced.record_syncs` for its folder when it starts, or can be
    traced. The fault `kill` with `power: true` needs that."""
    is_attached: ClassVar[bool] = False
    """Whether its replicas run already, started by somebody else. Then only their links with clients can be impaired."""
    harmless_exit_codes: ClassVar[Mapping[int, str]] = {}
    """Exit codes that are no crash, with the reason: `{6: "its disk failed"}`. A replica that ends with any other code but 0
    has crashed, which is a violation."""
    begin_run_erases: ClassVar[bool] = False
    """Whether `begin_run` makes replicas forget an earlier run. If not, the cluster restarts them with empty folders first."""
    accepts_seeded_bugs: ClassVar[bool] = True
    """Whether a campaign may list `bugs` for the system. Each bug still decides which protocols it applies to."""
    needs_state_machine: ClassVar[bool] = False
    """Whether the system can only run workloads that name a state machine."""
    redirects_to_leader: ClassVar[bool] = True
    """Whether clients find the leader without help. If not, they stay with one replica by default, and in `leader` mode the
    harness tells them who leads."""
    roles_come_from_client: ClassVar[bool] = False
    """Whether the role in a replica's status is the client's interpretation, which the harness checks for plausibility."""
    can_be_watched: ClassVar[bool] = True
    """Whether the logs and files of its replicas are on this machine, where they can trigger faults."""
    network_namespaces: ClassVar[Literal["unused", "optional", "required"]] = "unused"
    """Whether each replica of a local cluster gets its own network namespace. With `optional`, proxies are the fallback."""
    membership_requirements: ClassVar[str] = ""
    """What the user has to provide for `changes_members`, for error messages. Empty if the user cannot enable it."""

    most_stored_bytes: ClassVar[int | None] = None
    """By one replica, if that is known to be little: then a cluster may keep its folder in memory."""
    quoted_lines: ClassVar[int] = 1
    """How many lines of a replica's log say why it died."""
    needs_others: ClassVar[bool] = False
    """Whether a replica may answer only when others do. Then a restart waits for it a moment only."""
    ready_seconds: float | None = None
    """How long the system may take to start; by default that depends on the number of replicas."""
    assemble_command: Sequence[str] = ()
    """A command that makes one cluster of the replicas. It is repeated beside the first one until it succeeds."""

    parts: Mapping[str, str] = {}
    """The part of each replica, such as `spare`. To be set before a run begins; without any, all are servers."""
    last_error: str = ""
    """Why a replica was not ready when it was asked last, if the system can tell."""

    def __init__(self, options: BaseModel | None = None) -> None:
        self.options = options or self.Options()

    @property
    def title_for_people(self) -> str:
        """What sentences call the system: `raft`, or the name of the file that describes it."""
        return type(self).__name__

    @property
    def client_interface(self) -> ClientInterface | None:
        """The description of a client that may implement only some operations. Workloads leave out the missing ones."""
        return None

    def enable_action_log(self) -> None:  # noqa: B027
        """Make the replicas record their actions for the invariant checker, if they can. Called before they start."""

    def enable_sync_tracing(self) -> bool:
        """Prepare for a simulated power loss, before the replicas start.

        Returns whether their system calls are traced for that purpose, which makes restarts slower.
        """
        return False

    def detached_cluster(self, kind: str | None, replicas: int | None) -> tuple[str, int]:
        """Return the kind and size of the cluster that `rashomon up` starts, given the options that the user passed."""
        return kind or "docker", replicas or 5

    def unsupported_reason(self, machine: type[Machine], functions: Iterable[str] = ()) -> str | None:
        """Return None if the system supports these functions of the state machine, else one sentence: why not."""
        return None

    def isolation_level(self, options: Mapping[str, Any]) -> str:
        """Return what the literature calls the isolation level of the system with these options; empty if that isn't known."""
        return ""

    def isolation_level_reason(self, options: Mapping[str, Any]) -> str:
        """Return why `isolation_level` is demanded of the system, as a clause that follows "because"."""
        return "the system promises it"

    @abstractmethod
    def command(self, place: Place) -> Sequence[str]:
        """Return the command that runs a replica, in the foreground, until it is killed."""

    @abstractmethod
    def client(self) -> Client:
        """Return a new client, not yet open."""

    def environment(self, place: Place) -> Mapping[str, str]:
        """Return environment variables for the command, in addition to those of the harness."""
        return {}

    def programs_at(self, place: Place) -> Programs:
        """Return all that has to run there: by default the command, in the present folder."""
        return Programs({place.replica: self.command(place)}, self.environment(place), Path.cwd())

    def client_over(self, connect: Connect) -> Client:
        """Return a new client whose connections are made by `connect`, if it lets others make them."""
        return self.client()

    def start_clients(self, run: RunClients, replicas: Sequence[str]) -> None:  # noqa: B027
        """Start what clients need besides the replicas, which aren't up yet."""

    def ping(self, address: str, timeout_seconds: float) -> None:
        """Send the replica at `address` (`host:port`) a request that changes nothing, and wait for its answer.

        Raises `OSError` or `http.client.HTTPException` if no answer comes. By default the request is `GET /`.
        """
        http_ping(address, "/", timeout_seconds)

    def is_ready(self, place: Place) -> bool:
        """Ask the replica directly whether it can serve clients."""
        try:
            self.ping(f"{place.host}:{place.port}", PING_SECONDS)
        except (OSError, http.client.HTTPException):
            return False
        return True

    def status(self, place: Place) -> dict[str, Any] | None:
        """Ask the replica directly for its status, with its `role` if the system has roles. None if it doesn't answer."""
        return {} if self.is_ready(place) else None

    def begin_run(self, places: Sequence[Place], run: str, seed: int, timeout_seconds: float) -> None:  # noqa: B027
        """Make one cluster of the replicas, which are up and empty. Raises `ClusterError` if that fails.

        By default nothing is done: replicas find each other by their command and environment.
        """

    def ping_peer(self, place: Place, peer: str, timeout_seconds: float) -> Ping | None:
        """Let the replica itself ping another replica. None if it can't: the cluster pings over the same proxy instead."""
        return None

    def erase(self, place: Place) -> WipeResult | None:
        """Let a replica that is up erase what it has stored. None if it can't: the cluster then empties its folder."""
        return None

    def set_clock(self, place: Place, offset_seconds: float, rate: float) -> None:
        raise ClusterError(f"the clock of {place.replica} can't be set: {type(self).__name__} has no way to do it")

    def clock(self, place: Place) -> ClockReading | None:
        """Read the replica's clock; None if that can't be done."""
        return None

    def change_members(
        self, place: Place, f: Literal["join", "leave"], other: Place, timeout_seconds: float
    ) -> Outcome:
        """Ask the replica at `place` once that another one becomes a member, or is none any more.

        See `rashomon.node.protocol.Protocol.on_change`. Needs `changes_members`.
        """
        raise ClusterError(f"the members of {self.title_for_people} can't change")

    def starts_anew(self, replica: str, members: Sequence[str]) -> bool:
        """The replica has joined, so that these are the members, or has left if there are none.

        Returns whether the cluster has to empty its folder and start it again before that has an effect.
        """
        return False

    def found_again(self) -> None:  # noqa: B027
        """All replicas are started again with empty folders, and are one cluster anew."""

    @property
    def has_own_client(self) -> bool:
        """Whether its user has written the client, which may have mistakes."""
        return True

    def shared_by_clients(self) -> Sequence[str]:
        """Return the names of what all clients share and has remembered operations, when they have ended."""
        return ()

    # What may help those whose replica doesn't run. Each is added to a sentence, and empty if there is nothing to say.

    def hint_for_death(self, place: Place, exit_code: int | None, reason: str) -> str:
        return ""

    def hint_for_silence(self, replica: str, ports: Sequence[int]) -> str:
        """`ports` are those at which the replica is seen to listen."""
        return ""

    def facts_for_commands(self, places: Sequence[Place]) -> dict[str, Any]:
        """Return what commands need to know of the system when its cluster is left running."""
        return {}


def http_ping(address: str, path: str, timeout_seconds: float) -> None:
    """Send `GET path` over a new connection. Raises `OSError` or `HTTPException` if there is no answer, whatever its status."""
    # The standard library's client, because its errors distinguish a refused connection from one that was cut.
    with closing(http.client.HTTPConnection(address, timeout=timeout_seconds)) as connection:
        connection.request("GET", path, headers={"Connection": "close"})
        connection.getresponse().read()

"""Starts the cluster of a draft description, finds its ports, and sends it the operations of trial descriptions."""

from __future__ import annotations

import secrets
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from dataclasses import dataclass
from itertools import count, product
from typing import Any, NamedTuple

from rashomon.common.errors import BadInput
from rashomon.faults import timing
from rashomon.faults.cluster import CLEAR, CLIENT, ClusterError, Condition, Link, Mode, all_links
from rashomon.faults.parallel import in_parallel, periodically
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.clusters.networks.namespaces import Namespaces
from rashomon.harness.clusters.waiting import WaitNotices
from rashomon.harness.systems import setup_requests
from rashomon.harness.systems.client import RequestId
from rashomon.harness.systems.executables.http_operations import LAST_RESPONSE, base64_of
from rashomon.harness.systems.external_client import ExternalClient
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.systems.http.description import HttpDescription
from rashomon.harness.systems.http.observed import ObservedResponse
from rashomon.init.trials.forms import LearnedOperation, StoreForms
from rashomon.init.trials.kept_cluster import KeptCluster, keep
from rashomon.init.trials.lines import Candidate, LabelledLines, request_of
from rashomon.node.protocol import Outcome

TIMEOUT_SECONDS = 2.0
_PORT_SECONDS = 0.5
_LATE_PORT_SECONDS = 15.0
_FIRST_VALUE = 4_711_001
_READ_POLL_SECONDS = 0.05

_MAX_LIMIT_SECONDS = 120.0
_LIMIT_PER_START = 1.5
"""A store's timeouts and start-up work also delay its first write, so that write indicates the time for later events."""


_POLL_SECONDS = 0.5


class Attempt(NamedTuple):
    """The result of one operation."""

    replica: str
    outcome: Outcome
    response: ObservedResponse | None

    def __str__(self) -> str:
        return f"{self.replica}: {self.response or self.outcome.error}"


class ExampleSender:
    """Sends operations through the client that runs will use, so that a learned description behaves as it did here.

    This class sends HTTP requests, and `CommandExampleSender` runs commands.
    """

    section_name = "http"
    advice_on_failure = ""
    """Ends the message for examples of which none works."""
    has_telling_errors = True
    """Whether an error shows if the cluster or the request is at fault."""
    waits_for_leader = False
    """Whether `examine_client` has found that requests time out at all replicas but one."""
    timeout_seconds = TIMEOUT_SECONDS

    def __init__(self, draft: str, likely_ports: Sequence[Sequence[int]], may_use_any_port: bool) -> None:
        """`likely_ports` has the candidates for each replica, or for all, with the most likely port first."""
        self._system = load_external_system(draft)
        self._system.ready_check = self._find_port
        self._cluster = make_cluster("local", self._system.detached_cluster(None, None)[1], self._system)
        self.replicas = self._cluster.replicas
        self._likely_ports = {
            replica: likely_ports[number % len(likely_ports)] for number, replica in enumerate(self.replicas)
        }
        self._may_use_any_port = may_use_any_port
        self._port_by_replica = {replica: ports[0] for replica, ports in self._likely_ports.items()}
        self._numbers = count(_FIRST_VALUE)
        self._run = secrets.token_hex(8)
        self.is_tls = bool(self._system.http and self._system.http.tls)
        self._sent: list[str] = []
        self.forms = StoreForms()
        self.timings = Timings()
        self.progress = Progress()
        self.response_by_request: dict[str, str] = {}
        """What each `request_of` an operation has got: its last success by status, or else its last error."""
        self._successful_requests: set[str] = set()
        self._setup_rounds: setup_requests.SetupRounds | None = None
        self.setup: list[Candidate] = []
        """The requests that have prepared the cluster."""
        self.is_set_up = False
        """Whether a write has worked, so that the setup must not be repeated."""

    @contextmanager
    def started(self) -> Iterator[None]:
        """Start the cluster, and wait until each replica responds to HTTP. Raises `ClusterError`."""
        self.timings.began = timing.monotonic()
        with self.progress.shown(), self._cluster:
            self._cluster.begin_run(self._run, seed=0)
            self.timings.started_seconds = self.timings.seconds
            yield

    def keep_cluster(self, readers: int) -> None:
        """Offer the cluster for further trials. Before its faults, it had that many `readers`."""
        keep(KeptCluster(self._cluster, self.timings.first_write_seconds, readers))

    @property
    def can_inject_faults(self) -> bool:
        return not self._system.traits.is_attached

    @property
    def has_fixed_replicas(self) -> bool:
        """Whether the description determines the number of replicas, so that it can name some of them."""
        return self._system.replicas is not None

    def is_running(self, replica: str) -> bool:
        return self._cluster.state(replica) != "down"

    def take_used_links(self) -> list[Link]:
        """Return the links that have carried a packet since the previous call."""
        network = self._cluster.network
        return network.wire.take_used_links() if isinstance(network, Namespaces) else []

    def quote_steps(self) -> str:
        return self._cluster.scripts.quote_steps()

    def cut_off(self, replicas: Sequence[str], mode: Mode) -> AbstractContextManager[None]:
        """Cut each of the replicas off from all others, but not from the clients."""
        links = [link for link in all_links(self.replicas) if link.source != CLIENT and set(link) & set(replicas)]
        return self._in_condition(links, Condition(mode))

    @contextmanager
    def _in_condition(self, links: Sequence[Link], condition: Condition) -> Iterator[None]:
        self._cluster.network.apply(dict.fromkeys(links, condition))
        yield
        self._cluster.network.apply(dict.fromkeys(links, CLEAR))

    @contextmanager
    def killed(self, replica: str) -> Iterator[None]:
        """Kill a replica, and restart it afterwards without waiting for it."""
        self._cluster.kill(replica)
        yield
        self._system.ready_check = lambda _: True
        with suppress(ClusterError):  # a run will report that the replica cannot start
            self._cluster.restart(replica)

    @property
    def sent(self) -> Counter[str]:
        """How often each request was sent, by its method and path."""
        return Counter(self._sent)

    @property
    def ports(self) -> list[int]:
        return list(self._port_by_replica.values())

    @property
    def port(self) -> int | list[int]:
        return self.ports[0] if len(set(self.ports)) == 1 else self.ports

    @property
    def settings(self) -> dict[str, Any]:
        """The keys of the section that say how to reach the replicas."""
        return {"port": self.port, **({"tls": True} if self.is_tls else {})}

    def ports_like(self, port: int) -> list[int] | None:
        """Return each replica's port with the same purpose as a port of some replica, or None if no replica has that port.

        A replica without such a port gets that of its clients.
        """
        if not self.can_inject_faults:  # other ports of these hosts may belong to other services
            return None
        listening = {replica: self._ports_of(replica) for replica in self.replicas}
        if (owner := next((replica for replica in listening if port in listening[replica]), None)) is None:
            return None
        rank = listening[owner].index(port)

        def counterpart(replica: str) -> int:
            own = listening[replica]
            usual = self._port_by_replica[replica]
            at_same_distance = usual + port - self._port_by_replica[owner]
            at_same_rank = own[rank : rank + 1] if len(own) == len(listening[owner]) else []
            return next(other for other in [port, at_same_distance, *at_same_rank, usual] if other in (*own, usual))

        return list(map(counterpart, self.replicas))

    def distinct_ports(self) -> list[list[int]]:
        """Return the lists of ports by which the replicas can name each other, because each has another port."""
        if not isinstance(self.port, list):
            return []
        lists = filter(None, map(self.ports_like, self._ports_of(self.replicas[0])))
        return [ports for ports in lists if len(set(ports)) == len(ports)]

    def _ports_of(self, replica: str) -> list[int]:
        is_known = bool(self._system.description.start and self._may_use_any_port)
        return sorted(self._likely_ports[replica] if is_known else self._cluster.host.listening_ports(replica))

    def problem_of_polling(self, request: Mapping[str, Any], poll: Callable[[], object] | None = None) -> str | None:
        """Return why a run cannot send a request to each replica twice a second, or None.

        `poll` sends the request to each replica. Without it, the request costs as much as a write.
        """
        if poll:
            poll()
        return None

    def examine_client(self, section: Mapping[str, Any], writer: str, reader: str) -> bool:
        """Find out more about the client, once a section has a write and a read that work at these replicas.

        Returns whether responses may look different from now on.
        """
        return False

    def examine_fallback(self, section: Mapping[str, Any]) -> None:
        """Find out whether the client turns to another replica if its own fails. The store may not recover from this."""

    def ignored_outcomes(self, operations: Mapping[str, LearnedOperation]) -> list[str]:
        """Return the ignored lines without which some response has passed for a result that it may not be."""
        return []

    def summary(self) -> Iterator[tuple[str, str]]:
        """Yield the title and the text of a line for each thing that was learned about the client."""
        yield from ()

    def unlikely_response(self, operation: Mapping[str, Any]) -> dict[str, Any]:
        """Return a pattern for the list `mismatch` that no success matches."""
        return {"status": 412}

    def new_key(self) -> str:
        """Return an unused key of the form that workloads use."""
        return f"{self._system.key_prefix}k{next(self._numbers) % 100_000}.0"

    def new_value(self, extra_digits: int = 0) -> int:
        value = str(next(self._numbers)).ljust(len(str(_FIRST_VALUE)) + extra_digits, "0")
        self.forms.values.append(value)
        self.forms.names.add(base64_of(value))
        return int(value)

    def has_value(self, read: Attempt) -> bool:
        """Return whether a read has returned any value that was written, even an old one."""
        return str(read.outcome.result) in self.forms.values

    def check_replicas(self) -> str | None:
        """Look for the ports again, because a replica may open them in any order. Return why a replica has ended, or None."""
        in_parallel(self._find_port, self.replicas)
        return next((death.sentence for death in self._cluster.deaths()), None)

    def await_late_ports(self, writer: str) -> None:
        """Look again at each replica that uses an unlikely port, if that may only be the first one to have responded."""
        listening_ports = self._cluster.host.listening_ports

        def may_be_late(replica: str) -> bool:
            likeliest = self._likely_ports[replica][0]
            if self._port_by_replica[replica] == likeliest:
                return False
            ports = listening_ports(replica)
            self._find_port(replica)
            return likeliest in ports or len(ports) < len(listening_ports(writer))

        if self._port_by_replica[writer] == self._likely_ports[writer][0]:
            limit_seconds = self.timings.cluster_limit(_LATE_PORT_SECONDS)
            wait_until(lambda: not any(in_parallel(may_be_late, self.replicas)), limit_seconds, _PORT_SECONDS)

    def set_up(self, lines: LabelledLines, seconds: float) -> None:
        """Send the `setup` lines as a run does. Call this again while no write works.

        Raises `BadInput` if no replica accepts a line of the user within `seconds`. A running cluster gets nothing.
        """
        if self.is_set_up or not self.can_inject_faults or not (requests := lines.candidates("setup")):
            return

        def send(replica: str, index: int) -> Outcome:
            operation = requests[index].operation
            section = {"learned": True, "values": "strings", "operations": {"setup": operation}}
            return self.send(replica, section, "setup").outcome

        rounds = self._setup_rounds = self._setup_rounds or setup_requests.SetupRounds(
            len(requests), self.replicas, send
        )
        deadline = timing.monotonic() + seconds
        while not rounds.advance() and not lines.are_guessed:
            if death := self.check_replicas():
                raise BadInput(death)
            if timing.monotonic() > deadline:
                raise BadInput(
                    f"no replica accepted the setup {requests[rounds.accepted]} within {seconds:g} s: {rounds.error}. "
                    "Correct that line, or check that the replicas have formed a cluster"
                )
            timing.sleep(_PORT_SECONDS)
        self.setup = requests[: rounds.accepted]

    def send(self, replica: str, section: Mapping[str, Any], f: str, key: str = "", value: Any = None) -> Attempt:
        """Send the operation `f` of a section, whose `settings` are filled in."""
        request = request_of(section["operations"][f])
        self._sent.append(section["operations"][f]["request"])
        seconds = setup_requests.TIMEOUT_SECONDS if f == "setup" else self.timeout_seconds
        try:
            with closing(self._client({**self.settings, **section})) as client:
                client.open(replica, seconds)
                attempt = self._invoke(client, replica, f, key, value)
        except OSError as error:
            attempt = Attempt(replica, Outcome.info(str(error)), None)
        if request not in self._successful_requests or attempt.outcome.type == "ok":
            self.response_by_request[request] = str(attempt)
        if attempt.outcome.type == "ok":
            self._successful_requests.add(request)
        return attempt

    def await_value(self, replica: str, section: Mapping[str, Any], key: str, value: int, seconds: float) -> Attempt:
        """Return the first read that shows a value, or the last one that was tried."""
        return timing.read_until(
            lambda: self.send(replica, section, "read", key),
            lambda read: read.outcome.result == value,
            self.timings.visibility_limit(seconds),
            _READ_POLL_SECONDS,
        )

    def _invoke(self, client: ExternalClient, replica: str, f: str, key: str, value: Any) -> Attempt:
        """Send an operation through an open client. Raises `OSError`."""
        request = RequestId("examples", next(self._numbers))
        outcome = client.invoke({"f": f, "key": key, "value": value}, request)
        response = client.invoke({"f": LAST_RESPONSE, "key": key, "value": None}, request).result
        return Attempt(replica, outcome, ObservedResponse(replica, **response) if response else None)

    def _find_port(self, replica: str) -> bool:
        likely = self._likely_ports[replica]
        listening = self._cluster.host.listening_ports(replica) if self._may_use_any_port else []
        others = sorted(set(listening) - set(likely), key=lambda port: abs(port - likely[0]))
        errors = []
        # A manual may show HTTPS for a server that starts without it. A running cluster gets no credential in the clear.
        http = self._system.http
        protocols = [True, False] if http and http.tls and self.can_inject_faults else [self.is_tls]
        for port, is_tls in product([*likely, *others], protocols):
            with closing(self._client({"port": port, "tls": is_tls})) as client:
                try:
                    client.open(replica, _PORT_SECONDS)
                    client.role()
                except OSError as error:
                    errors.append(str(error))
                    continue
            self._port_by_replica[replica] = port
            self.is_tls = is_tls
            return True
        self._system.last_error = errors[0]
        return False

    def _client(self, http: Mapping[str, Any]) -> ExternalClient:
        assert self._system.http and self._system.socket_path
        options = HttpDescription.model_validate({"tls": self.is_tls, **http}).for_client()
        return ExternalClient(self._system.socket_path, options=options, run=self._run)


@dataclass
class Timings:
    """All times in seconds count from the start of the cluster."""

    began: float = 0.0
    started_seconds: float = 0.0
    """When all replicas were listening, and all steps had ended."""
    first_write_seconds: float = 0.0
    visibility_seconds: float = 0.0
    """How long a write took to become visible, or 0 if the usual waits were enough."""

    @property
    def seconds(self) -> float:
        return timing.monotonic() - self.began

    def cluster_limit(self, usual_seconds: float) -> float:
        """Return the limit for an event such as an election or a restart, given the limit for a fast store."""
        start_seconds = max(self.started_seconds, self.first_write_seconds)
        return max(usual_seconds, min(_LIMIT_PER_START * start_seconds, _MAX_LIMIT_SECONDS))

    def visibility_limit(self, usual_seconds: float) -> float:
        """Return the limit for a write to become visible, given the limit for a fast store."""
        return max(usual_seconds, 2 * self.visibility_seconds)


# Says what `init` is waiting for, also without a terminal.


@dataclass
class Progress:
    activity: str = "starting the cluster"

    def begin(self, activity: str) -> None:
        self.activity = activity

    def shown(self) -> AbstractContextManager[None]:
        """Within the block, print the current activity at intervals. A thread does so, because any call may take long."""
        notices = WaitNotices()
        return periodically(lambda: notices.report(lambda: self.activity), _POLL_SECONDS, "progress")

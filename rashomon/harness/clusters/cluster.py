"""A cluster of real replicas. It has three parts, each with a contract of its own:

    host       how does a replica run, die, pause and log?               `hosts/host.py`
    network    what can be cut, and measured?                            `networks/network.py`
    system     what is it, who leads, and how do clients speak to it?    `systems/system.py`

`kinds.py` says which parts make which kind of cluster. A cluster has all that faults may use (`rashomon.faults.cluster`), and
can be started, emptied and stopped::

    cluster = make_cluster("local", 5, system)
    with cluster:                                    # up: replicas and their links, all answering
        cluster.begin_run("run-17", seed=1)          # empty, healthy, with a leader
        clients = cluster.connect(timeout_seconds=2) # `rashomon.harness.systems.client`
        clients.send("n2", operation, request)       # over links, while faults do their worst
        cluster.save_logs(folder)
                                                     # down: everything that was started is stopped

Leaving the `with` block undoes what entering did, whatever happened in between: kills, pauses and cut links included.
Containers that were up before stay up, healed and healthy. If the harness itself is killed, the next `rashomon` command stops
what is left (`rashomon.harness.clusters.cleanup`).
"""

from __future__ import annotations

import logging
import re
import shutil
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from types import TracebackType
from typing import Any, Literal, Self, final

from rashomon.faults.cluster import (
    CLIENT,
    ClockReading,
    ClusterError,
    DeliveryStats,
    DiskProbe,
    DiskState,
    Link,
    MemberChange,
    NetworkError,
    PacketFaults,
    PacketsHit,
    Ping,
    ReplicaState,
    WipeResult,
)
from rashomon.faults.parallel import in_parallel
from rashomon.faults.targets import reported_members
from rashomon.harness.clusters import failed_starts
from rashomon.harness.clusters.cleanup import find_detached, present_folder
from rashomon.harness.clusters.hosts.host import Host, LogTimes
from rashomon.harness.clusters.networks.network import ClusterNetwork
from rashomon.harness.clusters.waiting import POLL_SECONDS, wait_until
from rashomon.harness.files import LEAST_FREE_BYTES
from rashomon.harness.systems.client import Client, Connections
from rashomon.harness.systems.death import Death, describe_death, last_lines
from rashomon.harness.systems.member_changes import ASK_SECONDS, ask_until_confirmed
from rashomon.harness.systems.system import Place, System
from rashomon.node.protocol import SERVER, SPARE

_log = logging.getLogger(__name__)

_READY_SECONDS = 20.0
_READY_SECONDS_PER_REPLICA = 1.0  # in addition: they all start at once
_RESTART_SECONDS = 5.0
"""How long a restarted replica is waited for if it may need others, which are down or cut off."""
_MISTAKEN_SECONDS = 5.0
_UNREADABLE = re.compile(r"\(mistake in |`role` got status [34]")
"""In errors that waiting doesn't mend. A status from 500 on may be that of a replica that is starting."""
_STATUS = re.compile(r"\bstatus \d{3}\b")
"""In an error that was an answer."""
_MANY_REPLICAS = 5
_STARTS = 3


@final
class RealCluster:
    """Joins a host, a network and a system. Thread-safe, except `__enter__`, `__exit__` and `begin_run`."""

    def __init__(self, host: Host, network: ClusterNetwork, system: System, replicas: int, kind: str = "local") -> None:
        self.kind = kind
        self.host = host
        self.network = network
        self.system = system
        self.replicas = names(replicas)
        self._places: dict[str, Place] = {}
        self._is_connected = False
        self._down_on_purpose: set[str] = set()
        self._dead: set[str] = set()
        """Replicas that are down because they died on their own."""
        self._unreported_deaths: list[Death] = []
        self._skewed: set[str] = set()
        self._last_statuses: dict[str, dict[str, Any] | None] = {}
        self._known_members: tuple[str, ...] = ()
        self._changing_members = threading.Lock()
        self._changing: set[str] = set()
        """Replicas that join or leave now. A program may end when it is no member any more, which is no crash."""
        self._has_run = False
        self._locks = {replica: threading.RLock() for replica in self.replicas}
        """Held while a replica is killed, restarted, paused or resumed."""

    # Life

    def __enter__(self) -> Self:
        """Start everything. If that fails, stop it all again and raise `ClusterError`."""
        try:
            with self._explaining_failure():
                self._start()
        except BaseException as error:
            self._take_down()
            if isinstance(error, OSError | NetworkError):
                raise ClusterError(f"the {self.kind} cluster could not be started: {error}") from error
            raise
        return self

    def _start(self) -> None:
        for attempt in range(1, _STARTS + 1):
            try:
                self._start_parts()
                return
            except ClusterError:
                if attempt == _STARTS or not self.network.lost_address():
                    raise
                self._take_down()

    def _start_parts(self) -> None:
        self._down_on_purpose.clear()
        self.host.open()
        self.network.open()
        self._places = {replica: self._place(replica) for replica in self.replicas}
        self.system.start_clients(self.network.run_clients, self.replicas)
        for replica in self.replicas:
            self.host.start(self._places[replica], self.system)
        self.network.connect()
        self._is_connected = True
        if not self.system.needs_others:
            for replica in self.replicas:
                self._wait_until_ready(replica)

    def _place(self, replica: str) -> Place:
        peers = {peer: self.network.address(Link(replica, peer)) for peer in self.replicas if peer != replica}
        return self.host.place(self.network.place(replica, peers))

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Stop everything that `__enter__` started. It is no error if some of it has ended already."""
        try:
            self._take_down()
        except (ClusterError, NetworkError) as failure:
            _log.warning("the %s cluster was not taken down as it should be: %s", self.kind, failure)

    def _take_down(self) -> None:
        """Undo `_start_parts`, even if it failed halfway."""
        try:
            if self.host.outlives_run and self._is_connected:
                self._repair()
                self.host.wait_until_healthy()
        finally:
            self._is_connected = False
            self._down_on_purpose.update(self.replicas)
            self.network.close()
            self.host.close()

    def repair(self) -> None:
        """Make the replicas healthy that a command has left which was killed, and leave them running."""
        try:
            self._start_parts()
        except NetworkError as error:
            raise ClusterError(f"the links could not be cleared: {error}") from error
        finally:
            self._take_down()

    def leave_running(self) -> None:
        """Let the cluster run on when the `with` block and this process end. To be called within the block."""
        places = [self._places[replica] for replica in self.replicas]
        parts = {**self.host.facts(), **self.network.facts(), **self.system.facts_for_commands(places)}
        self.host.leave_running({"replicas": [*self.replicas], **parts})

    def begin_run(self, run: str, seed: int) -> None:
        """Clear every link, restart replicas that are down, empty all replicas, and make them one cluster.

        `run` names the run, so that replicas can refuse late messages of an earlier run. Returns when every replica answers
        and, if the system has leaders, a replica leads. Raises `ClusterError` if that takes too long.
        """
        if self._has_run:
            self._begin_run(run, seed)
            return
        with self._explaining_failure():
            self._begin_run(run, seed)
        failed_starts.forget()

    def _begin_run(self, run: str, seed: int) -> None:
        deadline = time.monotonic() + self._ready_seconds
        self._repair()
        self._unreported_deaths.clear()  # they belong to an earlier run
        self._known_members = ()
        if self._has_run and not self.system.begin_run_erases:
            self.system.found_again()
            in_parallel(self._start_empty, self.replicas)
        self._has_run = True
        self._assemble(deadline)
        places = [self._places[replica] for replica in self.replicas]
        self.system.begin_run(places, run, seed, deadline - time.monotonic())
        self._wait_until_healthy(deadline)

    def _assemble(self, deadline: float) -> None:
        place, command = self._places[self.replicas[0]], self.system.assemble_command
        variables = self.system.environment(place)
        while command and (
            reason := self.host.execute(place, command, variables, max(0.0, deadline - time.monotonic()))
        ):
            if deaths := self.deaths():
                raise ClusterError(deaths[0].sentence)
            if time.monotonic() > deadline:
                raise ClusterError(f"`assemble` did not succeed within {self._ready_seconds:g} s: {reason}")
            time.sleep(0.2)

    def add_replica(self) -> str:
        """Start one more replica while a run goes on, with links to and from all others. Returns its name.

        It isn't waited for: to make it a member is the system's affair.
        """
        replica = f"n{len(self.replicas) + 1}"
        if not self.host.can_grow:
            raise ClusterError(f"{replica} can't be added to this cluster: start it with more replicas")
        self.network.add(replica)
        self._locks[replica] = threading.RLock()
        self.replicas = (*self.replicas, replica)
        self._places |= {each: replace(self._place(each), start=self._starts(each)) for each in self.replicas}
        self.host.start(self._places[replica], self.system)
        return replica

    def _starts(self, replica: str) -> int:
        return self._places[replica].start if replica in self._places else 1

    # What it is

    @property
    def restriction(self) -> str | None:
        """What it can't do only because this machine doesn't allow it, for people; None if it can do everything."""
        return self.network.restriction

    @property
    def roles(self) -> tuple[str, ...]:
        return self.system.roles

    @property
    def leader_role(self) -> str | None:
        """The role of the replica that leads. None if the system has no leader, or if it may be one that isn't used here."""
        return self.system.leader_role if self.system.replicas in (None, len(self.replicas)) else None

    @property
    def recognizes_repetitions(self) -> bool:
        """See `rashomon.harness.systems.system.System`."""
        return self.system.recognizes_repetitions

    # Clients

    def client(self) -> Client:
        """Return a new client of the system, not yet open. To be called after `begin_run`."""
        return self.system.client_over(self.network.connect_from(CLIENT))

    def address(self, replica: str) -> str:
        """Return where clients reach the replica: `n1:8000`, or `127.0.0.1:21001` if `client->n1` is a proxy."""
        return self.network.address(Link(CLIENT, replica))

    def connect(self, timeout_seconds: float) -> Connections:
        """Return connections to all replicas, for one thread, over the links `client->`. Each operation may take that long."""
        addresses = {replica: self.address(replica) for replica in self.replicas}
        return Connections(self.client, addresses, timeout_seconds)

    def most_requests(self) -> Mapping[str, int] | None:
        """Return how many requests clients can have sent to each replica at most, since the start; None if nobody counts."""
        return self.network.most_requests()

    # Replicas

    def state(self, replica: str) -> ReplicaState:
        return self.host.state(replica)

    def status(self, replica: str) -> dict[str, Any] | None:
        status = self._last_statuses[replica] = self.system.status(self._places[replica])
        return status

    def last_status(self, replica: str) -> dict[str, Any] | None:
        """Return what `status` returned last, without asking: a run asks twice a second. None after a kill."""
        return self._last_statuses.get(replica)

    def kill(self, replica: str) -> None:
        with self._locks[replica]:
            self._notice_death(replica)  # otherwise nobody would learn that it had crashed just before
            self._down_on_purpose.add(replica)
            self.host.kill(replica)
            self._last_statuses.pop(replica, None)

    def restart(self, replica: str) -> None:
        with self._locks[replica]:
            if self.state(replica) != "down":
                return
            self._notice_death(replica)
            place = self._places[replica]
            place = self._places[replica] = replace(place, start=place.start + 1 if self._has_run else 1)
            self.host.start(place, self.system)
            self._down_on_purpose.discard(replica)
            self._dead.discard(replica)
            self._wait_until_ready(replica)

    def pause(self, replica: str) -> None:
        with self._locks[replica]:
            if self.state(replica) == "up":
                self.host.pause(replica)

    def resume(self, replica: str) -> None:
        with self._locks[replica]:
            if self.state(replica) == "paused":
                self.host.resume(replica)

    def set_clock(self, replica: str, offset_seconds: float, rate: float) -> None:
        self._skewed.add(replica)
        self.system.set_clock(self._places[replica], offset_seconds, rate)
        if (offset_seconds, rate) == (0, 1):
            self._skewed.discard(replica)

    def clock(self, replica: str) -> ClockReading | None:
        return self.system.clock(self._places[replica])

    def wipe(self, replica: str, unnoticed: bool = False) -> WipeResult:
        if unnoticed and self.changes_members:
            raise ClusterError(f"{replica} notices that it has lost its data: only simulated replicas don't")
        with self._locks[replica]:
            # A replica that erases its data itself has to be up for that, so it may still answer for some milliseconds.
            if self.system.begin_run_erases and self.state(replica) != "up":
                self.kill(replica)
                self.restart(replica)
            result = self.system.erase(self._places[replica])
            self.kill(replica)
            return result or self.host.empty(replica)

    def lose_unsynced(self, replica: str) -> int | None:
        with self._locks[replica]:
            if (state := self.state(replica)) != "down":
                raise ClusterError(f"{replica} is {state}, so it can't lose what it has not synced: kill it first")
            return self.host.lose_unsynced(replica)

    def deaths(self) -> list[Death]:
        """Return the replicas that died on their own (not by `kill`) since the last call."""
        for replica in self.replicas:
            # A replica that is being killed or restarted is looked at by `kill` and `restart`.
            if self._locks[replica].acquire(blocking=False):
                try:
                    self._notice_death(replica)
                finally:
                    self._locks[replica].release()
        deaths = []
        while self._unreported_deaths:  # other threads may add to them meanwhile
            deaths.append(self._unreported_deaths.pop(0))
        return deaths

    def save_logs(self, folder: Path) -> LogTimes:
        """Write `<replica>.log` of every replica into the folder. Returns the times of its lines, if `log_sizes` is empty."""
        return self.host.save_logs(folder)

    def log_sizes(self) -> dict[str, int]:
        """Return how many bytes the log of each replica has now; without those of which it can't be known quickly."""
        return self.host.log_sizes()

    def full_folder(self) -> Path | None:
        """Return the folder with the logs and data of the replicas if its disk is known to be full, else None."""
        with suppress(OSError, ClusterError):
            folder = self.host.paths(self.replicas[0])[0].parent
            return folder if shutil.disk_usage(folder).free < LEAST_FREE_BYTES else None
        return None

    # Links

    def ping(self, link: Link, timeout_seconds: float) -> Ping:
        if link.source == CLIENT:
            return self.network.ping(link, timeout_seconds, self.system, None)
        if (state := self.state(link.source)) != "up":
            return Ping(link, "unprobed", 0.0, f"{link.source} is {state}")
        return self.network.ping(link, timeout_seconds, self.system, self._places[link.source])

    def ping_without_replica(self, link: Link, timeout_seconds: float) -> Ping:
        """Measure how long what carries a clear link takes to answer, whatever its replica does."""
        return self.network.ping_without_replica(link, timeout_seconds) or self.ping(link, timeout_seconds)

    @property
    def baseline_packet_faults(self) -> PacketFaults:
        return self.network.baseline_packet_faults

    def set_packet_faults(self, changes: Mapping[Link, PacketFaults]) -> None:
        self.network.set_packet_faults(changes)

    def probe_delivery(self, link: Link, messages: int) -> DeliveryStats:
        return self.network.probe_delivery(link, messages)

    # Members

    @property
    def changes_members(self) -> bool:
        return self.system.changes_members

    def part(self, replica: str) -> str:
        return self.system.parts.get(replica, SERVER)

    @property
    def known_members(self) -> tuple[str, ...]:
        """What `members` returned last; at first all that aren't spare."""
        return self._known_members or tuple(replica for replica in self.replicas if self.part(replica) != SPARE)

    def members(self) -> tuple[str, ...]:
        if self.changes_members:
            self._known_members = reported_members(self) or self.known_members
        return self.known_members

    def change_members(self, f: Literal["join", "leave"], replica: str, timeout_seconds: float) -> MemberChange:
        """One change after the other: a newcomer may have to be started with the names of all members."""
        deadline = time.monotonic() + timeout_seconds
        if not self._changing_members.acquire(timeout=timeout_seconds):
            return MemberChange(f, replica, "failed", "another replica is joining or leaving")
        try:
            return self._change_members(f, replica, deadline)
        finally:
            self._changing_members.release()

    def _change_members(self, f: Literal["join", "leave"], replica: str, deadline: float) -> MemberChange:
        change, members = MemberChange(f, replica), self.members()
        others = [other for other in self.replicas if other not in members]
        questions = ask_until_confirmed(change, [*members, *others])
        question = next(questions)
        self._changing.add(replica)
        try:
            with suppress(StopIteration):
                while (seconds := deadline - time.monotonic() - question.delay_seconds) > 0:
                    time.sleep(question.delay_seconds)
                    place, other = self._places[question.replica], self._places[replica]
                    outcome = self.system.change_members(place, f, other, min(seconds, ASK_SECONDS))
                    question = questions.send(outcome)
            if change.outcome is None:
                change.outcome = "failed"
            elif self.system.starts_anew(
                replica, self._members_after_join(replica, question.replica) if f == "join" else ()
            ):
                self._start_anew(replica)
        finally:
            self._changing.discard(replica)
        return change

    def _members_after_join(self, newcomer: str, confirmed_by: str) -> tuple[str, ...]:
        """Return the members to start a newcomer with.

        The replica that has confirmed the change knows them. Another one may lag, or be a former leader that is cut off.
        """
        members = (self.status(confirmed_by) or {}).get("members") or self.members()
        self._known_members = tuple(replica for replica in self.replicas if replica in members or replica == newcomer)
        return self._known_members

    def _start_anew(self, replica: str) -> None:
        """Start a replica that has joined or left, with an empty folder; not if a fault keeps it down."""
        with self._locks[replica]:
            is_killed = replica in self._down_on_purpose
            self.kill(replica)
            self.host.empty(replica)
            if not is_killed:
                self.restart(replica)

    def packets_hit(self) -> PacketsHit | None:
        return self.network.packets_hit()

    # What no cluster of real replicas can do

    def set_disk(self, replica: str, disk: DiskState) -> None:
        raise ClusterError(f"a {self.kind} cluster cannot make the disks of its replicas fail: use a simulated one")

    def probe_disk(self, replica: str) -> DiskProbe:
        raise ClusterError(f"a {self.kind} cluster cannot make the disks of its replicas fail: use a simulated one")

    # Health

    @property
    def _ready_seconds(self) -> float:
        """How long a replica may take to answer, and the cluster to become healthy."""
        return self.system.ready_seconds or _READY_SECONDS + _READY_SECONDS_PER_REPLICA * len(self.replicas)

    def _repair(self) -> None:
        """Undo everything that faults may have left: paused, dead and skewed replicas, and impaired links."""
        in_parallel(self._revive, self.replicas)
        try:
            self.network.clear()
        except NetworkError as error:
            raise ClusterError(f"the links could not be cleared: {error}") from error

    def _revive(self, replica: str) -> None:
        self.resume(replica)
        self.restart(replica)
        if replica in self._skewed:
            self.set_clock(replica, 0, 1)

    def _start_empty(self, replica: str) -> None:
        with self._locks[replica]:
            self.kill(replica)
            self.host.empty(replica)
            # All replicas are emptied, so the next run founds a new cluster.
            self._places[replica] = replace(self._places[replica], start=0)
            self.restart(replica)

    def _wait_until_ready(self, replica: str) -> None:
        """Raises `ClusterError` if the replica dies, or isn't ready in time."""

        def is_ready() -> bool:
            if death := self._death_of(replica):
                raise ClusterError(death.sentence)
            return self.system.is_ready(self._places[replica])

        seconds = _RESTART_SECONDS if self.system.needs_others else self._ready_seconds
        if not wait_until(is_ready, seconds) and not self.system.needs_others:
            raise ClusterError(f"{replica} did not answer within {seconds:.0f} s: see its log")

    def _wait_until_healthy(self, deadline: float) -> None:
        """Wait until every replica is ready and, if the system has a leader, a replica says that it leads.

        Nobody waits long for a client that can't read the answers. A system that is starting may give odd ones, but not for
        `_MISTAKEN_SECONDS`, or a sixth of the time that its description allows.
        """
        mistaken_since: float | None = None
        patience = max(_MISTAKEN_SECONDS, self._ready_seconds / 6)
        while True:
            errors = {
                replica: self.system.last_error
                for replica in self.replicas
                if not self.system.is_ready(self._places[replica])
            }
            missing = list(errors)
            unreadable = [replica for replica, error in errors.items() if _UNREADABLE.search(error)]
            roles = [(self.status(replica) or {}).get("role") for replica in self.replicas] if self.leader_role else []
            if not missing and (self.leader_role is None or self.leader_role in roles):
                return
            deaths = self.deaths()
            if deaths:
                raise ClusterError(deaths[0].sentence)
            if not unreadable:
                mistaken_since = None
            elif time.monotonic() - (mistaken_since := mistaken_since or time.monotonic()) > patience:
                raise ClusterError(
                    f"the client can't read the answers of {', '.join(unreadable)}: {errors[unreadable[0]]}"
                )
            if time.monotonic() > deadline:
                lacking = f"no replica became {self.leader_role}, only {', '.join(sorted(set(map(str, roles))))}"
                if missing:
                    has_answered = _STATUS.search(errors[missing[0]])
                    what = "gave no usable answer" if has_answered else "did not answer"
                    lacking = f"{', '.join(missing)} {what}{self._why_silent(missing[0])}"
                if (count := len(self.replicas)) > _MANY_REPLICAS:
                    lacking += (
                        f"; this machine may be too slow for {count} replicas: use fewer, or raise their timeouts"
                    )
                raise ClusterError(f"the cluster was not healthy within {self._ready_seconds:.0f} s: {lacking}")
            time.sleep(POLL_SECONDS)

    def _why_silent(self, replica: str) -> str:
        """Return what may explain that a replica doesn't answer, to be added to a sentence; empty if there is nothing."""
        error, log = self.system.last_error, last_lines(self.host.end_of_log(replica), self.system.quoted_lines)
        said = (f" ({error})" if error else "") + (f"; the log of {replica} ends with: {log}" if log else "")
        return said + self.system.hint_for_silence(replica, self.host.listening_ports(replica))

    def _notice_death(self, replica: str) -> None:
        """Remember for `deaths` if the replica has died on its own. To be called with its lock."""
        if replica in self._dead or replica in self._down_on_purpose or replica in self._changing:
            return
        if death := self._death_of(replica):
            self._dead.add(replica)
            self._unreported_deaths.append(death)

    def _death_of(self, replica: str) -> Death | None:
        """Return why a replica is down that was not killed; None if it isn't down."""
        if self.state(replica) != "down":
            return None
        code, log, system = self.host.exit_code(replica), self.host.end_of_log(replica), self.system
        death = describe_death(replica, code, log, system.harmless_exit_codes, system.quoted_lines)
        hint = system.hint_for_death(self._places[replica], code, death.reason)
        return death._replace(reason=death.reason + hint)

    @contextmanager
    def _explaining_failure(self) -> Iterator[None]:
        """If a part of the start fails, keep the logs, and let the error say what is in them and how to read them."""
        try:
            yield
        except BaseException as error:
            start = failed_starts.keep(self.system.title_for_people, self.host.save_logs_of_start)
            if start is None or not isinstance(error, ClusterError):
                raise
            up = find_detached("local")  # whose logs `rashomon logs` prints
            option = "--last " if up and up.folder == present_folder() else ""
            raise ClusterError(f"{error}{failed_starts.explain(start, str(error), option)}") from error


def names(replicas: int) -> tuple[str, ...]:
    """Return the names of so many replicas: `n1`, `n2`, ..."""
    return tuple(f"n{number}" for number in range(1, replicas + 1))

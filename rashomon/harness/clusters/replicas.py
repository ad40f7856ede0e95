"""The replicas of a real cluster: starts, kills and pauses them, and notices when they exit unexpectedly."""

from __future__ import annotations

import math
import threading
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import replace
from typing import Any, NamedTuple, Protocol

from rashomon.faults import timing
from rashomon.faults.cluster import ClockReading, ClusterError, DiskState, ReplicaState, WipeResult
from rashomon.faults.parallel import in_parallel
from rashomon.faults.restarts import Shutdown
from rashomon.faults.targets import AUXILIARY, Status
from rashomon.faults.timing import POLL_SECONDS, wait_until
from rashomon.faults.traits import OptionsByName
from rashomon.harness.clusters.hosts.host import Host
from rashomon.harness.clusters.waiting import WaitNotices
from rashomon.harness.systems.abilities import Controllable, Upgradable
from rashomon.harness.systems.death import Death, describe_death, last_lines
from rashomon.harness.systems.promotion_commands import command_of
from rashomon.harness.systems.routers import is_backend
from rashomon.harness.systems.system import Place, Programs, System
from rashomon.harness.systems.upgrades import uses_option

_READY_SECONDS = 20.0
_READY_SECONDS_PER_REPLICA = 1.0  # extra time per replica, because all replicas start at once
_RESTART_SECONDS = 5.0
"""How long `restart` waits for a replica that may need other replicas to respond (`ReplicaTraits.needs_others`). No fault can
affect the replica meanwhile, so a longer wait is left to `await_restarts`.
"""
_SERVICE_RESTART_SECONDS = 15.0
"""How long to wait for the health check of a restarted Compose service that is not a replica."""
_RESTART_POLL_SECONDS = 0.2
_HEALTH_POLL_SECONDS = 0.25  # each check starts a process in the container
_UNTESTED_OPTIONS = (
    "no replica has responded with the options of the upgrade, so check that the new version is installed and supports "
    "this upgrade"
)


class ScriptStep(NamedTuple):
    """How to run a script."""

    programs: Programs
    serve: Callable[[], None] = lambda: None
    """Has to be called often while the script runs."""


class RestartPolicy(Protocol):
    """Restarts containers that have exited. See `supervisor.py`."""

    def review(self, death: Death) -> Death | None:
        """Schedule a restart if there should be one. Returns what to report, or None to report nothing."""

    def will_restart(self, name: str) -> bool: ...


class ReplicaSet:
    """Tracks the life cycle of each replica on its host, and of the other containers of a Compose project. Thread-safe."""

    starts_before_clients = False
    """Whether the clients' processes may need files that the start of the replicas creates."""
    has_operator_steps = False
    """Whether `unfinished_step` or `known_failure` can report anything."""

    def __init__(self, host: Host, system: System, names: tuple[str, ...]) -> None:
        self.host = host
        self.system = system
        self.names = names
        self.places: dict[str, Place] = {}
        """The place of each replica, and of each other container."""
        self.policy: RestartPolicy | None = None
        self.finished: set[str] = set()
        """The containers that are not replicas and have done their job. They are never restarted."""
        self.has_run = False
        """Whether a run has begun. Until then, a restart counts as the replica's first start."""
        self.output_by_step: dict[str, str] = {}
        """The last lines that each step of start lines has printed, redacted."""
        self.promoted = ""
        """The replica that the last promotion has made the primary. See `promotions.py`."""
        self.outsiders: frozenset[str] = frozenset()
        """The replicas that may not follow that primary."""
        self.fenced: frozenset[str] = frozenset()
        """The old primaries that stay down."""
        self._down_on_purpose: set[str] = set()
        self._dead: set[str] = set()
        """The replicas that are down because they exited unexpectedly."""
        self._failing_to_start: set[str] = set()
        """The replicas that crashed during their last start. Further attempts that end the same way are not reported."""
        self._may_exit: set[str] = set()
        """The replicas that a fault allows to exit."""
        self._unreported_deaths: list[Death] = []
        self._skewed: set[str] = set()
        self._last_statuses: dict[str, Status | None] = {}
        self._changing: set[str] = set()
        """The replicas whose exit is ignored. See `ignoring_exit`."""
        self._changed_options: dict[str, dict[str, Any]] = {}
        """For each upgraded replica, the options of the system that upgrades have changed."""
        self._commands_at_stop: dict[str, list[str]] = {}
        self._old_commands: dict[str, list[str] | None] = {}
        """The command lines of each upgraded replica before its last upgrade."""
        self._options_at_start: dict[str, dict[str, Any]] = {}
        """The changed options with which each replica was last started."""
        self._working_options: list[dict[str, Any]] = [{}]
        """The changed options with which some replica has responded."""
        self._restart_doubts: dict[str, str | None] = {}
        """For each restarted replica that has not responded yet, why its exit would not prove a bug."""
        self._restarted_at: dict[str, float] = {}
        self._longest_start_seconds = 0.0
        """The longest time that a start has taken without the hindrance of a fault."""
        self._locks = {replica: threading.RLock() for replica in names}
        """Held while a replica is killed, restarted, paused or resumed."""

    @property
    def ready_seconds(self) -> float:
        """The startup timeout in seconds, both for one replica to respond and for the cluster to become healthy."""
        return self.system.ready_seconds or _READY_SECONDS + _READY_SECONDS_PER_REPLICA * len(self.names)

    @property
    def are_new(self) -> bool:
        """Whether this cluster has started the replicas itself, and no run has begun yet."""
        return not (self.has_run or self.host.outlives_run or self.system.traits.is_attached)

    @property
    def leader_role(self) -> str | None:
        """The role that the leader reports. None if the system has no leader. Also None if the run uses only some of
        the system's replicas, because the leader might not be among them.
        """
        return self.system.leader_role if self.system.replicas in (None, len(self.names)) else None

    def start_all(self, places: Mapping[str, Place]) -> None:
        """Start every replica with its `Place` from `places`, without waiting for the replicas to become ready."""
        self._down_on_purpose.clear()
        self.places = dict(places)
        for replica in self.names:
            self.host.start(self.places[replica], self.system)

    def prepare_start(self, places: Mapping[str, Place]) -> None:
        """Register containers that are down, so that the caller can `start_first` them in its own order."""
        self._locks = {name: threading.RLock() for name in places}
        self._down_on_purpose = set(places)
        self._dead = set()
        self.finished = set()
        self._options_at_start.clear()
        self._restart_doubts.clear()
        self.places = dict(places)

    def start_first(self, name: str) -> None:
        with self._locks[name]:
            self.host.start(self.places[name], self.system)
            self._down_on_purpose.discard(name)

    # Faults

    def state(self, replica: str) -> ReplicaState:
        return self.host.state(replica)

    def status(self, replica: str) -> Status | None:
        status: Status | None
        options = self._options_at_start.get(replica, {})
        client = self.system.client_interface
        if self.host.is_preparing(replica):  # the client of an embedded database would respond anyway
            status = None
        elif replica not in self.names:
            status = (
                {AUXILIARY: True} if self.state(replica) == "up" and self.host.passes_health_check(replica) else None
            )
            if status is not None and options not in self._working_options:
                self._working_options.append(options)
        elif client and not client.notices_pause and self.state(replica) == "paused":
            status = None
        elif is_backend(self.system, replica):  # without a `leader_role`, it is not asked
            status = self.system.status(self.places[replica]) if self.state(replica) == "up" else None
        elif self.system.serves_clients(replica):
            status = self.system.status(self.places[replica])
            if status is not None and options not in self._working_options:
                self._working_options.append(options)
        else:
            part = self.system.parts.get(replica, AUXILIARY)
            status = {"role": part, AUXILIARY: True} if self.state(replica) == "up" else None
        self._last_statuses[replica] = status
        if status is not None:
            self._restart_doubts.pop(replica, None)
        return status

    def last_status(self, replica: str) -> Status | None:
        """Return the cached result of the last `status` call for this replica. A run calls `status` twice a second. The
        cached result is dropped when the replica is killed.
        """
        return self._last_statuses.get(replica)

    def kill(self, replica: str) -> None:
        with self._locks[replica]:
            self._notice_death(replica)  # the kill must not hide a crash that happened just before it
            self._down_on_purpose.add(replica)
            self.host.kill(replica)
            self._last_statuses.pop(replica, None)

    def stop(self, replica: str, number: int, timeout_seconds: float) -> Shutdown | None:
        with self._locks[replica]:
            if self.state(replica) != "up" or replica in self._down_on_purpose:
                return None
            self._down_on_purpose.add(replica)
            self._commands_at_stop[replica] = self.host.command_lines(replica)
        began = timing.monotonic()
        was_sent = False

        def has_exited() -> bool:
            nonlocal was_sent
            was_sent = was_sent or self.host.request_shutdown(replica, number)
            return self.state(replica) == "down"

        # The lock is not held, so that other faults can kill or pause the replica during its shutdown.
        in_time = wait_until(has_exited, timeout_seconds)
        seconds = round(timing.monotonic() - began, 3)
        self.kill(replica)
        return Shutdown(seconds, self.host.exit_code(replica), was_killed=not in_time)

    def change_options(self, replica: str, changes: OptionsByName) -> None:
        self._changed_options[replica] = {**self._changed_options.get(replica, {}), **changes}
        self._old_commands[replica] = self._commands_at_stop.get(replica)

    def forget_changes(self) -> None:
        """Forget the upgrades and the promotions of an earlier run."""
        self._changed_options.clear()
        self._old_commands.clear()
        self.promoted = ""
        self.outsiders = self.fenced = frozenset()

    def runs_with(self, replica: str, options: OptionsByName) -> bool:
        wanted = self._system_with(options).environment(self.places[replica])
        measured = self.host.environment_of(replica)
        if any(measured.get(name) != wanted[name] for name in options):
            return False
        # A variable alone proves nothing: an earlier line or `prepare` may have chosen the program.
        return any(map(self._is_used, options)) or self.host.command_lines(replica) != self._old_commands.get(replica)

    def _system_with(self, changes: OptionsByName) -> System:
        return self.system.with_options(changes) if changes and isinstance(self.system, Upgradable) else self.system

    def _is_used(self, option: str) -> bool:
        """Return whether the script that starts some replica uses an option. Without scripts, options define the containers."""
        programs = (self.system.programs_at(self.places[replica]) for replica in self.names)
        scripts = [command[-1] for own in programs for command in own.commands.values()]
        return not any(scripts) or any(uses_option(script, option) for script in scripts)

    def change_together(self, change: Callable[[str], None], replicas: Sequence[str]) -> None:
        """Call `change` for several replicas at the same time. It may restart those that are down."""
        in_parallel(change, replicas)

    def restart(self, replica: str) -> None:
        with self._locks[replica]:
            if self.state(replica) != "down":
                return
            self._notice_death(replica)
            if self.is_left_out(replica) or replica in self.finished:
                return
            self._start_again(replica)
            try:
                self.wait_until_ready(replica)
            except ClusterError:
                self._notice_death(replica, is_starting=True)
                if not self._may_stay_down(replica):
                    raise
            else:
                self._failing_to_start.discard(replica)

    def _may_stay_down(self, replica: str) -> bool:
        return self.is_left_out(replica) or bool(self.policy and self.policy.will_restart(replica))

    def await_restarts(
        self, replicas: Sequence[str], since: float, has_faults: Callable[[], bool]
    ) -> Generator[float, None, list[str]]:
        """Wait up to `ready_seconds` for the replicas that were restarted after `since`. Raises `ClusterError` if one exits.

        A replica that may need `recover`, or the end of other faults, gets only as long as earlier starts have taken. Returns
        such replicas.
        """
        restarted = [replica for replica in replicas if self._restarted_at.get(replica, -math.inf) >= since]
        began = max(map(self._restarted_at.__getitem__, restarted), default=since)
        while starting := list(filter(self._is_starting, restarted)):
            seconds = timing.monotonic() - began
            if seconds > self.ready_seconds:
                return []
            if not (has_faults() or "recover" in self.system.cluster_scripts):
                self._record_start(seconds + _RESTART_POLL_SECONDS)
            elif seconds > self._longest_start_seconds:
                return starting
            yield _RESTART_POLL_SECONDS
        return []

    def _is_starting(self, replica: str) -> bool:
        if self.is_disturbed(replica) or self._is_holding():
            return False
        with self._locks[replica]:
            self._notice_death(replica, is_starting=True)
            if replica in self._dead and not self._may_stay_down(replica) and (death := self._death_of(replica)):
                raise _as_error(death)
        return self.state(replica) == "up" and bool(self.unfinished_step(replica) or self.status(replica) is None)

    def unfinished_step(self, replica: str) -> str:
        """Return what has become of a step that must follow the start of a replica, unless it has succeeded."""
        return ""

    def as_step(
        self, programs: Programs, command: str, replica: str, primary: str
    ) -> AbstractContextManager[ScriptStep]:
        """Return how to run an operator's command for a replica. `programs` would run it like any other script."""
        return nullcontext(ScriptStep(replace(programs, environment={**programs.environment, "PRIMARY": primary})))

    def known_failure(self) -> str:
        """Return why the replicas cannot be expected to recover from their restarts, or an empty string."""
        return ""

    def hint_for_stall(self) -> str:
        return ""

    def _record_start(self, seconds: float) -> None:
        self._longest_start_seconds = max(self._longest_start_seconds, seconds)

    def _is_holding(self) -> bool:
        """Return whether a replica is held at a crash point. It stays so until the next fault, which waits for this restart."""
        return self.host.real_disks is not None and self.host.real_disks.is_holding()

    def restart_after_exit(self, name: str) -> bool:
        """Start a container that has exited by itself, unless a fault keeps it down. Returns False if it is busy."""
        if not self._locks[name].acquire(blocking=False):
            return False
        try:
            if name in self._dead - self._down_on_purpose - self._may_exit and not self.is_left_out(name):
                self._start_again(name)
        finally:
            self._locks[name].release()
        return True

    def _start_again(self, replica: str) -> None:
        place = self.places[replica]
        place = self.places[replica] = replace(place, start=place.start + 1 if self.has_run else 1)
        options = self._options_at_start[replica] = self._changed_options.get(replica, {})
        self._restart_doubts[replica] = self._doubt_about_restart(replica)
        self._restarted_at[replica] = timing.monotonic()
        if self.promoted not in ("", replica) and command_of(self.system, "rejoin", replica):
            self.outsiders |= {replica}  # it may start in its original role
        self.host.start(place, self._system_with(options))
        self._down_on_purpose.discard(replica)
        self._dead.discard(replica)

    def _doubt_about_restart(self, replica: str) -> str | None:
        """Return why a correct replica may fail if it is started again now, or None."""
        return None

    def is_disturbed(self, name: str) -> bool:
        """Return whether a fault is stopping a container, keeps it down, or allows it to exit."""
        return name not in self.finished and (name in self._down_on_purpose or name in self._may_exit)

    def is_left_out(self, replica: str) -> bool:
        disks = self.host.real_disks
        return replica in self.fenced or (disks is not None and disks.is_left_out(replica))

    def set_disk(self, replica: str, disk: DiskState) -> None:
        if self.host.real_disks is None:
            raise ClusterError(f"this cluster cannot inject faults into the disk of {replica}: use `cluster: local`")
        self.host.real_disks.set_state(replica, disk)

    def allow_exit(self, replica: str, is_allowed: bool) -> None:
        """Set whether an exit of the replica is attributed to a fault. This does not apply to an earlier exit."""
        if is_allowed != (replica in self._may_exit):
            with self._locks[replica]:
                self._notice_death(replica)
                self._may_exit ^= {replica}

    def pause(self, replica: str) -> None:
        with self._locks[replica]:
            if self.state(replica) == "up":
                self.host.pause(replica)

    def resume(self, replica: str) -> None:
        with self._locks[replica]:
            if self.state(replica) == "paused":
                self.host.resume(replica)

    def set_clock(self, replica: str, offset_seconds: float, rate: float) -> None:
        if not isinstance(self.system, Controllable):
            raise ClusterError(
                f"cannot set the clock of {replica}: {self.system.title_for_people} does not support that"
            )
        self._skewed.add(replica)
        self.system.set_clock(self.places[replica], offset_seconds, rate)
        if (offset_seconds, rate) == (0, 1):
            self._skewed.discard(replica)

    def clock(self, replica: str) -> ClockReading | None:
        return self.system.clock(self.places[replica])

    def wipe(self, replica: str, unnoticed: bool = False) -> WipeResult:
        if unnoticed and self.system.changes_members:
            raise ClusterError(f"cannot wipe {replica} without the replica noticing: that needs `cluster: simulated`")
        with self._locks[replica]:
            # A replica must be up to erase its own data, so it may serve requests for a few more milliseconds.
            if self.system.replica_traits.begin_run_erases and self.state(replica) != "up":
                self.kill(replica)
                self.restart(replica)
            result = self.system.erase(self.places[replica]) if isinstance(self.system, Controllable) else None
            self.kill(replica)
            return result or self.host.empty(replica)

    def lose_unsynced(self, replica: str) -> int | None:
        with self._locks[replica]:
            if (state := self.state(replica)) != "down":
                raise ClusterError(
                    f"cannot discard the unsynced writes of {replica} while it is {state}: kill it first"
                )
            return self.host.lose_unsynced(replica)

    # Starts

    def revive(self, replica: str) -> None:
        self.resume(replica)
        if replica in self._down_on_purpose or not self.are_new:  # a restart would hide a failed first start
            self.restart(replica)
        if replica in self._skewed:
            self.set_clock(replica, 0, 1)

    def start_all_empty(self) -> None:
        in_parallel(self._start_empty, self.names)

    def _start_empty(self, replica: str) -> None:
        with self._locks[replica]:
            self.kill(replica)
            self.host.empty(replica)
            # All replicas are being erased, so the next start forms a new cluster.
            self.places[replica] = replace(self.places[replica], start=0)
            self.restart(replica)

    def restart_after_membership_change(self, replica: str) -> None:
        """Erase and restart a replica that has joined or left. If a fault has killed the replica, erase it but leave it
        down.
        """
        with self._locks[replica]:
            is_killed = replica in self._down_on_purpose
            self.kill(replica)
            self.host.empty(replica)
            if not is_killed:
                self.restart(replica)

    def wait_until_ready(self, replica: str) -> None:
        """Wait until a replica is ready. Raises `ClusterError` if it exits.

        A timeout is also an error, unless the system's replicas may depend on each other (`ReplicaTraits.needs_others`). A
        replica that responds while `prepare` is running, as an embedded database does, is ready when that script ends.
        """

        notices = WaitNotices()

        def wait(condition: Callable[[], bool], seconds: float, poll_seconds: float = POLL_SECONDS) -> bool:
            def is_met() -> bool:
                if death := self._death_of(replica):
                    raise _as_error(death)
                notices.report(lambda: f"{replica} is not ready{self.why_silent(replica)}")
                return self._is_holding() or condition()

            return wait_until(is_met, seconds, poll_seconds)

        def is_prepared() -> bool:
            return not self.host.is_preparing(replica)

        if replica not in self.names:
            wait(lambda: self.status(replica) is not None, _SERVICE_RESTART_SECONDS, _HEALTH_POLL_SECONDS)
            return
        seconds = _RESTART_SECONDS if self.system.replica_traits.needs_others else self.ready_seconds
        if not wait(lambda: self.system.is_ready(self.places[replica]), seconds):
            if not self.system.replica_traits.needs_others:
                raise ClusterError(f"{replica} did not respond within {seconds:.0f} s: see its log", replica=replica)
        elif not is_prepared() and not wait(is_prepared, self.ready_seconds):
            raise self.slow_preparation(replica)

    def why_silent(self, replica: str) -> str:
        """Return details that may explain why a replica does not respond, to append to a message. May be empty."""
        error = self.system.last_error
        details = (f" ({error})" if error else "") + self._quote_log(replica)
        return details + self.system.hint_for_silence(replica, self.host.listening_ports(replica))

    def slow_preparation(self, replica: str) -> ClusterError:
        """Return the error for a replica whose script `prepare` is still running after `ready_seconds`."""
        return ClusterError(
            f"`prepare` of {replica} did not end within {self.ready_seconds:g} s: fix the script, or raise `ready_seconds`"
            + self._quote_log(replica),
            replica=replica,
        )

    def _quote_log(self, replica: str) -> str:
        log = last_lines(self.host.end_of_log(replica), self.system.replica_traits.quoted_lines)
        return f"; the log of {replica} ends with: {log}" if log else ""

    # Deaths

    def require_no_death(self) -> None:
        """Raise `ClusterError` if a replica has exited unexpectedly."""
        for death in self.deaths():
            raise _as_error(death)

    def deaths(self) -> list[Death]:
        """Return a `Death` for each unexpected exit of a replica since the last call. Replicas stopped by `kill` are
        not included.
        """
        for replica in list(self._locks):
            self.notice_exit(replica)
        deaths = []
        while self._unreported_deaths:  # other threads may append concurrently
            deaths.append(self._unreported_deaths.pop(0))
        return deaths

    def notice_exit(self, replica: str) -> None:
        """Record an unexpected exit, unless the replica is being killed or restarted. Those steps check it themselves."""
        if self._locks[replica].acquire(blocking=False):
            try:
                self._notice_death(replica)
            finally:
                self._locks[replica].release()

    def have_all_exited(self) -> bool:
        """Return whether each replica is known to have exited by itself, and only a fault could start it again."""
        return all(map(self._has_exited_for_good, self.names))

    def _has_exited_for_good(self, replica: str) -> bool:
        if not self._locks[replica].acquire(blocking=False):
            return False
        try:
            return replica in self._dead and not (self.policy and self.policy.will_restart(replica))
        finally:
            self._locks[replica].release()

    def forget_deaths(self) -> None:
        self._unreported_deaths.clear()
        self._failing_to_start.clear()

    def expect_shutdown(self) -> None:
        """Stop treating exits of replicas as unexpected, because the cluster is being shut down."""
        self._down_on_purpose.update(self._locks)

    @contextmanager
    def ignoring_exit(self, replica: str) -> Iterator[None]:
        """Ignore an exit of this replica within the block. For example, a program may exit when it leaves the cluster."""
        self._changing.add(replica)
        try:
            yield
        finally:
            self._changing.discard(replica)

    def _notice_death(self, replica: str, is_starting: bool = False) -> None:
        """If the replica has exited unexpectedly, record that for `deaths`. The caller must hold the replica's lock."""
        if replica in self._dead or replica in self._down_on_purpose or replica in self._changing:
            return
        if death := self._death_of(replica):
            self._dead.add(replica)
            if replica in self._may_exit:
                death = death._replace(by_fault=True, circumstance="during a fault")
            if self.host.real_disks is not None:
                death = self.host.real_disks.after_exit(death)
            if (death := self.policy.review(death) if self.policy else death) is None:
                return
            if is_starting and not (death.doubt or death.by_fault):
                if replica in self._failing_to_start:
                    return
                self._failing_to_start.add(replica)
            self._unreported_deaths.append(death)

    def _death_of(self, replica: str) -> Death | None:
        """Describe the exit of a replica, or return None if the replica is not down."""
        if self.state(replica) != "down":
            return None
        code = self.host.exit_code(replica)
        log = self.host.end_of_log(replica)
        system = self.system
        death = describe_death(
            replica, code, log, system.replica_traits.harmless_exit_codes, system.replica_traits.quoted_lines
        )
        if self._options_at_start.get(replica, {}) not in self._working_options:
            death = death._replace(doubt=death.doubt or _UNTESTED_OPTIONS)
        if replica in self._restart_doubts and not death.doubt:
            death = death._replace(doubt=self._restart_doubts.get(replica) or self.host.doubt_about_restart(replica))
        hint = system.hint_for_death(self.places[replica], code, death.reason)
        if code and self.host.real_disks is not None:
            hint += self.host.real_disks.hint_for_exit(replica)
        return death._replace(reason=death.reason + hint)


def _as_error(death: Death) -> ClusterError:
    return ClusterError(death.sentence, replica=death.replica, exit_code=death.exit_code)

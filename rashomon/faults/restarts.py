"""Faults that act like an operator: `restart` stops replicas cleanly, and `upgrade` also changes their options."""

from __future__ import annotations

import random
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from functools import partial
from signal import Signals
from typing import Any, Literal, Protocol, cast

from pydantic import Field, model_validator

from rashomon.faults import timing
from rashomon.faults.claims import ReplicaClaim
from rashomon.faults.cluster import Cluster, ClusterError
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Injection, RunContext
from rashomon.faults.parallel import in_parallel
from rashomon.faults.probing import Measurements, ReplicaMeasurement, measure_replicas, other_fault
from rashomon.faults.processes import ProcessFault
from rashomon.faults.real_disks import is_left_out, real_disks_of
from rashomon.faults.scripts import wait_until_whole
from rashomon.faults.targets import TARGET_DESCRIPTION, TargetOptions, candidates_of, choose_targets, is_single_target
from rashomon.faults.traits import FaultTraits, OptionsByName

_POLL_SECONDS = 0.1
MAX_STOP_SECONDS = 25.0
"""A shutdown is never cut short, so it has to fit into the time that the end of a run allows for healing."""
_DEFAULT_STOP_SECONDS = 10.0
_ROLLING = "whether to restart the targets one at a time, in random order"


@dataclass(frozen=True)
class Shutdown:
    """How a replica reacted to the signal that asked it to stop."""

    shutdown_seconds: float
    exit_code: int | None
    was_killed: bool
    """Whether the replica did not exit in time, and was killed."""


class RestartableCluster(Cluster, Protocol):
    """A cluster that can stop its replicas cleanly, and start them with other options."""

    @property
    def ready_seconds(self) -> float:
        """How long a replica may take to become ready."""

    def stop(self, replica: str, signal: str, timeout_seconds: float) -> Shutdown | None:
        """Send a signal such as `SIGTERM`, wait until the replica has exited, and kill it after the timeout.

        Returns None, without any effect, if the replica is down, paused or already stopping.
        """

    def stop_settings(self, replica: str) -> tuple[str, float | None]:
        """Return the signal and the grace period that a replica is meant to get, or `("", None)` for the defaults.

        This method is optional.
        """

    def change_options(self, replica: str, changes: OptionsByName) -> None:
        """Change the system's options for all later starts of one replica in this run."""

    def runs_with(self, replica: str, options: OptionsByName) -> bool:
        """Measure whether the replica is running, and was started in a way that depends on these options."""

    def command_lines(self, replica: str) -> list[str]:
        """Return the command lines of the replica's running programs."""


class RestartOptions(TargetOptions):
    target: str = Field(default="one", description=f"{TARGET_DESCRIPTION}; with `rolling`, the default is `all`")
    rolling: bool = Field(default=False, description=_ROLLING)
    signal: Literal["TERM", "INT", "QUIT", "HUP", "USR1", "USR2"] | None = Field(
        default=None,
        description="the signal that makes the system shut down cleanly; the default is a Compose service's "
        "`stop_signal`, `INT` for a local PostgreSQL, and otherwise `TERM`",
    )
    stop_seconds: float | None = Field(
        default=None,
        gt=0,
        le=MAX_STOP_SECONDS,
        description="how long a replica may take to exit after the signal, before it is killed; the default is 25 for "
        "local processes, and otherwise a Compose service's `stop_grace_period`, or 10",
    )
    between_seconds: float = Field(
        default=1.0,
        ge=0,
        le=3600,
        description="with `rolling`, how long to wait after a replica is ready, before the next replica is stopped",
    )

    @model_validator(mode="before")
    @classmethod
    def _rolls_over_all_replicas(cls, options: Any) -> Any:
        return {"target": "all", **options} if isinstance(options, dict) and options.get("rolling") else options


class Restart(ProcessFault):
    """Stops a replica cleanly with a signal, and starts it again when the fault is healed.

    With `rolling: true`, the targets are restarted one at a time. The next replica is stopped when the previous replica
    responds, the cluster has a leader, and the description's `ready` script succeeds. A rolling restart takes as long
    as it needs, regardless of `for_seconds`.

    The fault is verified by checking that each target exited after the signal. A replica that is still running after
    `stop_seconds` is killed, which counts as a crash. Behind a launcher, such as `runuser`, the signal goes to the
    process that listens.

    The signal reaches neither shells nor child processes. A rolling restart stops, and counts as unverified, if a replica
    is not ready within `ready_seconds`.
    """

    name = "restart"
    summary = "stops a replica cleanly (SIGTERM) and starts it again; `rolling` restarts all replicas, one at a time"
    Options = RestartOptions
    options: RestartOptions
    traits = FaultTraits(category="restart", is_gradual=True, restarts_unchanged=True)

    def unsupported_reason(self, run: RunContext) -> str | None:
        if run.is_attached or run.cluster_kind.has_local_processes:
            return super().unsupported_reason(run)
        advice = "" if run.cluster_kind.runs_programs or run.is_running else ", or `cluster: local`"
        replicas = "simulated replicas" if run.cluster_kind.is_simulated else "containers"
        return f"{self.name}: {replicas} can't be stopped with a signal: use `kill`{advice}"

    def ignored_options(self, run: RunContext) -> dict[str, str]:
        if not self.options.rolling:
            return {"between_seconds": "without `rolling`: add `rolling: true`, or remove it"}
        ignored = {"for_seconds": "with `rolling`, which starts each replica again at once: use `between_seconds`"}
        if is_single_target(self.options.target) or len(run.replicas) + len(run.services.others) == 1:
            ignored["between_seconds"] = "if only one replica is restarted: remove it"
        return ignored

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        chosen = choose_targets(self.options.target, context.cluster, random, context.avoided_states)
        if self.options.rolling:
            chosen = replace(chosen, replicas=tuple(random.sample(chosen.replicas, len(chosen.replicas))))
        description = self._describe(chosen.description)
        if self.options.rolling:
            description += ", rolling"
        # `steps` has the measurements of each stopped replica, and `skipped` the reason why a replica has none.
        details: dict[str, Any] = {"steps": {}, "skipped": {}, "rolled": 0}
        injection = Injection(self.name, number, chosen.replicas, description, roles=chosen.roles, details=details)
        if not self.options.rolling:
            in_parallel(partial(self._stop, context, injection), chosen.replicas)
        return injection

    def finish_injecting(self, context: FaultContext, injection: Injection) -> Iterator[float]:
        if not self.options.rolling:
            return
        while not context.rolling.acquire(blocking=False):
            yield _POLL_SECONDS
        try:
            for replica in injection.targets:
                yield self.options.between_seconds if injection.details["steps"] else 0.0
                yield from self._restart(context, injection, replica)
                injection.details["rolled"] += 1
        finally:
            context.rolling.release()

    def _restart(self, context: FaultContext, injection: Injection, replica: str) -> Iterator[float]:
        """Perform one step of a rolling restart. Raises `ClusterError` if an operator could not continue after it."""
        cluster = _cluster_of(context)
        if is_left_out(cluster, replica):
            injection.details["skipped"][replica] = f"{replica} is left out, because its data is damaged"
            return
        yield from _wait(cluster, lambda: _why_not_up(context, replica))
        self._stop(context, injection, replica)
        started_at = timing.monotonic()
        context.replicas.release(injection.number)
        if problem := (yield from wait_until_whole(cluster)):  # the replica may need `recover` before it responds
            raise ClusterError(problem)
        yield from _wait(cluster, lambda: _why_not_ready(context, replica))
        if step := injection.details["steps"].get(replica):
            step["startup_seconds"] = round(timing.monotonic() - started_at, 3)
            self._measure_start(cluster, step)

    def _stop(self, context: FaultContext, injection: Injection, replica: str) -> None:
        """Stop a replica, keep it down until the injection's claims are released, and record what happened."""
        context.replicas.claim(injection.number, {replica: ReplicaClaim.MAY_CRASH})
        activity = context.replicas.activity(replica)
        cluster = _cluster_of(context)
        own_signal, own_seconds = cluster.stop_settings(replica) if hasattr(cluster, "stop_settings") else ("", None)
        signal = _signal_name(self.options.signal or own_signal or "TERM")
        default_seconds = _DEFAULT_STOP_SECONDS if own_seconds is None or own_seconds < 0 else own_seconds
        seconds = self.options.stop_seconds or min(default_seconds, MAX_STOP_SECONDS)
        shutdown = cluster.stop(replica, signal, seconds)
        if shutdown is None:
            injection.details["skipped"][replica] = f"{replica} was not running"
            return
        is_disturbed = context.replicas.activity(replica) != activity
        if not is_disturbed and (disks := real_disks_of(cluster)):
            # A finding keeps the files with which the replica restarts.
            disks.begin_crash([replica], {}, injection.number)
        injection.details["steps"][replica] = {
            "replica": replica,
            "signal": signal,
            "stop_seconds": seconds,
            **asdict(shutdown),
            "disturbed": is_disturbed,
        }
        context.replicas.claim(injection.number, {replica: ReplicaClaim.DOWN})

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        steps = list(injection.details["steps"].values())
        rolled = injection.details["rolled"]
        if self.options.rolling and rolled < len(injection.targets):
            detail = f"the run ended after {rolled} of {len(injection.targets)} replicas: make the run longer"
            return Evidence(None, detail + self._remarks(steps), steps)
        measurements = Measurements(skipped=list(injection.details["skipped"].values()))
        for step in steps:
            if (as_expected := self._is_as_expected(step)) is None:
                measurements.skipped.append(f"another fault affected {step['replica']} during its restart")
            else:
                measurements.add(step, as_expected)
        evidence = measurements.evidence(self._effect(steps))
        return replace(evidence, detail=evidence.detail + self._remarks(steps))

    def _describe(self, targets: str) -> str:
        return targets

    def _measure_start(self, cluster: RestartableCluster, step: dict[str, Any]) -> None:
        """Add measurements to the step of a replica that is ready again."""

    def _is_as_expected(self, step: Mapping[str, Any]) -> bool | None:
        """Return whether a step had its intended effect, or None if another fault prevented the measurement."""
        return None if step["disturbed"] else not step["was_killed"]

    def _effect(self, steps: Sequence[Mapping[str, Any]]) -> str:
        signals = " or ".join(sorted({step["signal"] for step in steps}))
        recovery = " and became ready again" if self.options.rolling else ""
        return f"{{}} replicas exited after {signals}{recovery}"

    def _remarks(self, steps: Sequence[Mapping[str, Any]]) -> str:
        """Describe the shutdowns that were unusual, to append to the evidence."""
        undisturbed = [step for step in steps if not step["disturbed"]]
        remarks = "".join(
            f"; {step['replica']} ended with exit code {step['exit_code']}"
            for step in undisturbed
            if not step["was_killed"] and step["exit_code"] not in clean_exit_codes(step["signal"])
        )
        if killed := sorted(step["replica"] for step in undisturbed if step["was_killed"]):
            seconds = min(step["stop_seconds"] for step in undisturbed if step["was_killed"])
            remarks += (
                f"; {', '.join(killed)} did not exit within {seconds:g} s and had to be killed: "
                f"{'raise `stop_seconds`, or ' if seconds < MAX_STOP_SECONDS else ''}choose another `signal`"
            )
        return remarks


class UpgradeOptions(RestartOptions):
    target: str = Field(default="all", description=TARGET_DESCRIPTION)
    rolling: bool = Field(default=True, description=_ROLLING)
    to: dict[str, Any] = Field(
        default={}, description="the options of the system that change, such as `{version: 0.3.17}`; required"
    )


class Upgrade(Restart):
    """Restarts replicas with other options of the system, such as its `version`.

    In a Compose project, options are variables of the compose file, and `to: {image: shop:2}` replaces the targets' image.
    The new containers keep the volumes of the old ones.

    By default, the replicas are upgraded one at a time, so that old and new versions run side by side. Healing does not
    undo an upgrade. To test a rollback, add a second `upgrade` with the old options.

    The fault is verified by reading the options from the environment of each restarted replica. In addition, its command
    line must have changed, or a script that starts a replica must use a changed option.

    Clients keep the old options. If the new version exits before any replica has responded with it, the verdict is
    `unknown`, because the installation may be at fault. A later crash is a violation.
    """

    name = "upgrade"
    summary = "restarts the replicas one at a time with other options, so that two versions run side by side"
    Options = UpgradeOptions
    options: UpgradeOptions
    traits = replace(Restart.traits, restarts_unchanged=False, hits_triggering_replica=False)

    @property
    def changed_system_options(self) -> OptionsByName:
        return self.options.to

    def unsupported_reason(self, run: RunContext) -> str | None:
        if not run.is_attached and run.problem_of_upgrade and (problem := run.problem_of_upgrade(self.options.to)):
            return f"{self.name}: {problem}"
        return super().unsupported_reason(run)

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        evidence = super().verify_healed(context, injection)
        if self.options.rolling or not evidence.effective:
            return evidence

        def measure(replica: str) -> ReplicaMeasurement:
            has_options = _cluster_of(context).runs_with(replica, self.options.to)
            return {"has_new_options": has_options}, has_options

        stopped = list(injection.details["steps"])
        measurements = measure_replicas(context, stopped, partial(other_fault, context), measure)
        return measurements.evidence("{} replicas respond and run with the new options") if stopped else evidence

    def _stop(self, context: FaultContext, injection: Injection, replica: str) -> None:
        cluster = _cluster_of(context)
        if cluster.runs_with(replica, self.options.to):
            injection.details["skipped"][replica] = f"{replica} already runs with {self._changes}"
            return
        command = "; ".join(cluster.command_lines(replica))
        super()._stop(context, injection, replica)
        cluster.change_options(replica, self.options.to)
        if step := injection.details["steps"].get(replica):
            step["old_command"] = command

    @property
    def _changes(self) -> str:
        return ", ".join(f"{name}={value}" for name, value in self.options.to.items())

    def _describe(self, targets: str) -> str:
        return f"{targets} to {self._changes}"

    def _measure_start(self, cluster: RestartableCluster, step: dict[str, Any]) -> None:
        replica = step["replica"]
        command = "; ".join(cluster.command_lines(replica))
        has_options = cluster.runs_with(replica, self.options.to)
        if cluster.state(replica) != "down":
            step.update(new_command=command, has_new_options=has_options)

    def _is_as_expected(self, step: Mapping[str, Any]) -> bool | None:
        return step.get("has_new_options") if self.options.rolling else step["exit_code"] is not None

    def _effect(self, steps: Sequence[Mapping[str, Any]]) -> str:
        return "{} replicas " + ("were restarted and run with the new options" if self.options.rolling else "are down")

    def _remarks(self, steps: Sequence[Mapping[str, Any]]) -> str:
        is_same = bool(steps) and all(step["old_command"] == step.get("new_command") for step in steps)
        remark = "; their command lines did not change" if is_same else ""
        if is_same and not any(step.get("has_new_options") for step in steps):
            remark += f": use ${next(iter(self.options.to))} in the command that starts a replica"
        return remark + super()._remarks(steps)


def signal_number(name: str) -> int:
    """Return the number of a signal such as `SIGTERM` or `SIGRTMIN+3`."""
    base, offset = re.split(r"(?=[-+])|$", name)[:2]
    return Signals[base] + int(offset or 0)


def _signal_name(signal: str) -> str:
    """Convert any of Docker's notations for a signal, such as `15`, `term` or `RTMIN+3`, to a name with `SIG`."""
    if not signal.isdecimal():
        return f"SIG{signal.upper().removeprefix('SIG')}"
    number = int(signal)
    return Signals(number).name if number < Signals["SIGRTMIN"] else f"SIGRTMIN+{number - Signals['SIGRTMIN']}"


def clean_exit_codes(signal: str) -> tuple[int, ...]:
    return 0, -signal_number(signal), 128 + signal_number(signal)


def _cluster_of(context: FaultContext) -> RestartableCluster:
    return cast(RestartableCluster, context.cluster)  # `unsupported_reason` rejects all other clusters


def _wait(cluster: RestartableCluster, obstacle: Callable[[], str | None]) -> Iterator[float]:
    """Wait until `obstacle` returns None. Raises `ClusterError` with its last result after the startup timeout."""
    deadline = timing.monotonic() + cluster.ready_seconds
    while problem := obstacle():
        if timing.monotonic() > deadline:
            raise ClusterError(f"gave up after {cluster.ready_seconds:g} s (`ready_seconds`), because {problem}")
        yield _POLL_SECONDS


def _why_not_up(context: FaultContext, replica: str) -> str | None:
    """Return why a replica is not running, or None. Raises `ClusterError` if no fault's healing will start it again."""
    activity = context.replicas.activity(replica)
    state = context.cluster.state(replica)
    if activity.changing or context.replicas.activity(replica) != activity:
        return f"another fault affects {replica}"
    if state == "down" and not activity.claimants:
        raise ClusterError(f"{replica} has exited: see its log", replica=replica)
    return None if state == "up" else f"another fault keeps {replica} {state}"


def _why_not_ready(context: FaultContext, replica: str) -> str | None:
    cluster = context.cluster
    if problem := _why_not_up(context, replica):
        return problem
    if cluster.status(replica) is None:
        return f"{replica} does not respond after its restart"
    if cluster.leader_role is not None and not candidates_of("leader", cluster, cluster.replicas):
        return f"there is no {cluster.leader_role} after the restart of {replica}"
    return None

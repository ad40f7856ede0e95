"""The fault `script`, which runs a campaign's own shell scripts, and the interface through which faults run scripts."""

from __future__ import annotations

import random
import threading
from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from pydantic import Field

from rashomon.faults.claims import ReplicaClaim
from rashomon.faults.cluster import Cluster, ClusterError
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Fault, Injection, RunContext
from rashomon.faults.parallel import results_by_item
from rashomon.faults.processes import measure_running
from rashomon.faults.targets import TargetOptions, choose_targets, target_problem
from rashomon.faults.traits import FaultTraits

_EXIT_NO = 1
"""The exit code with which `test` and `grep` say no. They and the shell use higher codes for errors."""
_UNFINISHED = "a script was still running when the time for healing was up"


@dataclass(frozen=True)
class ScriptResult:
    """The outcome of running a script once."""

    exit_code: int | None
    """None if the script was killed, because of its time limit or because the user interrupted the run."""
    output: str
    """The last lines that the script printed."""
    is_interrupted: bool = False
    text: str = field(default="", repr=False, compare=False)
    """The last 64 KB of the output, unchanged. It can contain secrets."""

    def as_json(self) -> dict[str, object]:
        """Return the fields that may be stored."""
        return {"exit_code": self.exit_code, "output": self.output, "is_interrupted": self.is_interrupted}

    def __str__(self) -> str:
        killed = "was interrupted" if self.is_interrupted else "did not end in time"
        ending = killed if self.exit_code is None else f"exited with code {self.exit_code}"
        return f"{ending} ({self.output})" if self.output else ending


class ScriptRunner(Protocol):
    """Runs the user's scripts in a cluster. A cluster that can do so has this interface as its attribute `scripts`."""

    failures: dict[int, str]
    """Maps the number of an injection to the reason why its scripts have left the cluster in an unknown state."""

    def run_on(
        self,
        replica: str,
        script: str,
        seconds: float,
        *,
        is_interruptible: bool,
        command: Sequence[str] = (),
        variables: Mapping[str, str] | None = None,
        cancel: threading.Event | None = None,
    ) -> ScriptResult:
        """Run a script in a replica's directory and network, and kill it after `seconds`.

        With a `command`, the script executes that command as `"$@"`. Only the command then runs in a container, so the
        image needs no shell. `variables` are added to the environment. Setting `cancel` interrupts the script.
        """

    def repeat(self, name: str) -> Generator[float, None, str]:
        """Repeat the system's script `ready` or `recover`, if it has that script, until it succeeds or time runs out.

        Yields the seconds to wait, and returns an error message or an empty string. Closing the generator kills the
        script.
        """

    def has(self, name: str) -> bool:
        """Return whether the system has a script with this name."""


def scripts_of(cluster: Cluster) -> ScriptRunner | None:
    """Return the object that runs scripts in a cluster, or None if the cluster is simulated."""
    return getattr(cluster, "scripts", None)


def wait_until_whole(cluster: Cluster) -> Generator[float, None, str]:
    """Repeat the system's `recover` script and then its `ready` script. See `ScriptRunner.repeat`."""
    if (scripts := scripts_of(cluster)) is None:
        return ""
    return (yield from scripts.repeat("recover")) or (yield from scripts.repeat("ready"))


class ScriptOptions(TargetOptions):
    inject: str = Field(default="", description="the shell script that causes the fault; required")
    verify: str = Field(
        default="",
        description="the shell script that proves the effect: it exits with 0 if the fault is in effect, and with 1 if "
        "it is not; required",
    )
    heal: str = Field(
        default="",
        description="the shell script that undoes the fault; it also runs if `inject` has failed or was interrupted",
    )
    timeout_seconds: float = Field(default=10.0, gt=0, le=600, description="the time limit of each script")


class ScriptFault(Fault):
    """Runs your own shell script as a fault, for example to force a failover, a compaction or a change of settings.

    The scripts run once for each target, in its directory and network, with the user and the variables of the system
    description's `run` script. With `compose`, they run in the target's container. A target may exit during the fault,
    and is then restarted after `heal`.

    The output of `verify` becomes the evidence. After `heal`, `verify` must exit with 1. If `inject` or `heal` fails or
    times out, the run fails without a verdict on the system.

    The scripts cannot see or signal the replica's processes: use `kill`, `pause` or `restart` for that. The fault is
    skipped if a target is down or paused. At the end of a run, all healing must finish within 30 seconds.
    """

    name = "script"
    summary = "runs your own shell script on a replica, and a second script that proves its effect"
    Options = ScriptOptions
    options: ScriptOptions
    traits = FaultTraits(script_options=("inject", "verify", "heal"))

    def __init__(self, options: ScriptOptions) -> None:
        super().__init__(options)
        self._unhealed_targets: dict[int, Sequence[str]] = {}
        """The targets by injection number. `heal` cannot take them from an `Injection` if `inject` has failed."""

    def unsupported_reason(self, run: RunContext) -> str | None:
        if not run.runs_scripts:
            return (
                f"script: scripts cannot run on the replicas of {run.system}: they need a system description with `run` "
                "or `compose`. For other systems, write a subclass of `Fault` in Python"
            )
        if not self.options.inject.strip():
            return "script: `inject` is missing: add the shell script that causes the fault"
        if not self.options.verify.strip():
            return "script: `verify` is missing: add a shell script that exits with 0 only while the fault is in effect"
        return target_problem(self.options.target, run)

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        chosen = choose_targets(self.options.target, context.cluster, random, context.avoided_states)
        failures = _scripts(context).failures
        for replica in chosen.replicas:
            if (state := context.cluster.state(replica)) != "up":
                raise ClusterError(f"the script was not run, because {replica} is {state}")
        context.replicas.claim(number, dict.fromkeys(chosen.replicas, ReplicaClaim.MAY_CRASH))
        self._unhealed_targets[number] = chosen.replicas
        failures[number] = _UNFINISHED
        self._change(context, number, "inject", is_interruptible=True)
        return Injection(self.name, number, chosen.replicas, chosen.description, roles=chosen.roles)

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        return self._measure(context, injection, expected_code=0)

    def heal(self, context: FaultContext, injection: Injection) -> None:
        number = injection.number
        failures = _scripts(context).failures
        try:
            if self.options.heal and number in self._unhealed_targets:
                self._change(context, number, "heal", is_interruptible=False)
            self._unhealed_targets.pop(number, None)
            if failures.get(number) is _UNFINISHED:
                del failures[number]
        finally:
            context.replicas.release(number)

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        running = measure_running(context, injection)
        if not self.options.heal or running.effective is None:  # another injection may have the same effect
            return running
        evidence = self._measure(context, injection, expected_code=_EXIT_NO)
        if evidence.effective is False:
            _scripts(context).failures[injection.number] = f"`heal` did not undo the fault, since {evidence.detail}"
        return evidence if running.effective else running

    def _change(self, context: FaultContext, number: int, option: str, *, is_interruptible: bool) -> None:
        """Run `inject` or `heal` on the targets. Raises `ClusterError` unless the script succeeds everywhere."""
        failures = _scripts(context).failures
        for replica, result in self._run(context, option, self._unhealed_targets[number], is_interruptible).items():
            if result.exit_code != 0:
                problem = f"`{option}` on {replica} {result}"
                if not result.is_interrupted and failures.get(number) is _UNFINISHED:
                    limit = f", with `timeout_seconds: {self.options.timeout_seconds:g}`"
                    failures[number] = problem + limit if result.exit_code is None else problem
                raise ClusterError(problem)

    def _measure(self, context: FaultContext, injection: Injection, expected_code: int) -> Evidence:
        results = self._run(context, "verify", injection.targets, is_interruptible=True)
        codes = {result.exit_code for result in results.values()}
        return Evidence(
            codes == {expected_code} if codes <= {0, _EXIT_NO} else None,
            "; ".join(f"`verify` on {replica} {result}" for replica, result in results.items()),
            [{"replica": replica, **result.as_json()} for replica, result in results.items()],
        )

    def _run(
        self, context: FaultContext, option: str, replicas: Sequence[str], is_interruptible: bool
    ) -> dict[str, ScriptResult]:
        def run(replica: str) -> ScriptResult:
            script = getattr(self.options, option)
            seconds = self.options.timeout_seconds
            return _scripts(context).run_on(replica, script, seconds, is_interruptible=is_interruptible)

        return results_by_item(run, replicas)


def _scripts(context: FaultContext) -> ScriptRunner:
    if (scripts := scripts_of(context.cluster)) is None:
        raise ClusterError("this cluster cannot run scripts")
    return scripts

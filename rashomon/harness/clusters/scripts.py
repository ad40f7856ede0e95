"""Runs the user's scripts in a real cluster: a system's `setup`, `ready` and `recover`, and those of the fault `script`."""

from __future__ import annotations

import itertools
import threading
from collections.abc import Generator, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import replace
from functools import partial

from rashomon.faults import timing
from rashomon.faults.cluster import ClusterError
from rashomon.faults.scripts import ScriptResult
from rashomon.harness.clusters.promotions import Promotions
from rashomon.harness.clusters.replicas import ReplicaSet, ScriptStep
from rashomon.harness.clusters.waiting import WaitNotices, run_steps
from rashomon.harness.in_runner import install_advice, is_in_runner
from rashomon.harness.systems.place import Environment, Place, Programs
from rashomon.harness.systems.promotion_commands import OperatorCommand, can_promote, command_of

_POLL_SECONDS = 0.02
_RETRY_SECONDS = 0.5
_QUOTED_STEPS = 5


class ClusterScripts:
    """Implements `rashomon.faults.scripts.ScriptRunner`. Thread-safe."""

    def __init__(self, replicas: ReplicaSet) -> None:
        self.interrupt = threading.Event()
        """Setting this event kills all scripts, except those that heal a fault."""
        self.failures: dict[int, str] = {}
        self.promotions = Promotions(replicas, self.operate) if can_promote(replicas.system) else None
        self._replicas = replicas
        self._names_in_use: set[str] = set()
        self._lock = threading.Lock()

    def has(self, name: str) -> bool:
        return name in self._replicas.system.cluster_scripts or (
            name == "recover" and (self._replicas.has_operator_steps or self.promotions is not None)
        )

    def quote_steps(self) -> str:
        """Return a sentence for each of the last steps of start lines that printed something, each followed by a space."""
        printed = [
            f"The setup command `{step}` printed: {text.rstrip('.')}. "
            for step, text in self._replicas.output_by_step.items()
            if text
        ]
        return "".join(printed[-_QUOTED_STEPS:])

    def set_up(self, place: Place) -> None:
        """Run `setup` in the shared directory, with the settings of the replica at `place`. Raises `ClusterError`."""
        if not self.has("setup"):
            return
        place.shared.mkdir()
        programs = replace(self._programs(place, self._replicas.system.cluster_scripts["setup"]), folder=place.shared)
        result = run_steps(self._run("setup", place, ScriptStep(programs), self._replicas.ready_seconds))
        if result.exit_code != 0 and not result.is_interrupted:
            advice = ", or raise `ready_seconds`" if result.exit_code is None else ""
            if is_in_runner():
                advice += f". If it needs a program that the runner container lacks, {install_advice()}"
            raise ClusterError(f"`setup` of {self._replicas.system.title_for_people} {result}: fix the script{advice}")

    def wait_until_ready(self) -> None:
        """Repeat `ready` on a new cluster. Raises `ClusterError` if a replica exits or the script never succeeds."""

        def wait(seconds: float) -> None:
            self._replicas.require_no_death()
            timing.sleep(seconds)

        if (problem := run_steps(self.repeat("ready"), wait)) and not self.interrupt.is_set():
            raise ClusterError(problem)

    def repeat(self, name: str) -> Generator[float, None, str]:
        replicas = self._replicas
        system = self._replicas.system
        if name == "recover" and (problem := replicas.known_failure() or (yield from self._await_start_steps())):
            return problem
        if name == "recover" and self.promotions and (problem := (yield from self.promotions.rejoin_all())):
            return problem
        if name not in system.cluster_scripts:
            return ""
        place = replicas.places[replicas.names[0]]
        deadline = timing.monotonic() + replicas.ready_seconds
        programs = replace(self._programs(place, system.cluster_scripts[name]), folder=place.folder.parent, user="")
        reported: ScriptResult | None = None
        notices = WaitNotices()
        while reported is None or timing.monotonic() < deadline:
            result = yield from self._run(name, place, ScriptStep(programs), deadline - timing.monotonic())
            if result.exit_code == 0:
                return ""
            if name == "ready" and any(map(replicas.is_left_out, replicas.names)):
                return ""  # the cluster cannot become whole
            if result.is_interrupted:
                return f"`{name}` was interrupted"
            if reported is None or result.exit_code is not None:  # the deadline often cuts the last attempt short
                reported = result
            notices.report(partial("`{}` {}".format, name, reported))
            yield _RETRY_SECONDS
        return (
            f"`{name}` of {system.title_for_people} did not succeed within {replicas.ready_seconds:g} s: it {reported}; "
            "check the script and the replicas' logs, or raise `ready_seconds`"
        )

    def _await_start_steps(self) -> Generator[float, None, str]:
        deadline = timing.monotonic() + self._replicas.ready_seconds
        while problem := next(filter(None, map(self._replicas.unfinished_step, self._replicas.names)), ""):
            if timing.monotonic() > deadline or self.interrupt.is_set():
                break
            yield _POLL_SECONDS
        return problem

    def run_on(
        self,
        replica: str,
        script: str,
        seconds: float,
        *,
        is_interruptible: bool,
        command: Sequence[str] = (),
        variables: Environment | None = None,
        cancel: threading.Event | None = None,
    ) -> ScriptResult:
        place = self._replicas.places[replica]
        programs = self._programs(place, script, command)
        programs = replace(programs, environment={**programs.environment, **(variables or {})})
        return run_steps(self._run(f"script-{replica}", place, ScriptStep(programs), seconds, is_interruptible, cancel))

    def operate(self, name: OperatorCommand, replica: str, primary: str) -> Generator[float, None, ScriptResult]:
        """Run the command `promote` or `rejoin` for a replica. `primary` is the replica to replace or to follow."""
        replicas = self._replicas
        place = replicas.places[replica]
        command = command_of(replicas.system, name, replica)
        with replicas.as_step(self._programs(place, command), command, replica, primary) as step:
            return (yield from self._run(f"{name}-{replica}", place, step, replicas.ready_seconds))

    def _programs(self, place: Place, script: str, arguments: Sequence[str] = ()) -> Programs:
        """Return the settings of a replica's programs for a script. No fault applies to the script."""
        own = self._replicas.system.programs_at(place)
        commands = {"script": ["sh", "-euc", script, *(["sh", *arguments] if arguments else [])]}
        return Programs(
            commands, self._replicas.system.environment(place), own.folder, own.user, temporary=own.temporary
        )

    def _run(
        self,
        name: str,
        place: Place,
        step: ScriptStep,
        seconds: float,
        is_interruptible: bool = True,
        cancel: threading.Event | None = None,
    ) -> Generator[float, None, ScriptResult]:
        deadline = timing.monotonic() + seconds
        host = self._replicas.host
        with self._unique(name) as unique, closing(host.start_script(unique, place, step.programs)) as process:
            while (code := process.exit_code()) is None and timing.monotonic() < deadline:
                step.serve()
                is_cancelled = cancel is not None and cancel.is_set()
                if is_cancelled or (is_interruptible and self.interrupt.is_set()):
                    return ScriptResult(None, process.output(), is_interrupted=True)
                yield _POLL_SECONDS
            return ScriptResult(code, process.output(), text=process.text())

    @contextmanager
    def _unique(self, name: str) -> Iterator[str]:
        """Reserve a name for a process and its log. A number is appended if a script with this name is running."""
        with self._lock:
            names = itertools.chain([name], (f"{name}-{number}" for number in itertools.count(2)))
            unique = next(candidate for candidate in names if candidate not in self._names_in_use)
            self._names_in_use.add(unique)
        try:
            yield unique
        finally:
            self._names_in_use.discard(unique)

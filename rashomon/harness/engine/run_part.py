"""Defines `RunPart`: a feature that acts at fixed points of some runs, such as maintenance or assertions.

A part overrides the methods that it needs. At each point, the parts are called in the order of `parts_of`.

    before_start *       the system can still be configured
    after_start *        the replicas are up, and the history's clock has not started
    before_work          the clock runs, and the clients and faults have not started
    during_work          a context manager around the working and healing phases
    after_recovery       the clients have stopped, and the final reads come next
    after_final_reads    the replicas are still monitored
    after_phases *       the cluster gets no other requests
    after_stop *         the logs are saved; this is also called if the run has failed

The methods with * belong to the subclass `RealRunPart` (`runs/real_part.py`), for parts that need real replicas.

For maintainers: adding a part of a run

1. Write a subclass of `RunPart` in `harness/engine/`. It also runs in the simulator, so it takes its time from
   `run.runtime`, and its random numbers from `rng_for(spec.seed, NAME)`. The smallest example is
   `harness/engine/machine_watch.py`. A subclass of `RealRunPart` goes into `harness/runs/parts/`, where `SentMessages`
   is a small example.
2. Add a line to `parts_of` in `harness/runs/parts/__init__.py`, with the condition under which a run has the part.
3. An option for one workload goes into that workload's `Options`, and one for the behavior of all clients into
   `ClientsSpec` in `harness/spec/clients.py`. An option for what a run observes goes into `ChecksSpec` in
   `harness/spec/run.py`. In the last two, also add its name to `added`. `RunSpec` itself gets no further fields.
   The option's description is published, so run `make reference`.
4. In `tests/harness/runs/test_parts.py`, add a run that has the part. Add a line under "Unreleased" in CHANGELOG.md.

A part reports to the user with `run.history.note`. To affect the verdict, it appends an event that a checker reads.
To see the note, run any campaign with `--cluster simulated` or `--cluster local`, and read its `history.jsonl`.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack, nullcontext
from dataclasses import dataclass

from rashomon.harness.engine.clients import Clients
from rashomon.harness.engine.nemesis import Nemesis, WatchTrigger
from rashomon.harness.engine.phase_inputs import PhaseControls, PhaseEnvironment
from rashomon.harness.engine.runtime import Tasks, Tick
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.system import System
from rashomon.harness.workloads.workload import Workload

_STOP_SECONDS = 10.0


@dataclass
class ActiveRun:
    """The state that the phases of a run share with its parts."""

    spec: RunSpec
    workload: Workload
    environment: PhaseEnvironment
    controls: PhaseControls
    clients: Clients
    nemesis: Nemesis
    tick: Tick
    """The callback for `runtime.wait`. It updates the progress display, and ends the wait if the run has to end."""
    must_end: Callable[[], bool]
    show_phase: Callable[[str], None]
    seconds: dict[str, float | None]
    """See `Phases.seconds`."""
    is_work_done: Callable[[], bool] | None = None
    """Ends only the working phase by returning True."""
    formation_seconds: float = 0.0
    """How long the faults wait for the first acknowledged change, if nothing else has shown that the cluster has formed."""
    is_abandoned: bool = False
    """If `before_work` sets this, the run ends without starting its clients and faults."""
    is_usable: bool = True
    """False once the cluster has failed to recover, or cannot be tested any further. The final reads are then skipped."""

    def __post_init__(self) -> None:
        self.cluster = self.environment.cluster
        self.history = self.environment.history
        self.runtime = self.environment.runtime
        self.recovery_seconds = self.spec.recovery_seconds
        """How long the run waits for the recovery. A search may shorten this."""
        self.triggers: list[WatchTrigger] = []
        """The tasks that inject faults at trigger events. They start with the nemesis."""
        self.end_conditions: list[Callable[[], bool]] = []
        """The run ends early when one of these returns True."""
        self.unhealed: list[str] = []
        """An error message for each fault that could not be healed."""
        self.cleanup = ExitStack()
        """Its callbacks run last, after the faults are healed and the clients have stopped, even if the run has failed."""
        self.monitors = self.background_tasks()
        """The tasks that observe the run until its last phase has ended."""

    def tick_until_all_exit(self, seconds_left: float) -> bool:
        return self.tick(seconds_left) and not self.environment.have_all_exited()

    def background_tasks(self) -> Tasks:
        """Return a new group of tasks, which `cleanup` stops."""
        tasks = self.runtime.tasks()
        self.cleanup.callback(tasks.join, _STOP_SECONDS)
        self.cleanup.callback(tasks.stop)
        return tasks


class RunPart:
    def __init__(self, spec: RunSpec, system: System) -> None:
        """Create the part before any replica starts. A subclass raises `BadInput` if the part cannot work."""
        self.spec = spec
        self.system = system

    def before_work(self, run: ActiveRun) -> None:
        """Prepare the work. The history's clock is running, but the clients and the faults have not started."""

    def during_work(self, run: ActiveRun) -> AbstractContextManager[None]:
        """Return a context that is entered when the clients and faults have started, and left when all are healed."""
        return nullcontext()

    def after_recovery(self, run: ActiveRun) -> None:
        """Act before the final reads. Like `after_final_reads`, this is called even if `run.is_usable` is false, or
        the run has to end.
        """

    def after_final_reads(self, run: ActiveRun) -> None:
        """Make the last checks of the cluster."""

"""Runs a `RunSpec` on a simulated cluster, in virtual time.

    result = simulate(spec)
    again = simulate(spec, trace=True)    # exactly the same run, with a trace of every step

The spec alone determines the run. No file, thread, real clock or outside random number affects it. The run has the
usual phases (`rashomon.harness.engine.phases`), and a liveness test after the faults are healed: a randomly chosen
majority must keep serving requests while the other replicas are down or cut off.

If the replicas are programs, `rashomon.simulation.simulator.programs` hosts them. In real time, such a run does not repeat.
`rashomon.simulation.simulator.servers` hosts the servers of a system description.

This module also the final liveness check of a simulated run: a lone client must get a response even when there is no other
traffic.

While many clients are active, a protocol that never retransmits lost messages can still work, because the next request
brings the other replicas up to date. So after all faults are healed and all clients have stopped, one more client sends
a write to each replica in turn. At first, half of the messages between replicas are lost. Then the network becomes
reliable:

    client       write                         write (the same request)
    messages     |-- half are lost --|------------- all arrive ------------------->|
    seconds      0              0.05 to 1                                 `liveness_seconds`

Any outcome counts as a response, including `fail` and `info`. A replica may drop the first attempt, but must respond to
the retry on the reliable network. These operations are not recorded in the history, since no read follows them.
"""

from __future__ import annotations

import gc
import math
import random
import threading
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from rashomon.checking.checkers.run.invariants import BROKEN_INVARIANT, INVARIANTS_KEPT
from rashomon.checking.checkers.run.liveness import PROGRESS, STALLED, observation
from rashomon.checking.history.trace import Step, Trace
from rashomon.common.errors import RashomonError, RunFailed
from rashomon.common.text import counted
from rashomon.faults.cluster import CLIENT, Condition, Mode
from rashomon.faults.parallel import sequentially
from rashomon.faults.randomness import rng_for
from rashomon.harness.engine.monitor import SAMPLE_SECONDS
from rashomon.harness.engine.phases import ProgressDisplay
from rashomon.harness.invariants.invariants import CATCHES_UP
from rashomon.harness.invariants.observations import InvariantViolation
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads.pacing import first_unused_process
from rashomon.harness.workloads.workload import Workload
from rashomon.node.describe import describe_operation
from rashomon.node.machine import Operation
from rashomon.node.protocol import SERVER, SPARE, Outcome
from rashomon.node.protocol_checks import exception_in_user_code
from rashomon.node.protocols import PROTOCOLS
from rashomon.simulation.simulator.cluster import SimulatedCluster
from rashomon.simulation.simulator.event_loop import SECOND
from rashomon.simulation.simulator.recording import InMemoryHistory, write_lines
from rashomon.simulation.simulator.runtime import SimulatedRuntime
from rashomon.simulation.simulator.simulation import Logs, OutputObserver, RunControls, Simulation, Stalled
from rashomon.simulation.simulator.simulation import SimulationResult as SimulationResult
from rashomon.simulation.simulator.world import ProtocolBug, World

MAX_SETUP_SECONDS = 20.0  # of virtual time, until the cluster has a leader
LIVENESS_GRACE_SECONDS = 1.0
"""In the liveness test, an operation proves progress only if it was sent at least this long after the minority was killed."""


_IMPAIRED = {
    "isolated": "could neither send nor receive",
    "deaf": "could not receive messages",
    "mute": "could not send messages",
}
"""Maps each value of `SimulationSpec.minority` to the phrase that describes the impaired replicas in messages."""

_LOST_SHARE = 0.5
_LOSSY_SECONDS = (0.05, 1.0)
_ATTEMPTS = 2
_MAX_PLANNED_OPERATIONS = 200  # how many of the workload's operations to search for writes


def simulate(
    spec: RunSpec,
    *,
    trace: bool = False,
    stop_at_violation: bool = False,
    statuses: bool = True,
    sample_seconds: float = SAMPLE_SECONDS,
    until_ns: int | None = None,
    progress: ProgressDisplay | None = None,
    interrupt: threading.Event | None = None,
    directory: Path | None = None,
    on_output: OutputObserver | None = None,
) -> SimulationResult:
    """Run the spec on a simulated cluster.

    `trace` records every step. `statuses=False` skips recording the replicas' statuses, which is slightly faster. The
    run ends early at the first invariant violation if `stop_at_violation` is set, at the time `until_ns`, or when
    `interrupt` is set. None of these options changes anything else about the run.

    A run of programs or servers writes its history, statuses, logs and trace to `directory` as they happen, if that is
    given. The result then has no logs. `on_output` receives everything that the programs print.

    Raises `BadInput` if the spec cannot be simulated, and `RunFailed` if the cluster does not start.
    """
    controls = RunControls(
        trace=trace,
        stop_at_violation=stop_at_violation,
        statuses=statuses,
        sample_seconds=sample_seconds,
        until_ns=until_ns,
        progress=progress,
        interrupt=interrupt,
        on_output=on_output,
    )
    with _attribute_protocol_bugs(spec), sequentially(), _rare_garbage_collection():
        if not spec.cluster_kind.simulates_executables:
            simulation = _ProtocolSimulation(spec, controls)
            simulation.run()
            return simulation.result()
        if spec.cluster_kind.runs_servers:
            from rashomon.simulation.simulator.servers.run import simulate_servers  # cannot be imported on Windows

            return simulate_servers(spec, controls, directory)
        from rashomon.simulation.simulator.programs.run import simulate_programs  # cannot be imported on Windows

        return simulate_programs(spec, controls, directory)


@contextmanager
def _attribute_protocol_bugs(spec: RunSpec) -> Iterator[None]:
    """Raise `ProtocolBug` for an exception from a method of the user's protocol that is not a handler, such as `needs_all`."""
    try:
        yield
    except RashomonError:
        raise
    except Exception as error:
        protocol = PROTOCOLS.trusted(spec.system.name)
        if protocol is not None and (message := exception_in_user_code(protocol, error)):
            raise ProtocolBug(message) from error
        raise


@contextmanager
def _rare_garbage_collection() -> Iterator[None]:
    """Make garbage collection rare within the block, because most objects of a simulation live until it ends."""
    before = gc.get_threshold()
    gc.set_threshold(100_000, 20, 100)
    try:
        yield
    finally:
        gc.set_threshold(*before)


class _ProtocolSimulation(Simulation):
    """A run of a protocol. It checks the protocol's invariants, and tests its liveness after the faults are healed."""

    world: World
    cluster: SimulatedCluster

    def __init__(self, spec: RunSpec, controls: RunControls) -> None:
        trace = Trace() if controls.trace else None
        world = World.from_spec(spec, trace=trace, stop_at_violation=controls.stop_at_violation)
        world.on_violation = self._on_violation
        cluster = SimulatedCluster(world, spec.clients.timeout_seconds)
        self.stalled: Stalled | None = None
        super().__init__(spec, controls, cluster, InMemoryHistory(world), cluster.requests.send)

    def after_healing(self) -> None:
        self._test_liveness()

    def after_phases(self) -> None:
        self._wait_for_laggards()
        self._test_last_requests()
        self.world.end_run()
        self.history.note_observation(INVARIANTS_KEPT, self.world.invariants.summary(self.spec.system.name))

    def result(self) -> SimulationResult:
        self.world.monitor.raise_if_buggy()
        invariants = self.world.invariants
        return replace(
            super().result(),
            invariant_violations=list(invariants.violations),
            detector_wrong=invariants.detector_wrong,
            stalled=self.stalled,
        )

    def logs(self) -> Logs:
        return {name: self._log(replica.log_lines) for name, replica in self.cluster.hosts.items()}

    def _log(self, lines: Iterable[tuple[int, str]]) -> list[str]:
        """Prefix each log line with its time on the history's clock. Times during the setup are negative."""
        return [f"{(time - self.world.began_ns) / SECOND:.6f} {text}" for time, text in lines]

    def start_replicas(self) -> None:
        """Start all replicas. If the protocol has a leader, wait until a replica becomes the leader."""
        for replica in self.cluster.hosts.values():
            replica.start()
        if not self.runtime.run_loop(MAX_SETUP_SECONDS, self._is_healthy, every_ms=20):
            raise RunFailed(self._setup_failure())

    def _setup_failure(self) -> str:
        """Return the error message for a cluster that did not start."""
        if deaths := self.cluster.deaths():
            return f"the simulated cluster did not start: {deaths[0].sentence}"
        roles = sorted({repr(replica.status()["role"]) for replica in self.cluster.hosts.values()})
        return (
            f"the simulated cluster was not healthy within {MAX_SETUP_SECONDS:g} s: no replica became "
            f"{self.cluster.leader_role} (the protocol's `leader_role`), and status() reported only {', '.join(roles)}"
        )

    def _is_healthy(self) -> bool:
        statuses = [self.cluster.status(replica) for replica in self.cluster.replicas]
        leader_role = self.cluster.leader_role
        return None not in statuses and leader_role in (None, *(status["role"] for status in statuses if status))

    def _on_violation(self, violation: InvariantViolation) -> None:
        early = {} if self.world.begun else {"early": True}
        self.history.note_observation(
            BROKEN_INVARIANT, violation.sentence, violation.replicas, invariant=violation.invariant, **early
        )

    def _wait_for_laggards(self) -> None:
        """Check that every replica catches up, now that all faults are healed and the clients have stopped."""
        seconds = self.spec.simulation.liveness_seconds
        if not (seconds and self.world.monitor.catches_up):
            return

        members = self.cluster.members()

        def positions() -> dict[str, int | None]:
            replicas = self.cluster.hosts
            up = {name: replicas[name].protocol for name in members if replicas[name].state == "up"}
            return {name: protocol.position() for name, protocol in up.items() if protocol is not None}

        def are_equal() -> bool:
            return len(set(positions().values())) <= 1

        if self.runtime.run_loop(seconds / 2, are_equal, every_ms=10):
            return
        before = positions()
        if self.runtime.run_loop(seconds / 2, are_equal, every_ms=10):
            return
        # A leader may still be processing requests of clients that timed out, so a replica that is advancing is not
        # stuck.
        after = positions()
        furthest = max(position or 0 for position in after.values())
        if any(position == before.get(name) and position != furthest for name, position in after.items()):
            applied = ", ".join(f"{name} {position}" for name, position in after.items())
            sentence = (
                "A replica did not catch up after all faults were healed.\n"
                f"After {seconds:g} s, the replicas had applied the log up to these indexes: {applied}."
            )
            self.world.invariants.add_violation(CATCHES_UP, sentence, self.world.time_ns)

    def _test_last_requests(self) -> None:
        """Check that a lone client gets responses. Skipped if the run has already shown that the cluster is stalled."""
        settings = self.spec.simulation
        clients = self.spec.clients
        has_recovered = self.phases.seconds["recovery"] is not None or self.spec.scenario is not None
        if not (settings.last_requests and settings.liveness_seconds and has_recovered) or self.stalled is not None:
            return
        used = [event["process"] for event in self.history.events if isinstance(event["process"], int)]
        process = first_unused_process(max(used, default=0) + 1, clients.concurrency)
        replicas = self.cluster.members() if clients.replica is None else (clients.replica,)
        self.stalled = send_last_requests(self.cluster, self.runtime, self.workload, process, replicas)
        if self.stalled is not None:
            self.history.note_observation(STALLED, self.stalled.sentence, replicas)

    def _note_if_liveness_untested(self, members: int) -> str | None:
        spec = self.spec
        if not spec.simulation.liveness_seconds:
            return "liveness was not tested"
        if members < 3:
            return f"liveness was not tested: a cluster of {counted(members, 'replica')} tolerates no failure"
        if spec.scenario is not None and not spec.scenario.operations:
            return "liveness was not tested: the scenario has no operations"
        if spec.clients.replica is not None:
            return f"liveness was not tested: all clients use {spec.clients.replica}"
        return None

    def _test_liveness(self) -> None:
        """Check that the smallest set of replicas that the protocol needs makes progress while the others are down or
        cut off.
        """
        limit_seconds = self.spec.simulation.liveness_seconds
        if limit_seconds and self.cluster.changes_members:
            # Wait until all members know the last membership change, since the only replica that knows it might be
            # killed.
            self.runtime.run_loop(limit_seconds, self._agree_about_members, every_ms=10)
        replicas = self.cluster.members()
        if (note := self._note_if_liveness_untested(len(replicas))) is not None:
            self.history.note_observation(PROGRESS, note)
            return
        needed = self._choose_needed_replicas(replicas)
        survivors = tuple(replica for replica in replicas if replica in needed)
        began = self.history.now()
        self.world.network.stop_baseline_faults()
        minority = self.spec.simulation.minority
        others = [replica for replica in replicas if replica not in needed]
        self._impair(others, minority)
        self.world.watch_for_late_successes()
        meanwhile = "" if minority == "killed" or not others else f" while {', '.join(others)} {_IMPAIRED[minority]}"
        # Allow a grace period, because a replica may have helped with an operation just before it was killed.
        grace_ns = round(LIVENESS_GRACE_SECONDS * SECOND)
        half_time = began + round(limit_seconds * SECOND / 2)
        if self.phases.wait_for_recovery(began + grace_ns, limit_seconds) is not None:
            seconds = (self.history.now() - began) / SECOND
            self.history.note_observation(
                PROGRESS,
                f"{', '.join(survivors)} made progress on their own after {seconds:.2f} s{meanwhile}",
                survivors,
            )
        elif reason := self.world.monitor.invariants.unavailable_reason(frozenset(survivors)):
            self.history.note_observation(
                PROGRESS, f"progress was not required of {', '.join(survivors)} on their own: {reason}"
            )
        elif self._all_received_requests(survivors, half_time):
            sentence = f"no progress for {limit_seconds:g} s with {', '.join(survivors)} connected{meanwhile}"
            self.stalled = Stalled(sentence, began, survivors)
            self.history.append(observation(STALLED, sentence, survivors, self._doubt_about_stall(half_time)))

    def _doubt_about_stall(self, since_ns: int) -> str | None:
        """Return a reason why the protocol may not be to blame for a stall since `since_ns`, or None if there is no
        such reason.
        """
        if self.world.late_success_ns is None or self.world.late_success_ns < since_ns:
            return None
        seconds = self.spec.clients.timeout_seconds
        return (
            f"operations succeeded, but took longer than the clients' timeout ({seconds:g} s): raise "
            "`clients.timeout_seconds`"
        )

    def _agree_about_members(self) -> bool:
        """Return whether every member reports the same membership."""
        members = set(self.cluster.members())
        return all(members == set((self.cluster.status(member) or {}).get("members", ())) for member in members)

    def _choose_needed_replicas(self, replicas: Sequence[str]) -> Collection[str]:
        """Choose the replicas with which the protocol must make progress: all replicas if it needs all, and otherwise a
        random majority of each kind of replica, such as the servers.
        """
        if self.world.needs_all:
            return replicas
        rng = rng_for(self.spec.seed, "liveness")
        members = dict[str, list[str]]()
        for replica in replicas:
            part = self.spec.part_by_replica[replica]
            # A spare that has joined counts as a server.
            members.setdefault(SERVER if part == SPARE else part, []).append(replica)
        return [replica for names in members.values() for replica in rng.sample(names, len(names) // 2 + 1)]

    def _impair(self, replicas: Collection[str], how: str) -> None:
        """Kill the replicas or cut their links, depending on `how`. The final healing undoes either."""
        if how == "killed":
            self.world.monitor.killed_by_liveness_test.update(replicas)
            for replica in replicas:
                self.cluster.kill(replica)
            return
        drop = Condition(Mode.DROP)
        network = self.world.network
        cannot_receive, cannot_send = how in ("deaf", "isolated"), how in ("mute", "isolated")
        network.apply(
            {
                link: drop
                for link in network.conditions()
                if (link.target in replicas and (cannot_receive or link.source == CLIENT))
                or (link.source in replicas and cannot_send)
            }
        )

    def _all_received_requests(self, replicas: Sequence[str], since_ns: int) -> bool:
        """Return whether clients sent an operation to each of the replicas since `since_ns`. A scenario may have sent
        none.
        """
        if self.spec.scenario is None and self.spec.clients.reach_all_replicas(len(self.cluster.known_members)):
            return True
        operations = (event for event in self.history.events if isinstance(event["process"], int))
        return set(replicas) <= {event["replica"] for event in operations if event["time"] >= since_ns}

    def replica_counts(self) -> Counter[str]:
        replicas = self.cluster.hosts.values()
        return Counter(
            lives=sum(replica.incarnation for replica in replicas),
            deaths=sum(len(replica.deaths) for replica in replicas),
            handled=sum(replica.handled for replica in replicas),
        )


def write_result(directory: Path, result: SimulationResult) -> None:
    """Write the history, statuses and logs to the run directory, in the same files as a run on a real cluster."""
    write_lines(directory / "history.jsonl", result.events)
    write_lines(directory / "statuses.jsonl", result.statuses)
    logs = directory / "logs"
    logs.mkdir(exist_ok=True)
    for replica, lines in result.logs.items():
        (logs / f"{replica}.log").write_text("".join(f"{line}\n" for line in lines), "utf-8")
    if result.trace is not None:
        write_trace(directory, result.trace)


def write_trace(directory: Path, steps: Iterable[Step]) -> None:
    """Write `trace.jsonl`; see `rashomon.checking.history.trace`."""
    write_lines(directory / "trace.jsonl", steps)


def send_last_requests(
    cluster: SimulatedCluster, runtime: SimulatedRuntime, workload: Workload, process: int, replicas: Sequence[str]
) -> Stalled | None:
    """Send a write to each replica in turn. Returns the first request that gets no response in time, or None.

    `process` is the client's process number, which no other client may have used.
    """
    rng = rng_for(cluster.world.seed, "last request")
    changes = _changes(cluster.world, workload, process)
    for number, (replica, change) in enumerate(zip(rng.sample(replicas, len(replicas)), changes, strict=False)):
        began_ns = cluster.world.time_ns
        if sentence := _send_last_request(cluster, runtime, rng, replica, f"p{process}", number, change):
            return Stalled(sentence, began_ns, tuple(replicas))
    return None


def _changes(world: World, workload: Workload, process: int) -> Iterator[Operation]:
    """Generate the workload's operations for this client, leaving out the queries."""
    planned = (workload.bind(workload.plan(process, number), {}) for number in range(_MAX_PLANNED_OPERATIONS))
    return (operation for operation in planned if not world.is_query(operation))


def _send_last_request(
    cluster: SimulatedCluster,
    runtime: SimulatedRuntime,
    rng: random.Random,
    replica: str,
    client: str,
    number: int,
    operation: Operation,
) -> str | None:
    """Send a request while the network is lossy, and retry it once if it times out. Returns None if it gets a response."""
    world = cluster.world
    network = world.network
    seconds = world.settings.liveness_seconds
    timeout_seconds = seconds / _ATTEMPTS  # long enough for protocols that reply `info` only after several seconds
    has_response = False

    def send(attempt: int) -> None:
        deadline = world.loop.now + round(timeout_seconds * SECOND)

        def on_outcome(outcome: Outcome) -> None:
            nonlocal has_response
            if world.loop.now < deadline:
                has_response = True
            elif attempt < _ATTEMPTS:
                send(attempt + 1)

        cluster.requests.send(replica, client, number, operation, on_outcome, timeout_seconds)

    lost_before = network.counts()["lost"].copy()
    lossy_seconds = math.exp(rng.uniform(*map(math.log, _LOSSY_SECONDS)))
    network.lose_messages(_LOST_SHARE, "last request", number)
    send(attempt=1)
    runtime.run_loop(lossy_seconds, lambda: has_response, every_ms=1)
    network.stop_baseline_faults()
    lost = sorted((network.counts()["lost"] - lost_before).items())
    if runtime.run_loop(seconds, lambda: has_response, every_ms=10):
        return None
    return (
        f"a lone client got no response from {replica} within {seconds:g} s, although it sent "
        f"{describe_operation(operation)!r} twice; messages between replicas were lost only in "
        f"the first {lossy_seconds:.2f} s (lost: {', '.join(f'{count} {kind!r}' for kind, count in lost) or 'none'})"
    )

"""The function `cluster`, which lets a program send operations to a real cluster and inject faults into it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from os import PathLike, fspath
from pathlib import Path
from types import TracebackType
from typing import Any, Literal, Self

from rashomon.api.campaigns import make_overrides, parse_mapping
from rashomon.api.cluster_activities import BackgroundWorkload, ClusterFault, require_number
from rashomon.api.cluster_client import ClusterClient
from rashomon.api.session import ClusterSession, wait_for
from rashomon.common.errors import BadInput
from rashomon.faults.cluster_kinds import CLUSTER_KINDS
from rashomon.harness.campaign.case_names import without_seed
from rashomon.harness.campaign.extension_rules import workload_rules
from rashomon.harness.clusters.capabilities import assuming_namespaces
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.campaign_results import CampaignResults
from rashomon.harness.runs.run import public_errors
from rashomon.harness.sources import importable
from rashomon.harness.spec.run import NemesisSpec, RunSpec

_CAMPAIGN = "python"
_ORIGIN = "the arguments of `rashomon.cluster`"
_DEFAULT_CLIENTS = {"rate_per_second": 100}
"""A workload runs in the same process as the program, which would be slowed down by an unlimited rate."""


def cluster(
    system: str | PathLike[str],
    *,
    replicas: int | None = None,
    cluster: Literal["local", "docker"] = "local",
    options: Mapping[str, Any] | None = None,
    workload: str | Mapping[str, Any] | None = None,
    seed: int | None = None,
    clients: Mapping[str, Any] | None = None,
    checks: Mapping[str, Any] | None = None,
    require: Mapping[str, Any] | None = None,
    recovery_seconds: float | None = None,
    check_client: bool = True,
    name: str | None = None,
    results: str | PathLike[str] = "results",
) -> InteractiveCluster:
    """Return an `InteractiveCluster`, which runs for the duration of a `with` block. Nothing is printed.

    - `system`: the path of a system description, or a name such as `raft` or `etcd`.
    - `options`: the options of the system, such as `{"replication": "async"}`, and its seeded `bugs`.
    - `workload`: a name such as `queue`, or a name with options such as `{"register": {"cas": 0}}`. The workload
      determines the functions that clients can call, the checkers, and the operations of `InteractiveCluster.workload`.
    - `seed`: determines the workload's operations and the random choices of faults.
    - `replicas`, `cluster`, `clients`, `checks`, `require`, `recovery_seconds`: the same as the campaign keys with
      these names.
    - `check_client`: whether to check the client of a new or changed system description, as `rashomon run` does.
    - `name`: the name of the run in reports and in the name of its directory.
    - `results`: the directory that the run directory is written to.

    The function raises `BadInput` for invalid arguments. Entering the block raises `MissingAbility` if this machine cannot
    run the cluster, and `RunFailed` if the cluster does not start.
    """
    __tracebackhide__ = True  # for pytest
    if not isinstance(system, str | PathLike):
        raise BadInput(f"the system must be the path of a description or a name such as 'raft', not {system!r:.80}")
    for argument, value in {"options": options, "clients": clients}.items():
        if not isinstance(value, Mapping | None):
            raise BadInput(f"{argument}={value!r:.80}: give a dict")
    if cluster not in (real := [kind for kind, traits in CLUSTER_KINDS.items() if not traits.has_virtual_time]):
        raise BadInput(
            f"cluster={cluster!r}: give {' or '.join(map(repr, real))}; in the simulator, use `rashomon.run` with a scenario"
        )
    overrides = make_overrides(seed, cluster, None, replicas)
    keys = {"workloads": workload and [workload], "checks": checks, "require": require}
    campaign = {
        "name": _CAMPAIGN,
        "systems": [{fspath(system): options or {}}],
        "clients": {**_DEFAULT_CLIENTS, **(clients or {})},
        "minimum_operations": 1,
        **{key: value for key, value in {**keys, "recovery_seconds": recovery_seconds}.items() if value is not None},
    }
    with public_errors(), assuming_namespaces(), importable(Path()):
        spec, *others = parse_mapping(campaign, Path(), overrides, _ORIGIN)
    if others:
        raise BadInput(f"workload={workload!r:.80}: a cluster has only one workload")
    if problem := workload_rules(spec.workload.name).problem_of_interactive_use:
        raise BadInput(problem)
    return InteractiveCluster(
        ClusterSession(_interactive(spec, name), Path.cwd(), Path(results).absolute(), check_client)
    )


def _interactive(spec: RunSpec, name: str | None) -> RunSpec:
    nemesis = NemesisSpec(name="from Python")
    parts = without_seed(spec.case).removesuffix(f", {spec.nemesis.name}")
    case = f"{name}: {parts}" if name else parts
    return spec.model_copy(update={"interactive": True, "nemesis": nemesis, "case": f"{case}, seed {spec.seed}"})


@dataclass(frozen=True, repr=False)
class ClusterResult(RunResult):
    """The result of `InteractiveCluster.check`. It has all attributes of `RunResult`, and is true if `assert_valid` passes."""

    client_bugs: dict[str, str] = field(default_factory=dict)
    """The bug that `rashomon check-client` found in the system's client, by the path of the system's description."""

    def assert_valid(self) -> None:
        """Raise `UnexpectedVerdict`, an `AssertionError`, unless the verdict is `valid`.

        The message shows the first finding, the operations that prove it, and the path of the report. For the
        verdict `unknown`, it shows the reason.
        """
        __tracebackhide__ = True  # for pytest
        CampaignResults([self]).assert_as_expected()

    def __bool__(self) -> bool:
        return self.as_expected

    def __repr__(self) -> str:
        return f"<ClusterResult {self.case}: {self.verdict}>"


class InteractiveCluster:
    """A cluster of real replicas that a program controls. Create it with `rashomon.cluster`. Thread-safe.

    The cluster starts when its `with` block begins. It stops when `check` is called or the block ends, and leaves an
    ordinary run directory with a report. The end of the block raises no error for a violation: call `check` for that.
    """

    def __init__(self, session: ClusterSession) -> None:
        self._session = session
        self._result: ClusterResult | None = None

    def __enter__(self) -> Self:
        __tracebackhide__ = True  # for pytest
        if self._session.has_started:  # the pytest fixture has already started it
            self._session.use(lambda phases: None)
        else:
            self._session.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        __tracebackhide__ = True  # for pytest
        if kind is None and not self._session.was_ended:
            self._session.finish()
        else:
            self.stop()

    @property
    def replicas(self) -> tuple[str, ...]:
        """The names of the replicas: `n1`, `n2` and so on."""
        return self._session.replicas

    @property
    def directory(self) -> Path:
        """The run directory."""
        return self._session.directory

    def client(self, replica: str | None = None, *, retry_seconds: float = 3.0) -> ClusterClient:
        """Return a client that sends each operation to `replica`, and follows that replica's redirects to the leader.

        Without `replica`, the client fails over to other replicas. An operation is retried for up to `retry_seconds`, if
        it cannot take effect twice. With `retry_seconds=0`, the operation is sent once and no redirect is followed.
        """
        __tracebackhide__ = True  # for pytest
        self._require_replica(replica)
        require_number("retry_seconds", retry_seconds)
        return ClusterClient(self._session, replica, retry_seconds)

    def fault(self, name: str, /, **options: Any) -> ClusterFault:
        """Inject a fault, and measure its effect. Use the result in a `with` statement, or call its `heal` method.

        `name` and `options` are the same as in a campaign, without the schedule. Raises `BadInput` if they are invalid or
        the cluster does not support the fault, `NoLeader` if the target is a role that no replica has, and `FaultFailed`
        if the fault could not be injected or had no effect.
        """
        __tracebackhide__ = True  # for pytest
        session = self._session
        injected = session.use(lambda phases: wait_for(phases.submit(lambda: phases.live.inject(name, **options))))
        return ClusterFault(session, injected)

    def workload(self, *, rate_per_second: float | None = None) -> BackgroundWorkload:
        """Start the workload's clients in the background. Use the result in a `with` statement, or call its `stop` method.

        `rate_per_second` replaces the rate under `clients`, which is 100 by default. 0 means no limit.
        """
        __tracebackhide__ = True  # for pytest
        rate = self._session.spec.clients.rate_per_second if rate_per_second is None else rate_per_second
        require_number("rate_per_second", rate)
        return self._session.use(lambda phases: BackgroundWorkload(self._session, phases.clients, rate))

    def leader(self) -> str | None:
        """Return the current leader, or None. A replica that is cut off from the majority does not count."""
        return self._session.use(lambda phases: phases.live.leader())

    def wait_for_leader(self, *, other_than: str | None = None, timeout_seconds: float = 30.0) -> str:
        """Wait until there is a leader that is not `other_than`, and return it.

        Raises `NoLeader` after the timeout, and `BadInput` if the system does not report a leader.
        """
        __tracebackhide__ = True  # for pytest
        self._require_replica(other_than)
        require_number("timeout_seconds", timeout_seconds)
        return self._session.use(lambda phases: phases.live.wait_for_leader(timeout_seconds, other_than))

    def check(self) -> ClusterResult:
        """End the test, and return the verdict on everything that was recorded.

        This heals all faults, waits for the cluster to recover, reads the keys again to find lost writes, stops the
        cluster, runs the checkers and writes the report. Further calls return the same result, also after the `with` block.
        """
        __tracebackhide__ = True  # for pytest
        result = self._session.finish()
        if self._result is None:
            self._result = ClusterResult(**vars(result), client_bugs=self._session.client_bugs)
        return self._result

    @property
    def is_unchecked(self) -> bool:
        """Whether the cluster has run, and the program has not asked for its verdict."""
        return self._session.has_started and self._result is None

    def stop(self) -> None:
        """Stop the cluster without the recovery and the final reads of `check`, as an exception in the `with` block does.

        The history is still checked, and the report says that the run was interrupted.
        """
        if self._session.has_started:
            self._session.abort()

    def _require_replica(self, replica: str | None) -> None:
        if replica is not None and replica not in self.replicas:
            raise BadInput(f"the cluster has no replica {replica!r}: its replicas are {', '.join(self.replicas)}")

    def __repr__(self) -> str:
        return f"<InteractiveCluster {self._session.spec.case}>"

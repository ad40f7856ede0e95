"""The interface of a fault: how it is injected, healed, and verified by measurement.

A fault object is created once from its options. It may be injected several times, even while other injections are
active. For each injection, the nemesis calls::

    injection = fault.inject(context, number, random)     # inject the fault; returns its targets and details
    evidence = fault.verify(context, injection)           # measure that the fault took effect
    ...                                                   # wait for as long as the schedule says
    fault.heal(context, injection)                        # undo the fault
    evidence = fault.verify_healed(context, injection)    # measure that the cluster works again

`heal` is called for every injection, even if `inject` raised an exception halfway, and it may be called twice. A fault
should therefore change the cluster only through the claims of its `FaultContext`, which are registered before anything
changes. Claims also keep overlapping faults from hiding or healing each other.

A few faults take several steps, such as a rolling restart, or must wait for the cluster to agree, such as a membership
change. They continue their work in `finish_injecting` and `finish_healing`.

For maintainers: adding a built-in fault

1. Write a subclass of `Fault` in `faults/`. Most faults can start from a base class that chooses the targets, and
   claims and releases them. `Pause` is the smallest example.

    `ProcessFault`   in `faults/processes.py`, keeps replicas down or paused
    `LinkFault`      in `faults/links.py`, changes whole links
    `MessageFault`   in `faults/messages.py`, affects single messages
    `DiskFault`      in `faults/disks.py`, changes disks

   `Reset` shows the methods that a `LinkFault` implements, and `LinkFault` explains `acts_on_data`.
   A fault that changes over time takes its steps in `finish_injecting`, where it may release and claim again, and has
   `is_gradual` in its traits.

2. Set `name`, `summary` and `traits` (`faults/traits.py`). Traits are not inherited. Without a `category` in them, the
   consistency report lists the fault under "other". The class's docstring is published in the manual and by
   `rashomon fault NAME --help`.
3. Give each option a default and a description, and each number an upper limit. `ignored_options` names the options
   that other options or the cluster leave without effect. `unsupported_reason` says where the fault does not work, and
   what to use instead.
4. Measure the effect in `verify`. If it cannot be measured, return `effective=None`, never a guess.
   `measure_links` and `measure_replicas` in `faults/probing.py` skip the targets that other faults affect, and their
   `evidence` writes a sentence such as "2 of 2 links ...".
5. Add the fault to `FAULTS` in `common/fault_catalog.py`, next to the others of its category.
6. In `tests/faults/test_faults.py`, add the fault's name at the same position in `test_names_and_summaries`, or in a
   list that this test uses, such as `LINK_FAULTS`. Also add the fault to `EVERY_FAULT`. Those tests inject and heal it
   on `tests/support/fake_cluster.py`, and expect negative evidence, beginning with "0 of", if it has no effect.
7. `tests/faults/test_every_option.py` fails for an option that is silently ignored. If the type of an option suggests
   no values, add two to `SAMPLES` there. A fault that cannot run with its defaults also needs an entry in `REQUIRED`
   there, and in `_OPTIONS` in `docs/tools/fault_support.py`.
8. Run `make reference`, which updates `docs/reference/faults.md`, and add a line under "Unreleased" in CHANGELOG.md.

The job is done when these commands pass, and both runs say that the fault was verified:

    .venv/bin/pytest tests/faults/test_faults.py tests/faults/test_every_option.py tests/cli/test_fault_options.py
    .venv/bin/pytest tests/simulation/simulator/test_nemesis.py tests/simulation/generate/test_generate_run.py
    echo '{systems: raft, replicas: 3, duration_seconds: 10, faults: NAME}' > /tmp/try.yaml
    .venv/bin/rashomon run /tmp/try.yaml --cluster simulated
    .venv/bin/rashomon run /tmp/try.yaml --cluster local
    make lint test

The search in real systems uses the fault only once `search/real/playbook.yaml` has a pattern for it. A fault
that needs a new kind of claim also has to extend `faults/cluster.py`, `faults/context.py` and each cluster.
"""

from __future__ import annotations

import random
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping
from dataclasses import KW_ONLY, dataclass, field
from typing import Any, ClassVar

from pydantic import BaseModel, ConfigDict

from rashomon.faults.cluster import SPARE, Link
from rashomon.faults.cluster_kinds import CLUSTER_KINDS, ClusterKind
from rashomon.faults.context import FaultContext
from rashomon.faults.services import NO_SERVICES, ServiceMap
from rashomon.faults.traits import FaultTraits, OptionsByName


class FaultOptions(BaseModel):
    """The base class of a fault's options. Give every field a default and a description. Unknown options are rejected."""

    # `rashomon fault` reads only the fields, and starts faster without the validators.
    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)


@dataclass(frozen=True)
class RunContext:
    """The facts about a run that are known before it starts. A fault uses them to decide whether the run supports it."""

    cluster: str
    """The kind of cluster: `local`, `docker`, `simulated`."""
    replicas: tuple[str, ...]
    system: str
    leader_role: str | None
    """The name of the leader's role, or None if the system has no leader. The targets `leader` and `primary` require
    it, and the name itself is also a valid target.
    """
    has_clocks: bool = True
    """Whether the clocks of the replicas can be set."""
    records_syncs: bool = True
    """Whether the syncs of local replicas can be recorded, which is needed to emulate a power loss."""
    hits_packets: bool = True
    """Whether the network can affect individual packets, which requires network namespaces."""
    is_attached: bool = False
    """Whether the replicas were started outside Rashomon. In that case, faults can only affect their links with clients."""
    parts: Mapping[str, str] = field(default_factory=dict)
    """Maps replicas to their purposes, such as `spare` or `group 2`. It is empty if all replicas are plain servers."""
    changes_members: bool = False
    """Whether replicas can join and leave."""
    roles: tuple[str, ...] = ()
    """The roles that replicas may report, as far as they are known. Each role is a valid fault target."""
    can_be_simulated: bool = True
    """Whether the system can also run on a simulated cluster. If not, error messages must not suggest a simulation."""
    membership_requirements: str = ""
    """A phrase that says what the user must add to enable membership changes. It is empty if the user cannot enable them."""
    lacks_sync_tracing: bool = False
    """Whether the replicas are already running without the tracing of system calls that a power loss would need."""
    can_restore_members: bool = False
    """Whether only faults change the members, so that any difference from `members` may be undone."""
    is_running: bool = False
    """Whether the cluster has already started, so that error messages must not suggest other settings for it."""
    capabilities: ClusterKind | None = None
    """The capabilities of the cluster, if the system makes them differ from the usual ones of its kind."""
    has_program_clocks: bool = False
    """Whether the replicas are unmodified programs whose clocks the cluster shifts. Such clocks jump, but do not drift."""
    why_no_clock_shifts: Callable[[], str | None] = field(default=lambda: None, compare=False)
    """A function that tests this machine, and returns why it cannot shift the clocks of programs, or None."""
    has_lock_holders: bool = False
    """Whether the clients hold locks with leases, and can be paused while they do."""
    has_containers: bool = False
    """Whether the replicas are containers even in a local cluster, like the services of a compose file."""
    problem_of_upgrade: Callable[[Mapping[str, Any]], str | None] | None = field(default=None, compare=False)
    """A function that returns why replicas cannot be restarted with these changes to the system's options."""
    runs_scripts: bool = True
    """Whether a campaign's own scripts can run on the replicas."""
    why_no_disk_errors: Callable[[], str | None] = field(default=lambda: None, compare=False)
    """A function that tests this machine, and returns why it cannot fail the writes of programs, or None."""
    erases_own_data: bool = False
    """Whether a replica has to be running in order to be wiped."""
    services: ServiceMap = NO_SERVICES
    """The services of a Compose project, each of which is a valid fault target."""
    chooses_links: bool = False
    """Whether the workload chooses the link of each fault, as flows do at the steps of a request."""
    can_trace_writes: bool = True
    """Whether a power loss knows the bytes of each write. A built-in replica records only its syncs."""
    _: KW_ONLY
    may_observe_roles: bool = False
    """Whether a real run finds the leader by the responses to its clients' writes, so that targets need no `leader_role`."""
    has_promote_command: bool = False
    """Whether the system's description has the key `promote`."""

    @property
    def cluster_kind(self) -> ClusterKind:
        """The capabilities of this run's kind of cluster."""
        return self.capabilities or CLUSTER_KINDS[self.cluster]

    @property
    def members(self) -> tuple[str, ...]:
        """The replicas that are members when the run begins."""
        return tuple(replica for replica in self.replicas if self.parts.get(replica) != SPARE)


@dataclass(frozen=True)
class Injection:
    """The record of one injection of a fault, with the replicas and links that it affected. `Fault.inject` returns it."""

    fault: str
    """The name of the fault, such as `partition`."""
    number: int
    """The injection's number, which is unique within the run."""
    targets: tuple[str, ...]
    """The replicas that the fault affected."""
    description: str
    """A short description that reports show after the fault's name, such as `halves: n1 n4 | n2 n3 n5, drop`."""
    links: tuple[Link, ...] = ()
    """The links that the fault changed."""
    roles: dict[str, str] = field(default_factory=dict)
    """Maps each target to its role at the time of the injection. Replicas that did not report a role are omitted."""
    details: dict[str, Any] = field(default_factory=dict)
    """Any JSON values that the fault needs later, to verify or heal this injection."""


@dataclass(frozen=True)
class Evidence:
    """The result of measuring whether a fault's injection or healing took effect."""

    effective: bool | None
    """Whether the injection or healing took effect. None if that could not be measured, for the reason in `detail`."""
    detail: str
    """One sentence that summarizes the measurements, such as `12 of 12 cut links let no ping through`."""
    measurements: list[dict[str, Any]] = field(default_factory=list)
    """The individual measurements, as JSON objects."""


class Fault(ABC):
    """The base class of faults. A fault injects one kind of failure into a cluster, heals it, and verifies both by
    measurement.

    A subclass sets `name` and `summary`, and implements `inject`, `verify`, `heal` and `verify_healed`. It should not
    change the cluster directly. Instead, it registers each change with the `FaultContext` as a claim, so that
    overlapping faults do not interfere. `heal` is called for every injection, even if `inject` raised an exception, and
    may be called twice.
    """

    name: ClassVar[str]
    """The fault's name in campaigns, such as `partition`."""
    summary: ClassVar[str]
    """A one-line description of the fault, which `rashomon list faults` shows."""
    Options: ClassVar[type[FaultOptions]] = FaultOptions
    """The subclass of `FaultOptions` that defines the fault's options. `self.options` is an instance of it."""
    traits: ClassVar[FaultTraits] = FaultTraits()
    """The fault's category, the option values to explore, and whether events can trigger it. Subclasses do not inherit
    traits.
    """

    def __init__(self, options: FaultOptions) -> None:
        self.options = options

    @classmethod
    def implied_options(cls, stated: OptionsByName) -> dict[str, Any]:
        """Return the further options that the options stated by a user need in order to take effect.

        They are added when a campaign or a request is read, and never to the options of a stored run.
        """
        isolation = cls.traits.isolation
        if isolation is None or "target" not in stated or isolation.uses_target(stated):
            return {}
        return isolation.isolate(stated["target"])

    def ignored_options(self, run: RunContext) -> dict[str, str]:
        """Return the options that have no effect in this run, given the other options. Stating such an option is an
        error. The result may include the schedule's `for_seconds`.

        Each value continues the sentence "`option` has no effect", as in "without `rolling`: add `rolling: true`".
        """
        return {}

    @property
    def changed_system_options(self) -> OptionsByName:
        """The options of the system that this fault changes. The software that they need is checked before the run."""
        return {}

    def unsupported_reason(self, run: RunContext) -> str | None:
        """Return None if the run supports this fault. Otherwise return a sentence that says why not, and what to use
        instead.
        """
        return None

    @abstractmethod
    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        """Inject the fault, and return a record of what it affected. `number` identifies this injection. Pass it with
        each change (claim) that you make through `context`.

        All choices must depend only on `random` and the state of the cluster, so that the run can be replayed.
        """

    def finish_injecting(self, context: FaultContext, injection: Injection) -> Iterator[float]:
        """Complete any slow work after `inject`. This generator yields the seconds to wait.

        Healing waits for the last step, even beyond `for_seconds`. `verify` also runs only after that step, so the fault must
        be in effect then. If the run ends first, the remaining steps are skipped, and `verify` sees the state that the last
        executed step has left. Record the progress in `injection.details`, so that `verify` reports only what has happened.
        """
        return iter(())

    @abstractmethod
    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        """Measure whether the injection is currently in effect. This should take at most a few seconds."""

    def verify_overall(self, context: FaultContext, injection: Injection) -> Evidence | None:
        """Measure what the injection has affected over its whole duration, just before it is healed. Unless the result
        is None, it takes precedence over the result of `verify`, and is shown with the verdict.
        """
        return None

    @abstractmethod
    def heal(self, context: FaultContext, injection: Injection) -> None:
        """Undo this injection without affecting other injections. This method must be idempotent."""

    def finish_healing(self, context: FaultContext, injection: Injection) -> Iterator[float]:
        """Complete any slow work after `heal`. This generator yields the seconds to wait before each next step."""
        return iter(())

    @abstractmethod
    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        """Measure whether the injection's targets work again. Ignore targets that another active fault still affects."""

"""Shrinks the `FailoverPlan` of a program's run, before the run is converted to a scenario.

Removing a request changes the winner and the time of every later election. A scenario names nodes and times, so it then
loses its finding. A plan names roles and events, so it usually keeps the finding, at least with some other seed.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from itertools import count

from rashomon.common.fault_catalog import fault_traits
from rashomon.harness.mappings import only_keys
from rashomon.harness.spec.failover import FailoverPlan, FaultStep, HoldStep, OperationStep, PlanStep
from rashomon.harness.spec.run import FaultChoice, RunSpec, SimulationSpec
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.workload import keys_of
from rashomon.simulation.explore.simulate_and_check import RunFinding, same_finding
from rashomon.simulation.generate.failover_plans import with_failover_plan
from rashomon.simulation.generate.programs import learn_from_trial
from rashomon.simulation.generate.settings import MIN_REPLICAS
from rashomon.simulation.shrink.budget import ShrinkBudget
from rashomon.simulation.shrink.passes import BudgetUsedUp
from rashomon.simulation.shrink.size import MAX_PROGRAM_STEPS
from rashomon.simulation.simulator.programs.clock_choice import NeedsRealTime
from rashomon.simulation.updated import updated

_SEEDS = 1_000_000
_MAX_FAILURES = 80
"""The number of consecutive failed attempts after which a plan counts as minimal."""
_REMOVED_SHARES = (0.0, 0.0, 0.15, 0.4)


class PlanShrinker:
    """Shrinks one plan, within the fraction `share` of the budget. `spec` must have the `finding`."""

    def __init__(
        self, spec: RunSpec, finding: RunFinding, budget: ShrinkBudget, share: float, on_attempt: Callable[[], None]
    ) -> None:
        self._smallest = spec
        # Steps are removed by identity, because different steps can be equal.
        rounds = [[step.model_copy() for step in steps] for steps in self._plan.rounds]
        self._smallest = updated(spec, failover_plan=updated(self._plan, rounds=rounds))
        self._finding = finding
        self._budget = budget
        self._share = share
        self._on_attempt = on_attempt
        self._rng = random.Random(f"{spec.seed}/plan")
        self._rejected: list[RunSpec] = []
        """The attempts that have failed since the last success."""

    def shrink(self, min_replicas: int) -> RunSpec:
        """Return the run with the smallest plan that was found."""
        replicas = min(self._smallest.replicas, max(MIN_REPLICAS, min_replicas))
        with suppress(BudgetUsedUp):
            while len(self._plan.rounds) > 1 and self._try_without(self._plan.rounds[-1]):
                pass
            self._try(updated(self._smallest, replicas=replicas, names=self._smallest.names[:replicas]))
            self._remove_in_order()
            while self._size > MAX_PROGRAM_STEPS and len(self._rejected) < _MAX_FAILURES:
                removed = self._choose_steps()
                if not self._try_without(removed):
                    self._try_without(removed, self._rng.randrange(_SEEDS))
        return self._smallest

    def _remove_in_order(self) -> None:
        """Try to remove unrelated requests, whole rounds, and then the single steps of a plan that is short by now."""
        is_read = WORKLOADS[self._smallest.workload.name].is_read
        if not self._try_without(self._unrelated_requests()):
            self._try_without([step for step in self._unrelated_requests() if is_read(step.operation)])
        for steps in self._plan.rounds[:-1]:
            if not self._try_without(steps):
                self._try_without(steps, self._rng.randrange(_SEEDS))
        self._try_without([step for step in self._plan.steps if isinstance(step, HoldStep)])
        for steps in reversed(self._plan.rounds):
            self._try_without([step for step in self._unrelated_requests() if step in steps])
        for step in reversed(self._plan.steps if self._size <= 2 * MAX_PROGRAM_STEPS else ()):
            if isinstance(step, OperationStep | FaultStep | HoldStep):
                self._try_without([step])

    def _choose_steps(self) -> Collection[PlanStep]:
        """Choose consecutive rounds, or some requests and faults, at random."""
        rng = self._rng
        rounds = self._plan.rounds
        if rng.random() < 0.3:
            first = rng.choice((0, rng.randrange(len(rounds))))
            return [step for steps in rounds[first : first + rng.choice((1, 1, 2))] for step in steps]
        counted: list[PlanStep] = [step for step in self._plan.steps if isinstance(step, OperationStep | FaultStep)]
        pool = rng.choice((counted, [*self._unrelated_requests()])) or counted
        return rng.sample(pool, max(1, round(len(pool) * rng.choice(_REMOVED_SHARES))))

    def _unrelated_requests(self) -> list[OperationStep]:
        """Return the requests that use no key of the finding's proof."""
        requests = [step for step in self._plan.steps if isinstance(step, OperationStep)]
        return [step for step in requests if self._finding.keys.isdisjoint(keys_of(step.operation))]

    def _try_without(self, removed: Collection[PlanStep], seed: int | None = None) -> bool:
        identities = set(map(id, removed))
        rounds = [[step for step in steps if id(step) not in identities] for steps in self._plan.rounds]
        plan = updated(self._plan, rounds=list(filter(None, rounds)))
        seed = self._smallest.seed if seed is None else seed
        return self._try(updated(self._smallest, failover_plan=plan, seed=seed))

    def _try(self, candidate: RunSpec) -> bool:
        """Keep the candidate if it has the finding, and return whether it has. Raises `BudgetUsedUp`."""
        if self._budget.is_used_up(self._share):
            raise BudgetUsedUp
        if candidate == self._smallest or candidate in self._rejected:
            return False
        self._budget.attempts += 1
        self._on_attempt()
        finding = same_finding(candidate, self._finding, self._budget.interrupt(self._share))
        if finding is None:
            self._rejected.append(candidate)
        else:
            self._smallest = candidate
            self._finding = finding
            self._rejected = []
        return finding is not None

    @property
    def _plan(self) -> FailoverPlan:
        assert self._smallest.failover_plan is not None
        return self._smallest.failover_plan

    @property
    def _size(self) -> int:
        return sum(isinstance(step, OperationStep | FaultStep) for step in self._plan.steps)


def similar_planned_runs(spec: RunSpec, first_number: int, min_replicas: int) -> Iterator[RunSpec]:
    """Yield runs with random plans that use the run's kinds of faults. There are none if the program has no leader."""
    if not spec.allowed_faults or spec.replicas < MIN_REPLICAS:
        return
    # Options that the campaign does not state were chosen at random.
    faults = [updated(fault, options=only_keys(fault.options, fault.stated)) for fault in spec.nemesis.choices]
    names = [name for name in sorted(spec.allowed_faults) if fault_traits(name).category == "message"]
    faults += [FaultChoice(fault=name) for name in names + (spec.failover_plan.faults if spec.failover_plan else [])]
    nemesis = updated(spec.nemesis, allowed=sorted(spec.allowed_faults))
    clients = updated(spec.clients, concurrency=min(spec.clients.concurrency, 2 * spec.replicas))

    try:
        case = learn_from_trial(
            updated(spec, failover_plan=None, simulation=SimulationSpec(), nemesis=nemesis, clients=clients)
        )
    except NeedsRealTime:
        return
    for number in count(first_number):
        rng = random.Random(f"{spec.seed}/planned/{number}")
        replicas = min(spec.replicas, max(min_replicas, rng.choice((MIN_REPLICAS, MIN_REPLICAS, spec.replicas))))
        run = updated(case, seed=rng.randrange(_SEEDS), replicas=replicas, names=spec.names[:replicas])
        if case.explore is None or (planned := with_failover_plan(run, faults, case.explore)) is None:
            return
        yield planned

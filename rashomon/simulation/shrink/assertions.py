"""Keeps the assertions of a system description from failing for another reason in a shrunk run.

An assertion such as "some orders exist" fails for a correct system once its operations are removed.
"""

from __future__ import annotations

import threading
from collections.abc import Sequence

from rashomon.harness.checkers.run.assertions import Assertions, failed_assertions
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.explore.simulate_and_check import FindingKind
from rashomon.simulation.simulator.run import SimulationResult, simulate


def keep_one_assertion(
    spec: RunSpec, simulated: SimulationResult, kind: FindingKind, deadline: threading.Event
) -> tuple[RunSpec, bool]:
    """Remove all assertions from a scenario, except the one that failed if that is the finding to keep.

    Also return whether all operations have to stay, because the assertion fails in a run without operations too.
    """
    if not spec.checks.assertions or spec.scenario is None:
        return spec, False
    if kind.checker != Assertions.name:
        return _with_assertions(spec, []), False
    failed = failed_assertions(simulated.events) or spec.checks.assertions
    scenario = spec.scenario.model_copy(update={"operations": [], "faults": []})
    empty = _with_assertions(spec, failed).model_copy(update={"scenario": scenario})
    always_failing = failed_assertions(simulate(empty, statuses=False, interrupt=deadline).events)
    name = min(failed, key=lambda name: name in always_failing)
    return _with_assertions(spec, [name]), name in always_failing or deadline.is_set()


def _with_assertions(spec: RunSpec, names: Sequence[str]) -> RunSpec:
    checkers = [name for name in spec.checks.checkers if names or name != Assertions.name]
    checks = spec.checks.model_copy(update={"assertions": list(names), "checkers": checkers})
    return spec.model_copy(update={"checks": checks})

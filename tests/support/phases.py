"""The phases of `scripts/test`, which say which tests may run at the same time.

Docker puts all containers into one control group, and on a busy machine Linux gives that whole group only as much CPU time as
a single local replica. Next to local clusters, a container can therefore miss its startup timeout. Tests that only compute
count as one such group together, so they can use the time in which the container tests wait.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support import ROOT
from tests.support.end_to_end import is_end_to_end, uses_containers

CONTAINERS = "containers"
COMPUTATION = "computation"
PROCESSES = "processes"
PHASES = (CONTAINERS, COMPUTATION, PROCESSES)

_COMPUTING_PACKAGES = (
    "checking",
    "flows/checkers",
    "harness/campaign",
    "harness/diagnosis",
    "harness/invariants",
    "harness/report",
    "harness/workloads",
    "node",
    "search",
    "simulation/generate",
    "simulation/selftest",
    "simulation/shrink",
)
"""The packages whose tests start no real cluster, except for those in `end_to_end`."""


def phases_of_file(file: Path) -> set[str]:
    """Return the phases that the tests of a file can have, so that other phases need not import the file."""
    if is_end_to_end(file):
        return {CONTAINERS, PROCESSES}
    if any(file.is_relative_to(ROOT / "tests" / package) for package in _COMPUTING_PACKAGES):
        return {COMPUTATION}
    return {PROCESSES}


def phase_of(item: pytest.Item) -> str:
    if uses_containers(item):
        return CONTAINERS
    (phase,) = phases_of_file(item.path) - {CONTAINERS}
    return phase

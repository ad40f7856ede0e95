"""The order of the runs of a search on real replicas. No replicas are started."""

from __future__ import annotations

import pytest
from inline_snapshot import external_file

from tests.explore.test_real_points import store
from tests.explore.test_real_search import describe, play, search_of
from tests.support import ROOT
from tests.support.search_runs import capable_machine  # noqa: F401

pytestmark = pytest.mark.slow

SEARCHES = {
    "viewstore": lambda directory: search_of(ROOT / "bench/viewstore/store.yaml"),
    "leaderless": lambda directory: search_of(describe(directory, "read write", leader="")),
    "single": lambda directory: search_of(describe(directory), replicas=1, faults={"own": ["kill", "pause"]}),
}


@pytest.mark.parametrize("outcome", ["valid", "finding"])
@pytest.mark.parametrize("name", SEARCHES)
def test_the_order_of_the_runs(tmp_path, name, outcome):
    search = SEARCHES[name](tmp_path)
    system = store(search, lambda case, points: outcome == "finding" and "pause" in case.allowed_faults)
    done = play(search, system, 60)
    lines = [f"{trial.purpose}: {case.workload.name}, {case.nemesis.name}\n" for trial, case in done]
    assert "".join(lines) == external_file(f"orders/{name}-{outcome}.txt")

"""The order of the runs of a search on real replicas. No replicas are started."""

from __future__ import annotations

from itertools import islice

import pytest
from inline_snapshot import external_file

from rashomon.harness.explore.real.estimate import predict_trials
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
    system = store(lambda case, points: outcome == "finding" and "pause" in case.allowed_faults)
    done = play(search, system, 60)
    lines = [f"{trial.purpose}: {case.workload.name}, {case.nemesis.name}\n" for trial, case in done]
    assert "".join(lines) == external_file(f"orders/{name}-{outcome}.txt")


@pytest.mark.parametrize("name", SEARCHES)
def test_a_dry_run_has_the_real_order_and_leaves_the_search_unchanged(tmp_path, name):
    search = SEARCHES[name](tmp_path)
    predicted = list(islice((trial for trial in predict_trials(search) if trial.purpose != "values"), 30))
    done = play(search, store(), 30)
    assert [(trial.words, trial.choice.seed) for trial in predicted] == [
        (trial.words, case.seed) for trial, case in done
    ]


@pytest.mark.parametrize(
    ("fits_opening", "further"),
    [
        (True, ["the leader is isolated", "the only replica crashes at each point", "all lose power"]),
        (False, ["all lose power", "the leader is paused", "the only replica crashes at each point"]),
    ],
)
def test_further_clusters_begin_with_failovers_and_points_unless_the_budget_is_small(tmp_path, fits_opening, further):
    search = SEARCHES["viewstore"](tmp_path)
    play(search, store(), 1)
    running = []
    for _ in range(4):
        running.append(search.next_trial(running, fits_opening=fits_opening))
    assert [trial.words for trial in running] == ["all are restarted", *further]

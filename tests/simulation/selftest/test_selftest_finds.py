"""The selftest finds bugs that need a coincidence, which faults at random times alone don't bring out.

The limits are about four times the average number of runs.
"""

from __future__ import annotations

import pytest

from rashomon.simulation.selftest.cases import cases
from rashomon.simulation.selftest.selftest import selftest_run

LIMITS = {
    ("leased-primary", "forgets-grants"): 150,
    ("leased-primary", "ignores-drift"): 1500,
    ("leased-primary", "no-fencing"): 250,
    ("leased-primary", "serves-after-expiry"): 150,
    ("multi-paxos", "leader-reads-locally"): 500,
    ("paxos", "accepted-not-persisted"): 250,
    ("primary-backup", "stale-backup-promoted"): 100,
    ("raft", "commits-by-counting"): 500,
    ("raft", "cuts-what-matches"): 800,
    ("raft", "reads-before-its-first-commit"): 300,
    ("raft", "retries-applied-twice"): 500,
    ("raft", "votes-twice"): 800,
}


@pytest.mark.long
@pytest.mark.parametrize(("protocol", "bug"), LIMITS)
def test_a_bug_that_needs_a_coincidence_is_found_within_a_number_of_runs(protocol: str, bug: str) -> None:
    (case,) = cases([protocol], [bug])
    limit = LIMITS[protocol, bug]
    seed = next((seed for seed in range(1, limit + 1) if selftest_run(case.spec, seed).findings), None)
    print(f"seed {seed}")
    assert seed is not None, f"{bug} of {protocol} was not found in {limit} runs"


@pytest.mark.long
@pytest.mark.parametrize("bug", ["validated-then-overtaken", "commits-before-invalidated"])
def test_a_stale_copy_on_the_replica_of_the_server_does_not_hang_the_run(bug: str) -> None:
    (case,) = cases(["cached"], [bug])
    assert all(selftest_run(case.spec, seed).findings for seed in (1, 2))

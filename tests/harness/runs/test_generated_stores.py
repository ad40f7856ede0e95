"""A store that harms its clients for good is never `valid`, and a harmless store always is.

`RASHOMON_STORES=2000` tests more stores, starting at the seed `RASHOMON_STORES_SEED`.
"""

from __future__ import annotations

import os
from itertools import product

import pytest

from tests.support.generated_stores import (
    MISBEHAVIORS,
    NAMED_WORKLOADS,
    STORE_WORKLOADS,
    generate_defect,
    run_generated_store,
)

FIRST = int(os.environ.get("RASHOMON_STORES_SEED", "0"))
SEEDS = range(FIRST, FIRST + int(os.environ.get("RASHOMON_STORES", "69")))
HARD_SEEDS = (1193, 1518)
"""A replica that applies its backlog out of order, and an auction house that hides only its later auctions."""


@pytest.mark.long
@pytest.mark.parametrize(
    ("seed", "workload"),
    [*product(sorted({*SEEDS, *HARD_SEEDS}), [None]), *product(SEEDS[::8], NAMED_WORKLOADS)],
)
def test_the_verdict_follows_the_harm(tmp_path, seed, workload):
    result, store = run_generated_store(seed, tmp_path, workload)
    print("seed", seed, store.defect, store.harm, result.reason, sep="\n")
    assert result.error is None
    assert not (store.harm and result.verdict == "valid")
    assert not (store.is_harmless and result.verdict != "valid")


def test_the_sample_has_every_workload_and_every_misbehavior():
    defects = list(map(generate_defect, SEEDS))
    assert {defect.workload for defect in defects} == STORE_WORKLOADS - {*NAMED_WORKLOADS}
    assert {defect.misbehavior for defect in defects} == set(MISBEHAVIORS)

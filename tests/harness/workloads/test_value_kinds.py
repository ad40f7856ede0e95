"""The workload option `value_kinds`."""

from __future__ import annotations

from collections import Counter
from typing import get_args

import pytest
from pydantic import ValidationError

from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.value_kinds import ValueKind, kind_of, value_of_kind
from tests.support.tiers import first_is_fast

KINDS = get_args(ValueKind)


def workload_of(name, shares):
    workload = WORKLOADS[name]
    return workload(workload.Options(value_kinds=shares, odd_values=0), 3, 1)


@pytest.mark.parametrize("kind", KINDS)
def test_values_are_unique_and_show_their_kind(kind):
    values = [value_of_kind(kind, number) for number in range(999_000_001, 999_000_101)]
    assert len(set(values)) == 100
    assert set(map(kind_of, values)) == {kind}


def test_no_large_integer_survives_as_a_float():
    values = [value_of_kind("large-integers", number) for number in range(1, 1000)]
    assert not any(int(float(value)) == value for value in values)


@pytest.mark.slow
@pytest.mark.parametrize("name", first_is_fast(["register", "set", "queue", "log"]))
def test_each_kind_has_its_share_and_is_never_compared(name):
    workload = workload_of(name, {"unicode": 0.4, "64-kib": 0.1})
    written, memory = Counter(), {}
    for number in range(3000):
        operation = workload.bind(workload.plan(1, number), memory)
        f, value = operation["f"], operation["value"]
        if f in ("cas", "remove", "contains"):
            assert not any(map(kind_of, value if f == "cas" else [value]))
        elif value is not None:
            written[kind_of(value)] += 1
            workload.observe(operation, None, memory)
    assert written[None] > written["unicode"] > 2 * written["64-kib"] > 0


@pytest.mark.parametrize("shares", [{"unicode": 0.7, "1-kib": 0.7}, {"emoji": 0.1}, {"unicode": -1}])
def test_impossible_shares_are_rejected(shares):
    with pytest.raises(ValidationError):
        workload_of("register", shares)


def test_the_option_is_stored_only_if_it_is_used():
    assert "value_kinds" not in workload_of("register", {}).options.model_dump()
    assert workload_of("set", {"unicode": 1}).options.model_dump()["value_kinds"] == {"unicode": 1}

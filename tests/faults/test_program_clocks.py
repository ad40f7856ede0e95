"""The fault `clock` on external systems: its evidence, and the runs that it rejects."""

from __future__ import annotations

import platform
import random
from collections import defaultdict
from dataclasses import replace
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.faults.clocks import Clock, ClockOptions
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import RunContext
from rashomon.faults.program_clocks import ClockObservation
from rashomon.harness.clusters.shifted_clocks import why_no_clock_shifts
from tests.support.fake_cluster import FakeCluster
from tests.support.snapshots import wording


class FakeProgramClocks:
    def __init__(self, **observed: Any) -> None:
        self.offsets: dict[str, float] = defaultdict(float)
        self.observed = observed

    def set_wall_offset(self, replica: str, seconds: float) -> None:
        self.offsets["wall"] = seconds

    def advance_monotonic(self, replica: str, seconds: float) -> None:
        self.offsets["monotonic"] += seconds

    def observe(self, replica: str, clock: str) -> ClockObservation:
        return replace(ClockObservation(self.offsets[clock], {"db": self.offsets[clock]}, 1), **self.observed)


def context_with(clocks: FakeProgramClocks) -> FaultContext:
    cluster: Any = FakeCluster()
    cluster.program_clocks = clocks
    return FaultContext.for_cluster(cluster)


def test_overlapping_jumps_add_up_and_healing_leaves_the_monotonic_clock_ahead() -> None:
    context = context_with(clocks := FakeProgramClocks())
    fault = Clock(ClockOptions(target="n1", offset_seconds=5, monotonic=True))
    first, second = (fault.inject(context, number, random.Random(0)) for number in (1, 2))
    assert clocks.offsets == {"wall": 10, "monotonic": 10}
    fault.heal(context, first)
    assert clocks.offsets == {"wall": 5, "monotonic": 10}
    assert fault.verify_healed(context, first).effective is None
    assert context.close() == []
    assert clocks.offsets == {"wall": 0, "monotonic": 10}
    assert fault.verify_healed(context, second).effective


@pytest.mark.parametrize(
    ("observed", "effective", "detail"),
    [
        ({}, True, snapshot("db on n1 read the wall clock at -5 s")),
        ({"readings": {}}, True, snapshot("none has read it yet")),
        ({"readings": {"db": 0}}, False, snapshot("at +0 s")),
        ({"unreached": ("old",)}, False, snapshot("of old on n1 could not be set")),
        ({"readings": {}, "processes": 0}, None, snapshot("n1 is down")),
    ],
)
def test_the_evidence_is_what_the_programs_see(observed: dict[str, Any], effective: bool | None, detail: str) -> None:
    context, fault = context_with(FakeProgramClocks(**observed)), Clock(ClockOptions(target="n1", offset_seconds=-5))
    evidence = fault.verify(context, fault.inject(context, 1, random.Random(0)))
    assert evidence.effective is effective
    assert detail in wording(evidence.detail)


@pytest.mark.parametrize(
    ("facts", "rate", "advice"),
    [
        ({"has_program_clocks": True}, 2, snapshot("leave out `rate`")),
        ({"has_program_clocks": True}, 1, snapshot("on aarch64: use Linux on x86-64")),
        ({"is_attached": True}, 1, snapshot("Rashomon did not start its replicas")),
        ({}, 1, snapshot("implement `set_clock` and `clock`")),
    ],
)
def test_a_rejection_has_advice_that_fits_the_system(
    facts: dict[str, Any], rate: float, advice: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(platform, "machine", lambda: "aarch64")
    run = RunContext("local", ("n1",), "db", None, False, why_no_clock_shifts=why_no_clock_shifts.__wrapped__, **facts)
    assert advice in wording(Clock(ClockOptions(rate=rate)).unsupported_reason(run) or "")


def test_a_monotonic_clock_cannot_jump_back() -> None:
    with pytest.raises(ValueError, match=snapshot("can only jump ahead")):
        ClockOptions(offset_seconds=-1, monotonic=True)

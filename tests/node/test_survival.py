"""A cluster of 2f + 1 replicas (f + 1 for primary-backup) survives f failures. One more failure stops it safely.

There is one simulated run for each protocol and each f. Replicas are killed one after another and stay down. After each
of the first f kills, some replica must serve clients again. After one more kill, no replica may serve an operation that
needs consensus. When all replicas are restarted, all clients are served again. The whole history must be linearizable,
and no invariant may be violated.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import pytest

from rashomon.checking.checkers.checker import Limits, run_checker
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.history.events import Event
from rashomon.harness.campaign.checks import check_options
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.protocols import PROTOCOLS
from rashomon.simulation.simulator.run import simulate
from tests.support.simulations import simulated_spec
from tests.support.tiers import first_is_fast

pytestmark = pytest.mark.slow

APART_SECONDS = 3.0
"""The time between two kills. An election or a lease expiry finishes within half of this time."""


def is_ok(event: Event) -> bool:
    return bool(event["type"] == "ok")


def is_new_decision(event: Event) -> bool:
    """Any replica that knows a decided value may return it. Only a new decision needs a majority."""
    return bool(event["type"] == "ok" and event["f"] == "write" and event["result"])


@dataclass(frozen=True)
class Survivor:
    """A protocol, and the way to recognize that it serves clients."""

    replicas: Callable[[int], int] = lambda f: 2 * f + 1
    workload: dict[str, Any] = field(default_factory=lambda: {"name": "register"})
    serves: Callable[[Event], bool] = is_ok
    options: dict[str, Any] = field(default_factory=dict)
    timeout_seconds: float = 0.5
    """The time for which a client waits for a response."""


SURVIVORS = {
    "leased-primary": Survivor(),
    "log-shipping": Survivor(replicas=lambda f: f + 1, options={"passive": True}),
    "multi-paxos": Survivor(),
    "paxos": Survivor(
        workload={"name": "write-once", "options": {"operations_per_key": 3}},
        serves=is_new_decision,
        timeout_seconds=4.0,
    ),
    "primary-backup": Survivor(replicas=lambda f: f + 1),
    "quorum": Survivor(workload={"name": "register", "options": {"cas": 0.0}}),
    "raft": Survivor(),
}


def spec_of(name: str, survivor: Survivor, f: int) -> RunSpec:
    """Kills of `n1` or of the leader, then of the next replica, up to f + 1. All are healed together with the last one."""
    protocol = PROTOCOLS[name]
    times = [1.0 + APART_SECONDS * number for number in range(f + 1)]
    end = times[-1] + APART_SECONDS
    streams = [
        {
            "choices": [
                {
                    "fault": "kill",
                    "options": {"target": protocol.leader_role or f"n{number}"},
                    "for_seconds": end - at_seconds,
                }
            ],
            "at_seconds": [at_seconds],
        }
        for number, at_seconds in enumerate(times, 1)
    ]
    return simulated_spec(
        system={"name": name, "options": survivor.options},
        workload=survivor.workload,
        machine=WORKLOADS[survivor.workload["name"]].machine,
        replicas=survivor.replicas(f),
        nemesis={"name": "deaths", "streams": streams},
        clients={"concurrency": 6, "rate_per_second": 60, "timeout_seconds": survivor.timeout_seconds},
        duration_seconds=end + APART_SECONDS,
        simulation={"liveness_seconds": 0},
    )


def served_within(events: list[Event], survivor: Survivor, first: int, last: int) -> int:
    """Return the number of operations that were both invoked and served between these times."""
    invoked_at: dict[Any, int] = {}
    served = 0
    for event in events:
        if not isinstance(event["process"], int):
            continue
        if event["type"] == "invoke":
            invoked_at[event["process"]] = event["time"]
        elif survivor.serves(event) and invoked_at.get(event["process"], -1) >= first and event["time"] <= last:
            served += 1
    return served


def turning_points(events: list[Event]) -> list[int]:
    """Return the times of the kills, of the first restart, and of the end of the run."""
    completions = [event for event in events if event["process"] == "nemesis" and event["type"] != "invoke"]
    deaths = [event["time"] for event in completions if event["f"] == "inject"]
    first_return = min(event["time"] for event in events if event.get("f") == "heal")
    return [*deaths, first_return, events[-1]["time"]]


@pytest.mark.parametrize("f", first_is_fast([1, 2]))
@pytest.mark.parametrize("name", first_is_fast(SURVIVORS))
def test_f_failures_are_survived_and_one_more_stops_the_cluster_safely(name: str, f: int) -> None:
    survivor = SURVIVORS[name]
    spec = spec_of(name, survivor, f)
    simulated = simulate(spec)
    times = turning_points(simulated.events)
    assert len(times) == f + 3

    def served(dead: int) -> int:
        """Return the number of operations served while this many replicas are down, ignoring the first half of that
        period.
        """
        first, last = times[dead - 1], times[dead]
        return served_within(simulated.events, survivor, (first + last) // 2, last)

    assert all(served(dead) > 0 for dead in range(1, f + 1)), "f failures are survived"
    assert served(f + 1) == 0, "f + 1 failures are not survived"
    assert served_within(simulated.events, survivor, *times[-2:]) > 0, "all replicas are back"
    assert simulated.invariant_violations == []
    verdict = run_checker(Linearizable(), simulated.events, check_options(spec, Limits()))
    assert (verdict.verdict, verdict.findings) == ("valid", [])

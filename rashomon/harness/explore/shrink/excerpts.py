"""Cuts short random excerpts out of a program's run.

Removing one request changes a program's later random numbers, and with them the winner of every later election. Most
removals from a long run therefore lose the finding by chance. An excerpt keeps only a few consecutive faults, so it is fast
enough to be tried with many seeds, until the elections end as they did before.

    run        --w--[fault]--[fault]---[fault]-w-[fault]--[fault]--r      w, r: the operations that prove the finding
    excerpt                        --w-[fault]-w-[fault]-r
"""

from __future__ import annotations

import random
from typing import Any

from rashomon.harness.explore.shrink.scenario_edits import change_times, likely_operations, sent_seconds
from rashomon.harness.explore.simulate_and_check import RunFinding
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads import WORKLOADS

_FAULT_COUNTS = (1, 1, 1, 2, 2, 3, 4)
_SHARES_OF_OTHER_OPERATIONS = (0.0, 0.0, 0.0, 0.1, 0.4)
_MARGIN_SECONDS = 0.3
_SQUEEZE = 0.05  # the factor by which the time between the proof's operations outside the excerpt is shortened


def random_excerpt(spec: RunSpec, finding: RunFinding, startup_seconds: float, rng: random.Random) -> dict[str, Any]:
    """Return changes that turn the run into an excerpt. `startup_seconds` is the time until the cluster serves requests."""
    scenario = spec.scenario
    assert scenario is not None
    proof, related, *_ = likely_operations(scenario, finding.proof, WORKLOADS[spec.workload.name].is_read)
    anchor = rng.choice(related[-3:]).at_seconds if proof else spec.duration_seconds
    faults, count = sorted(scenario.faults, key=lambda fault: fault.at_seconds), rng.choice(_FAULT_COUNTS)
    earlier = sum(fault.at_seconds <= anchor for fault in faults)
    first = max(0, min(earlier - rng.randint(0, count), len(faults) - count))
    faults = faults[first : first + count]
    begin = max(0.0, min([anchor, *(fault.at_seconds for fault in faults)]) - _MARGIN_SECONDS)
    end = min(spec.duration_seconds, max([anchor, *(fault.until_seconds for fault in faults)]) + startup_seconds)
    new_begin = min(begin, startup_seconds + begin * _SQUEEZE)

    def new_time(time: float) -> float:
        inside = min(max(time, begin), end)
        return new_begin + inside - begin + (time - inside) * _SQUEEZE

    share, keeps_messages = rng.choice(_SHARES_OF_OTHER_OPERATIONS), rng.random() < 0.3
    kept = rng.choice((proof, related))
    operations = [
        operation
        for operation in scenario.operations
        if operation in kept or (begin <= operation.at_seconds <= end and rng.random() < share)
    ]
    messages = {
        name: delivery
        for name, delivery in scenario.messages.items()
        if keeps_messages and begin <= (sent_seconds(name) or 0.0) <= end
    }
    excerpt = scenario.model_copy(update={"operations": operations, "faults": faults, "messages": messages})
    return {
        "scenario": change_times(excerpt, new_time),
        "duration_seconds": round(new_time(spec.duration_seconds) + _MARGIN_SECONDS, 3),
        "seed": rng.randrange(1_000_000),
    }

"""The rule models against brute force on small random histories. `make test-soundness` sets their number."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from rashomon import check
from rashomon.checking.checkers.models.eventual_counter.sums import SubsetSums
from rashomon.checking.checkers.models.eventual_set import Stability
from rashomon.harness.campaign.expectation import KNOWN_ANOMALIES
from tests.support.rule_references import NEVER, RULE_REFERENCES, Call, eventual_history, successes
from tests.support.soundness import history_count, report
from tests.support.verdicts import verdict_of_checker

pytestmark = pytest.mark.slow


@pytest.mark.long
@pytest.mark.parametrize("name", RULE_REFERENCES)
def test_a_rule_model_agrees_with_brute_force(name: str) -> None:
    reference, wanted = RULE_REFERENCES[name], history_count(300)
    verdicts: Counter[str] = Counter()
    for seed in range(wanted):
        calls = reference.history(random.Random(f"{name} {seed}"))
        expected = reference.verdict(calls) if any(call.type == "ok" for call in calls) else "unknown"
        result = check([call.as_row() for call in calls], name, literal=True)  # the times are exact
        where = f"seed {seed}: {result.sentence}\n" + "\n".join(map(str, calls))
        assert (verdict_of_checker(result) if result.statistics["ok"] else result.verdict) == expected, where
        assert "traceback" not in result.statistics, where
        assert bool(result.findings) == (expected == "violation"), where
        assert all(finding.anomaly in KNOWN_ANOMALIES and finding.operations for finding in result.findings), where
        verdicts[expected] += 1
    assert min(verdicts["valid"], verdicts["violation"]) > wanted / 10, verdicts
    report(name, wanted, verdicts["valid"])


def stable_latencies(calls: list[Call]) -> list[float]:
    """Return the sorted stable latencies of a valid history, by looking at every read for every element."""
    reads, latencies = successes(calls, "read"), []
    for element in {call.value for call in calls if call.f == "add"}:
        having = [read for read in reads if element in read.result]
        proofs = [*having, *(add for add in successes(calls, "add") if add.value == element)]
        known = min((proof.end for proof in proofs), default=NEVER)
        last_absent = max(
            (read.start for read in reads if element not in read.result and read.start > known), default=-1
        )
        if any(read.start > last_absent for read in having):
            latencies.append(max(0, last_absent - known) * 1000.0)
    return sorted(latencies)


@pytest.mark.long
def test_stable_latencies_agree_with_brute_force() -> None:
    stale = 0
    for seed in range(history_count(300)):
        calls = eventual_history(random.Random(seed), range(8), list)
        starts = [read.start for read in successes(calls, "read")]
        result = check([call.as_row() for call in calls], "eventual-set")
        if result.verdict != "valid" or len(set(starts)) < len(starts):  # reads that begin together have no order
            continue
        latencies, stability = stable_latencies(calls), Stability.from_statistics(result.statistics)
        assert stability is not None
        assert (stability.stable, stability.stale) == (len(latencies), sum(map(bool, latencies))), seed
        expected = {0: latencies[0], 0.5: latencies[len(latencies) // 2], 1: latencies[-1]} if latencies else {}
        assert expected.items() <= stability.latencies_ms.items(), seed
        stale += stability.stale
    assert stale > 10


def test_subset_sums_agree_with_a_set_of_all_sums() -> None:
    for seed in range(50):
        rng = random.Random(seed)
        unit = rng.randint(1, 3)
        sums, expected = SubsetSums(unit), {0}
        for number in (unit * rng.randint(-12, 12) for _ in range(5)):
            sums.add(number)
            expected |= {total + number for total in expected}
        assert set(filter(sums.may_contain, range(-200, 200))) == expected, seed

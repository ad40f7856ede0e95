"""Which repeats of an earlier finding count towards the confirmation of a fix."""

from __future__ import annotations

import pytest

from rashomon.harness.checkers.guarantees import guarantee_of
from rashomon.harness.explore.real.rechecks import Rechecks
from rashomon.harness.explore.real.state import EarlierFinding, RealFinding, SearchState, Version
from rashomon.harness.explore.real.trials import RunOutcome
from rashomon.harness.run_result import GuaranteeTest, RunGuarantees

KEPT, FRESH = guarantee_of("lost write"), guarantee_of("stale read")
ENTRY = {"systems": "raft", "workloads": "register", "faults": {"both": [{"partition": {}}, {"pause": {}}]}, "seeds": 1}


@pytest.mark.parametrize(
    ("tests", "conclusive"),
    [
        ([(KEPT, "network", "held"), (KEPT, "pause", "held"), (KEPT, "no fault", "held")], 1),
        ([(KEPT, "network", "held"), (KEPT, "pause", "unknown")], 0),
        ([(FRESH, "network", "held"), (FRESH, "pause", "held")], 0),
    ],
)
def test_a_repeat_is_conclusive_if_the_guarantee_held_under_each_of_its_faults(tests, conclusive):
    lost = RealFinding(subject=0, anomalies=["lost write"], sentence="", folder="", best=Version(entry=ENTRY))
    earlier = EarlierFinding(finding=lost, number=0)
    rechecks = Rechecks(SearchState(fingerprint="", seed=1, earlier_findings=[earlier]))
    shown = [GuaranteeTest(guarantee=name, faults=faults, outcome=outcome) for name, faults, outcome in tests]
    guarantees = RunGuarantees(names=[KEPT, FRESH], tests=shown)
    outcome = RunOutcome("violation", "", "", ["stale read"], guarantees=guarantees, faults_took_effect=True)
    rechecks.record(next(rechecks.trials()), outcome)
    assert earlier.valid == conclusive

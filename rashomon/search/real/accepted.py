"""Remembers what `accept` has matched in a search, so that a change of that key takes effect in the next invocation.

An accepted behavior is no finding, so nothing repeats or reduces it. Its worst run is kept in the form of a finding. If no
entry covers that run any more, it counts like any finding from before a change (see `rechecks.py`).
"""

from __future__ import annotations

import os
from pathlib import Path

from rashomon.checking.checkers.anomalies import RESURRECTED_KEY, UNACKNOWLEDGED_WRITE_LOST
from rashomon.checking.checkers.guarantees import (
    DELETES_KEPT,
    READS_CURRENT,
    REPLICAS_RECOVER,
    RESULTS_CORRECT,
    WRITES_KEPT,
)
from rashomon.checking.checkers.run.conditions import LOST_WRITE
from rashomon.checking.checkers.run.liveness import CRASHED
from rashomon.harness.diagnosis.acceptance.entries import (
    FINDING,
    are_accepted,
    covering_entry,
    describe_accepted,
    narrowest_entries,
)
from rashomon.harness.run_result import Damage
from rashomon.harness.spec.accept import accept_line
from rashomon.search.real.state import RealFinding, SearchState, Version
from rashomon.search.real.subject import Subject
from rashomon.search.real.trials import RunOutcome, Trial

_ANOMALY_BY_GUARANTEE = {
    WRITES_KEPT: LOST_WRITE,
    DELETES_KEPT: RESURRECTED_KEY,
    RESULTS_CORRECT: UNACKNOWLEDGED_WRITE_LOST,
    READS_CURRENT: "stale read",
    REPLICAS_RECOVER: CRASHED,
}


def note_accepted(state: SearchState, trial: Trial, outcome: RunOutcome) -> None:
    for accepted in outcome.guarantees.accepted if outcome.guarantees else ():
        anomaly = _ANOMALY_BY_GUARANTEE.get(accepted.guarantee, "broken isolation")
        if accepted.behavior.kind == FINDING:
            anomaly = accepted.behavior.name
        facts = {name: getattr(accepted, name) for name in ("guarantee", "faults", "were_all_down", "cause", "error")}
        finding = RealFinding(
            subject=trial.subject,
            anomalies=[anomaly],
            sentence=f"`accept` no longer covers {describe_accepted(accepted)}.",
            folder=outcome.folder,
            best=Version(choice=trial.choice),
            sightings=[Damage(anomaly=anomaly, cause_rules=[accepted.cause_rule], **facts)],
            behaviors=[accepted.behavior],
        )
        same = [known for known in state.accepted_findings if _kind_of(known) == _kind_of(finding)]
        worst = max([*same, finding], key=lambda known: known.behaviors[0].seconds)
        state.accepted_findings = [*(known for known in state.accepted_findings if known not in same), worst]


def _kind_of(finding: RealFinding) -> tuple[object, ...]:
    return finding.subject, *finding.behaviors[0].subject


def is_accepted(finding: RealFinding, subject: Subject) -> bool:
    entries = subject.cases[0].accept
    covering = [covering_entry(entries, symptom) for symptom in finding.symptoms]
    return are_accepted(entries, finding.behaviors) or (bool(covering) and all(covering))


def accept_advice(finding: RealFinding, subject: Subject, file: Path) -> str:
    """Return the narrowest line that accepts a finding, whose campaign is in `file`."""
    if (line := narrowest_entries(finding.behaviors)) or not finding.sightings:
        return line
    description = None if subject.is_builtin else subject.description_file
    path = os.path.relpath(file.resolve(), description.parent) if description else str(file.resolve())
    return accept_line([{FINDING: path}])

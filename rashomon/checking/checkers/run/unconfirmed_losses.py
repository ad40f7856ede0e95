"""Keeps a run that stopped waiting for missing data from calling that data lost.

A search waits `recovery_seconds` for the first loss, and less for its repeats. Under linearizability, missing data is a
violation even if it arrives later. Under any weaker model it is not, so the verdict is `unknown`.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from rashomon.checking.checkers.guarantees import (
    DELETES_KEPT,
    LOSSES,
    MISSING_DELETE,
    MISSING_WRITE,
    guarantee_of,
)
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.run.conditions import REPLICA_BEHIND, WAITED_FOR_DATA
from rashomon.checking.checkers.run.final_reads import STOPPED_WAITING, final_reads_begin, harness_events
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.history.events import Event

_NOT_AWAITED = "The run stopped waiting before `recovery_seconds` had passed, so it may only be late."
_HEADLINES = {
    MISSING_WRITE: "An acknowledged write is missing.",
    MISSING_DELETE: "An acknowledged delete is missing.",
    REPLICA_BEHIND: "An acknowledged change is missing on a replica.",
}


def without_unconfirmed_losses(results: Sequence[CheckResult], history: Sequence[Event]) -> list[CheckResult]:
    """Return the results, with each loss reported only as missing if the run stopped waiting."""
    begin = final_reads_begin(history) if any(result.findings for result in results) else None
    if begin is None or STOPPED_WAITING not in harness_events(history, begin):
        return list(results)
    return [_as_missing(result) if result.verdict == "violation" else result for result in results]


def _as_missing(result: CheckResult) -> CheckResult:
    findings = [_renamed(finding) for finding in result.findings]
    if findings == result.findings and not result.gone:
        return result
    statistics = {name: value for name, value in result.statistics.items() if name != "gone"}
    renamed = replace(result, findings=findings, statistics=statistics, gone="")
    if result.checker == Linearizable.name:
        return renamed
    if proved := [finding for finding in findings if finding.anomaly not in _HEADLINES and not finding.caused_by]:
        return replace(renamed, sentence=first_line(proved[0].sentence), findings=proved)
    sentence = "acknowledged data is missing, but the run stopped waiting for it"
    return replace(renamed, verdict="unknown", sentence=sentence, unmet=WAITED_FOR_DATA)


def _renamed(finding: Finding) -> Finding:
    anomaly = finding.anomaly
    if anomaly in (*LOSSES, "resurrected element"):
        anomaly = MISSING_WRITE
    elif guarantee_of(anomaly) == DELETES_KEPT:
        anomaly = MISSING_DELETE
    elif anomaly != REPLICA_BEHIND:
        return finding
    _, *facts = finding.sentence.splitlines()
    return replace(finding, anomaly=anomaly, sentence="\n".join([_HEADLINES[anomaly], *facts, _NOT_AWAITED]))

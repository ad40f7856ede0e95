"""Checks the run of an SQL cluster: each isolation level on its own, first on the primary and then with the standbys' reads.

The statistic `parts` has a `PartSummary` for each of these checks. The analysis of a search builds its table from them.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import Any, Final, Literal, NamedTuple, TypedDict

from rashomon.checking.checkers.isolation.checker import STRONGEST
from rashomon.checking.checkers.isolation.models import NAME
from rashomon.checking.checkers.isolation.sql_parts import SqlTransaction, events_of, on_key, suspect_keys
from rashomon.checking.checkers.result import CheckResult, Finding, identity_of, worst
from rashomon.checking.history.sql_levels import SQL_LEVELS, level_on_standby

PARTS: Final = "parts"
Standbys = Literal["none", "read", "unread"]
_LEVELS_WITH_SNAPSHOTS: Final = SQL_LEVELS[2:]
"""At weaker levels, nobody is surprised by a lost update or a stale read."""
_MAX_SUSPECTS: Final = 10
_SUMMED: Final = ("operations", "ok", "crashed", "failed")


class AnomalySummary(TypedDict):
    anomaly: str
    operations: list[int]
    """Identifies the proof among the findings and the allowed anomalies."""


class PartSummary(TypedDict):
    level: str
    has_standby_reads: bool
    required: str
    transactions: int
    """The committed transactions that write, or else the reads on standbys."""
    broken: list[str]
    """The weakest models that the transactions violate. They may have had no chance to violate the others."""
    anomalies: list[AnomalySummary]


Check = Callable[[Sequence[dict[str, Any]], str], CheckResult]
"""Checks events against a model. The operations of its findings have their `index` in the whole history."""


class _SqlPart(NamedTuple):
    level: str
    has_standby_reads: bool
    required: str
    transactions: list[SqlTransaction]

    @property
    def title(self) -> str:
        return title_of_part(self.level, self.has_standby_reads)


def title_of_part(level: str, has_standby_reads: bool) -> str:
    return f"{level} with reads on standbys" if has_standby_reads else level


def check_sql_run(
    transactions: Sequence[SqlTransaction],
    required_at: Callable[[str], str],
    standbys: Standbys,
    check: Check,
    first_fault_ns: float = math.inf,
) -> CheckResult:
    """`required_at` returns the model that the transactions of an SQL level have to satisfy."""
    from rashomon.checking.checkers.isolation.report import describe_count  # imports numpy

    parts = list(_parts(transactions, required_at, standbys))
    checked = [_check_part(part, check, first_fault_ns) for part in parts]
    results = [result for result, _ in checked]
    if not results:
        return check([], STRONGEST)
    verdict = worst(result.verdict for result in results)
    findings = {identity_of(finding): finding for result in results for finding in result.findings}
    allowed = {identity_of(finding): finding for result in results for finding in result.allowed}
    largest = {part.level: result for part, result in zip(parts, results, strict=True)}.values()
    statistics: dict[str, Any] = {name: sum(result.statistics[name] for result in largest) for name in _SUMMED}
    statistics[PARTS] = [summary for _, summary in checked]
    decisive = [(part, result) for part, result in zip(parts, results, strict=True) if result.verdict == verdict]
    if verdict == "valid":
        sentence = f"{describe_count(statistics)} what is required at their level"
    elif verdict == "violation":
        sentence = "the transactions violate " + ", and ".join(
            f"{part.required} at {part.title}" for part, _ in decisive
        )
    else:
        sentence = f"at {decisive[0][0].title}, {decisive[0][1].sentence}"
    others = [finding for identity, finding in allowed.items() if identity not in findings]
    return CheckResult(NAME, verdict, sentence, list(findings.values()), statistics, allowed=others)


def _parts(
    transactions: Sequence[SqlTransaction], required_at: Callable[[str], str], standbys: Standbys
) -> Iterator[_SqlPart]:
    for level in reversed(SQL_LEVELS):
        own = [transaction for transaction in transactions if transaction.level == level]
        if on_primary := [transaction for transaction in own if not transaction.is_on_standby]:
            yield _SqlPart(level, False, required_at(level), on_primary)
        if standbys == "read" and len(on_primary) < len(own):
            yield _SqlPart(level, True, required_at(level_on_standby(level)), own)


def _check_part(part: _SqlPart, check: Check, first_fault_ns: float) -> tuple[CheckResult, PartSummary]:
    """Check one part. If the violation needs no fault, the proof and the broken models are those before the first fault."""
    events = events_of(part.transactions)
    result = check(events, part.required)
    if result.verdict == "violation" and events[-1]["time"] >= first_fault_ns:
        early_events = [event for event in events if event["time"] < first_fault_ns]
        if (early := check(early_events, part.required)).verdict == "violation":
            events = early_events
            result = replace(early, statistics=early.statistics | {name: result.statistics[name] for name in _SUMMED})
    levels = result.statistics if "broken" in result.statistics else check(events, STRONGEST).statistics
    broken = levels.get("broken", [])
    allowed = list(result.allowed)
    if part.level in _LEVELS_WITH_SNAPSHOTS and not result.findings:
        allowed += _hidden_anomalies(part, broken, {finding.anomaly for finding in allowed}, check)
    findings, allowed = ([_with_levels(finding, part) for finding in own] for own in (result.findings, allowed))
    counted = [
        transaction
        for transaction in part.transactions
        if transaction.is_ok and (transaction.is_on_standby if part.has_standby_reads else transaction.writes)
    ]
    summary = PartSummary(
        level=part.level,
        has_standby_reads=part.has_standby_reads,
        required=part.required,
        transactions=len(counted),
        broken=broken,
        anomalies=[
            AnomalySummary(anomaly=finding.anomaly, operations=indexes_of(finding)) for finding in (*findings, *allowed)
        ],
    )
    return replace(result, findings=findings, allowed=allowed), summary


def indexes_of(finding: Finding) -> list[int]:
    return [operation["index"] for operation in finding.operations]


def _hidden_anomalies(part: _SqlPart, broken: Sequence[str], known: set[str], check: Check) -> Iterator[Finding]:
    """Yield a lost update and a stale read, even if a worse anomaly already rules out the models that forbid them."""
    suspects = list(dict.fromkeys(suspect_keys(part.transactions))) if broken else []
    for anomaly, model in (("lost update", "parallel-snapshot-isolation"), ("stale read", "strong-read-atomic")):
        keys = [key for key, forbidding in suspects if forbidding == model and anomaly not in known]
        for key in keys[:_MAX_SUSPECTS]:
            findings = check(events_of(on_key(part.transactions, key)), model).findings
            if findings and findings[0].anomaly == anomaly:
                yield findings[0]
                break


def _with_levels(finding: Finding, part: _SqlPart) -> Finding:
    """Add the level at which each transaction of a proof has run."""
    on_standby = {transaction.began for transaction in part.transactions if transaction.is_on_standby}
    readers = [operation["name"] for operation in finding.operations if operation["index"] in on_standby]
    operations = [
        operation | {"level": level_on_standby(part.level) if operation["name"] in readers else part.level}
        for operation in finding.operations
    ]
    remark = f"The level was {part.level}."
    if readers:
        remark += f" {', '.join(readers)} read on a standby, at {level_on_standby(part.level)}."
    return replace(finding, sentence=f"{finding.sentence}\n{remark}", operations=operations)

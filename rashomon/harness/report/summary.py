"""The summary of a run: used by the top of its report, the index of a campaign and the JUnit file."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from rashomon.harness.report.operations import OUTCOMES, DisplayedOperation
from rashomon.harness.report.run_folder import read_results, read_spec
from rashomon.harness.report.text import as_integer, as_number, name_with_options, plain_text

VERDICTS = ("valid", "violation", "unknown")


@dataclass(frozen=True)
class Summary:
    """The main facts about one run. Unknown values are None, empty or "–". All texts are safe to display."""

    folder: str
    campaign: str
    case: str
    seed: str
    cluster: str
    replicas: int | None
    system: str
    machine: str
    workload: str
    nemesis: str
    verdict: str
    expect: str
    as_expected: bool
    reason: str
    rests_on: str
    """What a `valid` rests on; empty for other verdicts."""
    headline: str
    """What happened and why; empty if the report wasn't written yet, or by an earlier version."""
    kept: str
    """Why a write that was in danger was kept; empty if that isn't proved."""
    kept_by: list[str]
    """The replicas that kept it."""
    gone: str
    """How many acknowledged operations are gone; empty if none certainly is."""
    error: str
    interrupted: bool
    started: str
    seconds: dict[str, float]
    """How long each phase took: `setup`, `work`, `recovery`, `check`, ..., and `total`."""
    operations: dict[str, int]
    """How many had each outcome: `ok`, `fail`, `info`."""
    success_fraction: float | None
    longest_unavailable_seconds: float | None
    faults_injected: int | None
    faults_verified: int | None
    findings: list[dict[str, Any]]
    """In the form of `rashomon.harness.checkers.result.Finding`."""
    findings_total: int
    """Can be larger than the length of `findings`."""
    replay: str
    question: str = ""
    """What to ask about the client before the system is blamed; empty if the report wasn't written yet."""
    expected_anomalies: Sequence[str] = ()
    mismatch: str = ""
    """How the anomalies of a violation differ from the expected ones; empty if they don't."""
    silent: str = ""
    """A sentence about the replicas that served no operation after healing; empty if there are none."""
    has_allowed: bool = False
    """Whether anomalies occurred that the demanded isolation level allows."""

    @property
    def expected(self) -> str:
        """The expected anomalies, or else the expected verdict."""
        return " or ".join(self.expected_anomalies) or self.expect

    @property
    def sentences(self) -> list[str]:
        """The sentence of each finding."""
        return [plain_text(finding.get("sentence") or "", 2000) for finding in self.findings]


def read_summary(folder: Path) -> Summary:
    """Summarize the run in `folder`. Works for incomplete runs too."""
    problems: list[str] = []
    return summarize(folder, read_results(folder, problems), read_spec(folder, problems)[0])


def summarize(
    folder: Path, results: dict[str, Any], spec: dict[str, Any], operations: Iterable[DisplayedOperation] = ()
) -> Summary:
    """Summarize a run. Values missing in `results` are taken from `spec`, missing counts from `operations`."""
    known = {**spec, **results}
    verdict = results.get("verdict")
    verdict = verdict if verdict in VERDICTS else "unknown"
    expect = known.get("expect")
    expect = expect if expect in VERDICTS else "valid"
    as_expected = results.get("as_expected")
    availability = statistics(results, "availability")
    outcomes = _outcomes(results, operations)
    faults = as_dictionary(results.get("faults"))
    kept = as_dictionary(results.get("kept"))
    found = [finding for check in checks(results) for finding in as_dictionaries(check.get("findings"))]
    return Summary(
        folder=folder.name,
        campaign=_text(known.get("campaign"), folder.parent.name),
        case=_text(known.get("case"), folder.name),
        seed=_text(known.get("seed"), "–"),
        cluster=_text(known.get("cluster"), "–"),
        replicas=_replicas(known.get("replicas")),
        system=name_with_options(known.get("system")),
        machine=name_with_options(known.get("machine")),
        workload=name_with_options(known.get("workload")),
        nemesis=name_with_options(known.get("nemesis")),
        verdict=verdict,
        expect=expect,
        as_expected=as_expected if isinstance(as_expected, bool) else bool(results) and verdict == expect,
        reason=_text(results.get("reason"), _reason_if_missing(results)),
        rests_on=_text(results.get("rests_on"), ""),
        headline=_text(results.get("headline"), ""),
        kept=_text(kept.get("sentence"), ""),
        kept_by=as_sentences(kept.get("replicas")),
        gone=_text(results.get("gone"), ""),
        error=_text(results.get("error"), ""),
        interrupted=results.get("interrupted") is True,
        started=_text(results.get("started"), ""),
        seconds={
            name: length
            for name, value in as_dictionary(results.get("seconds")).items()
            if (length := as_number(value)) is not None
        },
        operations=outcomes,
        success_fraction=_success(availability, outcomes),
        longest_unavailable_seconds=as_number(availability.get("longest_unavailable_seconds")),
        faults_injected=as_integer(faults.get("injected")),
        faults_verified=as_integer(faults.get("verified")),
        findings=found,
        findings_total=max(as_integer(results.get("findings_total")) or 0, len(found)),
        replay=_text(results.get("replay"), f"rashomon replay {folder}"),
        expected_anomalies=as_sentences(known.get("expected_anomalies")),
        mismatch=_text(results.get("mismatch"), ""),
        silent=silent_sentence(results),
        has_allowed=bool(allowed_anomalies(results)),
    )


def silent_sentence(results: Mapping[str, Any]) -> str:
    """Return `n3 served no operation after healing`; empty if every replica served one, or if that wasn't recorded."""
    replicas = as_sentences(results.get("silent_replicas"))
    return f"{', '.join(replicas)} served no operation after healing" if replicas else ""


def allowed_anomalies(results: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the anomalies that occurred but that the demanded level allows, in the form of findings."""
    return [anomaly for check in checks(results) for anomaly in as_dictionaries(check.get("allowed"))]


def checks(results: dict[str, Any]) -> list[dict[str, Any]]:
    """The result of each checker."""
    return as_dictionaries(results.get("checks"))


def statistics(results: dict[str, Any], checker: str) -> dict[str, Any]:
    """The statistics of one checker; empty if it didn't run."""
    found = next((check for check in checks(results) if check.get("checker") == checker), {})
    return as_dictionary(found.get("statistics"))


def as_dictionary(value: Any) -> dict[str, Any]:
    """The value if it is a dictionary, else an empty one."""
    return value if isinstance(value, dict) else {}


def as_dictionaries(value: Any) -> list[dict[str, Any]]:
    """The dictionaries in the value if it is a list, else none."""
    return [entry for entry in value if isinstance(entry, dict)] if isinstance(value, list) else []


def as_sentences(value: Any) -> list[str]:
    """The entries of a list as texts. None gives an empty list, any other value a list with one text."""
    entries = value if isinstance(value, list) else [] if value is None else [value]
    return [plain_text(entry, 2000) for entry in entries]


def _text(value: Any, otherwise: str) -> str:
    return otherwise if value is None or value == "" else plain_text(value, 2000)


def _reason_if_missing(results: dict[str, Any]) -> str:
    return (
        "No reason was recorded."
        if results
        else "The run ended before its history was checked, so there is no verdict."
    )


def _replicas(value: Any) -> int | None:
    return len(value) if isinstance(value, list) else as_integer(value)


def _outcomes(results: dict[str, Any], operations: Iterable[DisplayedOperation]) -> dict[str, int]:
    recorded = as_dictionary(results.get("operations"))
    if any(as_integer(recorded.get(outcome)) is not None for outcome in OUTCOMES):
        return {outcome: as_integer(recorded.get(outcome)) or 0 for outcome in OUTCOMES}
    counted = dict.fromkeys(OUTCOMES, 0)
    for operation in operations:
        counted[operation.outcome] += 1
    return counted


def _success(availability: dict[str, Any], outcomes: dict[str, int]) -> float | None:
    measured = as_number(availability.get("success_fraction"))
    total = sum(outcomes.values())
    return measured if measured is not None else outcomes["ok"] / total if total else None

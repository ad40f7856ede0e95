"""Converts the content of a `results.json` into a `RunResult`.

The file may be old, damaged or written by another program, so parsing never fails. A missing or unusable value becomes
the default of its field. If a string field holds another JSON value, that value is converted to JSON text. Control
characters in strings are left for the display code to escape.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import fields
from pathlib import Path
from typing import Any, get_args

from rashomon.harness.checkers.error_counts import ErrorCount
from rashomon.harness.checkers.result import CheckResult, Finding, MessageExplanation, Omission, TracedMessage, Verdict
from rashomon.harness.history.message_counts import MessageCounts
from rashomon.harness.history.operations import OperationCounts, OutcomeTotals
from rashomon.harness.report.text import as_dictionaries, as_dictionary, as_integer, as_list, as_number, value_text
from rashomon.harness.run_result import Durations, FaultCounts, LogWarning, RunResult, SurvivingWrite
from rashomon.harness.spec import Named, SystemSpec

VERDICTS: tuple[Verdict, ...] = get_args(Verdict)


def parse_results(directory: Path, stored: Mapping[str, Any], spec: Mapping[str, Any] | None = None) -> RunResult:
    """Parse stored results. `spec` is the content of `run.yaml`, and supplies any settings of the case that the results
    lack.
    """
    case = {**(spec or {}), **stored}
    verdict, expect = _verdict(stored.get("verdict"), "unknown"), _verdict(case.get("expect"), "valid")
    as_expected, replicas = stored.get("as_expected"), case.get("replicas")
    checks = [_check(check) for check in as_dictionaries(stored.get("checks"))]
    seconds = as_dictionary(stored.get("seconds"))
    system_bugs = _texts(as_dictionary(case.get("system")).get("bugs"))
    return RunResult(
        directory=directory,
        campaign=_text(case.get("campaign")),
        case=_text(case.get("case")),
        seed=case["seed"] if type(case.get("seed")) is int else None,
        cluster=_text(case.get("cluster")),
        replicas=len(replicas) if isinstance(replicas, list) else as_integer(replicas),
        system=SystemSpec.model_construct(**dict(_named(case.get("system"))), bugs=system_bugs),
        machine=_named(case.get("machine")).name,
        workload=_named(case.get("workload")),
        nemesis=_named(case.get("nemesis")).name,
        expect=expect,
        verdict=verdict,
        as_expected=as_expected if isinstance(as_expected, bool) else bool(stored) and verdict == expect,
        expected_anomalies=_texts(case.get("expected_anomalies")),
        tolerated_anomalies=_texts(case.get("tolerated_anomalies")),
        anomalies=_texts(stored.get("anomalies")),
        mismatch=_optional_text(stored.get("mismatch")),
        silent_replicas=_texts(stored.get("silent_replicas")),
        failover_seconds=as_number(stored.get("failover_seconds")),
        failover=_optional_text(stored.get("failover")),
        reason=_reason(stored),
        rests_on=_optional_text(stored.get("rests_on")),
        caveats=_texts(stored.get("caveats")),
        headline=_text(stored.get("headline")),
        question=_text(stored.get("question")),
        client_checked=stored.get("client_checked") is True,
        kept=_surviving_write(as_dictionary(stored.get("kept"))),
        gone=_optional_text(stored.get("gone")),
        interrupted=stored.get("interrupted") is True,
        error=_optional_text(stored.get("error")),
        tainted=_optional_text(stored.get("tainted")),
        started=_text(stored.get("started")),
        seconds=Durations(*(as_number(seconds.get(part.name)) for part in fields(Durations))),
        operations=_operations(as_dictionary(stored.get("operations"))),
        client_errors=[_error(error) for error in as_dictionaries(stored.get("client_errors"))],
        log_warnings=[_log_warning(warning) for warning in as_dictionaries(stored.get("log_warnings"))],
        checks=checks,
        findings_total=max(_count(stored, "findings_total"), sum(len(check.findings) for check in checks)),
        faults=_faults(as_dictionary(stored.get("faults"))),
        messages=_messages(as_dictionary(stored.get("messages"))),
        audit=_texts(stored.get("audit")),
        notes=_texts(stored.get("notes")),
        replay=_text(stored.get("replay")),
        replayable=stored["replayable"] if isinstance(stored.get("replayable"), bool) else None,
        divergence=_optional_text(stored.get("divergence")),
        interactive=stored.get("interactive") is True,
        proxy=_optional_text(stored.get("proxy")),
        versions={name: _text(version) for name, version in as_dictionary(stored.get("versions")).items()},
        client_bug=_optional_text(stored.get("client_bug")),
    )


def _reason(stored: Mapping[str, Any]) -> str:
    if not stored:
        return "The run ended before its history was checked, so there is no verdict."
    return _text(stored.get("reason")) or "No reason was recorded."


def _named(value: Any) -> Named:
    """Parse a name, or a name with options. The options are not validated."""
    named = value if isinstance(value, dict) else {"name": value}
    return Named.model_construct(
        name=_text(named.get("name")), options=as_dictionary(named.get("options")), stated=_texts(named.get("stated"))
    )


def _check(check: Mapping[str, Any]) -> CheckResult:
    checker = _text(check.get("checker"))
    return CheckResult(
        checker=checker,
        verdict=_verdict(check.get("verdict"), "unknown"),
        sentence=_sentence(check),
        findings=[_finding(finding, checker) for finding in as_dictionaries(check.get("findings"))],
        statistics=as_dictionary(check.get("statistics")),
        gone=_text(check.get("gone")),
        allowed=[_finding(finding, checker) for finding in as_dictionaries(check.get("allowed"))],
    )


def _finding(finding: Mapping[str, Any], checker: str) -> Finding:
    return Finding(
        checker=_text(finding.get("checker")) or checker,
        anomaly=_text(finding.get("anomaly")),
        sentence=_sentence(finding),
        key=_optional_text(finding.get("key")),
        operations=as_dictionaries(finding.get("operations")),
        prefix_end=as_integer(finding.get("prefix_end")),
        minimal=finding.get("minimal") is not False,
        omission=_omission(as_dictionary(finding.get("omission"))),
        explanation=_explanation(as_dictionary(finding.get("explanation"))),
    )


def _explanation(stored: Mapping[str, Any]) -> MessageExplanation | None:
    messages = [
        TracedMessage(
            key=_text(message.get("key")),
            time=_count(message, "time"),
            source=_text(message.get("source")),
            target=_text(message.get("target")),
            body=as_dictionary(message.get("body")),
            fate=_text(message.get("fate")),
            late_ns=_count(message, "late_ns"),
            arrival=as_integer(message.get("arrival")),
            dropped_by=as_integer(message.get("dropped_by")),
        )
        for message in as_dictionaries(stored.get("messages"))
    ]
    return MessageExplanation(_text(stored.get("summary")), messages, _texts(stored.get("lines"))) if stored else None


def _omission(stored: Mapping[str, Any]) -> Omission | None:
    read = as_integer(stored.get("read"))
    if read is None:
        return None
    node, origin = _optional_text(stored.get("node")), _optional_text(stored.get("origin"))
    return Omission(node, read, as_integer(stored.get("update")), stored.get("value"), origin)


def _sentence(stored: Mapping[str, Any]) -> str:
    # Escape null characters, because `Finding` and `CheckResult` treat them as placeholders for times.
    return _text(stored.get("sentence")).replace("\0", "\\u0000")


def _error(stored: Mapping[str, Any]) -> ErrorCount:
    """Parse a stored error count. The error's message has no field in the file, so it is recovered from the end of `text`."""
    error = ErrorCount(
        f=_text(stored.get("f")),
        error=_text(stored.get("error")),
        place=_text(stored.get("place")),
        is_mistake=stored.get("is_mistake") is True,
        message="",
        while_connecting=stored.get("while_connecting") is True,
        count=_count(stored, "count"),
        without_fault=_count(stored, "without_fault"),
    )
    text = _text(stored.get("text"))
    if text.startswith(f"{error.text}: "):
        error.message = text.removeprefix(f"{error.text}: ")
    elif text != error.text:  # the fields contradict each other: keep the one that reports show
        error.error, error.place, error.while_connecting = text, "", False
    return error


def _log_warning(warning: Mapping[str, Any]) -> LogWarning:
    return LogWarning(
        text=_text(warning.get("text")),
        count=_count(warning, "count"),
        may_be_more=bool(warning.get("may_be_more")),
        replicas=_texts(warning.get("replicas")),
        first_seconds=as_number(warning.get("first_seconds")) or 0.0,
        faults=_texts(warning.get("faults")),
    )


def _operations(counts: Mapping[str, Any]) -> OperationCounts:
    def outcomes(totals: Mapping[str, Any]) -> tuple[int, int, int]:
        return _count(totals, "ok"), _count(totals, "fail"), _count(totals, "info")

    functions = as_dictionary(counts.get("by_function"))
    by_function = {f: OutcomeTotals(*outcomes(as_dictionary(totals))) for f, totals in functions.items()}
    return OperationCounts(*outcomes(counts), by_function)


def _faults(counts: Mapping[str, Any]) -> FaultCounts | None:
    if as_integer(counts.get("injected")) is None:
        return None
    return FaultCounts(*(_count(counts, count.name) for count in fields(FaultCounts)))


def _messages(counts: Mapping[str, Any]) -> MessageCounts | None:
    return MessageCounts(*(_count(counts, count.name) for count in fields(MessageCounts))) if counts else None


def _surviving_write(kept: Mapping[str, Any]) -> SurvivingWrite | None:
    return SurvivingWrite(_texts(kept.get("replicas")), _text(kept.get("sentence"))) if kept else None


def _verdict(value: Any, default: Verdict) -> Verdict:
    return next((verdict for verdict in VERDICTS if verdict == value), default)


def _count(counts: Mapping[str, Any], name: str) -> int:
    return as_integer(counts.get(name)) or 0


def _optional_text(value: Any) -> str | None:
    return value if value is None or isinstance(value, str) else value_text(value, 2000)


def _text(value: Any) -> str:
    return _optional_text(value) or ""


def _texts(value: Any) -> list[str]:
    return [_text(entry) for entry in as_list(value)]

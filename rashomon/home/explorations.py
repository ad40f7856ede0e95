"""Reads the home page's entry for a simulated exploration, a search on real replicas, or a self-test."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from pydantic import TypeAdapter, ValidationError

from rashomon.harness.campaign.case_names import split_case
from rashomon.harness.campaign.expectation import anomaly_name
from rashomon.harness.checkers.result import Verdict, worst
from rashomon.harness.checkers.text.finding_text import first_line
from rashomon.harness.diagnosis.consistency import ConsistencyTable
from rashomon.harness.errors import EXIT_AS_EXPECTED
from rashomon.harness.explore.real.consistency import table_of_search
from rashomon.harness.explore.real.earlier_formats import read_state
from rashomon.harness.explore.real.resume import STATE
from rashomon.harness.explore.real.state import SearchState
from rashomon.harness.files import is_locked
from rashomon.harness.report.parse_results import VERDICTS
from rashomon.harness.report.text import as_dictionaries, as_integer, as_number, format_seconds, plain_text
from rashomon.harness.text import counted, list_first
from rashomon.home.entry import ExploredCase, ResultEntry, start_time
from rashomon.simulation.selftest import table as selftest

_INTERRUPTED = "it was stopped before its end"


def read_exploration(file: Path, path: str) -> ResultEntry:
    """Return the entry for one of the `EXPLORATION_FILES`. Raises `ValueError` or `BadInput` if the file is damaged."""
    is_running = is_locked(file.parent)
    entry = EXPLORATION_FILES[file.name](file, path)
    if not is_running:
        return entry
    return replace(entry, status="running", headline=f"{entry.headline} so far", note="")


def _read_simulated(file: Path, path: str) -> ResultEntry:
    stored = json.loads(file.read_text("utf-8", errors="replace"))
    if not isinstance(stored, dict) or not (stored_cases := as_dictionaries(stored.get("cases"))):
        raise ValueError("the exploration has no cases")
    return _search_entry(
        path,
        start_time(file.parent, stored.get("started")),
        _verdict(stored.get("verdict")),
        tuple(map(_simulated_case, stored_cases)),
        as_integer(stored.get("runs")) or 0,
        as_number(stored.get("seconds")),
        note=_INTERRUPTED if stored.get("interrupted") is True else "",
        cluster="simulated",
        seed=f"from {as_integer(stored_cases[0].get('first_seed')) or 0}",
        consistency=_stored_tables(stored.get("consistency")),
    )


def _stored_tables(stored: object) -> tuple[ConsistencyTable, ...]:
    with suppress(ValidationError):  # earlier versions stored none
        return TypeAdapter(tuple[ConsistencyTable, ...]).validate_python(stored)
    return ()


def _simulated_case(case: Mapping[str, Any]) -> ExploredCase:
    findings = as_dictionaries(case.get("findings"))
    verdict, has_failed = _verdict(case.get("verdict")), bool(case.get("failed_total"))
    first_seed, runs = as_integer(case.get("first_seed")) or 0, as_integer(case.get("runs")) or 0
    all_valid = verdict == "valid" and not (has_failed or case.get("undecided_total")) and case.get("proving") == runs
    names = (anomaly_name(plain_text(found.get("checker")), plain_text(found.get("anomaly"))) for found in findings)
    retried = as_dictionaries(case.get("regression_seeds"))
    passed = (as_integer(run.get("seed")) for run in retried if run.get("verdict") == "valid")
    outdated = case.get("outdated_seeds")
    return ExploredCase(
        case=plain_text(case.get("case")),
        status="failed" if has_failed and verdict != "violation" else verdict,
        as_expected=case.get("as_expected") is True and not has_failed,
        sentence=first_line(plain_text(case.get("mismatch") or case.get("reason") or "")),
        saved_runs=_directory_names(finding.get("folder") for finding in findings),
        anomalies=tuple(dict.fromkeys(names)),
        valid_seeds=(first_seed, as_integer(case.get("next_seed")) or first_seed + runs) if all_valid else (0, 0),
        valid_regression_seeds=tuple(seed for seed in passed if seed is not None),
        outdated_seeds=tuple(seed for seed in outdated if type(seed) is int) if isinstance(outdated, list) else (),
    )


def _read_real(file: Path, path: str) -> ResultEntry:
    state = read_state(file.read_bytes())
    subjects = sorted({run.subject for run in state.runs})
    cases = tuple(_real_case(state, subject) for subject in subjects)
    tables = (table_of_search(state, subject, case.case) for subject, case in zip(subjects, cases, strict=True))
    verdict = worst(_verdict(case.status) for case in cases) if cases else "unknown"
    return _search_entry(
        path,
        start_time(file.parent),
        verdict,
        cases,
        state.run_count,
        state.seconds,
        cluster="real replicas",
        seed=str(state.seed),
        consistency=tuple(filter(None, tables)),
    )


def _real_case(state: SearchState, subject: int) -> ExploredCase:
    runs = [run for run in state.runs if run.subject == subject]
    findings = state.findings_of(subject)
    tally = state.tally(subject)
    has_failed = tally.verdict == "unknown" and runs[-1].verdict == "failed"
    valid = f"{tally.counts['valid']} of {tally.runs} runs were valid"
    sentence = runs[-1].reason if has_failed else valid if tally.verdict == "valid" else tally.reason
    return ExploredCase(
        case=plain_text(split_case(runs[0].case).system),
        status="failed" if has_failed else tally.verdict,
        as_expected=tally.as_expected,
        sentence=first_line(plain_text(findings[0].sentence if findings else sentence)),
        saved_runs=_directory_names(run.folder for run in runs),
        anomalies=tuple(map(plain_text, tally.anomalies)),
    )


def _read_selftest(file: Path, path: str) -> ResultEntry:
    summary = selftest.read(file)
    protocols = _list(plain_text(row.protocol) for row in summary.rows)
    cases = tuple(
        ExploredCase(
            case=plain_text(row.title),
            status="failed" if row.outcome == selftest.FAILED else row.verdict,
            as_expected=row.outcome in (selftest.FOUND, selftest.NO_FALSE_ALARM),
            sentence=plain_text(": ".join(filter(None, (row.outcome, row.problem or selftest.describe_findings(row))))),
            saved_runs=_directory_names([row.folder]),
        )
        for row in summary.rows
    )
    return ResultEntry(
        path=path,
        started=start_time(file.parent, summary.started),
        status="failed" if any(row.problem for row in summary.rows) else worst(row.verdict for row in summary.rows),
        headline=selftest.summarize(summary.rows),
        kind="self-test",
        case=f"self-test of {protocols}",
        as_expected=selftest.exit_code(summary) == EXIT_AS_EXPECTED,
        note=_INTERRUPTED if summary.interrupted else "",
        system=protocols,
        cluster="simulated",
        faults="randomized",
        figures=f"took {format_seconds(as_number(summary.seconds))}",
        cases=cases,
    )


EXPLORATION_FILES: Mapping[str, Callable[[Path, str], ResultEntry]] = {
    "explore.json": _read_simulated,
    STATE: _read_real,
    "selftest.json": _read_selftest,
}
"""The reader for each file that marks a directory as an exploration."""


def _search_entry(
    path: str,
    started: float,
    verdict: Verdict,
    cases: tuple[ExploredCase, ...],
    runs: int,
    seconds: float | None,
    **others: Any,
) -> ResultEntry:
    """Return the entry of a search. `others` are the fields that cannot be derived from its cases."""
    anomalies = tuple(dict.fromkeys(name for case in cases for name in case.anomalies))
    return ResultEntry(
        path,
        started,
        headline=f"Explored {counted(runs, 'run')}: {f'found {_list(anomalies)}' if anomalies else 'no finding'}",
        kind="exploration",
        status="failed" if any(case.status == "failed" for case in cases) else verdict,
        as_expected=bool(cases) and all(case.as_expected for case in cases),
        figures=f"took {format_seconds(seconds)}",
        cases=cases,
        case=f"exploration of {'; '.join(case.case for case in cases)}" if cases else "exploration",
        system=_list(split_case(case.case).system for case in cases),
        faults="randomized",
        anomalies=anomalies,
        **others,
    )


def _list(names: Iterable[str]) -> str:
    return list_first(list(dict.fromkeys(names)), 3)


def _directory_names(folders: Iterable[object]) -> tuple[str, ...]:
    """Return the last component of each stored path. The rest is wrong as soon as the results are moved."""
    return tuple(dict.fromkeys(re.split(r"[/\\]", plain_text(folder, 4096))[-1] for folder in folders if folder))


def _verdict(value: object) -> Verdict:
    return next((verdict for verdict in VERDICTS if verdict == value), "unknown")

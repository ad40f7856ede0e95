"""Reads saved searches, and translates formats 1 to 3.

Format 3 had a record for each run, and no totals. It had one record for the findings of flows and all others, and kept the
progress of flows among the other keys. It also had the log lines and file changes that could trigger a fault.
Format 2 stored the counts of runs as format 1 of `results.json` did.
Format 1 stored each run as a whole campaign, and had separate records for isolating steps, isolating points, and reducing.
The result is as untrusted as the file: its runs have to pass `fit_choice` before they are loaded.
"""

from __future__ import annotations

import hashlib
import json
import shutil
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from pydantic_core import from_json, to_json

from rashomon.checking.checkers.guarantees import READS_CURRENT
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.history import counts
from rashomon.checking.history.counts import Counts
from rashomon.checking.history.faults import find_injections
from rashomon.common.errors import BadInput
from rashomon.harness.diagnosis.guarantees import GuaranteeEvidence
from rashomon.harness.earlier_formats import translate_counts
from rashomon.harness.report.run_directory import read_results, read_run_directory
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.directories import referenced_files
from rashomon.harness.sources import files_of_system, short_name
from rashomon.harness.spec.run import RunSpec
from rashomon.search.real.choice import split_named
from rashomon.search.real.findings import planned_damage, settled_sightings
from rashomon.search.real.plan import Plan
from rashomon.search.real.programs import code_files
from rashomon.search.real.rechecks import own_kinds
from rashomon.search.real.state import Learned, RealFinding, SearchState, SuspectedStep, Version
from rashomon.search.real.steps import step_runs
from rashomon.search.real.subject import WITHOUT_MODEL, Entry, Subject
from rashomon.search.saved_searches import digest_file, digest_settings

FORMER_WORKLOAD_OPTIONS = {"shared_keys": False, "processes_per_key": 1}
"""The workload options that only earlier searches have set."""
FINGERPRINT_MISMATCH = (
    "an earlier version of Rashomon saved it, and a file's content, path or modification time has changed since"
)
"""The reason for not resuming a search that has no digests of single files."""
_RENAMED_STAGES = {"steps": "isolation", "needs no fault": "shown by control"}


def read_state(content: bytes, subjects: Sequence[Subject] = (), fingerprint: str = "") -> SearchState:
    """Return the state in `explore-real.json`. Raises `ValueError` if it is damaged, or has a later format.

    Only a search that may be resumed needs the current `subjects` and their `fingerprint`.
    """
    saved = from_json(content)
    if not isinstance(saved, dict) or saved.get("format", 1) not in (1, 2, 3):
        return SearchState.model_validate_json(content)
    try:
        if saved.get("format") == 3:
            return _from_format_3(saved)
        saved = translate_counts(saved)
        if saved.get("format") == 2:
            return _from_format_3(saved)
        state = _translate(saved)
        for number, finding in state.real_findings.items():
            if subjects and finding.isolation is None and finding.best.choice.has_steps:
                _forget_guess(state, finding, saved["findings"][number].get("step_run", ""), subjects)
    except (AttributeError, LookupError, TypeError) as error:
        raise ValueError("the saved search has an unexpected structure") from error
    if subjects and state.fingerprint == _fingerprint_by_path(subjects):
        state.fingerprint = fingerprint
    return state


def _translate(saved: dict[str, Any]) -> SearchState:
    for finding in (*saved.get("findings", []), *(earlier["finding"] for earlier in saved.get("earlier_findings", []))):
        for version in filter(None, (finding["best"], finding.get("smaller"))):
            version["choice"] = _choice_of(version["entry"])
        finding["reduction"] = _reduction_of(finding)
    return _from_format_3(saved)


def _from_format_3(saved: dict[str, Any]) -> SearchState:
    for finding in saved.get("findings", []):
        if finding.get("is_final"):
            finding |= {"kind": "flow", "headline": first_line(finding["sentence"])}
    flows = {
        "decided_runs": saved.get("flow_runs", []),
        "unfinished_recordings": saved.get("unfinished_recordings", {}),
    }
    state = SearchState.model_validate_json(
        to_json({**saved, "format": 4, "flows": flows if any(flows.values()) else None})
    )
    for event in saved.get("moments", []):
        state.learned.setdefault(int(event["subject"]), Learned()).changes_files |= "file" in event["trigger"]
    return state


def _choice_of(entry: Entry) -> dict[str, Any]:
    system, system_options = split_named(entry["systems"])
    workload, workload_options = split_named(entry["workloads"])
    ((faults_name, faults),) = [("", [])] if entry["faults"] == "none" else entry["faults"].items()
    return {
        "system": short_name(system),
        "system_options": system_options,
        "workload": workload,
        "workload_options": workload_options,
        "replicas": entry.get("replicas"),
        "load": entry.get("clients", {}),
        "seconds": entry.get("duration_seconds", 0),
        "seed": entry["seeds"],
        "faults": faults,
        "faults_name": faults_name,
        "network": entry.get("simulation"),
        "skips_idle_time": entry.get("skip_idle_time", False),
        "has_maintenance": bool(entry.get("maintenance")),
        "has_limits": "require" in entry,
        "is_value_test": entry.get("checks") == WITHOUT_MODEL and not faults,
    }


def _reduction_of(finding: dict[str, Any]) -> dict[str, Any]:
    reduction = {"smaller": finding.get("smaller"), "rejected": finding.get("refused", [])}
    if steps := finding.get("isolation"):
        reduction |= {"stage": _RENAMED_STAGES.get(steps["stage"], steps["stage"]), "tried": steps["tried"]}
    elif points := finding.get("points"):
        reduction |= {"stage": "isolation" if points["has_survived_timer"] else "control", "tried": points["misses"]}
    return reduction


def _forget_guess(state: SearchState, finding: RealFinding, step_run: str, subjects: Sequence[Subject]) -> None:
    """Withdraw a step that was named without being confirmed. `step_run` is the run that really showed the finding."""
    subject = dict(enumerate(subjects)).get(finding.subject)
    if subject and subject.short_name == finding.best.choice.system:
        exchanges = state.exchanges.get(finding.subject, ())
        if choice := step_runs(Plan(subject, state.seed, exchanges), exchanges).get(step_run):
            finding.best = Version(choice=choice)
    for run in state.runs:
        if (run.purpose, run.verdict) == ("step", "violation"):
            run.reason = _without_cause(run.reason)
    finding.sentence = _without_cause(finding.sentence)
    finding.isolation = SuspectedStep()


def _without_cause(sentence: str) -> str:
    headline, _, facts = sentence.partition("\n")
    return f"{headline.partition(': ')[0].rstrip('.')}.\n{facts}".strip()


def _fingerprint_by_path(subjects: Sequence[Subject]) -> str:
    """Return the fingerprint that the first versions stored. It depends on paths and modification times."""
    cases = [[subject.entry, [case.case for case in subject.cases]] for subject in subjects]
    digest = hashlib.sha256(json.dumps(cases, default=str).encode())
    for description in filter(None, (subject.description_file for subject in subjects)):
        for file in files_of_system(description):
            digest.update(file.read_bytes())
        for file in filter(Path.is_file, referenced_files(description)):
            digest.update(f"{file.stat().st_size} {file.stat().st_mtime_ns}".encode())
    return digest.hexdigest()


def has_guessed_program_changed(name: str, digest: str, here: Path, results: Path) -> bool:
    """Check an entry of version 0.4, which guessed the programs from the text of `run`.

    `name` is a program on the `PATH`, or an entry of `here` that stands for all its code, or for that in one language.
    """
    path = here / name
    files = list(code_files(path, results)) if path.is_dir() else [path] if path.is_file() else []
    groups = [files, *([file for file in files if file.suffix == suffix] for suffix in {file.suffix for file in files})]
    digests = [digest_settings(list(map(digest_file, group))) for group in groups if group]
    digests += [digest_file(Path(program)) for program in [shutil.which(name)] if program]
    return bool(digests) and digest not in digests


def result_of(finding: RealFinding) -> RunResult:
    """Return the result of a finding's run. If the version that executed the run did not diagnose it, that is done now."""
    directory = Path(finding.folder)
    result = read_results(directory, [])
    if not all(found.diagnosis for found in result.findings):
        with suppress(BadInput):
            return read_run_directory(directory).results
    return result


def add_takeovers(finding: RealFinding, case: RunSpec) -> None:
    """Count the takeovers in the stored run of a finding, if the version that saved the finding did not count them."""
    with suppress(Exception):  # the files of a run may contain anything
        run = read_run_directory(Path(finding.folder))
        rows = GuaranteeEvidence(case, run.events, find_injections(run.events), False, run.statuses).counts.faults
        if known := [row.takeovers for row in rows if row.takeovers is not None and row.kind in own_kinds(finding)]:
            finding.met = finding.met or Counts()
            finding.met.by_name.setdefault(counts.TAKEOVERS, max(known))


def add_missing_damage(state: SearchState) -> None:
    """Add the damage and the sightings of findings that were saved without them. Their runs must have passed `fit_choice`."""
    for finding in (*state.real_findings.values(), *(earlier.finding for earlier in state.earlier_findings)):
        if not finding.sightings:
            finding.sightings = planned_damage(finding.best.choice, finding.anomalies)
            if finding.guarantee == READS_CURRENT:  # it ended its pattern, which may still reveal a loss
                state.shapes_with_findings.clear()
    for number, finding in state.real_findings.items():
        if finding.anchor is None and (settled := settled_sightings(finding, number)):
            finding.anchor = len(state.sightings)
            state.sightings += settled

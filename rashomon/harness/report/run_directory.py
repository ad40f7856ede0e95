"""Reads the files in a run directory, even if some of them are missing or damaged.

A run can be killed at any time, even before its first event or in the middle of a line. If a file cannot be read, its
field stays empty, and `RunDirectory.problems` gets a sentence that the report shows.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from rashomon.checking.history.events import Event, SavedHistory
from rashomon.checking.history.faults import find_injections
from rashomon.common.errors import BadInput
from rashomon.common.files import read_end, reject_links
from rashomon.common.yaml_document import Document
from rashomon.harness.diagnosis.record import RunEvidence, diagnose
from rashomon.harness.diagnosis.timeline import Timeline
from rashomon.harness.report.parse_results import parse_results
from rashomon.harness.report.text import as_dictionaries, as_dictionary
from rashomon.harness.run_result import RunResult
from rashomon.harness.workloads import WORKLOADS

LOG_LINES = 200
"""A report contains this many lines from the end of each log."""

FILES_OF_A_RUN = ("run.yaml", "history.jsonl", "results.json")

DAMAGED_DATA = (AttributeError, KeyError, RecursionError, TypeError, ValueError)
"""The exceptions that can occur if the fields of stored events or findings are missing or have the wrong type."""

_LOG_TAIL_BYTES = 128 * 1024


@dataclass(frozen=True)
class CheckedFile:
    """The history file that `rashomon check` read."""

    name: str
    command: str
    """The command that repeats the check."""
    format: str = ""
    is_run: bool = False
    """Whether the file is the history of a run directory, so that the run's settings, roles and logs are known too."""
    has_times: bool = True
    """Whether the history has timestamps. If not, the time of each event is its index in seconds."""
    lines: Sequence[int] = ()
    """The line number of each event of a history without timestamps. Empty if several events share a line."""


@dataclass(frozen=True)
class RunDirectory:
    """The contents of a run directory, from which a report is built. A missing file leaves its field empty.

    For a history that is not part of a run, `path` is the history file, and only the results and events are known.
    """

    path: Path
    results: RunResult
    spec: dict[str, Any] = field(default_factory=dict)
    spec_text: str = ""
    events: Sequence[Event] = ()
    statuses: list[dict[str, Any]] = field(default_factory=list)
    logs: dict[str, str] = field(default_factory=dict)
    """The last lines of each log, keyed by the name of the process that wrote it, such as `n1`, `proxy` or `harness`."""
    problems: list[str] = field(default_factory=list)
    """One sentence for each file that is missing, unreadable or damaged."""
    checked: CheckedFile | None = None
    """The checked file if `results` come from `rashomon check`, or None if they are the results of the run itself."""

    def __post_init__(self) -> None:
        """Diagnose the findings of an earlier version, and those of `rashomon check`."""
        result = self.results
        if all(finding.diagnosis for finding in result.findings):
            return
        with suppress(*DAMAGED_DATA):
            workload = result.workload.name
            faults = find_injections(self.events)
            timeline = Timeline.read(self.statuses, faults, self.events)
            evidence = RunEvidence(
                self.events,
                faults,
                timeline,
                list({role.replica for role in timeline.roles}),
                has_transactions=workload in WORKLOADS.paths and WORKLOADS[workload].has_transactions(),
                trusts_timeline=not (self.has_programs or self.has_request_steps),
            )
            object.__setattr__(self, "results", replace(result, checks=diagnose(result.checks, evidence)))

    @property
    def is_run(self) -> bool:
        """Whether the history belongs to a run, rather than being a file on its own."""
        return self.checked is None or self.checked.is_run

    @property
    def has_programs(self) -> bool:
        """Whether the replicas were programs that speak Maelstrom's protocol. Only such a run counts its messages."""
        return self.results.messages is not None

    @property
    def has_request_steps(self) -> bool:
        """Whether the run's faults were triggered by the steps of a request."""
        streams = as_dictionaries(as_dictionary(self.spec.get("nemesis")).get("streams"))
        return any(as_dictionary(stream.get("trigger")).get("step") for stream in streams)

    @property
    def has_servers(self) -> bool:
        """Whether the replicas were servers in virtual time. Their messages are TCP segments, which no report shows."""
        return self.results.system.cluster_kind(self.results.cluster).runs_servers

    @property
    def has_times(self) -> bool:
        return self.checked is None or self.checked.has_times


def read_run_directory(path: Path) -> RunDirectory:
    """Read all files of a run that a report needs.

    Raises `BadInput` if a file is a symbolic link, because it could point to a private file of the user who reads the
    run.
    """
    reject_links(path)
    problems: list[str] = []
    spec_problems: list[str] = []
    spec, spec_text = read_spec(path, spec_problems)
    results = read_results(path, problems, spec)
    problems += spec_problems
    return RunDirectory(
        path=path,
        results=results,
        spec=spec,
        spec_text=spec_text,
        events=_open_lines(path / "history.jsonl", problems),
        statuses=list(_open_lines(path / "statuses.jsonl", problems)),
        logs=_read_logs(path, problems),
        problems=problems,
    )


def read_results(path: Path, problems: list[str], spec: Mapping[str, Any] | None = None) -> RunResult:
    """Read `results.json`. If it cannot be read, the verdict is `unknown` and a sentence is added to `problems`.

    `spec` is the content of `run.yaml`. It supplies any settings of the case that the results lack.
    """
    return parse_results(path, _load_results(path, problems), spec)


def _load_results(path: Path, problems: list[str]) -> dict[str, Any]:
    text = _read_text(path / "results.json", problems)
    if text is None:
        return {}
    with suppress(ValueError, RecursionError):
        if results := as_dictionary(json.loads(text)):
            return results
    problems.append("results.json is damaged: use `rashomon check` to check the history again.")
    return {}


def read_spec(path: Path, problems: list[str]) -> tuple[dict[str, Any], str]:
    """Return the run's specification, parsed but not validated, and its text."""
    text = _read_text(path / "run.yaml", problems)
    if text is None:
        return {}, ""
    with suppress(BadInput):
        if isinstance(spec := Document(path / "run.yaml", text).data, dict):
            return spec, text
    problems.append("run.yaml is damaged: the run can't be repeated from it.")
    return {}, text


def is_run_directory(path: Path) -> bool:
    """Return whether a path is a run directory: it contains at least one of a run's main files, and no symbolic links."""
    if not path.is_dir() or not any((path / name).is_file() for name in FILES_OF_A_RUN):
        return False
    try:
        reject_links(path)
    except BadInput:
        return False
    return True


def _read_text(path: Path, problems: list[str]) -> str | None:
    if path.is_symlink() or (path.exists() and not path.is_file()):
        problems.append(f"{path.name} is not a regular file, so it was not read.")
        return None
    try:
        return path.read_text("utf-8", errors="replace")
    except OSError as error:
        problems.append(_describe_unreadable(path, error))
        return None


def _open_lines(path: Path, problems: list[str]) -> Sequence[dict[str, Any]]:
    try:
        lines = SavedHistory(path)
        if lines.error is not None:
            problems.append(f"{path.name} is damaged; only the part before the damage is shown: {lines.error}.")
        return lines
    except OSError as error:
        problems.append(_describe_unreadable(path, error))
        return ()


def _describe_unreadable(path: Path, error: OSError) -> str:
    if isinstance(error, FileNotFoundError):
        return f"{path.name} is missing: the run ended before it was written."
    return f"{path.name} can't be read: {error.strerror or error}."


def _read_logs(path: Path, problems: list[str]) -> dict[str, str]:
    logs: dict[str, str] = {}
    for file in [*sorted((path / "logs").glob("*.log"), key=_by_number), path / "harness.log"]:
        try:
            logs[file.stem] = "\n".join(read_end(file, _LOG_TAIL_BYTES).splitlines()[-LOG_LINES:])
        except FileNotFoundError:
            continue
        except OSError as error:
            problems.append(_describe_unreadable(file, error))
    return logs


def _by_number(file: Path) -> tuple[int, str]:
    digits = file.stem.lstrip("n")
    return (int(digits) if digits.isdecimal() else 10**9, file.stem)

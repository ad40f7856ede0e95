"""Keeps the JUnit file of a campaign current from the start of a command, so that it never shows an old success.

Before anything starts, every selected case is entered as an error. Its result replaces that entry as soon as the case
ends. The file is therefore right even if the process is killed.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any
from xml.etree.ElementTree import Element

from rashomon.common.errors import BadInput, RashomonError
from rashomon.common.yaml_document import MAX_FILE_BYTES, read_document
from rashomon.harness.campaign.case_names import without_seed
from rashomon.harness.campaign.cases import MAX_CASES
from rashomon.harness.report.job_summary import SUMMARY_FILE
from rashomon.harness.report.junit import (
    JUNIT_FILE,
    case_of_run,
    case_without_run,
    entries_of,
    remove_other_cases,
    replace_own_cases,
    update_junit_file,
)
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.directories import campaign_directory
from rashomon.harness.spec.run import RunSpec

_log = logging.getLogger(__name__)

UNFINISHED = "the case has no result: the command is still running, or ended before this case had finished"
_NAME_LINE = re.compile(r"""^name:[ \t]*["']?([\w.-]+)""", re.MULTILINE)


@contextmanager
def starting(cases: Sequence[RunSpec], results: Path) -> Iterator[None]:
    """Enter the cases as unfinished. If the block raises one of Rashomon's errors, enter that as the reason."""
    record_without_run(cases, results)
    try:
        yield
    except RashomonError as error:
        record_without_run(cases, results, f"the case was not started: {error}")
        raise


def record_without_run(cases: Sequence[RunSpec], results: Path, reason: str = UNFINISHED) -> None:
    """Enter cases of one campaign as errors, and remove the Markdown summary of an earlier command."""
    directory = campaign_directory(results, cases[0].campaign)
    record_errors(directory, [_without_run(case, reason) for case in cases])
    with suppress(OSError):
        (directory / SUMMARY_FILE).unlink()


def forget_removed_cases(
    cases: Sequence[RunSpec], results: Path, keeps_other_seeds: bool, combined_files: Sequence[Path] = ()
) -> None:
    """Remove the entries of cases that were renamed or deleted. `cases` is the whole campaign, not a selection.

    If the cases are from `combined_files`, their names begin with their file, and other existing files keep their entries.
    """
    name_of = without_seed if keeps_other_seeds else str
    names = {name_of(case.case) for case in cases}
    loaded = {file.resolve() for file in combined_files}

    def is_current(name: str) -> bool:
        file = Path(name.partition(": ")[0])
        return name_of(name) in names or (bool(loaded) and file.is_file() and file.resolve() not in loaded)

    directory = campaign_directory(results, cases[0].campaign)
    with suppress(OSError):  # the first run reports a directory that is not writable
        for cluster in {case.cluster for case in cases}:
            remove_other_cases(directory, cluster, is_current)


def record_errors(directory: Path, errors: Sequence[Element]) -> None:
    with suppress(OSError):  # the first run reports a directory that is not writable
        directory.mkdir(parents=True, exist_ok=True)
        update_junit_file(directory, errors)


def record_run(result: RunResult, superseded: Sequence[RunSpec]) -> None:
    """Enter the result of a run. `superseded` are the seeds of `until_violation` that the run stands for."""
    removed = [_without_run(case, "") for case in superseded]
    try:
        update_junit_file(result.directory.parent, [case_of_run(result)], removed)
    except OSError as error:  # the verdict does not depend on the file, which still lists the case as unfinished
        _log.warning("cannot write %s (%s)", result.directory.parent / JUNIT_FILE, error.strerror)


def record_load_error(campaign: Path | Mapping[str, Any], results: Path, error: BadInput) -> None:
    """If a campaign that cannot be loaded has an earlier JUnit file, replace its entries by the error."""
    name = _campaign_name(campaign)
    directory = campaign_directory(results, name)
    with suppress(OSError), entries_of(campaign if isinstance(campaign, Path) else Path()):
        if (directory / JUNIT_FILE).exists():
            (directory / SUMMARY_FILE).unlink(missing_ok=True)
            replace_own_cases(directory, case_without_run(name, "load the campaign", "", str(error)))


def _without_run(case: RunSpec, reason: str) -> Element:
    return case_without_run(case.campaign, case.case, case.cluster, reason)


def _campaign_name(campaign: Path | Mapping[str, Any]) -> str:
    """Return the name of a campaign that may be invalid, even as YAML."""
    if isinstance(campaign, Mapping):
        return str(campaign.get("name") or "campaign")
    with suppress(BadInput):
        data = read_document(campaign, max_items=MAX_CASES).data
        return str((isinstance(data, dict) and data.get("name")) or campaign.stem)
    with suppress(OSError, ValueError), campaign.open(encoding="utf-8", errors="replace") as file:
        if named := _NAME_LINE.search(file.read(MAX_FILE_BYTES)):
            return named[1]
    return campaign.stem

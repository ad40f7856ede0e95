"""Copies the run of each finding into the directory of its search, which can then be cached or sent alone.

runs/<run>/                         the run, without the replicas' own files and traffic
runs/<run>/system/                  also the configuration files that the replicas have read, without their secrets
runs/<run>/system/finding-1.yaml    the finding's campaign for these copies
"""

from __future__ import annotations

import shutil
from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from rashomon.common.files import reject_links
from rashomon.harness.report.run_directory import is_run_directory
from rashomon.search.analysis.analysis import Analysis
from rashomon.search.analysis.tested_system import NamedFile, hide_credentials
from rashomon.search.real.saved_runs import KEPT_RUNS, find_run
from rashomon.secrets.set_up import copy_without_secrets

_UNREDACTED = shutil.ignore_patterns("crashes.tar.gz", "data", "traffic.pcap")


def keep_runs(analysis: Analysis) -> None:
    """Copy the runs from which the findings are reported, and delete the other copies. Raises `OSError` or `BadInput`."""
    used = copy_runs(analysis)
    for copy in set(filter(is_run_directory, (analysis.directory / KEPT_RUNS).glob("*"))) - used:
        shutil.rmtree(copy)


def copy_runs(analysis: Analysis) -> set[Path]:
    """Copy the runs from which the findings are reported, and return the copies. Raises `OSError` or `BadInput`."""
    reject_links(analysis.directory)
    kept = analysis.directory / KEPT_RUNS
    used = set()
    for finding in analysis.findings:
        # Today's files are not those of a finding from before a change.
        files = () if finding.summary.index is None else analysis.system_of(finding).setup.files
        proof = finding.proof and finding.proof.result.directory
        for run in filter(None, [proof, find_run(analysis.directory, finding.summary.saved.folder)]):
            copy = kept / run.name
            used.add(copy)
            if not copy.exists():
                _copy_run(run, copy, files)
            if finding.campaign and (copy / "system").is_dir():
                (copy / "system" / f"{finding.anchor}.yaml").write_text(f"{finding.campaign}\n", "utf-8")
    return used


def _copy_run(run: Path, copy: Path, files: Sequence[NamedFile]) -> None:
    """Create the copy of a run whole, or not at all."""
    copy.parent.mkdir(exist_ok=True)
    with TemporaryDirectory(dir=copy.parent) as temporary:
        staged = shutil.copytree(run, Path(temporary, "run"), ignore=_UNREDACTED)
        for file in files:
            target = staged / "system" / file.name
            if file.shareable and not target.exists():
                target.parent.mkdir(parents=True, exist_ok=True)
                copy_without_secrets(file.shareable, target)
            # The run has copied some files itself. A file outside the project has an absolute name, and no copy.
            if target.is_relative_to(staged) and target.is_file():
                hide_credentials(file, target)
        staged.rename(copy)

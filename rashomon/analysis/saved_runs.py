"""Finds the run directories of a saved search, and reads the names of its cases."""

from __future__ import annotations

import re
from pathlib import Path
from typing import NamedTuple

from rashomon.harness.campaign.case_names import without_seed
from rashomon.harness.report.run_directory import is_run_directory


class CaseParts(NamedTuple):
    system: str
    workload: str
    faults: str


def split_case(case: str) -> CaseParts:
    """Split a name such as `etcd(a=1, b=2), register, all lose power, seed 7`."""
    system, *rest = re.split(r", (?![^()]*\))", without_seed(case))
    return CaseParts(system, "".join(rest[:1]), ", ".join(rest[1:]))


def find_run(search_directory: Path, folder: str) -> Path | None:
    """Return the directory of a run, or None if it is gone. Only its name counts, because the results may have moved."""
    name = re.split(r"[/\\]", folder)[-1]
    path = search_directory.parent / name
    is_plain_name = name.strip(".") and "\0" not in name
    return path if is_plain_name and not path.is_symlink() and is_run_directory(path) else None

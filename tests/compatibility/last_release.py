"""Extracts the source of the last release from Git."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

REPOSITORY = Path(__file__).parents[2]
_BASELINE = "caf2dba52cf05f6645aeea8e981430beed304972"
"""A commit that counts as released, until a later commit has the subject `Release VERSION`."""


def extract_last_release(directory: Path) -> None:
    """Write the package `rashomon` of the last release into a directory. Skips the test in a copy without history."""
    if not shutil.which("git") or _git("cat-file", "-e", _BASELINE, check=False).returncode:
        pytest.skip("needs the Git history")
    release = _git("log", "-1", "--format=%H", "--grep=^Release [0-9]", f"{_BASELINE}..HEAD").stdout.decode().strip()
    archive = _git("archive", release or _BASELINE, "rashomon").stdout
    subprocess.run(["tar", "--extract", "--directory", directory], input=archive, check=True)


def _git(*arguments: str, check: bool = True) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(["git", *arguments], cwd=REPOSITORY, capture_output=True, check=check)

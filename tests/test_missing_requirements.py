"""`make test` prints a line that lists the requirements of the skipped tests."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

TESTS = """
import pytest

@pytest.mark.parametrize("reason", ["needs etcd: it is not on the PATH", "takes too long"])
def test_skips(reason):
    pytest.skip(reason)

@pytest.mark.skipif(True, reason="needs Chromium")
def test_is_marked():
    pass
"""


@pytest.mark.slow
def test_the_requirements_from_workers_are_added_to_those_of_the_previous_run(tmp_path):
    (tests := tmp_path / "test_skips.py").write_text(TESTS)
    (missing := tmp_path / "missing").write_text("Docker\n")
    options = ["-p", "tests.conftest", "--numprocesses=1", f"--missing-requirements={missing}"]
    subprocess.run([sys.executable, "-m", "pytest", *options, tests], cwd=Path(__file__).parents[1], check=True)
    assert set(missing.read_text().splitlines()) == {"Chromium", "Docker", "etcd"}

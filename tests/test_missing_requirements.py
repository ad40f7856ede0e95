"""Skipped tests are not overlooked: one line lists their requirements, and in CI a container test fails instead."""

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
def test_one_line_lists_the_requirements_from_the_workers(tmp_path):
    (tests := tmp_path / "test_skips.py").write_text(TESTS)
    command = [sys.executable, "-m", "pytest", "-p", "tests.conftest", "--numprocesses=1", tests]
    done = subprocess.run(command, cwd=Path(__file__).parents[1], capture_output=True, text=True, check=True)
    assert "To run the skipped tests, install or provide: Chromium, etcd." in done.stdout.splitlines()


@pytest.mark.slow
def test_a_skipped_container_test_fails_in_ci(tmp_path, monkeypatch):
    monkeypatch.setenv("CI", "true")
    (tests := tmp_path / "test_skips.py").write_text(TESTS + "pytestmark = pytest.mark.docker")
    command = [sys.executable, "-m", "pytest", "-p", "tests.conftest", tests]
    done = subprocess.run(command, cwd=Path(__file__).parents[1], capture_output=True, text=True)
    assert done.returncode == 1 and "container tests are required here: Skipped: needs Chromium" in done.stdout

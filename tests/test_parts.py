"""The processes of `make test` give the result that one pytest process would give."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.support import ROOT, parts


@pytest.mark.parametrize(
    ("codes", "combined"),
    [([0, 0, 0], 0), ([0, 1, 0], 1), ([5, 1, 0], 1), ([5, 0, 0], 0), ([5, 5, 5], 5), ([1, 2, 0], 2), ([0, -9, 0], 3)],
)
def test_no_failure_of_a_part_is_lost(codes, combined):
    assert parts.combined_exit_code(codes) == combined


@pytest.mark.slow
def test_the_failures_and_the_totals_of_all_parts_are_shown(tmp_path):
    (directory := tmp_path / "suite").mkdir()
    files = [directory / f"test_{number}.py" for number in range(12)]
    assert set(map(parts.part_of, files)) == set(range(parts.PARTS))
    for number, file in enumerate(files):
        file.write_text(f"def test_number():\n    assert {number} != 7\n")
    arguments = ["-p", "tests.conftest", "--quiet", f"--junit-xml={tmp_path}/results.xml", directory]
    command = [sys.executable, "-m", "tests.support.parts", *arguments]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert "assert 7 != 7" in done.stdout
    assert set(done.stdout.splitlines()[-1].split(", ")) == {"11 passed", "1 failed"}
    assert sum(file.read_text().count("<testcase ") for file in tmp_path.glob("results-*.xml")) == 12

"""The processes of `make test` give the result that one pytest process would give."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.support import ROOT, parts

PASSED = "..  [100%]\n2 passed, 7 deselected in 61.20s (0:01:01)\n"


@pytest.mark.parametrize(
    ("code", "output", "combined", "totals", "shown"),
    [
        (0, PASSED + "a line from an exit handler\n", 0, "6 passed", ""),
        (5, "no tests ran in 0.01s\n", 0, "4 passed", ""),
        (5, "3 deselected in 0.01s\n", 0, "4 passed", ""),
        (1, "assert 1 == 2\n1 failed, 2 errors in 0.10s\n", 1, "4 passed, 1 failed, 2 errors", "assert 1 == 2"),
        (2, "KeyboardInterrupt\n1 passed in 0.10s\n", 2, "5 passed", "KeyboardInterrupt"),
        (0, "..F", 1, "4 passed, 1 error", "Part 2 exited with 0 before its summary"),
        (5, "..F", 1, "4 passed, 1 error", "Part 2 exited with 5 before its summary"),
        (-9, "..F", 1, "4 passed, 1 error", "Part 2 was killed by signal 9"),
    ],
)
def test_no_result_of_a_part_is_lost(code, output, combined, totals, shown, capsys):
    assert parts.report([0, 0, code], [PASSED, PASSED, output]) == combined
    printed = capsys.readouterr().out
    assert printed.splitlines()[-1] == totals
    assert shown in printed


def test_parts_without_any_test_do_not_pass():
    assert parts.report([5, 5, 5], ["no tests ran in 0.01s\n"] * 3) == pytest.ExitCode.NO_TESTS_COLLECTED


@pytest.mark.slow
@pytest.mark.parametrize("names_files", [False, True])
def test_each_test_runs_once_and_each_failure_is_shown(names_files, tmp_path):
    (directory := tmp_path / "suite").mkdir()
    files = [directory / f"test_{number}.py" for number in range(12)]
    assert set(map(parts.part_of, files)) == set(range(parts.PARTS))
    for number, file in enumerate(files):
        file.write_text(f"def test_number():\n    assert {number} != 7\n")
    (directory / "test_broken.py").write_text("import missing_module\n")
    paths = files if names_files else [directory]
    arguments = ["-p", "tests.conftest", "--quiet", f"--junit-xml={tmp_path}/results.xml", *paths]
    command = [sys.executable, "-m", "tests.support.parts", *arguments]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    errors = [] if names_files else ["1 error"]
    assert done.returncode == 1
    assert "assert 7 != 7" in done.stdout
    assert set(done.stdout.splitlines()[-1].split(", ")) == {"11 passed", "1 failed", *errors}
    assert sum(file.read_text().count("<testcase ") for file in tmp_path.glob("results-*.xml")) == 12 + len(errors)

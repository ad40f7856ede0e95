"""The `make` targets that CI calls together select every test, and none twice."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
from collections import Counter
from functools import cache

import pytest

from tests.support import ROOT, parts

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("tiers")]  # the tests share the collections

TARGETS_OF_CI = ["lint", "test", "test-rest", "test-long"]


@cache
def collect(*arguments):
    command = [sys.executable, "-m", "pytest", "--collect-only", "--quiet", *arguments]
    output = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout
    return Counter(line for line in output.splitlines() if line.startswith("tests/"))


def selected_by(target):
    """Collect the tests of a target with the arguments that the Makefile gives to pytest."""
    recipe = subprocess.run(["make", "--dry-run", target], cwd=ROOT, capture_output=True, text=True, check=True).stdout
    (arguments,) = re.findall(r"(?:pytest|scripts/test) .*?(-m .*)", recipe)
    expanded = []
    for argument in shlex.split(arguments):
        expanded += map(str, ROOT.glob(argument)) if "*" in argument else [argument]
    return collect(*expanded)


def test_ci_calls_the_targets():
    script = re.sub(r"#.*", "", (ROOT / ".ci" / "run").read_text("utf-8"))
    assert set(re.findall(r"(?:make |long_tests=)([a-z][a-z-]+)", script)) >= set(TARGETS_OF_CI)


@pytest.mark.parametrize("target", TARGETS_OF_CI)
def test_a_target_selects_tests(target):
    """On a busy machine, a collection takes a minute, so the next test could not do all of them within its time limit."""
    assert selected_by(target)


def test_the_targets_of_ci_select_each_test_once():
    assert sum(map(selected_by, TARGETS_OF_CI), Counter()) == collect()


def test_the_full_target_is_the_quick_one_and_the_rest():
    assert selected_by("test-full") == selected_by("test") + selected_by("test-rest")


def test_each_test_runs_either_with_containers_or_without():
    assert collect("--containers", "only") + collect("--containers", "none") == collect()


def test_the_parts_of_make_test_have_each_test_once():
    by_part = [collect("--skip-slow-files", f"--part={part}") for part in range(parts.PARTS)]
    assert all(by_part)
    assert sum(by_part, Counter()) == collect("--skip-slow-files")


def test_make_test_has_tests_of_every_package():
    packages = [path.parent.relative_to(ROOT / "rashomon") for path in (ROOT / "rashomon").rglob("__init__.py")]
    directories = {f"tests/{package}/" for package in packages if any(ROOT.glob(f"tests/{package}/test_*.py"))}
    directories = {directory for directory in directories if directory.count("/") in (2, 3)}
    assert len(directories) > 15
    tests = selected_by("test")
    assert {directory for directory in directories if not any(test.startswith(directory) for test in tests)} == set()

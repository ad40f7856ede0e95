"""The `make` targets that CI calls together select every test, and none twice."""

from __future__ import annotations

import json
import re
import shlex
import subprocess
import sys
from collections import Counter, defaultdict
from functools import cache

import pytest

from tests.support import ROOT, parts, phases
from tests.support.tiers import has_only_slow_tests

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("tiers")]  # the tests share the collection

TARGETS_OF_CI = ["lint", "test", "test-ci"]
SOME_FILES = [
    "-o",
    "python_files=test_text.py test_tally.py test_tiers.py test_quickstart.py test_describe.py test_parts.py",
]
"""Options that select files of all phases and parts. Collecting all files for each of these would take minutes."""

LIST_MARKERS = """
import json, sys, pytest

class Lister:
    def pytest_collection_finish(self, session):
        from tests.support.phases import phase_of, phases_of_file

        for item in session.items:
            assert phase_of(item) in phases_of_file(item.path), f"the phase of {item.nodeid} does not import its file"
        print(json.dumps({item.nodeid: [mark.name for mark in item.iter_markers()] for item in session.items}), file=sys.stderr)

sys.exit(pytest.main(["--collect-only", "-qq", *sys.argv[1:]], plugins=[Lister()]))
"""


@cache
def collect(*arguments):
    """Return the markers of each test that the arguments select."""
    command = [sys.executable, "-c", LIST_MARKERS, *arguments]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert done.returncode in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED), done.stdout + done.stderr
    return json.loads(done.stderr.splitlines()[-1])


def file_of(test):
    return ROOT / test.partition("::")[0]


def arguments_of(target):
    """Return the arguments that the Makefile gives to pytest, beginning with the expression of markers."""
    recipe = subprocess.run(["make", "--dry-run", target], cwd=ROOT, capture_output=True, text=True, check=True).stdout
    (arguments,) = re.findall(r"(?:pytest|scripts/test) .*?-m (.*)", recipe)
    return shlex.split(arguments)


@cache
def selected_by(target):
    """Apply the arguments of a target to the collection of all tests."""
    expression, *others = arguments_of(target)
    condition = compile(expression, target, "eval")
    files = set(map(file_of, collect()))
    for argument in others:
        if argument == "--skip-slow-files":
            files = {file for file in files if not has_only_slow_tests(file)}
        else:
            files &= set(ROOT.glob(argument))
    return Counter(
        test
        for test, markers in collect().items()
        if eval(condition, {}, defaultdict(bool, dict.fromkeys(markers, True))) and file_of(test) in files
    )


def test_ci_calls_the_targets():
    script = re.sub(r"#.*", "", (ROOT / ".ci" / "run").read_text("utf-8"))
    assert set(re.findall(r"make ([a-z][a-z-]+)", script)) >= set(TARGETS_OF_CI)


def test_the_targets_of_ci_select_each_test_once():
    assert all(map(selected_by, TARGETS_OF_CI))
    assert sum(map(selected_by, TARGETS_OF_CI), Counter()) == Counter(list(collect()))


def test_the_full_and_the_long_target_have_the_same_tests_as_ci():
    assert selected_by("test-full") + selected_by("test-long") == selected_by("test") + selected_by("test-ci")


def test_a_sample_leaves_out_only_long_tests():
    markers_by_test = collect(*SOME_FILES)
    left_out = markers_by_test.keys() - collect("--sample=0", *SOME_FILES)
    assert left_out and all("long" in markers_by_test[test] for test in left_out)


def test_make_test_has_tests_of_every_package():
    packages = {path.parent.relative_to(ROOT / "rashomon") for path in (ROOT / "rashomon").rglob("__init__.py")}
    directories = {ROOT / "tests" / package for package in packages if len(package.parts) <= 2}
    directories &= {file_of(test).parent for test in collect()}
    assert len(directories) > 15
    assert {file_of(test).parent for test in selected_by("test")} >= directories


def assert_partition(selections, whole):
    assert all(selections)
    assert Counter(test for selection in selections for test in selection) == Counter(list(whole))


def test_each_test_runs_in_one_phase():
    assert_partition([collect(f"--phase={phase}", *SOME_FILES) for phase in phases.PHASES], collect(*SOME_FILES))


@pytest.mark.parametrize("function", ["run_quick_phases", "run_all_phases"])
def test_the_script_runs_each_phase_once(function):
    body = (ROOT / "scripts" / "test").read_text("utf-8").partition(f"{function}() {{")[2].partition("\n}")[0]
    calls = [shlex.split(line) for line in body.splitlines() if line.lstrip().startswith("run_tests ")]
    assert sorted(phase for call in calls for phase in call[2].split()) == sorted(phases.PHASES)


def test_the_parts_of_make_test_have_each_test_once():
    options = ["-m", *arguments_of("test"), *SOME_FILES]
    expected = [test for test in selected_by("test") if test in collect(*SOME_FILES)]
    assert_partition([collect(f"--part={part}", *options) for part in range(parts.PARTS)], expected)

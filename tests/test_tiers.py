"""The commands that run tests select each test once."""

from __future__ import annotations

import json
import re
import shlex
import subprocess
import sys
from collections import Counter, defaultdict
from functools import cache

import pytest

from tests.support import ROOT
from tests.support.tiers import has_only_slow_tests

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("tiers")]  # the tests share the collection

MAIN_JOB = {
    "test_the_last_case_of_the_quickstart_is_valid_and_checked_the_same_again",
    "test_the_first_case_of_the_quickstart_in_containers",
    "test_init_describes_the_store_and_a_search_finds_its_stale_read",
    "test_a_builtin_campaign_runs_by_its_name_next_to_packages_called_like_our_directories[wheel]",
    "test_a_builtin_campaign_runs_by_its_name_next_to_packages_called_like_our_directories[git]",
}

LIST_MARKERS = """
import json, sys, pytest

class Lister:
    def pytest_collection_finish(self, session):
        print(json.dumps({item.nodeid: [mark.name for mark in item.iter_markers()] for item in session.items}), file=sys.stderr)

sys.exit(pytest.main(["--collect-only", "-qq"], plugins=[Lister()]))
"""


@cache
def markers_by_test():
    done = subprocess.run([sys.executable, "-c", LIST_MARKERS], cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(done.stderr.splitlines()[-1])


def file_of(test):
    return ROOT / test.partition("::")[0]


def selected_by(script):
    """Return the tests that the one call of pytest or `scripts/test` in a script selects."""
    (arguments,) = re.findall(r"(?:pytest .*?-m|scripts/test) (.*)", script)
    expression, *others = shlex.split(arguments)
    condition = compile(expression, "markers", "eval")
    files = set(map(file_of, markers_by_test()))
    for argument in others:
        if argument == "--skip-slow-files":
            files = {file for file in files if not has_only_slow_tests(file)}
        else:
            files &= set(ROOT.glob(argument))
    return Counter(
        test
        for test, markers in markers_by_test().items()
        if eval(condition, {}, defaultdict(bool, dict.fromkeys(markers, True))) and file_of(test) in files
    )


def selected_by_make(target):
    command = ["make", "--dry-run", target, "TESTS="]  # without the directories of a calling `make`
    return selected_by(subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout)


def test_test_all_and_lint_select_each_test_once():
    assert selected_by_make("test-all") + selected_by_make("lint") == Counter(list(markers_by_test()))


def test_ci_selects_each_test_once_that_is_not_long():
    script = re.sub(r"#.*", "", (ROOT / ".ci" / "run").read_text("utf-8"))
    assert {"test", "lint"} <= set(re.findall(r"make ([a-z-]+)$", script, re.MULTILINE))
    selected = selected_by_make("test") + selected_by_make("lint") + selected_by(script)
    assert selected == Counter(test for test, markers in markers_by_test().items() if "long" not in markers)


def test_the_main_job_stays_in_ci():
    assert {test.partition("::")[2] for test, markers in markers_by_test().items() if "long" not in markers} >= MAIN_JOB


def test_make_test_has_tests_of_every_package():
    packages = {path.parent.relative_to(ROOT / "rashomon") for path in (ROOT / "rashomon").rglob("__init__.py")}
    directories = {ROOT / "tests" / package for package in packages if len(package.parts) <= 2}
    directories &= {file_of(test).parent for test in markers_by_test()}
    assert len(directories) > 15
    assert {file_of(test).parent for test in selected_by_make("test")} >= directories

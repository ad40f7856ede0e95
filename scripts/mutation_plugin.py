"""The pytest plugin with which `mutation_test.py` applies a mutant of a constant.

mutmut tests each mutant in a fork of a process that has already imported the project, with the original constants.
"""

from __future__ import annotations

import os
import sys

import pytest

_PREFIX = "value_of_"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--mutated-module", help="the name of the module that mutmut changes")
    parser.addoption("--importers", help="the modules that import it, directly or not, separated by commas")


def pytest_sessionstart(session: pytest.Session) -> None:
    """Make the tests import the module again, and its importers, since these may have copied a constant."""
    if _PREFIX not in os.environ["MUTANT_UNDER_TEST"]:
        return
    # The ID of a parametrized test can contain the constant's value, and would then no longer exist.
    session.config.args = list(dict.fromkeys(test.partition("[")[0] for test in session.config.args))
    outdated = {session.config.option.mutated_module, *session.config.option.importers.split(",")}
    for name in list(sys.modules):
        if name in outdated or name.startswith("tests."):
            del sys.modules[name]
            package, _, attribute = name.rpartition(".")
            if package in sys.modules:
                vars(sys.modules[package]).pop(attribute, None)


def pytest_runtest_setup(item: pytest.Item) -> None:
    """While mutmut records which tests call each function, let it assume that every test uses every constant."""
    if os.environ["MUTANT_UNDER_TEST"] == "stats":
        for name, function in vars(sys.modules[item.config.option.mutated_module]).items():
            if name.startswith(_PREFIX):
                function()


def pytest_collectreport(report: pytest.CollectReport) -> None:
    """Count a failed import as a failed test. mutmut would take pytest's own exit code for an error in its setup."""
    if report.failed:
        pytest.exit(report.longreprtext, pytest.ExitCode.TESTS_FAILED)

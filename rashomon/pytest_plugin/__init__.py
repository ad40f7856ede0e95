"""The pytest plugin: the marker `campaign`, the fixtures, and the reporting of failures and skips.

    @pytest.mark.campaign("ours.yaml")
    def test_ours(rashomon_case):
        rashomon_case.run().assert_as_expected()

pytest imports this module in every project that has Rashomon installed. It therefore imports the rest of Rashomon only
when a test needs it.
"""

from __future__ import annotations

import os
import sys
from argparse import ArgumentTypeError
from collections.abc import Callable, Generator, Iterator, Sequence
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from rashomon.api.campaigns import CampaignCase
    from rashomon.api.cluster import InteractiveCluster

_RANDOM = "random"
_MARKER = (
    "campaign(campaign, seed=None, cluster=None, duration_seconds=None, replicas=None, only=None): run the test once for "
    "each case of a Rashomon campaign, which the test receives as `rashomon_case`"
)


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("rashomon", "fault injection with Rashomon")
    group.addoption(
        "--rashomon-seed",
        type=_parse_seed,
        metavar="N",
        help="Run every case once, with this seed. `random` chooses a seed and prints it.",
    )
    group.addoption(
        "--rashomon-results",
        metavar="DIRECTORY",
        help="The directory that results are written to. Default: results/ in the rootdir.",
    )
    group.addoption(
        "--rashomon-no-skip",
        action="store_true",
        help="Fail a test, instead of skipping it, if this machine lacks Docker, network namespaces, a program or a driver.",
    )


def _parse_seed(text: str) -> int | str:
    if text != _RANDOM and not text.isdecimal():
        raise ArgumentTypeError(f"{text!r} is not a seed: give an integer of 0 or more, or `random`")
    return text if text == _RANDOM else int(text)


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", _MARKER)
    config.pluginmanager.register(_VerdictGuard())
    if config.option.rashomon_seed == _RANDOM:
        from_controller = getattr(config, "workerinput", {})
        config.option.rashomon_seed = from_controller.get("rashomon_seed", int.from_bytes(os.urandom(3)))
    finder = _PlainImports()
    sys.meta_path.insert(0, finder)
    config.add_cleanup(lambda: sys.meta_path.remove(finder) if finder in sys.meta_path else None)


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node: Any) -> None:
    """Send the seed to a worker of pytest-xdist, which would otherwise choose its own random seed."""
    node.workerinput["rashomon_seed"] = node.config.option.rashomon_seed


class _PlainImports:
    """An import hook that keeps pytest from rewriting the assertions in Rashomon's modules.

    pytest rewrites every package that has a plugin. For Rashomon that takes several seconds, in every test run if the
    bytecode cannot be cached.
    """

    def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        return PathFinder.find_spec(name, path) if name.startswith("rashomon.") else None


def pytest_terminal_summary(terminalreporter: Any, config: pytest.Config) -> None:
    for notice in getattr(sys.modules.get("rashomon.api.campaigns"), "runner_notices", ()):
        terminalreporter.write_line(f"rashomon: {notice}")
    if (seed := config.option.rashomon_seed) is not None:
        terminalreporter.write_line(f"rashomon: to repeat these cases, use --rashomon-seed={seed}")


def results_directory(config: pytest.Config) -> Path:
    """Return the absolute path of the directory that tests write their results to."""
    given: str | None = config.option.rashomon_results
    return config.rootpath / "results" if given is None else config.invocation_params.dir / given


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "rashomon_case" in metafunc.fixturenames and (marks := list(metafunc.definition.iter_markers("campaign"))):
        from rashomon.pytest_plugin.collection import parametrize

        parametrize(metafunc, marks, results_directory(metafunc.config))


@pytest.fixture
def rashomon_case(request: pytest.FixtureRequest) -> CampaignCase:
    """A case of the campaign that `@pytest.mark.campaign` names. Call `rashomon_case.run().assert_as_expected()`."""
    if not hasattr(request, "param"):
        pytest.fail(
            '`rashomon_case` needs a campaign: add `@pytest.mark.campaign("ours.yaml")` to the test', pytrace=False
        )
    from rashomon.pytest_plugin.watched_case import WatchedCase

    return WatchedCase(request.param)


@pytest.fixture
def rashomon_cluster(request: pytest.FixtureRequest) -> Iterator[Callable[..., InteractiveCluster]]:
    """A function with the parameters of `rashomon.cluster` that returns a running cluster. It stops after the test."""
    from rashomon.pytest_plugin.clusters import ClusterFactory

    factory = ClusterFactory(request.node, results_directory(request.config))
    yield factory
    factory.close()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    """Fail a test whose campaign could not be loaded, before the test's own code runs."""
    case = getattr(item, "funcargs", {}).get("rashomon_case")
    if (error := getattr(case, "load_error", None)) is not None:
        raise error


class _VerdictGuard:
    """A separate plugin, because this module already implements the hook."""

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_call(self, item: pytest.Item) -> None:
        """Fail a test that ignored its case, or a violation in its cluster. This is called only if the test's code passed."""
        if (clusters := getattr(item, "funcargs", {}).get("rashomon_cluster")) is not None:
            clusters.assert_no_ignored_violation()
        if item.get_closest_marker("campaign") is None:
            return
        if (case := getattr(item, "funcargs", {}).get("rashomon_case")) is None:
            pytest.fail(
                "the campaign of this test was not run: add the parameter `rashomon_case`, and call "
                "`rashomon_case.run().assert_as_expected()`",
                pytrace=False,
            )
        case.assert_tested()


# `wrapper=True` needs pluggy 1.2. With an older version, it would stop every test run of the user's project.
@pytest.hookimpl(hookwrapper=True, trylast=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Generator[None, Any, None]:
    outcome = yield
    if outcome.excinfo is not None:  # pluggy raises the error of another plugin
        return
    report = outcome.get_result()
    # An exception can be one of Rashomon's only if the module that defines them has been imported.
    if call.excinfo is not None and report.failed and "rashomon.common.errors" in sys.modules:
        from rashomon.pytest_plugin.reporting import rewrite_report

        rewrite_report(report, item, call.excinfo)

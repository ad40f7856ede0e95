"""The factory that the fixture `rashomon_cluster` returns."""

from __future__ import annotations

from contextlib import ExitStack
from os import PathLike
from pathlib import Path
from typing import Any

import pytest

from rashomon.api.cluster import InteractiveCluster, cluster
from rashomon.pytest_plugin.collection import base_directory


class ClusterFactory:
    """Starts the clusters of one test, and stops them afterwards."""

    def __init__(self, test: pytest.Item, results: Path) -> None:
        self._test = test
        self._results = results
        self._clusters: list[InteractiveCluster] = []

    def __call__(self, system: str | PathLike[str], **arguments: Any) -> InteractiveCluster:
        __tracebackhide__ = True
        test = self._test
        if (seed := test.config.option.rashomon_seed) is not None:
            arguments["seed"] = seed
        if isinstance(system, str | PathLike):
            path = base_directory(system, test.path, test.config) / system
            system = path if path.is_file() else system
        created = cluster(system, **{"name": test.name, "results": self._results, **arguments})
        self._clusters.append(created)
        return created.__enter__()

    def assert_no_ignored_violation(self) -> None:
        """Check each cluster that the test has not checked, and raise `UnexpectedVerdict` for a violation."""
        __tracebackhide__ = True
        for created in self._clusters:
            if created.is_unchecked and created.check().verdict == "violation":
                created.check().assert_valid()

    def close(self) -> None:
        """Stop the clusters that are still running. The test can no longer use their verdicts, so this does not wait for
        them to recover.
        """
        with ExitStack() as stack:
            for created in self._clusters:
                stack.callback(created.stop)

"""Distributes tests over two kinds of workers, so that the processors are busy while real clusters wait.

Background workers run the tests that only compute, at a lower priority. Foreground workers run all other tests, which
mostly wait for processes and timers. `scripts/test` chooses the numbers of workers.
"""

from __future__ import annotations

from functools import cache
from pathlib import PurePosixPath

import pytest
from xdist.scheduler import LoadGroupScheduling
from xdist.workermanage import WorkerController

from tests.support import ROOT

BACKGROUND_NICENESS = 5
"""A third of the normal priority. With much less, tests that start many processes would starve the background workers."""
COMPUTING_TESTS = {
    "campaign",
    "checkers",
    "explore",
    "history",
    "invariants",
    "node",
    "report",
    "runs",
    "simulator",
    "studies",
    "workloads",
    "test_fuzz.py",
    "test_layers.py",
    "test_structure.py",
}
"""The directories and files in `tests/` whose tests run in the background."""


def is_background_worker(config: pytest.Config, worker_id: str) -> bool:
    """Whether the worker with this id, such as `gw0`, is one of the first `--background-workers`."""
    return int(worker_id.removeprefix("gw")) < config.getoption("background_workers")


@cache
def only_computes(file: str) -> bool:
    """Whether the tests of a file can run in the background. A file that calls `wait_for` depends on real time."""
    is_listed = not COMPUTING_TESTS.isdisjoint(PurePosixPath(file).parts[1:2])
    return is_listed and "wait_for(" not in (ROOT / file).read_text("utf-8")


def _file_of(nodeid: str) -> str:
    return nodeid.partition("::")[0]


class BackgroundScheduling(LoadGroupScheduling):
    """Like `--dist loadgroup`, but gives each worker only the tests of its kind."""

    def _split_scope(self, nodeid: str) -> str:
        """A background worker runs a whole file, so that its fixtures and caches are built only once."""
        scope = super()._split_scope(nodeid)
        return _file_of(nodeid) if scope == nodeid and only_computes(_file_of(nodeid)) else scope

    def _assign_work_unit(self, node: WorkerController) -> None:
        is_background = self._is_background(node)
        # No test may be left over if the other kind has no worker, for example after a crash.
        takes_all = all(self._is_background(other) == is_background for other in self.nodes if not other.shutting_down)
        for scope, nodeids in self.workqueue.items():
            if takes_all or only_computes(_file_of(next(iter(nodeids)))) == is_background:
                self.workqueue.move_to_end(scope, last=False)
                super()._assign_work_unit(node)
                return
        node.shutdown()

    def _is_background(self, node: WorkerController) -> bool:
        return is_background_worker(self.config, node.gateway.id)

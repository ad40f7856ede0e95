"""Distributes tests over two kinds of workers, so that the processors are busy while real clusters wait.

Background workers begin with the tests that only compute. Foreground workers begin with all other tests, which mostly wait
for processes and timers. A worker that runs out of its own kind of test helps with the other kind. `scripts/test` chooses
the numbers of workers.
"""

from __future__ import annotations

from functools import cache
from pathlib import PurePosixPath

from xdist.scheduler import LoadGroupScheduling
from xdist.workermanage import WorkerController

from tests.support import ROOT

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


@cache
def only_computes(file: str) -> bool:
    """Whether the tests of a file can run in the background. A file that calls `wait_for` depends on real time."""
    is_listed = not COMPUTING_TESTS.isdisjoint(PurePosixPath(file).parts[1:2])
    return is_listed and "wait_for(" not in (ROOT / file).read_text("utf-8")


def _file_of(nodeid: str) -> str:
    return nodeid.partition("::")[0]


class BackgroundScheduling(LoadGroupScheduling):
    """Like `--dist loadgroup`, but gives each worker the tests of its kind first."""

    def _split_scope(self, nodeid: str) -> str:
        """A background worker runs a whole file, so that its fixtures and caches are built only once."""
        scope = super()._split_scope(nodeid)
        return _file_of(nodeid) if scope == nodeid and only_computes(_file_of(nodeid)) else scope

    def _assign_work_unit(self, node: WorkerController) -> None:
        is_background = int(node.gateway.id.removeprefix("gw")) < self.config.getoption("background_workers")
        for scope, nodeids in self.workqueue.items():
            if only_computes(_file_of(next(iter(nodeids)))) == is_background:
                self.workqueue.move_to_end(scope, last=False)
                break
        super()._assign_work_unit(node)

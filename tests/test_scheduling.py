"""The scheduler of `scripts/test` runs every test exactly once, on the right kind of worker."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from tests.support.scheduling import BackgroundScheduling

COMPUTING = [
    f"tests/checkers/{file}::test_{number}" for file in ("test_models.py", "test_explain.py") for number in "ab"
]
WAITING = [f"tests/{file}::test_{number}" for file in ("test_manual.py", "node/test_links.py") for number in "abc"]


class Worker:
    def __init__(self, number: int) -> None:
        self.gateway = SimpleNamespace(id=f"gw{number}")
        self.shutting_down = False
        self.pending: list[int] = []

    def send_runtest_some(self, indices: list[int]) -> None:
        self.pending += indices

    def shutdown(self) -> None:
        self.shutting_down = True


def distribute(nodeids: list[str], workers: int, background: int) -> list[list[str]]:
    """Return the tests that each worker runs."""
    config = SimpleNamespace(
        getoption=lambda name: background,
        getvalue=lambda name: [f"{workers}*popen"],
        option=SimpleNamespace(loadscopereorder=True),
    )
    scheduler = BackgroundScheduling(config)
    executed = {Worker(number): [] for number in range(workers)}
    for worker in executed:
        scheduler.add_node(worker)
        scheduler.add_node_collection(worker, nodeids)
    scheduler.schedule()
    while any(worker.pending for worker in executed):
        for worker in executed:
            if worker.pending:
                index = worker.pending.pop(0)
                executed[worker].append(nodeids[index])
                scheduler.mark_test_complete(worker, index)
    assert scheduler.tests_finished
    return list(executed.values())


def test_background_workers_begin_with_whole_files_that_only_compute() -> None:
    first, second, *foreground = distribute(WAITING + COMPUTING, workers=4, background=2)
    assert first[:2] + second[: len(COMPUTING) - 2] == COMPUTING
    assert all(tests and set(tests) <= set(WAITING) for tests in foreground)


def test_a_worker_without_tests_of_its_kind_helps_the_others() -> None:
    assert all(distribute(WAITING, workers=2, background=1))
    assert all(distribute(COMPUTING, workers=2, background=1))


@pytest.mark.parametrize("nodeids", [COMPUTING, WAITING, WAITING[:1], WAITING + COMPUTING], ids=len)
@pytest.mark.parametrize(("workers", "background"), [(1, 1), (2, 2), (3, 1), (8, 2)])
def test_no_test_is_left_over(nodeids: list[str], workers: int, background: int) -> None:
    executed = distribute(nodeids, workers, background)
    assert sorted(nodeid for tests in executed for nodeid in tests) == sorted(nodeids)

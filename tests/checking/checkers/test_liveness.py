"""Whether a death or a standstill is a violation: the ends of processes, and the checker `liveness`."""

from __future__ import annotations

from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.run.liveness import DIED, PROGRESS, STALLED, Liveness, observation
from rashomon.harness.systems.death import describe_death
from tests.support.snapshots import wording

TRACEBACK = "Traceback (most recent call last):\n\x1b[31mAssertionError: index out of bounds\x1b[0m\n"


@pytest.mark.parametrize("exit_code", [1, 5, 255, -6, -11, 139])
def test_an_exception_an_abort_and_a_segmentation_fault_are_crashes(exit_code: int) -> None:
    death = describe_death("n1", exit_code, TRACEBACK, {})
    assert death.doubt is None
    assert death.sentence.startswith("n1 crashed: ")
    assert wording(death.sentence).endswith(snapshot("last output: AssertionError: index out of bounds"))


@pytest.mark.parametrize(
    ("exit_code", "log", "doubt"),
    [
        (-9, "", snapshot("SIGKILL came from another process")),
        (137, "", snapshot("SIGKILL came from another process")),
        (-15, TRACEBACK, snapshot("SIGTERM came from another process")),
        (0, "", snapshot("exited normally")),
        (6, "", snapshot("its disk failed")),
        (None, "", "never started"),
        (
            1,
            "OSError: [Errno 24] Too many open files: 'x'\nbye",
            snapshot("ran out of a resource: Too many open files"),
        ),
        (5, "a handler of the protocol raised MemoryError: ", "MemoryError"),
        (2, "write wal: no space left on device", snapshot("no space left on device")),
        (
            -6,
            "terminate called after throwing an instance of 'std::bad_alloc'",
            snapshot("ran out of a resource: bad_alloc"),
        ),
        (134, "memory allocation of 8192 bytes failed", snapshot("ran out of a resource")),
        (1, "sh: 0: Cannot fork", snapshot("ran out of a resource")),
        (1, "OSError: [Errno 98] Address already in use", snapshot("ran out of a resource")),
        (-7, "", snapshot("a full disk can cause SIGBUS")),
    ],
)
def test_an_exit_with_a_possible_external_cause_proves_nothing(exit_code: int | None, log: str, doubt: str) -> None:
    death = describe_death("n1", exit_code, log, {6: "its disk failed"})
    assert death.doubt is not None and doubt in wording(death.doubt)
    assert wording(death.sentence).startswith(snapshot("n1 exited unexpectedly: "))


def verdict(*events: dict[str, Any]) -> str:
    history = [{"time": 10**9 * second, "index": second, **event} for second, event in enumerate(events)]
    return Liveness().check(history, CheckOptions()).verdict


def test_the_worst_observation_decides() -> None:
    crash, killed = observation(DIED, "n1 crashed", ["n1"]), observation(DIED, "n1 died", ["n1"], "SIGKILL")
    stalled, progress = observation(STALLED, "no operation succeeded"), observation(PROGRESS, "one succeeded")
    wipe = {"type": "invoke", "process": "nemesis", "f": "inject", "fault": "wipe", "number": 1}
    assert verdict() == verdict(progress) == "valid"
    assert verdict(killed, progress) == verdict(wipe, crash) == verdict(wipe, stalled) == "unknown"
    assert verdict(killed, crash) == verdict(stalled) == verdict(crash, wipe) == "violation"

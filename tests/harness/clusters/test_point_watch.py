"""Which calls a `PointWatch` holds, and what it reports about the others."""

from __future__ import annotations

from dataclasses import dataclass
from types import SimpleNamespace

import pytest

from rashomon.common.crash_points import HeldCall, PassedPoint, digest_of
from rashomon.harness.call_server import points
from rashomon.harness.call_server.files import FileCall
from rashomon.harness.call_server.points import PointWatch

THREAD = 2**22 + 1
"""No thread has this ID or a larger one, so each such thread counts as a process."""
SNAPSHOT = ("create a", "write a", "rename a b", "create c", "delete b", "delete c")


@dataclass
class Call:
    tid: int = THREAD
    pending: bool = True

    def is_pending(self) -> bool:
        return self.pending


@pytest.fixture
def watch():
    return PointWatch("n1")


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    clock = SimpleNamespace(now=100.0)
    monkeypatch.setattr(points, "time", SimpleNamespace(monotonic=lambda: clock.now))
    return clock


def holds(watch, change, call=None):
    verb, *names = change.split()
    return watch.holds(call or Call(), FileCall(verb, names))


def first_held(watch, *changes):
    """Run a new start of the replica until a call is held, and return that call."""
    watch.forget_processes()
    return next((change for change in changes if holds(watch, change)), None)


def test_passed_points_are_counted_and_reported_once(watch):
    assert first_held(watch, "create a", "write a", "write a", "write a", "sync a") is None
    assert watch.held is None
    assert watch.take_passed() == [
        PassedPoint("create a after start", 1, True),
        PassedPoint("write a after create", 1, False),
        PassedPoint("write a after write", 2, False),
        PassedPoint("sync a after write", 1, True),
    ]
    assert watch.take_passed() == []


def test_each_passed_point_is_reported_once(watch):
    for name in "abcdefghijklmnopqrstuvwxyz":
        first_held(watch, f"create {name}", f"write {name}", f"sync {name}")
    assert [len(watch.take_passed()) for _ in range(2)] == [78, 0]


def test_a_point_is_minor_only_if_it_always_was_since_the_count_began(watch):
    first_held(watch, "create b", "write a")
    first_held(watch, "write a")
    assert watch.take_passed()[-1] == PassedPoint("write a after start", 2, False)
    first_held(watch, "create c")
    watch.begin(loses_power=False)
    first_held(watch, "write a")
    assert watch.take_passed() == [PassedPoint("write a after start", 1, True)]


@pytest.mark.slow
def test_the_count_begins_with_room_for_new_names(watch):
    first_held(watch, *(f"create {first}{second}" for first in "ghijklm" for second in "ghijklm"))
    watch.begin(loses_power=False)
    first_held(watch, "create log")
    assert [passed.point for passed in watch.take_passed()] == ["create log after start"]


@pytest.mark.parametrize(("loses_power", "held"), [(None, "create c"), (False, "create c"), (True, "sync b")])
def test_a_sync_is_risky_only_before_a_power_loss(watch, loses_power, held):
    if loses_power is not None:
        watch.begin(loses_power)
    watch.select(["any"], [])
    assert first_held(watch, "create a", "write a", "rename a b", "sync b", "create c") == held


def test_a_hold_names_its_call_and_the_previous_change(watch):
    watch.select(["rename"], [])
    first_held(watch, "create a1", "write a1", "sync a1", "rename a1 b")
    assert watch.held == HeldCall("n1", "rename N to b after create N", "rename a1 to b", "write a1")
    first_held(watch, "rename a1 b")
    assert watch.held == HeldCall("n1", "rename N to b after start", "rename a1 to b", "start")


def test_a_call_is_named_after_the_calls_of_its_own_process(watch):
    holds(watch, "create a", Call(THREAD))
    holds(watch, "create b", Call(THREAD + 1))
    holds(watch, "delete a", Call(THREAD))
    assert watch.take_passed()[-1].point == "delete a after create a"


def test_every_later_change_waits_with_a_held_call(watch):
    watch.select(["rename"], [])
    calls = [Call(THREAD + number) for number in range(3)]
    assert holds(watch, "rename a b", calls[0])
    held = watch.held
    assert holds(watch, "write c", calls[1])
    assert holds(watch, "rename c d", calls[2])
    assert watch.held == held
    assert watch.waiting == calls
    assert watch.take_passed() == []


def test_a_release_returns_the_latest_pending_call_of_each_thread_and_ends_the_selection(watch):
    watch.select(["rename"], [])
    restarted = Call()
    for call in (Call(pending=False), restarted, Call(THREAD + 1, pending=False)):
        holds(watch, "rename a b", call)
    assert watch.release() == [restarted]
    assert (watch.held, watch.waiting) == (None, [])
    assert not holds(watch, "rename a b")


def test_the_end_of_the_processes_ends_a_hold_but_not_the_selection(watch):
    watch.select(["rename"], [])
    holds(watch, "rename a b")
    watch.forget_processes()
    assert (watch.held, watch.waiting) == (None, [])
    assert first_held(watch, *SNAPSHOT) == "rename a b"


def test_each_selection_replaces_the_previous_one(watch):
    watch.select(["any"], [])
    assert first_held(watch, *SNAPSHOT) == "create c"
    watch.select(["write"], [])
    assert first_held(watch, *SNAPSHOT) == "write a"
    watch.select(["delete"], [digest_of("delete b after create c")])
    assert first_held(watch, *SNAPSHOT) == "delete c"
    watch.select(["delete"], [])
    assert first_held(watch, *SNAPSHOT) == "delete b"


def test_an_eager_selection_passes_only_minor_points(watch):
    watch.select(["any"], [], is_eager=True)
    assert first_held(watch, *SNAPSHOT) == "write a"


def test_an_ordinary_point_is_held_once_it_was_reported_and_passed_during_a_selection(watch):
    first_held(watch, "create a")
    watch.take_passed()
    watch.select(["any"], [])
    assert first_held(watch, "create a", "create b") is None
    assert first_held(watch, "create a") == "create a"
    assert first_held(watch, "create b") is None
    assert first_held(watch, "create b") is None
    watch.take_passed()
    assert first_held(watch, "create b") == "create b"


def test_the_risky_points_of_a_sequence_are_held_before_its_other_points(watch):
    tried = []
    for _ in range(4):
        watch.take_passed()
        watch.select(["any"], map(digest_of, tried))
        if first_held(watch, *SNAPSHOT):
            tried.append(watch.held.point)
    assert tried == ["create c after rename a to b", "delete c after delete b", "create a after start"]


@pytest.mark.parametrize(("seconds", "held"), [(0, None), (0.25, None), (0.26, "rename a b")])
def test_a_risky_hold_postpones_only_the_points_of_its_own_sequence(watch, clock, seconds, held):
    watch.select(["any"], [])
    assert first_held(watch, "rename a b") is None
    clock.now += seconds
    assert holds(watch, "create c")
    watch.take_passed()
    assert first_held(watch, "rename a b") == held


def test_an_ordinary_hold_postpones_no_point(watch):
    watch.select(["any"], [])
    first_held(watch, "create a")
    watch.take_passed()
    assert [first_held(watch, "create a") for _ in range(2)] == ["create a", "create a"]


def test_a_point_that_is_selected_by_its_full_name_is_held_at_once(watch):
    watch.select(["any", "create a after start"], [])
    assert first_held(watch, "create a") == "create a"

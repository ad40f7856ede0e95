"""The interleavings of `rashomon isolation`, with a database of a few lines inside of the client's process."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.common.errors import BadInput
from rashomon.studies.interleavings import ANOMALIES, Interleavings, LevelResult
from tests.support.database_in_client import database_in_client
from tests.support.snapshots import message_contains, wording

DATABASE = '''
import threading

committed, versions, one_at_a_time, mutex = {}, {}, threading.Lock(), threading.Lock()

class Conflict(Exception):
    pass

class Database:
    """`read uncommitted` has no isolation at all. `snapshot` rejects the second writer of a key."""

    not_done = Conflict

    def connect(self, host, timeout):
        self.level = self.options.get("isolation", "snapshot")
        if self.level not in ("read uncommitted", "snapshot", "serializable"):
            raise ValueError(f"there is no level {self.level!r}")

    def transaction(self, steps):
        if self.level == "serializable":
            with one_at_a_time:
                return self.execute(steps)
        return self.execute(steps)

    def execute(self, steps):
        with mutex:
            data = committed if self.level == "read uncommitted" else dict(committed)
            began = dict(versions)
        before, written = dict(data), set()
        try:
            done = []
            for f, key, value in steps:
                if f == "r":
                    value = data.get(key)
                elif f == "find":
                    value = sorted(name for name, stored in list(data.items()) if stored == value)
                else:
                    written.add(key)
                    data[key] = value if f == "w" else [*data.get(key, []), value]
                done.append([f, key, value])
            with mutex:
                if self.level == "snapshot" and any(versions.get(key) != began.get(key) for key in written):
                    raise Conflict("somebody else has written this key")
                committed.update({key: data[key] for key in written})
                versions.update({key: versions.get(key, 0) + 1 for key in written})
            return done
        except BaseException:
            if data is committed:
                committed.update({key: before.get(key) for key in written})
            raise
'''


Start = Callable[..., Interleavings]


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """Return a function that starts clients of this class, in place of those of a cluster."""
    with ExitStack() as stack:

        def start(source: str, options: str = "{isolation: snapshot}") -> Interleavings:
            return Interleavings(stack.enter_context(database_in_client(tmp_path, source, options)), "n1")

        yield start


@pytest.mark.long
def test_levels_are_distinguished(start: Start) -> None:
    database = start(DATABASE)
    levels = {level: database.check_level(level) for level in database.levels}
    everything = [anomaly.symbol for anomaly in ANOMALIES]
    assert levels["read uncommitted"].found == dict.fromkeys(everything, "possible")
    assert levels["read uncommitted"].literature == "none"
    assert levels["snapshot"].found == {
        "G0": "refuses",
        **dict.fromkeys(["G1a", "G1b", "G1c", "PMP", "G-single"], "hides"),
        **dict.fromkeys(["OTV", "P4"], "refuses"),
        **dict.fromkeys(["G2-item", "G2"], "possible"),
    }
    assert levels["snapshot"].literature == "snapshot isolation"
    assert levels["serializable"].found == dict.fromkeys(everything, "waits")
    assert levels["serializable"].literature == "serializable"
    assert levels["repeatable read"].found == {}
    assert snapshot("there is no level 'repeatable read'") in wording(levels["repeatable read"].problem)


@pytest.mark.long
def test_without_the_option_there_is_one_level(start: Start) -> None:
    database = start(DATABASE, "{}")
    assert database.levels == [""]
    assert database.check_level("").literature == "snapshot isolation"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("level", "right", "wrong", "sentence"),
    [
        (
            "read uncommitted",
            "in steps:",
            "in list(steps):",
            snapshot("consumes all steps before it executes the first"),
        ),
        ("snapshot", "return done", "return None", snapshot("returns null, not the list of its steps")),
        ("snapshot", "return done", "return done[0]", snapshot("not the list of its steps")),
        ("snapshot", "[f, key, value])", "[f, key, None])", snapshot("wrote 10 to x, and then read [null]")),
        ("snapshot", "return done", "return []", snapshot("wrote 10 to x, and then read []")),
        ("snapshot", "  raise\n", "  committed.update(data)\n", snapshot("keeps what it wrote before an error")),
    ],
)
def test_a_client_that_cannot_take_part_gets_advice(
    start: Start, level: str, right: str, wrong: str, sentence: str
) -> None:
    assert right in DATABASE
    with pytest.raises(BadInput, check=message_contains(sentence)):
        start(DATABASE.replace(right, wrong)).check_level(level)


@pytest.mark.slow
def test_steps_that_a_client_lacks_are_left_out(start: Start) -> None:
    database = start(DATABASE.replace('f == "find":', 'f == "find" and self.no_such_thing:'))
    found = database.check_level("snapshot").found
    assert "no_such_thing" in database.unsupported_steps["find"]
    assert {symbol for symbol, how in found.items() if how == "not tried"} == {"PMP", "G2"}


def test_an_inconclusive_commit_error_leaves_the_outcome_unknown(start: Start) -> None:
    found = start(DATABASE.replace("not_done = Conflict", "")).check_level("snapshot").found
    assert found["P4"] == "unknown"


def test_a_level_between_two_of_the_literature() -> None:
    prevented = {"G0", "G1a", "G1b", "G1c", "OTV", "PMP", "P4", "G-single", "G2-item"}
    found = {anomaly.symbol: "hides" if anomaly.symbol in prevented else "possible" for anomaly in ANOMALIES}
    assert LevelResult("", found).literature == snapshot("repeatable read and snapshot isolation")

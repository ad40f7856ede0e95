"""An entry of `accept` is offered only for a fault that the reads and the replicas' files do not speak against."""

from __future__ import annotations

import pytest
import yaml

from rashomon.checking.history.crash_files import CrashFiles, FileValues, ReplicaValues
from tests.harness.diagnosis.test_acceptance import END, Checked, final, kill, read, write

pytestmark = pytest.mark.slow

OLD, LOST, NEWER = 1_000_020, 1_000_025, 1_000_030
LOST_INDEX = 2
ALL = ("n1", "n2", "n3")
SURVIVOR = [*write(6.7, NEWER, key="y"), *read(END + 3, NEWER, key="y", on="n1")]


def fault(name, at, until, *, power=False, files=None):
    """`files` is `held` or `discarded`: what became of the lost value in a file of n1."""
    events = [{**event, "fault": name, "number": round(10 * at)} for event in kill(at, ALL, power=power, until=until)]
    if files:
        lost = frozenset({LOST_INDEX})
        file = FileValues("data", False, lost, lost if files == "discarded" else frozenset())
        events[1]["crash_files"] = CrashFiles(lost, {"n1": ReplicaValues([file], True, True)}).to_json()
    return events


def checked(*parts, written_at=6, accept=()):
    lost = write(0.1, OLD), write(written_at, LOST), final(OLD, on="n1")
    return Checked(*lost, *parts, accept=accept, takeover_at=99)


def offered(*parts, written_at=6):
    """Return the events that the offered entries name, after checking that they accept the run."""
    run = checked(*parts, written_at=written_at)
    assert run.verdict == "violation"
    if not run.entries:
        return []
    entries = yaml.safe_load(run.entries)["accept"]
    assert checked(*parts, written_at=written_at, accept=entries).verdict == "valid"
    return [entry.get("lost_before") for entry in entries]


PARTITION, CRASH, RESTART = fault("partition", 6.2, 6.4), fault("kill", 7, 7.2), fault("restart", 7, 7.2)


@pytest.mark.parametrize(
    ("parts", "written_at", "events"),
    [
        pytest.param([PARTITION, CRASH], 4, ["crash"], id="no newer write has survived"),
        pytest.param([PARTITION, SURVIVOR, CRASH], 4, [], id="an old write before a partition"),
        pytest.param([PARTITION, SURVIVOR, CRASH], 6, [], id="a recent write before a partition"),
        pytest.param([SURVIVOR, CRASH], 4, [], id="an old write that was never seen"),
        pytest.param([SURVIVOR, CRASH], 6, ["crash"], id="recent writes are stored in any order"),
        pytest.param([read(6.1, LOST), PARTITION, SURVIVOR, CRASH], 4, [], id="read before the partition"),
        pytest.param([PARTITION, read(6.5, LOST), SURVIVOR, CRASH], 4, ["crash"], id="read after the partition"),
        pytest.param([PARTITION, SURVIVOR, fault("kill", 7, 7.2, files="held")], 4, ["crash"], id="in a file"),
    ],
)
def test_a_crash_that_spared_a_newer_write_needs_further_evidence(parts, written_at, events):
    assert offered(*parts, written_at=written_at) == events


@pytest.mark.parametrize(
    ("files", "others", "events"),
    [
        pytest.param("discarded", [], ["power loss"], id="discarded"),
        pytest.param("discarded", SURVIVOR, ["power loss"], id="discarded, unlike a newer write"),
        pytest.param(None, SURVIVOR, [], id="either fault can be the cause"),
        pytest.param("held", [], ["restart"], id="in a file that is never loaded"),
        pytest.param("discarded", read(8, OLD), ["restart"], id="missing before the power loss"),
    ],
)
def test_a_restart_is_not_blamed_for_a_later_power_loss(files, others, events):
    assert offered(RESTART, others, fault("kill", 9, 9.2, power=True, files=files)) == events


def test_an_entry_of_the_user_needs_no_further_evidence():
    entry = {"lost_before": "crash", "within_seconds": 5, "reason": "Each shard saves on its own schedule."}
    assert checked(SURVIVOR, CRASH, written_at=4, accept=[entry]).verdict == "valid"

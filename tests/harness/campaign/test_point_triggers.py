"""A trigger with `call` is accepted only where it can work."""

from __future__ import annotations

from pathlib import Path

import pytest

from rashomon.common.crash_points import is_selected
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.clusters import capabilities
from rashomon.harness.spec.run import RunSpec

ANY = {"trigger": {"call": "any"}}


@pytest.fixture(autouse=True)
def has_points(monkeypatch):
    monkeypatch.setattr(capabilities, "why_no_disk_errors", lambda: None)


def load(faults, **keys):
    (case,) = parse_campaign({"systems": "raft", "faults": {"crashes": faults}, **keys}, Path("plan.yaml"))
    return case


@pytest.mark.slow
def test_a_trigger_is_stored_with_its_hold():
    case = load([{"kill": {"trigger": {"call": "sync *.wal", "of": "leader"}}}])
    trigger = RunSpec.model_validate(case.model_dump()).nemesis.streams[0].trigger
    assert (trigger.call, trigger.after_ms, trigger.of) == (["sync *.wal"], 200, "leader")


@pytest.mark.parametrize(
    ("faults", "keys", "message"),
    [
        ([{"kill": ANY}], {"cluster": "simulated"}, "a simulated cluster has no crash points"),
        ([{"kill": ANY}], {"cluster": "docker"}, "a docker cluster has no crash points"),
        ([{"partition": ANY}], {}, "cannot trigger partition"),
        ([{"kill": ANY}, {"pause": ANY}], {}, "only one fault"),
        ([{"kill": ANY}, "wipe"], {}, "first start"),
        ([{"kill": {**ANY, "target": "leader"}}], {}, "`of: leader`"),
        ([{"kill": {"trigger": {"call": "fsync"}}}], {}, "begin with one of create, write, sync"),
        ([{"kill": {"trigger": {"call": []}}}], {}, "names no crash point"),
        ([{"kill": {"trigger": {"call": "any", "log": "x"}}}], {}, "both `log` and `call`"),
        ([{"kill": {"trigger": {"call": "any", "hits": "target"}}}], {}, "remove `hits`"),
    ],
)
def test_a_trigger_that_cannot_work_is_rejected(faults, keys, message):
    with pytest.raises(BadInput, match=message):
        load(faults, **keys)


@pytest.mark.parametrize(
    ("pattern", "matches"),
    [
        ("any", True),
        ("rename", True),
        ("rename  *.tmp", True),
        ("* data/0042.tmp to *.snap", True),
        ("rename * to * after start", False),
        ("rename *.snap", False),
        ("create", False),
    ],
)
def test_a_pattern_matches_the_first_words_of_a_point(pattern, matches):
    assert is_selected("rename data/N.tmp to data/N.snap after create data/N.tmp", [pattern]) == matches

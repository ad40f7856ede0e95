"""The fields of a recorded fault that describe its effect."""

from __future__ import annotations

import pytest

from rashomon.checking.history.faults import EXITED, find_injections


def injected(number, fault, **fields):
    event = {"type": "ok", "process": "nemesis", "f": "inject", "time": number}
    return event | {"number": number, "fault": fault, "targets": ["n1", "n2"], **fields}


def test_an_exit_belongs_to_the_latest_disk_fault():
    history = [
        injected(1, "disk-full"),
        injected(2, "sync-fails"),
        injected(3, "pause"),
        {"process": "harness", "f": "note", EXITED: "n2"},
    ]
    assert [fault.exited for fault in find_injections(history)] == [[], ["n2"], []]


@pytest.mark.parametrize("record", [None, 7, {"outcome": "maybe"}, {"first": "x", "searched": "1", "replicas": {}}])
def test_malformed_records_count_as_missing(record):
    (fault,) = find_injections([injected(1, "kill", power_reach=record, crash_files=record)])
    assert (fault.power_reach, fault.crash_files) == (None, None)


@pytest.mark.parametrize(
    ("fault", "description", "is_plain"),
    [
        ("restart", "all", True),
        ("restart", "all, rolling", False),
        ("upgrade", "all to v=2", False),
        ("kill", "all", False),
    ],
)
def test_a_plain_restart_stops_its_targets_together_and_changes_nothing(fault, description, is_plain):
    (injection,) = find_injections([injected(1, fault, description=description)])
    assert injection.is_plain_restart == is_plain


@pytest.mark.parametrize(
    ("effective", "was_killed", "acted_as", "had_effect", "miss"),
    [
        (True, False, "restart", True, None),
        (True, True, "kill", True, None),
        (False, True, "kill", True, "ended as a kill"),
        (False, False, "restart", False, "had no effect"),
    ],
)
def test_a_clean_stop_that_had_to_kill_acted_as_a_kill(effective, was_killed, acted_as, had_effect, miss):
    evidence = {"effective": effective, "measurements": [{"was_killed": was_killed}]}
    (fault,) = find_injections([injected(1, "restart", evidence=evidence)])
    assert (fault.acted_as, fault.had_effect, fault.miss) == (acted_as, had_effect, miss)
    assert fault.may_have_had_effect == had_effect

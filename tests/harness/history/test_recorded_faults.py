"""The fields of a recorded fault that describe the replicas' disks."""

from __future__ import annotations

import pytest

from rashomon.harness.history.faults import EXITED, find_injections


def injected(number, fault, **fields):
    event = {"type": "ok", "process": "nemesis", "f": "inject", "time": number}
    return event | {"number": number, "fault": fault, "targets": ["n1", "n2"], **fields}


def test_an_exit_belongs_to_the_latest_disk_fault():
    history = [injected(1, "disk-full"), injected(2, "sync-fails"), injected(3, "pause"), {"f": "note", EXITED: "n2"}]
    assert [fault.exited for fault in find_injections(history)] == [[], ["n2"], []]


@pytest.mark.parametrize("record", [None, 7, {"outcome": "maybe"}, {"first": "x", "searched": "1", "replicas": {}}])
def test_malformed_records_count_as_missing(record):
    (fault,) = find_injections([injected(1, "kill", power_reach=record, crash_files=record)])
    assert (fault.power_reach, fault.crash_files) == (None, None)

"""A power loss names the data files whose rename was not followed by a sync of their directory."""

from __future__ import annotations

import pytest

from rashomon.harness.clusters.disks.reach import power_reach
from rashomon.harness.clusters.disks.survey import ReplicaSurvey, SurveyedFile, ValueSearch

WRITE = "write(new('d/new'), b'a')"
RENAME = "rename('d/new', 'd/data')"
SYNC_DIRECTORY = "fsync(open('d', 0))"
SYNC_PARENT = "fsync(open('.', 0))"
LATER = "import time; time.sleep(0.6); write(new('old'), b'a')"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("calls", "is_unsynced"),
    [
        ([WRITE, RENAME, WRITE, RENAME, LATER], True),
        ([WRITE, RENAME, SYNC_PARENT, LATER], True),
        ([WRITE, RENAME, SYNC_DIRECTORY, LATER], False),
        ([WRITE, RENAME, "libc.syncfs(open('/proc', 0))", LATER], False),
        pytest.param([WRITE, RENAME, SYNC_DIRECTORY, WRITE, LATER, RENAME], False, id="killed just before the sync"),
    ],
)
def test_a_rename_awaits_a_sync_of_its_own_directory(replica, calls, is_unsynced):
    replica.execute("\n".join(calls))
    _, survey = replica.disk.crash(ValueSearch((), 0.0), loses_power=True)
    assert {file.name: file.has_unsynced_rename for file in survey.files}["d/data"] == is_unsynced


def test_only_files_with_data_are_named():
    data = SurveyedFile("data", "text", writes=9, held=["a", "b"], has_unsynced_rename=True)
    process_id = SurveyedFile("pid", "text", writes=1, has_unsynced_rename=True)
    assert power_reach({"n1": ReplicaSurvey([data, process_id])}, has_tracers=True).renamed == ("n1/data",)

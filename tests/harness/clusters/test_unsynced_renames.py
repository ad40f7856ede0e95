"""A power loss names the data files whose rename was not followed by a sync of their directory."""

from __future__ import annotations

import pytest

from rashomon.harness.clusters.disks.reach import power_reach
from rashomon.harness.clusters.disks.survey import ReplicaSurvey, SurveyedFile
from rashomon.harness.clusters.tracing.activity import FileActivity
from rashomon.harness.clusters.tracing.calls import LoggedCall

WRITE = ("write", '3</d/new>, "a", 1')
RENAME = ("rename", '"/d/new", "/d/data"')
SYNC_DIRECTORY = ("fsync", "4</d>")
SYNC_PARENT = ("fsync", "4</>")


@pytest.mark.parametrize(
    ("calls", "is_unsynced"),
    [
        ([WRITE, RENAME, WRITE, RENAME], True),
        ([WRITE, RENAME, SYNC_PARENT], True),
        ([WRITE, RENAME, SYNC_DIRECTORY, WRITE], False),
        ([WRITE, RENAME, ("sync", ""), WRITE], False),
        pytest.param([WRITE, RENAME, SYNC_DIRECTORY, WRITE, RENAME], False, id="killed just before the sync"),
    ],
)
def test_a_rename_awaits_a_sync_of_its_own_directory(calls, is_unsynced):
    activity = FileActivity(0, lambda path: path.removeprefix("/d/"))
    logged = [LoggedCall(1, second, name, text.encode(), result=0) for second, (name, text) in enumerate(calls)]
    list(activity.observe((call, True) for call in logged))
    assert activity.uses()["data"].has_unsynced_rename == is_unsynced


def test_only_files_with_data_are_named():
    data = SurveyedFile("data", "text", writes=9, held=["a", "b"], has_unsynced_rename=True)
    process_id = SurveyedFile("pid", "text", writes=1, has_unsynced_rename=True)
    assert power_reach({"n1": ReplicaSurvey([data, process_id])}, has_tracers=True).renamed == ("n1/data",)

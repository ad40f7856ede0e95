"""Small files without any written value, such as PID files, do not make the reach of a power loss doubtful."""

from __future__ import annotations

import pytest

from rashomon.harness.clusters.disks.reach import power_reach
from rashomon.harness.clusters.disks.survey import ReplicaSurvey, SurveyedFile

JOURNAL = SurveyedFile("journal", "text", size=400, writes=2, held=["3000001", "3000004"])


def outcome(tracked, has_tracers=True, **fields):
    untracked = [
        SurveyedFile(f"/run/{number}", "text", **{"size": 6, "writes": 1, "is_tracked": False, **fields})
        for number in range(5)
    ]
    return power_reach({"n1": ReplicaSurvey([*tracked, *untracked])}, has_tracers).outcome


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, "reached"),
        ({"size": 128}, "reached"),
        ({"size": 129}, "untracked"),
        ({"size": None}, "untracked"),
        ({"held": ["3000007"]}, "untracked"),
        ({"writes": 5}, "untracked"),
        ({"has_unseen_changes": True}, "untracked"),
    ],
)
def test_next_to_tracked_values_a_small_file_without_one_is_no_data(fields, expected):
    assert outcome([JOURNAL], **fields) == expected


@pytest.mark.parametrize(
    ("size", "has_tracers", "expected"), [(8, True, "no data"), (9, True, "untracked"), (2, False, "untracked")]
)
def test_without_tracked_values_a_small_file_may_be_the_value_of_a_key(size, has_tracers, expected):
    assert outcome([], has_tracers, size=size) == expected

"""`rashomon run` suggests virtual time only for a finding that can occur there."""

import pytest

from rashomon.cli.run import _has_real_finding


@pytest.mark.parametrize(
    ("crashes", "is_offered"),
    [
        ([None], True),
        ([{"states": []}], True),
        ([{"states": ["kill #1 undid n1's delete of a."]}], False),
        ([{"states": ["kill #1 undid n1's delete of a."]}, None], True),
    ],
)
def test_an_undone_entry_needs_real_time(crashes, is_offered):
    run = {
        "verdict": "violation",
        "as_expected": False,
        "checks": [{"findings": [{"crash": crash} for crash in crashes]}],
    }
    assert _has_real_finding([], {"runs": [run]}) == is_offered

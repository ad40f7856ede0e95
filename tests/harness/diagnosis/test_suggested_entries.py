"""Which entry of `accept` a finding gets if the missed writes were overwritten, so that no final read shows their fate."""

from __future__ import annotations

import pytest

from tests.harness.diagnosis.test_acceptance import Checked, final, read, write

OVERWRITTEN = [write(1, 1), write(9.5, 2), read(11, 1), write(12, 3), final(3)]


def test_a_write_that_the_new_primary_never_returns_is_lost():
    entries = Checked(*OVERWRITTEN, accept=()).entries
    assert entries == "accept: [{lost_before: takeover, within_seconds: 0.5, reason: known bug}]"


@pytest.mark.slow
def test_a_new_primary_that_returns_another_missed_write_later_is_only_behind():
    late = [write(9.6, 4, key="y"), read(11.05, None, key="y"), read(11.5, 4, key="y")]
    assert Checked(*OVERWRITTEN, *late, accept=()).entries == "accept: [{stale_seconds: 1.5, reason: known bug}]"

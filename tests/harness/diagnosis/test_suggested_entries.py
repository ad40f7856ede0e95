"""Which entry of `accept` a finding gets if the missed writes were overwritten, so that no final read shows their fate."""

from __future__ import annotations

import pytest

from tests.harness.diagnosis.test_acceptance import END, Checked, final, kill, operation, read, write

OVERWRITTEN = [write(1, 1), write(9.5, 2), read(11, 1), write(12, 3), final(3)]


def test_a_stale_read_alone_gets_no_entry_for_a_loss():
    assert Checked(*OVERWRITTEN, accept=()).entries == "accept: [{stale_seconds: 1.5, reason: known bug}]"


def test_a_stale_read_is_part_of_the_loss_that_another_key_shows():
    lost = [write(9.6, 4, key="y"), read(END + 3, None, key="y"), read(END + 4, None, key="y")]
    entries = Checked(*OVERWRITTEN, *lost, accept=()).entries
    assert entries == "accept: [{lost_before: takeover, within_seconds: 0.5, reason: known bug}]"


@pytest.mark.slow
def test_a_new_primary_that_returns_another_missed_write_later_is_only_behind():
    late = [write(9.6, 4, key="y"), read(11.05, None, key="y"), read(11.5, 4, key="y")]
    assert Checked(*OVERWRITTEN, *late, accept=()).entries == "accept: [{stale_seconds: 1.5, reason: known bug}]"


def test_an_update_of_a_stale_value_is_a_loss():
    update = [write(1, 1), write(9.5, 2), operation(11, "cas", [1, 3], True), final(3)]
    assert (
        Checked(*update, accept=()).entries
        == "accept: [{lost_before: takeover, within_seconds: 0.5, reason: known bug}]"
    )


def test_stale_reads_after_a_crash_get_no_entry_for_a_loss():
    """The second key is overwritten before it is read again."""
    temporary = [write(1, 1), write(5, 2), read(7.5, 1), read(8, 2), final(2, on="n1")]
    overwritten = [write(1.1, 1, key="y"), write(5.1, 2, key="y"), operation(7.6, "cas", [2, 4], False, key="y")]
    overwritten += [read(7.7, 1, key="y"), write(9, 3, key="y")]
    checked = Checked(*temporary, *overwritten, kill(6, until=7), accept=(), takeover_at=99)
    assert checked.entries == "accept: [{stale_seconds: 3, reason: known bug}]"

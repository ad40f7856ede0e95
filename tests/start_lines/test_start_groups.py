"""Which replicas start at the same time."""

from __future__ import annotations

import pytest

from rashomon.harness.systems.start_lines.lines import StartLine, start_groups

FIRST = StartLine(run="./store 8001", ports=[8001])
SECOND = StartLine(run="./store 8002", ports=[8002])


@pytest.mark.parametrize("start_together", [False, True])
def test_adjacent_replicas_share_a_group_only_with_start_together(start_together: bool) -> None:
    first, second = start_groups([FIRST, SECOND], start_together)
    assert (first == second) == start_together


@pytest.mark.parametrize("step", ["./cli join 8002", "export PEER=8001", "ID=$(./cli id)"])
def test_any_step_separates_two_replicas(step: str) -> None:
    first, between, second = start_groups([FIRST, StartLine(run=step), SECOND], start_together=True)
    assert first < between <= second

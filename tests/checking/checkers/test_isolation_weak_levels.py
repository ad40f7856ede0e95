"""Tests the anomalies without a dependency cycle that read uncommitted and read committed forbid."""

from __future__ import annotations

import pytest
from inline_snapshot import snapshot

from rashomon import check
from tests.checking.checkers.test_isolation import events
from tests.support.snapshots import wording

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    "text",
    ["x:1 x~", "x:1 x:2 x~1", "x:1 x~1 x~", "x:1 x~1 x~2 | x:2", "+x1 x=", "+x1 x=1 x=", "+x1 +x2 x=1,2 x=1"],
)
def test_missing_an_own_write_violates_read_committed(text: str) -> None:
    (finding,) = check(events(text), "read-committed").findings
    assert finding.anomaly == snapshot("own write missed")
    assert check(events(text), "read-uncommitted").verdict == "valid"


@pytest.mark.parametrize(
    "text", ["x= +x1 x=2,1 | +x2", "x= x=2 +x1 x=2,1 | +x2", "x~ x~2 x:1 x~1 | x:2", "x=1 x= | +x1"]
)
def test_read_committed_allows_a_second_read_to_see_another_commit(text: str) -> None:
    assert check(events(text), "read-committed").verdict == "valid"


@pytest.mark.parametrize("text", ["x~7", "x=7", "+x1 | +x2 | x=1,2 | x=2,7", "+x1 | y=1", "+x1 | ! +x2 | x=1 | x=2,7"])
def test_an_unwritten_value_violates_read_uncommitted(text: str) -> None:
    (finding,) = check(events(text), "read-uncommitted", literal=True).findings
    assert finding.anomaly == "value from nowhere"


@pytest.mark.long
def test_read_uncommitted_is_unknown_if_contradictory_lists_were_not_kept() -> None:
    history = events(" | ".join(["+x1 | +x2 | x=1,2", *["x=2"] * 1000, "x=2,7"]))
    result = check(history, "read-uncommitted")
    assert result.verdict == "unknown"
    assert snapshot("were not searched for unwritten values") in wording(result.sentence)
    assert check(history, "read-committed").verdict == "violation"


def test_interleaved_writes_to_a_register_violate_read_uncommitted() -> None:
    (finding,) = check(events("x:1 x~2 x:3 | x:2 x~3"), "read-uncommitted").findings
    assert finding.anomaly == "dirty write"
    assert finding.sentence.splitlines() == snapshot(
        [
            "Transactions wrote to the same keys in contradictory orders.",
            "T1 (event 3) must come before T2 (event 4), because T1 wrote 1 to x, and then read the 2 that T2 wrote.",
            "But T2 must come before T1, because T2 wrote 2 to x, and then read the 3 that T1 wrote.",
        ]
    )


@pytest.mark.parametrize("text", ["x:1 y~2 y:1 | y:2 x~1 x:2", "x:1 y:1 x~2 y~2 | x:2 y:2", "x:1 x~2 | ! x:2 x~1"])
def test_read_uncommitted_allows_dirty_reads_that_fit_one_order_of_the_writes(text: str) -> None:
    assert check(events(text), "read-uncommitted").verdict == "valid"

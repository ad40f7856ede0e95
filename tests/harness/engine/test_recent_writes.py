"""Which of two standbys has come further, by what they return for the latest keys."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from rashomon.harness.engine.recent_writes import RecentWrites
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.protocol import Outcome

FIRST, SECOND = 1_000_001, 1_000_002


def positions(changes, **outcome_by_replica):
    events = [
        {"index": index, "process": 0, "type": "ok", "f": f, "key": "k0.0", "value": value}
        for index, (f, value) in enumerate(changes, 1)
    ]
    connections = SimpleNamespace(send=lambda replica, *_: outcome_by_replica[replica], close=lambda: None)
    cluster = SimpleNamespace(connect_directly=lambda seconds: connections)
    workload = WORKLOADS["register"](WORKLOADS["register"].Options(), 1, 1)
    return RecentWrites(cluster, workload, SimpleNamespace(recent=lambda: events))(list(outcome_by_replica))


@pytest.mark.parametrize(("last", "newer"), [(("write", SECOND), SECOND), (("delete", None), None)])
def test_the_standby_that_shows_the_last_change_is_ahead(last, newer):
    assert positions([("write", FIRST), last], n2=Outcome.ok(FIRST), n3=Outcome.ok(newer)) == [[1], [2]]


def test_standbys_cannot_be_compared_if_one_refuses_reads_or_values_repeat():
    assert positions([("write", FIRST)], n2=Outcome.ok(FIRST), n3=Outcome.fail("standby")) is None
    assert positions([("write", 1)], n2=Outcome.ok(1), n3=Outcome.ok(None)) is None

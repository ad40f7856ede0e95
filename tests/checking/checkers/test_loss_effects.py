"""An expected loss of data includes the anomalies that it explains, and no others."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

import rashomon
from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.history.events import NEMESIS, Event
from rashomon.harness.campaign.checks import run_checkers
from rashomon.harness.campaign.expectation import anomalies_of

pytestmark = pytest.mark.slow

LOST, STALE = "lost write", "stale read"


def history_of(text: str) -> list[Event]:
    """Return the events of consecutive steps: `x=1` writes, `x>1` and `x>` read, and `(` and `)` inject and heal a fault."""
    events: list[Event] = []
    for word in text.split():
        event: dict[str, Any] = {"process": NEMESIS, "f": "inject" if word == "(" else "heal", "number": 1}
        value = int(word[2:]) if word[2:] else None
        if word not in "()":
            event = {"process": 0, "key": word[0], "f": "write" if "=" in word else "read"}
            event["value"] = value if "=" in word else None
        events += [{**event, "type": "invoke"}, {**event, "type": "ok", "result": value if ">" in word else None}]
    return [{**event, "index": index, "time": (index + 1) * 10**9} for index, event in enumerate(events)]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        pytest.param("x=1 y=1 ( ) y> y=2 y>2 x> x>", [LOST], id="the same wipe"),
        pytest.param("x=1 y=1 y=2 ( ) y>1 y=3 y>3 x> x>", [LOST], id="only the last writes"),
        pytest.param("x=1 y=1 y> y=2 y>2 x> x>", [LOST], id="the same moment, without a fault"),
        pytest.param("x=1 y=1 ( ) y> y>1 x> x>", [LOST, STALE], id="the write reappears"),
        pytest.param("x=1 y=1 y=2 y=3 ( ) y>1 y>3 x> x>", [LOST, STALE], id="a later write reappears"),
        pytest.param("y=1 y> y=2 y>2 x=1 ( ) x> x>", [LOST, STALE], id="before the fault"),
        pytest.param("x=1 ( ) y=1 y> y=2 y>2 x> x>", [LOST, STALE], id="after the fault"),
        pytest.param("y=1 y> y=2 y>2 x=1 x> x>", [LOST, STALE], id="another moment, without a fault"),
        pytest.param("y=1 ( ) y> y=2 y>2", [STALE], id="no loss is proved"),
    ],
)
def test_a_stale_read_is_part_of_a_lost_write_only_if_the_loss_explains_it(text: str, expected: list[str]) -> None:
    results = run_checkers([Linearizable()], history_of(text), CheckOptions(model=MODELS["register"]()))
    assert anomalies_of(results, [LOST]) == expected
    assert STALE in anomalies_of(results, [STALE])


@pytest.mark.long
@pytest.mark.parametrize(
    ("workload", "loss"), [("register", LOST), ("write-once", LOST), ("rw-register", LOST), ("log", "lost entry")]
)
def test_a_wipe_of_the_only_copy_is_as_expected(tmp_path: Path, workload: str, loss: str) -> None:
    (tmp_path / "wipe.yaml").write_text(f"""\
systems: primary-backup
replicas: 1
cluster: simulated
workloads: {workload}
faults: {{wipe: {{at_seconds: [2], for_seconds: 0.3, unnoticed: true}}}}
clients: {{rate_per_second: 200}}
duration_seconds: 4
recovery_seconds: 1
seeds: [1]
expect: {{violation: {loss}}}
""")
    (run,) = rashomon.run(tmp_path / "wipe.yaml", results=tmp_path).runs
    assert len(set(anomalies_of(run.checks)) - {"broken invariant"}) > 1
    assert run.as_expected, run.mismatch

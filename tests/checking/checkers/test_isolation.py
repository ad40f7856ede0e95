"""Tests the results of the transaction checker on small histories in every format."""

from __future__ import annotations

from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon import check
from rashomon.checking.checkers.isolation.models import LEVELS, MODEL_OF, MODELS, strongest, weakest
from rashomon.common.errors import BadInput
from tests.support.snapshots import message_contains, message_matches, wording
from tests.support.tiers import first_is_fast
from tests.support.typed_transactions import SKEW, events, rashomon, write

CASES = {
    "dirty write": ("+x1 +y1 | +x2 +y2 | x=1,2 | y=2,1", "none", "dirty write"),
    "twice": ("+x1 | x=1,1", "none", "element twice"),
    "nobody": ("+x1 | x=1,7", "none", "value from nowhere"),
    "aborted": ("! +x1 | x=1", "read-uncommitted", "aborted read"),
    "intermediate": ("+x1 +x2 | x=1 | x=1,2", "read-uncommitted", "intermediate read"),
    "future": ("x=1 +x1", "read-uncommitted", "future read"),
    "two orders": ("+x1 | +x2 | x=1,2 | x=2,1", "read-uncommitted", "lists differ"),
    "own order": ("+x1 +x2 | x=2,1", "read-uncommitted", "appends out of order"),
    "circle": ("+x1 y=1 | +y1 x=1", "read-uncommitted", "circular information flow"),
    "own write": ("+x1 x=", "read-uncommitted", "own write missed"),
    "changed": ("x= x=1 | +x1", "read-committed", "read changed"),
    "skew": ("x=1 y= | +x1 +y1", "read-committed", "read skew"),
    "cause missed": ("+x1 | x=1 +y1 | y=1 x=", "read-atomic", "read skew"),
    "lost update": ("x= +x1 | x= +x2 | x=1,2", "causal", "lost update"),
    "lost update, unread": ("x= +x1 | x= +x2", "causal", "lost update"),
    "long fork": ("+x1 | +y1 | x=1 y= | x= y=1", "parallel-snapshot-isolation", "long fork"),
    "write skew": ("x= +y1 | y= +x1", "snapshot-isolation", "write skew"),
    "unknown, seen": ("? +x1 +y1 | x=1 y=", "read-committed", "read skew"),
    "unknown, unseen": ("? +x1 +y1 | x= y= +z1", "serializable", None),
    "register, nobody": ("x:1 | x~2", "none", "value from nowhere"),
    "register, aborted": ("! x:1 | x~1", "read-uncommitted", "aborted read"),
    "register, intermediate": ("x:1 x:2 | x~1", "read-uncommitted", "intermediate read"),
    "register, future": ("x~1 x:1", "read-uncommitted", "future read"),
    "register, circle": ("x:1 y~2 | y:2 x~1", "read-uncommitted", "circular information flow"),
    "register, own write": ("x:1 x~", "read-uncommitted", "own write missed"),
    "register, changed": ("x:1 | x~ x~1", "read-committed", "read changed"),
    "register, skew": ("x:1 y:1 | x:2 y:2 | x~1 y~2", "read-committed", "read skew"),
    "register, cause missed": ("x:1 | x~1 y:1 | y~1 x~", "read-atomic", "read skew"),
    "register, lost update": ("x~ x:1 | x~ x:2", "causal", "lost update"),
    "register, long fork": ("x:1 | y:1 | x~1 y~ | x~ y~1", "parallel-snapshot-isolation", "long fork"),
    "register, write skew": ("x~ y:1 | y~ x:1", "snapshot-isolation", "write skew"),
    "register, fine": ("x:1 | x:2 | x~1 x:3 | x~3", "serializable", None),
    "both kinds": ("x:1 +y1 | x~1 y=", "read-committed", "read skew"),
    "fine": ("+x1 | x=1 +y1 | x=1 y=1", "serializable", None),
}


@pytest.mark.long
@pytest.mark.parametrize("name", CASES)
def test_the_strongest_level_is_named_with_the_anomaly_that_forbids_the_next(name: str) -> None:
    text, level, anomaly = CASES[name]
    result = check(events(text), "isolation", literal=True)
    known = [level for level in result.statistics["strongest"] if level == "strict-serializable" or "strong" in level]
    assert known == result.statistics["strongest"]  # nothing contradicts the order of time
    assert [level.removeprefix("strong-").removeprefix("strict-") for level in known] == (
        [] if level == "none" else [level]
    )
    assert [finding.anomaly for finding in result.findings] == ([] if anomaly is None else [anomaly])
    is_read_committed = level not in ("none", "read-uncommitted")
    assert result.verdict == ("valid" if is_read_committed else "violation")
    assert result.allowed == (result.findings if is_read_committed else [])
    for model in MODELS:
        fits = level != "none" and MODEL_OF[level].level >= model.level
        assert check(events(text), model.name, literal=True).verdict == ("valid" if fits else "violation"), model.name


@pytest.mark.slow
def test_a_stale_read_violates_only_real_time_order() -> None:
    result = check(events("+x1 | x= | x=1", overlapping=False))
    assert result.statistics["strongest"] == ["strong-session-serializable", "strong-read-committed"]
    (finding,) = result.findings
    assert finding.anomaly == "stale read"
    assert finding.sentence == (
        snapshot(
            "A transaction missed a write that precedes it.\n"
            "T1 (event 4) must come before T2 (event 2), because T1 read x without the 1 that T2 appended.\n"
            "But T2 must come before T1, because T2 returned before T1 was called."
        )
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        (
            "+x1 | x=",
            snapshot(
                "An acknowledged append was missing from every read.\n"
                "T1 (event 4) must come before T2 (event 2), because T1 read x without the 1 that T2 appended, "
                "which was never read.\n"
                "But T2 must come before T1, because T2 returned before T1 was called."
            ),
        ),
        (
            "+x1 | +x2 | x=2",
            snapshot(
                "An acknowledged append was missing from every read.\n"
                "T1 (event 6) must come before T2 (event 2), because T1 read x without the 1 that T2 appended, "
                "which was never read.\n"
                "But T2 must come before T1, because T2 returned before T1 was called."
            ),
        ),
    ],
)
def test_an_acknowledged_append_that_is_never_read_is_lost(text: str, sentence: str) -> None:
    (finding,) = check(events(text, overlapping=False), "strict-serializable").findings
    assert (finding.anomaly, finding.sentence) == ("lost write", sentence)
    assert check(events(text), "strict-serializable").verdict == "valid"  # if all overlapped, it may come last


def test_an_unobserved_order_is_explained() -> None:
    (finding,) = check(events("x:1 y:1 | x:2 y:2 | x~1 y~2")).findings
    assert finding.sentence == (
        snapshot(
            "A transaction read an inconsistent snapshot.\n"
            "T1 (event 4) wrote y before T2 (event 5) did, because T3 (event 6) read the 1 that T1 wrote to x and "
            "T3 still read 2 in y.\n"
            "T2 wrote x before T1 did, because T3 read the 2 that T2 wrote to y and T3 still read 1 in x.\n"
            "T1 must come before T2, because T2 wrote 2 to y after T1 wrote 1.\n"
            "But T2 must come before T1, because T1 wrote 1 to x after T2 wrote 2."
        )
    )
    assert len(finding.operations) == 3


def test_models_are_a_lattice() -> None:
    assert {model.name for model in strongest(MODELS)} == {"strict-serializable"}
    assert {model.name for model in weakest(MODELS)} == {"read-uncommitted"}
    assert len(MODELS) == 3 * len(LEVELS) == len({model.name for model in MODELS})


# ---- the command, limits and options


@pytest.mark.slow
def test_a_history_that_fits_no_level_exits_with_1(tmp_path: Path) -> None:
    completed = rashomon("check", write(tmp_path, "jsonl", events("+x1 | x=1,1")))
    assert completed.exit_code == 1
    assert completed.stdout.startswith("strongest: none\n")


def test_reaching_a_limit_exits_with_2(tmp_path: Path) -> None:
    file = write(tmp_path, "jsonl", events(SKEW))
    completed = rashomon("check", file, "--model", "parallel-snapshot-isolation", "--time-limit", "0.000001")
    assert completed.exit_code == 2, completed.output
    assert snapshot("raise the time limit") in wording(" ".join(completed.stdout.split()))


@pytest.mark.slow
def test_the_well_known_level_comes_first_and_the_demand_is_named() -> None:
    result = check(events(SKEW))
    assert result.verdict == "valid"
    assert result.sentence == (
        snapshot(
            "snapshot isolation, not serializable: all 2 transactions satisfy strong-snapshot-isolation "
            "(PostgreSQL's REPEATABLE READ, Oracle's SERIALIZABLE); required: read-committed and no lost write, "
            "because no level was specified"
        )
    )
    result = check(events("+x1 | x= | x=1", overlapping=False))
    assert result.verdict == "valid"
    assert wording(result.sentence).startswith(
        snapshot(
            "serializable, not strict serializable: all 3 transactions satisfy strong-session-serializable and "
            "strong-read-committed, not strong-read-atomic;"
        )
    )


@pytest.mark.slow
def test_other_names_of_a_level_follow_that_level() -> None:
    history = events("x= +y1 | y= +x2") + [{**event, "process": 2} for event in events("x=")]
    result = check(history)
    assert result.verdict == "unknown"  # the last read misses a write
    assert snapshot("snapshot-isolation (PostgreSQL's REPEATABLE READ, Oracle's SERIALIZABLE) and strong-") in wording(
        result.sentence
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "text", "verdict", "interpretation"),
    first_is_fast(
        [
            ("repeatable-read", SKEW, "violation", snapshot("repeatable-read is treated as serializable")),
            ("repeatable-read", "+x1 | x=1", "valid", snapshot("repeatable-read is treated as serializable")),
            (
                "strong-serializable",
                "+x1 | x=1",
                "valid",
                snapshot("strong-serializable is treated as strict-serializable"),
            ),
            ("monotonic-atomic-view", SKEW, "valid", snapshot("it holds if read-atomic does")),
            ("monotonic-atomic-view", "x= y=1 | +x1 +y1", "unknown", snapshot("is not checked directly")),
            ("monotonic-atomic-view", "! +x1 | x=1", "violation", snapshot("is violated if read-committed is")),
            ("cursor-stability", "x~ x:1 | x~ x:2", "unknown", snapshot("is not checked directly")),
        ]
    ),
)
def test_the_output_says_how_the_name_of_a_level_was_taken(name, text, verdict, interpretation) -> None:
    result = check(events(text), name)
    assert result.verdict == verdict
    assert f"required: {name}, because" in result.sentence
    assert interpretation in wording(result.sentence)
    assert name in rashomon("list", "models").stdout or name == "strong-serializable"


@pytest.mark.slow
@pytest.mark.parametrize("text", ["? +x1 | ? x=", "! +x1 | ! x="])
def test_no_level_is_named_if_no_transaction_succeeded(tmp_path: Path, text: str) -> None:
    completed = rashomon("check", write(tmp_path, "jsonl", events(text)))
    assert completed.exit_code == 2
    assert "serializable" not in completed.output
    assert snapshot("no operation succeeded") in wording(completed.stdout)


@pytest.mark.slow
def test_too_many_choices_are_undecided_and_advice_is_given(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rashomon.checking.checkers.isolation.edges._MAX_CHOICE_EDGES", 1)
    result = check(events("x:1 | x:2 | x:3 | x~2"))
    assert result.verdict == "valid", "only read committed was demanded"
    assert result.statistics["strongest"] == ["strong-causal"]
    assert snapshot(
        "parallel-snapshot-isolation undecided, since too many writes have no known order: make transactions read a key before"
    ) in wording(result.sentence)
    assert check(events("x:1 | x:2 | x:3 | x~2"), "serializable").verdict == "unknown"


@pytest.mark.slow
def test_registers_may_have_an_initial_value() -> None:
    history = events("x~0 x:1 | x~1")
    assert "add --initial 0 " in check(history).sentence
    assert check(history, initial=0).statistics["strongest"] == ["strict-serializable"]
    with pytest.raises(
        BadInput, check=message_matches(snapshot('0 is written to "x" \\(event 3\\), but is also its initial value'))
    ):
        check(events("x~0 x:0 | x~0"), initial=0)


@pytest.mark.slow
def test_the_levels_are_listed() -> None:
    completed = rashomon("list", "models")
    assert completed.exit_code == 0
    assert all(level.name in completed.stdout for level in LEVELS)


@pytest.mark.slow
def test_versions_of_the_store_settle_the_order_of_writes() -> None:
    steps = [[["w", "x", 1, 7], ["r", "y", None]], [["w", "x", 2, 5], ["w", "y", 3]], [["r", "x", 1]]]
    history = [
        {"process": process, "type": kind, "value": transaction}
        for kind in ("invoke", "ok")
        for process, transaction in enumerate(steps)
    ]
    assert check(history).statistics["strongest"] == ["strong-causal"]
    without = [{**event, "value": [step[:3] for step in event["value"]]} for event in history]
    assert check(without).statistics["strongest"] == ["strict-serializable"]


def test_an_unknown_level_is_corrected() -> None:
    with pytest.raises(BadInput, check=message_contains(snapshot("did you mean 'serializable'"))):
        check(events(SKEW), "serialisable")

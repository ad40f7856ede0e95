"""Reading transactions from files and lists, and converting them."""

from __future__ import annotations

import random
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon import check
from rashomon.common.errors import BadInput
from tests.support.mutate import mutate_bytes, mutate_value
from tests.support.snapshots import matches, message_contains, message_matches, wording
from tests.support.tiers import first_is_fast
from tests.support.typed_transactions import SKEW, events, rashomon, write


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["edn", "jsonl", "json"])
@pytest.mark.parametrize("has_f", [True, False])
def test_histories_of_elle_are_recognized(tmp_path: Path, kind: str, has_f: bool) -> None:
    history = [{name: value for name, value in event.items() if has_f or name != "f"} for event in events(SKEW)]
    file = write(tmp_path, kind, history)
    completed = rashomon("check", file)
    assert completed.exit_code == 0, completed.output
    assert completed.stdout.splitlines()[0] == "strongest: strong-snapshot-isolation"
    assert "write skew: Transactions missed each other's writes" in completed.stdout
    assert "But T2 must come before T1" in completed.stdout
    assert rashomon("check", file, "--model", "isolation").stdout == completed.stdout
    assert rashomon("check", file, "--model", "serializable").exit_code == 1
    assert rashomon("check", file, "--model", "snapshot-isolation").exit_code == 0


TABLE = """\
client,transaction
ann,append x 1; r y []
bob,append y 2; r x []
ann,r x [1]
"""


AS_SAVED = [
    TABLE.replace(",", "\t").replace("client", "Process").rstrip(),
    # a spreadsheet with semicolons, a title and empty rows
    "Monday;\n;\nclient;transaction\n"
    + "".join('{};"{}"\n;\n'.format(*row.split(",")) for row in TABLE.splitlines()[1:]),
]


@pytest.mark.slow
@pytest.mark.parametrize("text", first_is_fast([TABLE, *AS_SAVED]))
def test_a_handwritten_table_is_checked(tmp_path: Path, text: str) -> None:
    (tmp_path / "history.csv").write_text(text)
    completed = rashomon("check", tmp_path / "history.csv")
    assert completed.exit_code == 0, completed.output
    assert completed.stdout.startswith("strongest: strong-session-snapshot-isolation\n")
    assert matches(snapshot(r"T1 \(line \d\) must come before T2 \(line \d\)"), " ".join(completed.stdout.split()))
    assert rashomon("check", tmp_path / "history.csv", "--model", "serializable").exit_code == 1


def test_a_table_needs_no_name(tmp_path: Path) -> None:
    (tmp_path / "transactions").write_text(TABLE)
    assert check(tmp_path / "transactions").statistics["strongest"] == ["strong-session-snapshot-isolation"]


def test_a_table_may_have_times_and_outcomes(tmp_path: Path) -> None:
    (tmp_path / "history.csv").write_text(
        "client,type,transaction,call_ms,return_ms\n"
        "ann,ok,append x 1,0,10\n"
        "ann,fail,append x 2,20,30\n"
        "bob,,append x 3,20,\n"
        'cy,ok,"r x [1, 3]",40,50\n'
    )
    completed = rashomon("check", tmp_path / "history.csv", "--model", "strict-serializable")
    assert completed.exit_code == 0, completed.output


def test_decimals_may_have_a_comma(tmp_path: Path) -> None:
    (tmp_path / "history.csv").write_text("client;transaction;call;return\nann;w x 1;0;1,5\nbob;r x null;1,25;2\n")
    assert check(tmp_path / "history.csv", "strict-serializable").verdict == "valid"


def test_no_strong_level_is_claimed_without_times(tmp_path: Path) -> None:
    (tmp_path / "history.csv").write_text(TABLE)
    completed = rashomon("check", tmp_path / "history.csv", "--model", "strict-serializable")
    assert completed.exit_code == 3
    assert snapshot("add call and return times") in wording(completed.stderr)


BAD = {
    "unknown step": ([["add", "x", 1]], snapshot("has the step .* but only append, w and r are supported")),
    "half a step": ([["append", "x"]], snapshot("is not a step such as")),
    "no steps": (7, snapshot("is not a transaction: expected a list of steps")),
    "written twice": ([["append", "x", 1]], snapshot(r"1 is written to .x. twice \(line 2 and line 4\)")),
    "two kinds": ([["w", "x", 2]], snapshot(r"\(line 2\).*\(line 4\): a key must be used either as a list")),
}


@pytest.mark.parametrize("name", BAD)
def test_bad_input_gives_one_message_with_its_line(tmp_path: Path, name: str) -> None:
    value, problem = BAD[name]
    history = [{"process": 0, "type": kind, "value": [["append", "x", 1]]} for kind in ("invoke", "ok")]
    history += [{"process": 0, "type": kind, "value": value} for kind in ("invoke", "ok")]
    with pytest.raises(BadInput, check=message_matches(problem)):
        check(write(tmp_path, "jsonl", history), "isolation")


@pytest.mark.parametrize(
    ("row", "problem"),
    [
        ("ann,jump x 1", snapshot("csv:2: a transaction has the step")),
        ("ann,append x", snapshot("csv:2: .* lacks the value that it writes")),
        ("ann,r x 1 2", snapshot("csv:2: .* a list needs brackets")),
        ("ann,r x [1,2]", snapshot("csv:2: the row has 3 cells, but the table has 2 columns")),
        ("ann,nonsense", snapshot("csv:2: .* is not a step")),
    ],
)
def test_a_bad_row_of_a_table_is_named(tmp_path: Path, row: str, problem: str) -> None:
    (tmp_path / "history.csv").write_text(f"client,transaction\n{row}\n")
    with pytest.raises(BadInput, check=message_matches(problem)):
        check(tmp_path / "history.csv")


@pytest.mark.long
@pytest.mark.parametrize("kind", ["edn", "jsonl", "csv"])
def test_damaged_histories_are_checked_or_rejected(tmp_path: Path, kind: str) -> None:
    file = tmp_path / f"history.{kind}"
    history = events("+x1 y~ | x=1 y:2 | x= y~2")
    whole = TABLE.encode() if kind == "csv" else write(tmp_path, kind, history).read_bytes()
    for seed in range(60):
        rng = random.Random(seed)
        file.write_bytes(mutate_bytes(rng, whole))
        with suppress(BadInput):
            assert "crashed" not in check(file, rng.choice(["auto", "isolation", "serializable"])).sentence, seed
        with suppress(BadInput):
            check(mutate_value(rng, history, 2), "isolation")


def test_a_process_has_one_transaction_at_a_time(tmp_path: Path) -> None:
    begun = {"process": 0, "type": "invoke", "value": [["append", "x", 1]]}
    file = write(tmp_path, "jsonl", [begun, {**begun, "value": [["append", "x", 2]]}])
    with pytest.raises(
        BadInput,
        check=message_matches(
            snapshot(r"jsonl:2: .* process 0 invokes an operation while its operation from event 0 is pending")
        ),
    ):
        check(file)


def test_a_transaction_without_an_end_may_have_happened(tmp_path: Path) -> None:
    file = write(tmp_path, "jsonl", [event for event in events("? +x1 | x=1") if event["type"] != "info"])
    assert check(file, "strict-serializable").verdict == "valid"


@pytest.mark.long
@pytest.mark.parametrize("kind", ["edn", "jsonl", "csv"])
def test_transactions_are_converted(tmp_path: Path, kind: str) -> None:
    (tmp_path / "table.csv").write_text(TABLE)
    for source in (tmp_path / "table.csv", write(tmp_path, "json", events(SKEW)), write(tmp_path, "edn", events(SKEW))):
        out = source.with_name(f"{source.name}.{kind}")
        completed = rashomon("convert", source, out, "--to", kind)
        assert completed.exit_code == 0, completed.output
        first, again = check(source), check(out)
        assert again.statistics["strongest"] == first.statistics["strongest"]
        assert [finding.anomaly for finding in again.findings] == [finding.anomaly for finding in first.findings]


def test_elle_gets_keywords_and_numbers(tmp_path: Path) -> None:
    (tmp_path / "table.csv").write_text(TABLE)
    assert rashomon("convert", tmp_path / "table.csv", tmp_path / "out.edn", "--to", "edn").exit_code == 0
    assert (tmp_path / "out.edn").read_text().splitlines() == [
        snapshot('{:process 0, :type :ok, :f :txn, :value [[:append "x" 1] [:r "y" []]], :index 0}'),
        snapshot('{:process 1, :type :ok, :f :txn, :value [[:append "y" 2] [:r "x" []]], :index 1}'),
        snapshot('{:process 0, :type :ok, :f :txn, :value [[:r "x" [1]]], :index 2}'),
    ]


# ---- programs


@pytest.mark.slow
def test_a_list_of_operations_is_checked() -> None:
    history = [
        {"process": 0, "value": [["append", "x", 1]], "call": 0, "return": 1},
        {"process": 1, "value": [["r", "x", None]], "result": [["r", "x", [1]]], "call": 2, "return": 3},
        {"process": 2, "value": [["r", "x", []]], "call": 4, "return": 5},
    ]
    assert check(history, "serializable")
    result = check(history, "strict-serializable")
    assert result.verdict == "violation"
    with pytest.raises(AssertionError, match="stale read: A transaction missed a write that precedes it"):
        result.assert_valid()


@pytest.mark.slow
def test_transactions_keep_their_replicas(tmp_path: Path) -> None:
    (tmp_path / "history.csv").write_text("client,transaction,replica\nann,append x 1,n1\nbob,r x [1 1],n2\n")
    listed = [{**event, "replica": f"n{event['process'] + 1}"} for event in events("+x1 | x=1,1")]
    histories: list[Any] = [tmp_path / "history.csv", write(tmp_path, "jsonl", listed), listed]
    for history in histories:
        assert [operation["replica"] for operation in check(history).findings[0].operations] == ["n1", "n2"]


def test_joined_logs_of_transactions_that_overlap_are_rejected() -> None:
    """In the order of the lines, the read would begin after the append had returned."""
    history = [{**event, "time": time} for event, time in zip(events("+x1 | x=", False), (10, 35, 20, 40), strict=True)]
    with pytest.raises(BadInput, check=message_contains(snapshot("time must not go backward"))):
        check(history, "strict-serializable")

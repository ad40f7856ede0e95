"""What a history does not record, such as a response, a value or a process, is never taken for something else."""

from __future__ import annotations

import json
import math
import sys
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon import BadInput, check
from tests.support.snapshots import message_matches, wording
from tests.support.typed_transactions import rashomon

Item = dict[str, Any]


def save(directory: Path, name: str, *lines: str | Item) -> Path:
    path = directory / name
    path.write_text("".join(f"{line if isinstance(line, str) else json.dumps(line)}\n" for line in lines))
    return path


def edn(*calls: str) -> list[str]:
    """Return the events of calls such as `write nil ok 5`, each by its own process. `-` leaves out the value."""
    lines = []
    for process, call in enumerate(calls):
        f, invoked, outcome, completed = call.split()
        for kind, value in (("invoke", invoked), (outcome, completed)):
            lines.append(f"{{:process {process}, :type :{kind}, :f :{f}{'' if value == '-' else f', :value {value}'}}}")
    return lines


def rows(*calls: Item) -> list[Item]:
    return [{"process": 0, "call": 2 * number, "return": 2 * number + 1, **call} for number, call in enumerate(calls)]


def events(*calls: Item) -> list[Item]:
    pairs = [({"type": "invoke", "f": call["f"], "value": call.get("value")}, {"type": "ok", **call}) for call in calls]
    return [{"process": 0, **event} for pair in pairs for event in pair]


WRITE = {"f": "write", "value": 1}


@pytest.mark.slow
@pytest.mark.parametrize("layout", [rows, events])
@pytest.mark.parametrize(
    ("before", "call"),
    [
        (WRITE, {"f": "read"}),
        ({"f": "put", "value": 1}, {"f": "get"}),
        ({"f": "enqueue", "value": 1}, {"f": "dequeue"}),
        ({"f": "push", "value": 1}, {"f": "pop"}),
        ({"f": "generate", "result": None}, {"f": "generate"}),
        ({"f": "echo", "value": 1, "result": 1}, {"f": "echo", "value": 2}),
        ({"f": "send", "value": 1, "result": 0}, {"f": "poll_all"}),
    ],
)
def test_a_missing_result_is_not_a_result_of_null(tmp_path: Path, layout: Any, before: Item, call: Item) -> None:
    for last, verdict in ((call, "unknown"), ({**call, "result": None}, "violation")):
        history = layout(before, last)
        assert check(history).verdict == check(save(tmp_path, "h.jsonl", *history)).verdict == verdict


@pytest.mark.slow
def test_a_table_or_an_edn_file_can_lack_results(tmp_path: Path) -> None:
    result = check(save(tmp_path, "h.csv", "f,value,call,return", "write,1,0,1", "read,,2,3"))
    assert result.verdict == "unknown"
    assert snapshot("h.csv:3: the result of this read was not recorded") in wording(result.sentence)
    assert check(save(tmp_path, "h.csv", "f,result,call,return", "generate,,0,1", "generate,,2,3")).verdict == "unknown"
    assert check(save(tmp_path, "h.edn", *edn("write 1 ok 1", "read nil ok -"))).verdict == "unknown"
    assert check(save(tmp_path, "h.edn", *edn("write 1 ok 1", "read nil ok nil")), literal=True).verdict == "violation"


def test_a_missing_result_does_not_hide_another_violation() -> None:
    result = check(rows(WRITE, {"f": "read"}, {"f": "read", "result": 7}))
    assert [finding.anomaly for finding in result.findings] == ["value from nowhere"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "calls",
    [
        ("write nil ok 5", "read nil ok 5"),
        ("enqueue nil ok 5", "dequeue nil ok 5"),
        ("add nil ok 5", "read nil ok [5]"),
        ("append nil ok 5", "read nil ok [5]"),
        ("write 1 ok 1", "cas [1,nil] ok [1,5]", "read nil ok 5"),
    ],
)
def test_a_value_can_be_recorded_in_the_completion(tmp_path: Path, calls: tuple[str, ...]) -> None:
    path = save(tmp_path, "h.edn", *edn(*calls))
    assert check(path).verdict == "valid"
    for format in ("jsonl", "csv", "edn"):
        assert rashomon("convert", path, tmp_path / format, "--to", format).exit_code == 0
        assert check(tmp_path / format).verdict == "valid", format
    wrong = [*calls[:-1], calls[-1].replace("5", "6")]
    assert check(save(tmp_path, "h.edn", *edn(*wrong))).verdict == "violation"


@pytest.mark.parametrize(("seen", "verdict"), [("5", "valid"), ("6", "unknown"), ("nil", "unknown")])
def test_a_write_that_timed_out_before_its_value_was_recorded(tmp_path: Path, seen: str, verdict: str) -> None:
    history = edn("write nil ok 5", "write nil info nil", f"read nil ok {seen}")
    assert check(save(tmp_path, "h.edn", *history)).verdict == verdict


@pytest.mark.parametrize(("before", "verdict"), [((), "unknown"), (("write 1 ok 1",), "violation")])
def test_null_is_a_placeholder_if_no_write_has_a_value(tmp_path: Path, before: tuple[str, ...], verdict: str) -> None:
    path = save(tmp_path, "h.edn", *edn(*before, "write nil info nil", "read nil ok 6"))
    assert check(path).verdict == check(path, verdict_only=True).verdict == verdict


def test_a_written_value_may_be_in_the_column_of_results() -> None:
    result = check(rows({"f": "write", "result": 5}, {"f": "read", "result": 5}))
    assert result.verdict == "unknown"
    assert snapshot("the value of this write was not recorded") in wording(result.sentence)


NEVER = [2**63 - 1, 2**64 - 1, 2**53 - 1, 2**31 - 1, float(2**63), (2**63 - 1) / 1e9, sys.float_info.max, math.inf]


@pytest.mark.slow
@pytest.mark.parametrize("never", [*NEVER, "Infinity", "+Inf", "9.22337E+18", datetime.max.isoformat()])
def test_a_return_at_the_end_of_time_is_no_response(tmp_path: Path, never: Any) -> None:
    operations = rows(WRITE, {"f": "read", "result": None, "return": never}, {"f": "read", "result": 1})
    table = ["f,value,result,call,return", "write,1,,0,1", f"read,,,2,{never}", "read,,1,4,5"]
    times = (0, 1, 2, 3, 4, never)
    timed = [
        {**event, "time": time}
        for event, time in zip(
            events(WRITE, {"f": "read", "result": 1}, {"f": "read", "result": None}), times, strict=True
        )
    ]
    event_table = [
        "process,type,f,value,time",
        *(f"0,{e['type']},{e['f']},{e.get('value') or e.get('result') or ''},{e['time']}" for e in timed),
    ]
    files = [operations, table, timed, event_table]
    for history in (operations, timed, *(save(tmp_path, str(number), *lines) for number, lines in enumerate(files))):
        result = check(history)
        assert (result.verdict, result.statistics["crashed"]) == ("valid", 1), history


@pytest.mark.parametrize(("outcome", "verdict"), [("fail", "violation"), ("ok", "valid")])
def test_a_write_that_failed_at_the_end_of_time_has_no_effect(outcome: str, verdict: str) -> None:
    history = [
        {"process": 0, "type": "invoke", "f": "write", "value": 1, "time": 0},
        {"process": 1, "type": "invoke", "f": "read", "value": None, "time": 1},
        {"process": 1, "type": "ok", "f": "read", "value": 1, "time": 2},
        {"process": 0, "type": outcome, "f": "write", "value": 1, "time": 2**63 - 1},
    ]
    assert check(history).verdict == verdict


def test_edn_and_transactions_can_return_at_the_end_of_time(tmp_path: Path) -> None:
    lines = zip(edn("write 1 ok 1", "read nil ok 1", "read nil ok nil"), (0, 1, 2, 3, 4, "##Inf"), strict=True)
    assert check(save(tmp_path, "h.edn", *(f"{line[:-1]}, :time {time}}}" for line, time in lines))).verdict == "valid"
    table = save(tmp_path, "h.csv", "transaction,call,return", "w x 1,0,1", "r x null,2,inf", "r x 1,3,4")
    assert check(table, "strict-serializable").verdict == "valid"


def test_a_clock_may_pass_the_limit_of_an_integer_type() -> None:
    stale = rows(WRITE, {"f": "read", "result": None})
    shifted = [{**row, "call": row["call"] + 2**31 - 4, "return": row["return"] + 2**31 - 4} for row in stale]
    assert check(shifted).verdict == "violation"


@pytest.mark.parametrize("level", ["sequential", "causal"])
@pytest.mark.parametrize("processes", [None, ("a", ""), ("", "")])
def test_the_order_of_processes_needs_processes(tmp_path: Path, level: str, processes: tuple[str, str] | None) -> None:
    lines = ["f,value,result,call,return", "write,1,,0,1", "read,,,2,3"]
    if processes:
        lines = [f"{cell},{line}" for cell, line in zip(("process", *processes), lines, strict=True)]
    for history in (save(tmp_path, "h.csv", *lines), rows(WRITE, {"f": "read", "result": None, "process": None})):
        with pytest.raises(BadInput, check=message_matches(snapshot("add the column or field `process`"))):
            check(history, consistency=level)
        assert check(history, consistency="linearizable").statistics["strongest"] == []


@pytest.mark.slow
def test_session_guarantees_need_processes(tmp_path: Path) -> None:
    table = save(tmp_path, "h.csv", "transaction,call,return", "w x 1,0,1", "r x null,2,3")
    elle = [{"type": kind, "value": [step]} for step in (["w", "x", 1], ["r", "x", None]) for kind in ("invoke", "ok")]
    for history in (table, elle):
        with pytest.raises(BadInput, check=message_matches(snapshot("add the column or field `process`"))):
            check(history, "strong-session-serializable")
        assert not [level for level in check(history).statistics["strongest"] if "session" in level]


@pytest.mark.parametrize("name", ["replica", "node", "Node ID", "server", "host"])
@pytest.mark.parametrize("as_events", [False, True])
def test_other_names_of_the_replica(tmp_path: Path, name: str, as_events: bool) -> None:
    calls = [{"f": "add", "value": 1, name: 1}]
    calls += [{"f": "read", "result": seen, name: node, "final": True} for node, seen in enumerate(([], [1]))]
    as_pairs = [{"process": 0, "type": kind, **call} for call in calls for kind in ("invoke", "ok")]
    history = as_pairs if as_events else rows(*calls)
    for result in (check(history), check(save(tmp_path, "h.jsonl", *history))):
        assert [finding.anomaly for finding in result.findings] == ["lost element"]


def test_the_column_replica_outranks_node(tmp_path: Path) -> None:
    result = check(save(tmp_path, "h.csv", "node,replica,f,result,call,return", "client-1,n2,read,7,0,1"), literal=True)
    assert (result.findings[0].operations[0]["replica"], result.statistics["read_as"]) == ("n2", "ignored: node")


@pytest.mark.parametrize(
    ("lines", "verdict"),
    [
        (["generate,,3.1", "generate,,3.10", "generate,,31e-1"], "valid"),
        (["generate,,3.10", "generate,,3.10"], "violation"),
        (["send,5.0,0.0", 'poll_all,9.0,"[[0, 5]]"'], "valid"),
        (["add,2.0,", "read,,2.0"], "valid"),
        (["add,a,", "add,b,", "read,,\"['a', 'b']\""], "valid"),
        (["read,,set()", "add,a,", "read,,{'a'}"], "valid"),
        (["write,1,", 'cas,"(1, None)",True', "read,,"], "valid"),
        (["write,[a,", "read,,[a"], "valid"),
    ],
)
def test_cells_as_python_and_pandas_write_them(tmp_path: Path, lines: list[str], verdict: str) -> None:
    timed = [f"{line},{2 * number},{2 * number + 1}" for number, line in enumerate(lines)]
    assert check(save(tmp_path, "h.csv", "f,value,result,call,return", *timed)).verdict == verdict


def test_a_history_that_no_candidate_accepts_is_rejected_with_its_line(tmp_path: Path) -> None:
    path = save(tmp_path, "h.csv", "f,value,result,call,return", "add,a,,0,1", "read,,a b,2,3")
    with pytest.raises(BadInput, check=message_matches(snapshot("h.csv:3: a read of a set returns an array"))):
        check(path)

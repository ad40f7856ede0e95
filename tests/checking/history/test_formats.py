"""Tests reading, writing and detecting every history format, and that errors name the file and line."""

from __future__ import annotations

import json
import random
from io import StringIO
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from hypothesis import given, settings
from hypothesis import strategies as st
from inline_snapshot import snapshot

from rashomon.checking.history.events import Event
from rashomon.checking.history.formats import FORMATS, edn, open_history, write_history
from rashomon.checking.history.formats import events_of as events_of_record
from rashomon.checking.history.formats import text as lines
from rashomon.checking.history.formats.python import record_from
from rashomon.checking.history.formats.table import format_cell, parse_cell
from rashomon.checking.history.formats.text import BadLine
from rashomon.checking.history.operations import HistoryOperation, PairedOperations
from rashomon.cli.main import main
from rashomon.common.errors import BadInput
from tests.support.references import REFERENCES, random_history
from tests.support.snapshots import message_contains, message_matches, wording
from tests.support.tiers import first_is_fast

JSONL = """\
{"index":0,"time":5,"type":"invoke","process":0,"f":"write","key":"x","value":1,"replica":"n1"}
{"index":1,"time":6,"type":"invoke","process":"nemesis","f":"inject","fault":"kill","number":1}
{"index":2,"time":7,"type":"ok","process":0,"f":"write","key":"x","value":1,"replica":"n2"}
{"index":3,"time":7,"type":"info","process":"harness","f":"note","value":"the final reads begin"}
{"index":4,"time":8,"type":"invoke","process":1,"f":"read","key":"x","value":null}
{"index":5,"time":9,"type":"ok","process":1,"f":"read","key":"x","value":null,"result":1}
"""

EDN = """\
; a comment first
[{:process 0, :type :invoke, :f :write, :value 1, :time 10 :index 0}
 {:process :nemesis, :type :info, :f :start, :value "cut [1 2]"}
 #jepsen.history.Op{:process 0, :type :ok, :f :write, :value 1, :time 30}
 #_ {:process 9 :type :invoke :f :read}
 {:process 1 :type :invoke :f :cas :value [1 2] :time 25}
 {:process 2 :type :invoke :f :read :value nil :time 26}
 {:process 1 :type :fail :f :cas :value [1 2] :time 27}
 {:process 2 :type :ok :f :read :value 1 :time 28}
 {:process 0 :type :invoke :f :cas :value [1 3] :time 29}
 {:process 0 :type :info :f :cas :value [1 3] :error [:timeout "x"] :time 31}]
""".replace('"cut [1 2]"}', '"cut [1 2]", :time 20}')

LOG = """\
INFO  jepsen.core - Everything is set up
INFO  jepsen.util - 0\t:invoke\t:write\t1
INFO  jepsen.util - 0\t:ok\t:write\t1
INFO  jepsen.util - :nemesis\t:info\t:start\t"a [b"
INFO  jepsen.util - 1\t:invoke\t:cas\t[2 3]
INFO  jepsen.util - 2\t:invoke\t:cas\t[1 4]
INFO  jepsen.util - 1\t:fail\t:cas\t[2 3]
INFO  jepsen.util - 2\t:fail\t:cas\t[1 4]\t:not-connected
INFO  jepsen.util - 1\t:invoke\t:write\t5
INFO  jepsen.util - 1\t:info\t:write\t:timed-out
INFO  jepsen.util - 2\t:invoke\t:read\tnil
INFO  jepsen.util - 2\t:ok\t:read\t5
"""

PORCUPINE = """\
{:process 0, :type :invoke, :f :append, :key "k \\"1\\"", :value "x 0 0 y"}
{:process 1, :type :invoke, :f :get, :key "2", :value nil}
{:process 0, :type :ok, :f :append, :key "k \\"1\\"", :value "x 0 0 y"}
{:process 1, :type :ok, :f :get, :key "2", :value ""}
"""

CSV_OPERATIONS = """\
process,f,key,value,result,call,return
2,read,x,,"[1, ""a""]",0.2,0.25
1,write,x,"[1, ""a""]",,0,0.1
1,cas,x,"[1, 2]",,1,
"""

CSV_EVENTS = """\
process;type;f;value;time_ms
0;invoke;enqueue;a;0.5
1;invoke;dequeue;;1
0;ok;enqueue;a;2
1;ok;dequeue;a;3
"""

Short = tuple[int | str, str, str, Any, Any, str]


def short(operations: list[HistoryOperation]) -> list[Short]:
    return [
        (operation.process, operation.f, operation.key, operation.value, operation.result, operation.type)
        for operation in operations
    ]


def record(tmp_path: Path, name: str, text: str, format: str = "auto") -> PairedOperations:
    (tmp_path / name).write_text(text, "utf-8")
    return open_history(tmp_path / name, format).read()


def error_message(tmp_path: Path, text: str, format: str = "auto", name: str = "history") -> str:
    with pytest.raises(BadInput) as caught:
        record(tmp_path, name, text, format)
    sentence = str(caught.value)
    assert "\n" not in sentence
    return sentence.replace(str(tmp_path), "")


def test_jsonl(tmp_path: Path) -> None:
    found = record(tmp_path, "history.jsonl", JSONL)
    assert short(found.operations) == [(0, "write", "x", 1, None, "ok"), (1, "read", "x", None, 1, "ok")]
    assert [
        (operation.call_ns, operation.return_ns, operation.index, operation.replica) for operation in found.operations
    ] == [
        (5, 7, 0, "n2"),
        (8, 9, 4, None),
    ]


def test_jsonl_truncated_at_its_end(tmp_path: Path) -> None:
    assert len(record(tmp_path, "history.jsonl", JSONL + '{"index":6,"ti').operations) == 2


def test_edn(tmp_path: Path) -> None:
    found = record(tmp_path, "history.edn", EDN)
    assert short(found.operations) == [
        (0, "write", "", 1, None, "ok"),
        (2, "read", "", None, 1, "ok"),
        (0, "cas", "", [1, 3], None, "info"),
    ]
    assert short(found.failed) == [(1, "cas", "", [1, 2], None, "fail")]
    # The order of the lines counts, and times never run back.
    assert [operation.call_ns for operation in found.operations] == [10, 30, 30]


@pytest.mark.parametrize("shape", ["{}", "[{}]", "({})", "[\n{}\n]", "\n\n{}\n"])
def test_edn_in_a_vector_a_list_or_bare(tmp_path: Path, shape: str) -> None:
    maps = "{:process 0 :type :invoke :f :read}{:process 0, :type :ok, :f :read, :value #{3 1 2}}"
    found = record(tmp_path, "history.edn", shape.replace("{}", maps), "edn")
    assert short(found.operations) == [(0, "read", "", None, [1, 2, 3], "ok")]


def test_edn_with_keys_in_its_values(tmp_path: Path) -> None:
    text = (
        "{:type :invoke, :f :write, :value [7 3], :process 0}\n{:type :invoke, :f :read, :value [8 nil], :process 1}\n"
        "{:type :info, :f :start, :value nil, :process :nemesis}\n"
        "{:type :ok, :f :write, :value [7 3], :process 0}\n{:type :ok, :f :read, :value [8 nil], :process 1}\n"
        "{:type :invoke, :f :cas, :value [7 [3 4]], :process 0}\n{:type :ok, :f :cas, :value [7 [3 4]], :process 0}\n"
    )
    assert short(record(tmp_path, "history.edn", text).operations) == [
        (0, "write", "7", 3, None, "ok"),
        (1, "read", "8", None, None, "ok"),
        (0, "cas", "7", [3, 4], True, "ok"),
    ]
    assert snapshot("/history:3: the value 3 is not a pair") in wording(
        error_message(tmp_path, "\n\n{:type :ok :f :read :value 3 :process 0}", "edn-keyed")
    )


def test_log_lines(tmp_path: Path) -> None:
    found = record(tmp_path, "etcd.log", LOG)
    assert short(found.operations) == [
        (0, "write", "", 1, None, "ok"),
        (1, "cas", "", [2, 3], False, "ok"),
        (1, "write", "", 5, None, "info"),
        (2, "read", "", None, 5, "ok"),
    ]
    assert short(found.failed) == [(2, "cas", "", [1, 4], None, "fail")]


def test_log_lines_aligned_with_blanks(tmp_path: Path) -> None:
    text = LOG.replace("\t", "   ").replace("[1 4]   :not", "[1 4] :not")
    assert read_logs(tmp_path, text) == read_logs(tmp_path, LOG)
    assert snapshot("/history:13: cannot read the value: the file ends") in wording(
        error_message(tmp_path, f"{text}INFO  jepsen.util - 0 :invoke :cas [3\n")
    )
    assert snapshot("/history:13: expected process, type, f and value") in wording(
        error_message(tmp_path, f"{text}INFO  jepsen.util - 0   :ok\n")
    )


def read_logs(tmp_path: Path, text: str) -> tuple[list[Short], list[Short]]:
    found = record(tmp_path, "etcd.log", text)
    return short(found.operations), short(found.failed)


def test_history_txt(tmp_path: Path) -> None:
    text = "0\t:invoke\t:read\tnil\n:nemesis\t:info\t:start\tnil\n0\t:ok\t:read\t3\n"
    assert short(record(tmp_path, "history.txt", text).operations) == [(0, "read", "", None, 3, "ok")]


def test_porcupine(tmp_path: Path) -> None:
    found = record(tmp_path, "c10.txt", PORCUPINE)
    assert short(found.operations) == [
        (0, "append", 'k "1"', "x 0 0 y", None, "ok"),
        (1, "get", "2", None, "", "ok"),
    ]
    assert open_history(tmp_path / "c10.txt").initial_value == ""


def test_csv_of_operations(tmp_path: Path) -> None:
    found = record(tmp_path, "history.csv", CSV_OPERATIONS)
    assert short(found.operations) == [
        (1, "write", "x", [1, "a"], None, "ok"),
        (2, "read", "x", None, [1, "a"], "ok"),
        (1, "cas", "x", [1, 2], None, "info"),
    ]
    assert [(operation.call_ns, operation.return_ns) for operation in found.operations] == [
        (0, 100_000_000),
        (200_000_000, 250_000_000),
        (1_000_000_000, None),
    ]


def test_a_line_of_json_may_be_a_whole_operation(tmp_path: Path) -> None:
    lines = [
        {"process": 2, "f": "read", "key": "x", "result": [1, "a"], "call": 0.2, "return": 0.25},
        {"process": 1, "f": "write", "key": "x", "value": [1, "a"], "call": 0, "return": 0.1},
        {"process": 1, "f": "cas", "key": "x", "value": [1, 2], "call": 1},
    ]
    text = "".join(f"{json.dumps(line)}\n" for line in lines)
    found, table = record(tmp_path, "history.jsonl", text), record(tmp_path, "history.csv", CSV_OPERATIONS)
    assert short(found.operations) == short(table.operations)


def test_csv_of_operations_with_equal_times_counts_them_as_concurrent(tmp_path: Path) -> None:
    found = record(tmp_path, "history.csv", "f,value,result,call,return\nwrite,1,,0,5\nread,,1,5,9\n")
    write, read = found.operations
    assert write.ended is not None and read.began < write.ended
    assert write.process != read.process


def test_csv_of_events(tmp_path: Path) -> None:
    found = record(tmp_path, "history", CSV_EVENTS)
    assert short(found.operations) == [(0, "enqueue", "", "a", None, "ok"), (1, "dequeue", "", None, "a", "ok")]
    assert found.operations[0].call_ns == 500_000


@pytest.mark.parametrize(
    ("text", "format"),
    [(JSONL, "jsonl"), (EDN, "edn"), (LOG, "jepsen-log"), (PORCUPINE, "porcupine"), (CSV_OPERATIONS, "csv"),
     (CSV_EVENTS, "csv"), ("#a.b.Op{:f :read}", "edn"), ("#a.b/Op\n{:f :read}", "edn"), ("#_ 5 {:f :read}", "edn"),
     ("", "jsonl"), ("\n\n", "jsonl"), ("[]", "edn"), ("({:process 0", "edn")],
)  # fmt: skip
def test_formats_are_recognized_by_file_content(tmp_path: Path, text: str, format: str) -> None:
    (tmp_path / "anything").write_text(text)
    assert open_history(tmp_path / "anything").format == format


def events_of(history: list[HistoryOperation], failed: list[HistoryOperation], chance: random.Random) -> list[Event]:
    timeline: list[tuple[int, Event]] = []
    for operation in [*history, *failed]:
        event: Event = {"process": operation.process, "f": operation.f, "value": operation.value}
        if operation.key:
            event["key"] = operation.key
        timeline.append((operation.began, {"type": "invoke", **event}))
        if operation.type == "ok":
            result = {} if operation.result is None else {"result": operation.result}
            timeline.append((operation.ended or 0, {"type": "ok", **event, **result}))
        elif operation.type == "fail" or chance.random() < 0.5:
            timeline.append((1000 + operation.began, {"type": operation.type, **event, "error": "lost"}))
    return [
        {"index": index, "time": 1000 * index, **event}
        for index, (_, event) in enumerate(sorted(timeline, key=lambda instant: instant[0]))
    ]


@pytest.mark.slow
@pytest.mark.parametrize("format", ["jsonl", "edn", "jepsen-log", "csv"])
@pytest.mark.parametrize("name", REFERENCES)
def test_a_written_history_reads_back_unchanged(tmp_path: Path, format: str, name: str) -> None:
    for seed in range(15):
        chance = random.Random(f"{name} {seed}")
        history = random_history(chance, REFERENCES[name], 12, 0.2, spoiled=0.5)
        if format in ("edn", "jepsen-log"):  # these record a rejection as a failure, and null as no result
            history = [
                operation
                for operation in history
                if not is_rejection(operation) and operation.result != operation.value
            ]
        failed = [history.pop() for _ in range(len(history) // 6)]
        for operation in failed:
            operation.type, operation.result, operation.ended = "fail", None, None
        for operation in [*history, *failed]:
            operation.key = "" if format == "jepsen-log" else chance.choice(["", "k", "1", 'a "b", c'])
        events = events_of(history, failed, chance)
        write_history(events, tmp_path / f"{seed}", format)
        found = open_history(tmp_path / f"{seed}", format).read()
        where = f"{name}, seed {seed}"
        assert short(found.operations) == short(sorted(history, key=lambda operation: operation.began)), where
        assert sorted(map(repr, short(found.failed))) == sorted(map(repr, short(failed))), where
        if format != "jepsen-log":
            assert open_history(tmp_path / f"{seed}").format.removesuffix("-keyed") == format, where


def is_rejection(operation: HistoryOperation) -> bool:
    return (operation.f in ("cas", "acquire", "release") and operation.result is False) or (
        operation.f in ("dequeue", "pop") and operation.result is None and operation.type == "ok"
    )


@pytest.mark.slow
@pytest.mark.parametrize("name", REFERENCES)
def test_the_events_of_a_record_are_its_operations(name: str) -> None:
    chance = random.Random(name)
    for number in range(20):
        before = record_from(random_history(chance, REFERENCES[name], 12, 0.3, spoiled=0.5))
        for operation in chance.sample(before.operations, 3):
            before.operations.remove(operation)
            operation.type, operation.result = "fail", None
            before.failed.append(operation)
        after = record_from(events_of_record(before))
        assert sorted(map(repr, short(after.failed))) == sorted(map(repr, short(before.failed))), f"history {number}"
        assert short(after.operations) == short(before.operations), f"history {number}"
        for operation, other in zip(before.operations, after.operations, strict=True):
            assert (operation.call_ns, operation.return_ns) == (other.call_ns, other.return_ns)
            assert sorted(part.index for part in overlapping(operation, before)) == sorted(
                before.operations[after.operations.index(part)].index for part in overlapping(other, after)
            )


def overlapping(operation: HistoryOperation, record: PairedOperations) -> list[HistoryOperation]:
    return [
        other
        for other in record.operations
        if (operation.ended is None or other.began < operation.ended)
        and (other.ended is None or operation.began < other.ended)
    ]


def test_a_table_of_operations_becomes_events(tmp_path: Path) -> None:
    (tmp_path / "in.csv").write_text(
        "process,f,value,result,call,return\n1,write,1,,0,\n1,read,,1,2,3\n2,write,5,,1,\n"
    )
    completed = CliRunner().invoke(
        main, ["convert", str(tmp_path / "in.csv"), str(tmp_path / "out.edn"), "--to", "edn"]
    )
    assert completed.exit_code == 0, completed.output
    assert (tmp_path / "out.edn").read_text().splitlines()[2:5] == [
        snapshot("{:process 1, :type :info, :f :write, :value 1, :time 2000000000, :index 2}"),
        snapshot("{:process 1, :type :invoke, :f :read, :value nil, :time 2000000000, :index 3}"),
        snapshot("{:process 1, :type :ok, :f :read, :value 1, :time 3000000000, :index 4}"),
    ]
    assert short(open_history(tmp_path / "out.edn").read().operations) == [
        (1, "write", "", 1, None, "info"),
        (2, "write", "", 5, None, "info"),
        (1, "read", "", None, 1, "ok"),
    ]


def test_a_failed_conversion_leaves_no_file(tmp_path: Path) -> None:
    (tmp_path / "in.edn").write_text(EDN)
    completed = CliRunner().invoke(
        main, ["convert", str(tmp_path / "in.edn"), str(tmp_path / "out"), "--to", "porcupine"]
    )
    assert completed.exit_code == 3
    assert snapshot("supports get, put and append, not 'write'") in wording(completed.stderr)
    assert [path.name for path in tmp_path.iterdir()] == ["in.edn"]
    (tmp_path / "in.edn").write_text("{:process")
    completed = CliRunner().invoke(main, ["convert", str(tmp_path / "in.edn"), str(tmp_path / "out"), "--to", "csv"])
    assert completed.exit_code == 3
    assert snapshot("in.edn:1: the file ends in the middle of a value") in wording(completed.stderr)


@pytest.mark.parametrize(
    ("f", "value", "result", "written"),
    [
        ("cas", [1, 2], False, ":type :fail, :f :cas, :value [1 2]"),
        ("pop", None, None, ":type :fail, :f :pop, :value nil"),
        ("append", 5, 5, ":type :ok, :f :append, :value 5"),
        ("add", False, False, ":type :ok, :f :add, :value false"),
    ],
)
def test_operation_maps_keep_results_that_jepsen_cannot_express(
    tmp_path: Path, f: str, value: object, result: object, written: str
) -> None:
    both = {"process": 0, "f": f, "value": value}
    write_history([{"type": "invoke", **both}, {"type": "ok", "result": result, **both}], tmp_path / "x.edn", "edn")
    completion = (tmp_path / "x.edn").read_text().splitlines()[1]
    assert completion == f"{{:process 0, {written}, :rashomon/result {edn.dumps(result)}}}"
    assert short(open_history(tmp_path / "x.edn").read().operations) == [(0, f, "", value, result, "ok")]


@pytest.mark.slow
def test_reads_that_were_called_with_their_results_are_converted_without(tmp_path: Path) -> None:
    lines = [
        "{:process 0, :type :invoke, :f :read, :value 4}",
        "{:process 0, :type :ok, :f :read, :value 4}",
        "{:process 1, :type :invoke, :f :read, :value 5}",
    ]
    source, converted = tmp_path / "in.edn", tmp_path / "out.jsonl"
    source.write_text("\n".join(lines))
    assert CliRunner().invoke(main, ["convert", str(source), str(converted), "--to", "jsonl"]).exit_code == 0
    assert short(open_history(converted).read().operations) == [
        (0, "read", "", None, 4, "ok"),
        (1, "read", "", None, None, "info"),
    ]
    source.write_text("\n".join(lines).replace(":ok, :f :read, :value 4", ":ok, :f :read, :value 6"))
    converted.unlink()
    assert CliRunner().invoke(main, ["convert", str(source), str(converted), "--to", "jsonl"]).exit_code == 0
    assert short(open_history(converted).read().operations)[0] == (0, "read", "", 4, 6, "ok")


@pytest.mark.slow
def test_converting_a_porcupine_log_prints_the_initial_value(tmp_path: Path) -> None:
    (tmp_path / "in").write_text(
        '{:process 0, :type :invoke, :f :get, :key "a", :value nil}\n{:process 0, :type :ok, :f :get, :key "a", :value ""}\n'
    )
    completed = CliRunner().invoke(
        main, ["convert", str(tmp_path / "in"), str(tmp_path / "out.jsonl"), "--to", "jsonl"]
    )
    assert snapshot("check it with --initial '\"\"'") in wording(completed.stderr)
    assert CliRunner().invoke(main, ["check", str(tmp_path / "out.jsonl"), "--initial", '""']).exit_code == 0


def test_a_rejected_cas_is_a_failure_in_log_lines(tmp_path: Path) -> None:
    both = {"process": 0, "f": "cas", "value": [1, 2]}
    events = [{"type": "invoke", **both}, {"type": "ok", "result": False, **both}]
    write_history(events, tmp_path / "x.log", "jepsen-log")
    assert short(open_history(tmp_path / "x.log").read().operations) == [(0, "cas", "", [1, 2], False, "ok")]
    events[1] = {"type": "fail", "error": "down", **both}
    write_history(events, tmp_path / "y.log", "jepsen-log")
    assert short(open_history(tmp_path / "y.log").read().failed) == [(0, "cas", "", [1, 2], None, "fail")]


@pytest.mark.parametrize("format", ["edn", "jepsen-log", "porcupine", "csv", "jsonl"])
def test_processes_whose_names_a_format_cannot_express_are_numbered(tmp_path: Path, format: str) -> None:
    (tmp_path / "in.csv").write_text("f,value,result,call,return\nput,a,,0,5\nget,,b,1,6\nput,b,,7,8\n")
    before = open_history(tmp_path / "in.csv")
    write_history(before.events(), tmp_path / "out", format)
    found = short(open_history(tmp_path / "out").read().operations)
    assert [entry[1:] for entry in found] == [entry[1:] for entry in short(before.read().operations)]
    named = ["row 2", "row 3", "row 4"]
    assert [entry[0] for entry in found] == ([0, 1, 2] if format in ("jepsen-log", "porcupine") else named)


def test_numbers_assigned_to_processes_do_not_collide(tmp_path: Path) -> None:
    def event(process: int | str) -> Event:
        return {"process": process, "type": "invoke", "f": "read", "value": None}

    write_history([event(0), event("p-1"), event("a b"), event("7"), event(-2)], tmp_path / "out", "jepsen-log")
    found = open_history(tmp_path / "out", "jepsen-log").read().operations
    assert [operation.process for operation in found] == [0, "p-1", 1, 2, 3]
    with pytest.raises(
        BadInput,
        check=message_contains(
            snapshot("event None belongs to process 0, but that number was assigned to a process whose")
        ),
    ):
        write_history([event("a b"), event(0)], tmp_path / "out", "jepsen-log")


def test_porcupine_is_written_as_it_was_read(tmp_path: Path) -> None:
    events = [
        {"process": 0, "type": "invoke", "f": "append", "key": "a", "value": 'x "1" y'},
        {"process": 1, "type": "invoke", "f": "get", "key": "b", "value": None},
        {"process": 0, "type": "ok", "f": "append", "key": "a", "value": 'x "1" y'},
        {"process": 1, "type": "ok", "f": "get", "key": "b", "value": None, "result": None},
    ]
    write_history(events, tmp_path / "c.txt", "porcupine")
    found = open_history(tmp_path / "c.txt")
    assert found.format == "porcupine"
    assert short(found.read().operations) == [
        (0, "append", "a", 'x "1" y', None, "ok"),
        (1, "get", "b", None, "", "ok"),
    ]


@pytest.mark.parametrize(
    ("event", "format", "message"),
    [
        ({"process": 0, "type": "info", "f": "put", "value": "1"}, "porcupine", snapshot("whose outcome is unknown")),
        (
            {"process": 0, "type": "invoke", "f": "cas", "value": [1, 2]},
            "porcupine",
            snapshot("get, put and append, not 'cas'"),
        ),
        ({"process": 0, "type": "invoke", "f": "put", "value": 1}, "porcupine", snapshot("strings only, not 1")),
        ({"process": 0, "type": "invoke", "f": "put", "key": "k", "value": 1}, "jepsen-log", snapshot("have no keys")),
        (
            {"process": 0, "type": "invoke", "f": "put it", "value": 1},
            "jepsen-log",
            snapshot("can't express the function 'put it'"),
        ),
        (
            {"process": 0, "type": "invoke", "f": ":put", "value": 1},
            "edn",
            snapshot("can't express the function ':put'"),
        ),
        ({}, "xml", snapshot("unknown format 'xml'")),
    ],
)
def test_data_that_a_format_cannot_express_is_rejected(tmp_path: Path, event: Event, format: str, message: str) -> None:
    with pytest.raises(BadInput, check=message_matches(message)):
        write_history([event], tmp_path / "out", format)


OK_LINE = '{"type":"ok","process":0,"f":"read","result":1}\n'


@pytest.mark.parametrize(
    ("text", "format", "message"),
    [
        ("not json\n{}\n", "jsonl", "/history:1: not JSON"),
        ("[1]\n", "jsonl", snapshot("/history:1: not a JSON object")),
        ("[" * 100_000 + "\n", "jsonl", "/history:1: not JSON"),
        ('{"value":' + "[" * 500 + "]" * 500 + "}\n", "jsonl", snapshot("/history:1: not JSON (it is nested too deeply)")),
        ('{"value":NaN}\n', "jsonl", snapshot("/history:1: not JSON (NaN is not JSON)")),
        (OK_LINE, "jsonl", snapshot("/history:1: not a valid history: event 0: process 0 completes 'read', which")),
        (JSONL.replace('"index":2', '"index":3'), "jsonl", snapshot("/history:3: event 3 is at position 2 in the file")),
        (JSONL.replace('"time":7', '"time":-7'), "jsonl", snapshot("time -7 is negative")),
        (JSONL.replace('"time":7', '"time":4.5'), "jsonl", snapshot("/history:3: not a valid history: event 2: time 4.5")),
        (JSONL.replace('"time":9', '"time":1'), "jsonl", snapshot("time must not go backward")),
        (JSONL.replace('"time":9,', ""), "jsonl", snapshot("/history:6: not a valid history: event 5 has no time")),
        (JSONL.replace('"process":1', '"process":[1]'), "jsonl", snapshot("/history:5: not a valid history: process")),
        (JSONL.replace('"process":1', '"process":true'), "jsonl", snapshot("process true is neither a number nor a name")),
        (JSONL.replace('null,"result":1', '1,"result":1'), "jsonl", snapshot("put the returned value in `result`")),
        (JSONL.replace('"type":"ok"', '"type":"fine"'), "jsonl", snapshot("type 'fine' is not one of invoke, ok, fail, info")),
        (JSONL.replace('"f":"write"', '"f":7'), "jsonl", snapshot("the `f` field 7 is not the name of a function")),
        (EDN.replace(":process 2 :type :ok", ":process 1 :type :ok"), "edn", snapshot("/history:9: not a valid history")),
        (EDN.replace(":process 2 :type :invoke", ":process 1 :type :invoke"), "edn", snapshot("can have only one pending operation")),
        ("{:process 0 :type :invoke}", "edn", "/history:1: the operation"),
        ("{:process 0\n :type", "edn", snapshot("/history:2: the file ends in the middle of a value")),
        ("\n\n{:process 0 :type}", "edn", snapshot("/history:3: the last key of a map has no value")),
        ("{:process 0]", "edn", "/history:1: ']' has no matching opening bracket"),
        ("[1 2]", "edn", snapshot("/history:1: 1 is not an operation map")),
        ("(" * 1000, "edn", snapshot("/history:1: more than 100 brackets are open")),
        ('{:f "abc', "edn", "/history:1: not EDN"),
        ("{:f " + "1" * 5000, "edn", snapshot("/history:1: the number 11111111111111111111... is too long")),
        (LOG + "INFO  jepsen.util - 3\t:ok\n", "jepsen-log", snapshot("/history:13: expected process, type, f and value, separated by tabs")),
        (LOG + "INFO  jepsen.util - 3\t:invoke\t:cas\t[1\n", "jepsen-log", snapshot("/history:13: cannot read the value")),
        (PORCUPINE + "{:process 0}\n", "porcupine", snapshot("/history:5: not an operation of a key-value log")),
        ("a,b\n1,2\n", "csv", snapshot("/history:1: no column f and no column call and no column return")),
        ("f,call,return,ret\n", "csv", snapshot("/history:1: the field 'ret' is not one of")),
        ("f,call,call_ms,return\n", "csv", snapshot("two columns are called call")),
        (CSV_OPERATIONS + "1,read,x\n", "csv", snapshot("/history:5: the row has 3 cells, but the table has 7 columns")),
        (CSV_OPERATIONS.replace("0.25", "soon"), "csv", snapshot("/history:2: return 'soon' is not a time")),
        (CSV_OPERATIONS.replace("0.25", "-inf"), "csv", snapshot("/history:2: return '-inf' is not a time")),
        (CSV_OPERATIONS.replace("0.25", "0.1"), "csv", snapshot("/history:2: the operation returns at 0.1 s, before its call")),
        (CSV_OPERATIONS.replace(",0,0.1", ",-1,0.1"), "csv", snapshot("/history:3: the time of the call, -1 s, is negative")),
        (CSV_OPERATIONS.replace(",1,\n", ",0.05,0.2\n"), "csv", snapshot("/history:4: process 1 calls cas at 0.05 s, while")),
        (CSV_OPERATIONS.replace('"[1, ""a""]",0.2', '"[1,0.2'), "csv", "not CSV"),
        ("f,type,call,return\nread,ok,1,\n", "csv", snapshot("/history:2: the operation is ok, but its return time")),
        (CSV_EVENTS.replace("ok;deq", "done;deq"), "csv", snapshot("type 'done' is not one of")),
    ],
)  # fmt: skip
def test_errors_are_reported_with_file_and_line(tmp_path: Path, text: str, format: str, message: str) -> None:
    assert message in wording(error_message(tmp_path, text, format))


@pytest.mark.parametrize("text", ["what is this\n", "\x00\x01\x02", "<html>", "a,b,c\n1,2,3\n"])
def test_a_file_that_is_not_a_history_is_rejected_with_the_list_of_formats(tmp_path: Path, text: str) -> None:
    assert snapshot("the formats are jsonl, edn, edn-keyed, jepsen-log, porcupine, csv") in wording(
        error_message(tmp_path, text)
    )


@pytest.mark.parametrize("text", ["# Title\n", "#!/bin/sh\n", "#include <stdio.h>\n", "## 1. (first)\n"])
def test_a_text_that_begins_with_a_hash_is_not_taken_for_edn(tmp_path: Path, text: str) -> None:
    assert snapshot("not a history in any known format") in wording(error_message(tmp_path, text))
    assert "not a history in any known format" not in error_message(tmp_path, text, "edn")
    assert "not a history in any known format" not in error_message(tmp_path, text, name="history.edn")


@pytest.mark.slow
@pytest.mark.parametrize("format", first_is_fast(FORMATS))
def test_junk_is_rejected_or_empty_in_every_format(tmp_path: Path, format: str) -> None:
    seed = 5
    chance = random.Random(seed)
    for number in range(40):
        length = chance.choice([1, 10, 300])
        junk = bytes(chance.choice(b'{}[]()":;,\\#\t\n \x00\xff01a:') for _ in range(length))
        (tmp_path / "junk").write_bytes(junk)
        try:
            found = open_history(tmp_path / "junk", format).read()
        except BadInput as error:
            assert "\n" not in str(error), f"seed {seed}, file {number}"
        else:
            assert not found.operations, f"seed {seed}, file {number}: {junk!r}"


@pytest.mark.slow
@pytest.mark.parametrize("format", FORMATS)
def test_a_file_without_line_breaks_does_not_fill_the_memory(tmp_path: Path, format: str, monkeypatch: Any) -> None:
    monkeypatch.setattr(lines, "MAX_LINE_LENGTH", 1 << 20)
    monkeypatch.setattr(edn, "MAX_LINE_LENGTH", 1 << 20)
    assert snapshot("longer than 1 MB") in wording(error_message(tmp_path, '"' + "a" * (3 << 20), format))


def test_unreadable_files_are_reported(tmp_path: Path) -> None:
    with pytest.raises(BadInput, check=message_contains(snapshot("No such file"))):
        open_history(tmp_path / "nowhere")
    with pytest.raises(BadInput, check=message_contains(snapshot("can't be read"))):
        open_history(tmp_path / "nowhere", "edn").read()
    with pytest.raises(BadInput, check=message_contains(snapshot("unknown format 'ednn': did you mean 'edn'"))):
        open_history(tmp_path / "nowhere", "ednn")


JSON_VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text(),
    lambda children: st.lists(children, max_size=4) | st.dictionaries(st.text(), children, max_size=4),
    max_leaves=10,
)


@pytest.mark.long
@settings(max_examples=40)
@given(JSON_VALUES)
def test_json_values_survive_edn(value: Any) -> None:
    assert edn.loads(edn.dumps(value)) == value


@pytest.mark.long
@settings(max_examples=40)
@given(JSON_VALUES)
def test_json_values_survive_a_cell(value: Any) -> None:
    assert parse_cell(format_cell(value)) == value
    assert type(parse_cell(format_cell(value))) is type(value)


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("nil", None),
        (":a/b", "a/b"),
        ("sym-bol", "sym-bol"),
        ("12N", 12),
        ("-3.5M", -3.5),
        ("1e3", 1000.0),
        ('"a\\n\\u0041\\\\\\""', 'a\nA\\"'),
        ("\\a", "a"),
        ("\\newline", "\n"),
        ("\\u0041", "A"),
        ("##Inf", "Inf"),
        ("#inst \"2020\"", "2020"),
        ("#a #b [1]", [1]),
        ("[1 #_ 2 #_ [3 4] 5]", [1, 5]),
        ("#{:b :a}", ["a", "b"]),
        ("{:a {1 2}, \"b\" (3)}", {"a": {"1": 2}, "b": [3]}),
        ("^{:meta 1} [2]", [2]),
        ("; nothing\n 1 ; more", 1),
    ],
)  # fmt: skip
def test_edn_values(text: str, value: Any) -> None:
    assert edn.loads(text) == value


@pytest.mark.slow
def test_edn_is_read_the_same_however_it_is_cut(monkeypatch: Any) -> None:
    whole = list(edn.read_items(StringIO(EDN)))
    assert [line for line, _ in whole] == [2, 3, 4, 6, 7, 8, 9, 10, 11]
    for size in range(1, 60):
        monkeypatch.setattr(edn, "_CHUNK", size)
        assert list(edn.read_items(StringIO(EDN))) == whole, size


EDN_PARTS = [
    ':debug {:node "n1", 2 [3]}', ":value #{2 1}", ":value [#{} {:a}]", ":value x#{1 2}", ":value {:a [1}]",
    ":f :read", ":value nil", ":value [1 2]", ":value [[1 nil] [:a]]", ':value "a [b], c"', ':value ["x y" 2.5]',
    ":time 12", ":value #{2 1}", ":error [:timeout \"a\\nb\"]", ":value {:a 1}", '"f" -7N', ":value ]",
    ":value [1", "[1] 2", "{} 2", "3 4", ":odd", ":process 0,", ":value \\a", ":value #tag 3", ":n ٣",
    ':value "open', '"a":b', ":value [1]2", ":a[3]", ":c #_ 1 2", "; no\n:d 1",
]  # fmt: skip
PLAIN_EDN_WORDS = [
    ":a", ":b/c?", ":", "::a", ":nil", ":a:b", ":a#", "nil", "true", "0", "-12", "2.50", "1e400", '"x :y, [nil"', '""',
    "[1 [:r nil]]", "#{2 1}", "{:a {1 2}}", "{}", "[ ]", "[,1,]", "(1 -2 3.5)", "null", "NaN", "+1", "7N", '"a\\"b"', "#a 1",
]  # fmt: skip
ODD_EDN_WORDS = [
    "007", "-0", "-", "1-2", "1.", "[", "]", "{", "}", "(1]", "#", "#tag", "[#tag]", "#_", "^", "\n", "\r", "\0", '"', ":a;b",
    ":a(1)", '"\t"', '"\\ud83d\\ude00"', '\\"', '"} {:f "', '#{"}"}', "#{{}}", "#{1] [2}", "[" * 99 + "]" * 99, "9" * 5000,
    "9" * 400 + ".0", *EDN_PARTS,
]  # fmt: skip


def edn_outcome(text: str) -> tuple[str, str]:
    """Return the values of a file and of its first line, and the error that ended the reading."""
    found: list[Any] = []
    try:
        found.extend(edn.read_items(StringIO(text)))
        found.append(edn.loads(text.splitlines()[0]))
    except BadLine as problem:
        return repr(found), f"{problem.line}: {problem}"
    return repr(found), ""


@pytest.mark.long
def test_the_translation_of_edn_to_json_agrees_with_the_token_parser(monkeypatch: Any) -> None:
    def reject(text: str) -> None:
        raise ValueError

    for seed in range(1500):
        chance = random.Random(seed)
        words = chance.choices(PLAIN_EDN_WORDS, k=12)
        if chance.random() < 0.6:
            words[chance.randrange(12)] = chance.choice(ODD_EDN_WORDS)
        words = [word + chance.choice([" ", ", "] * 15 + ["", "\n"]) for word in words]
        maps = [f"{chance.choice(['', ' ', '#a.Op'])}{{{''.join(words[start : start + 4])}}}" for start in (0, 4, 8)]
        layout = chance.choice(["{}\n", "{}", "[{}]", "({})\n", "[[{}]]", "#_ {}"])
        text = layout.replace("{}", chance.choice(["\n", "\n", "\r\n", " "]).join(maps))
        quick = edn_outcome(text)
        with monkeypatch.context() as patch:
            patch.setattr(edn, "_parse_as_json", reject)
            assert quick == edn_outcome(text), f"seed {seed}: {text}"


@pytest.mark.parametrize(
    "text",
    [
        "#jepsen.history.Op{:index 0, :time 12, :type :invoke, :process 0, :f :cas, :value [7 [1 2]]}",
        '{:process :nemesis :type :info :f :start :value [:isolated {"n1" #{"n3" "n2"}}]}',
        '{:type :fail, :error (:timeout "no \\"leader\\" (yet); retry\\n" {:via [{:type java.io.IOException}]})}',
        "{:type :ok,\n :f :read,\n :value {0 10, 1 -5},\n :latency 0.25}",
    ],
    ids=["record", "nemesis", "error", "several-lines"],
)
def test_usual_events_do_not_need_the_token_parser(text: str) -> None:
    assert edn._parse_as_json(text) == edn.loads(f"; a comment\n{text}")


def test_edn_with_two_values_is_not_read_as_a_single_value() -> None:
    for text in ("1 2", "", "#_ 1"):
        with pytest.raises(BadLine, check=message_contains(snapshot("not one EDN value"))):
            edn.loads(text)


@pytest.mark.slow
def test_readers_stream(tmp_path: Path) -> None:
    """If the end of a file is corrupt, the reader yields everything before it first."""
    endless = "".join(
        f"{{:process {number} :type :invoke :f :read}}\n{{:process {number} :type :ok :f :read :value 1}}\n"
        for number in range(4_000)
    )
    file = StringIO(endless + "]")
    items = edn.read_items(file)
    next(items)
    assert file.tell() < len(endless)
    with pytest.raises(BadLine, match="has no matching opening bracket"):
        list(items)


def test_plain_lists() -> None:
    found = record_from(
        [
            {"f": "write", "value": 1, "call": 0.5, "return": 1},
            {"f": "read", "result": 1, "call": 2, "return": 3, "process": "a", "key": "x", "replica": "n1"},
            {"f": "write", "value": 2, "call": 4},
            {"f": "write", "value": 3, "call": 5, "return": 6, "type": "fail"},
        ]
    )
    assert [
        (operation.f, operation.key, operation.type, operation.call_ns, operation.return_ns)
        for operation in found.operations
    ] == [
        ("write", "", "ok", 500_000_000, 1_000_000_000),
        ("read", "x", "ok", 2_000_000_000, 3_000_000_000),
        ("write", "", "info", 4_000_000_000, None),
    ]
    assert len(found.failed) == 1
    assert short(record_from(map(json.loads, JSONL.splitlines())).operations)[1] == (1, "read", "x", None, 1, "ok")
    assert record_from([]).operations == []


@pytest.mark.parametrize(
    ("items", "message"),
    [
        ([{"f": "read", "call": 1, "ret": 2}], snapshot("operation 0 of the history: the field 'ret' is not one of")),
        ([{"f": "read", "call": "1"}], snapshot("its call is '1', not a number of seconds")),
        ([{"f": "read", "call": float("nan")}], snapshot("its call is nan")),
        ([{"call": 1}], snapshot("the `f` field None is not the name of a function")),
        ([{"f": "read", "call": 1, "type": "ok"}], snapshot("is ok, but its return time is missing")),
        ([{"f": "write", "value": {1, 2}, "call": 1}], snapshot("is not a JSON value")),
        ([{"f": "read", "call": 2, "return": 1}], snapshot("before its call")),
        (
            [{"f": "r", "call": 1, "return": 3, "process": 1}, {"f": "r", "call": 2, "process": 1}],
            snapshot("only one pending operation"),
        ),
        ([("read", 1)], snapshot("is not a mapping")),
        ([{"f": "read", "type": "ok", "process": 1}], snapshot("which it did not invoke")),
    ],
)
def test_errors_in_a_plain_list_are_reported(items: list[Any], message: str) -> None:
    with pytest.raises(BadInput, check=message_matches(message)):
        record_from(items)

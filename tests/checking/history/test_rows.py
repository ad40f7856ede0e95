"""Tables and lists of operations as people, programs and spreadsheets write them."""

from __future__ import annotations

import csv
import json
import random
from collections.abc import Callable
from datetime import datetime, timedelta, timezone
from io import StringIO
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon import check
from rashomon.checking.history.formats import open_history, write_history
from rashomon.checking.history.operations import PairedOperations
from rashomon.cli.main import main
from rashomon.common.errors import BadInput
from tests.support.snapshots import message_contains, wording
from tests.support.tiers import first_is_fast
from tests.support.verdicts import verdict_of_checker

STALE = "process,f,value,result,call,return\nc1,write,1,,0,1\nc1,write,2,,2,3\nc2,read,,1,4,5\n"
"""A stale read."""


@pytest.fixture(autouse=True)
def nothing_to_clean_up(monkeypatch):
    """Keep these tests independent of anything that other runs have left on this machine."""
    monkeypatch.setattr("rashomon.harness.clusters.cleanup.clean_up", list)


def run_check(tmp_path: Path, text: str | bytes, name: str = "history.csv") -> tuple[int, str, str]:
    """Return the exit code, the output and the messages of `rashomon check`, without line breaks."""
    (tmp_path / name).write_bytes(text if isinstance(text, bytes) else text.encode())
    output = CliRunner().invoke(main, ["check", str(tmp_path / name)])
    return (
        output.exit_code,
        " ".join(output.stdout.split()),
        " ".join(output.stderr.replace(f"{tmp_path}/", "").split()),
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        # A write with an error may not have happened, and a read with an error gives no information.
        "f,value,result,call,return,error\nwrite,1,,0,1,\nwrite,2,,2,3,timed out\nread,,1,4,5,\nread,,,6,7,refused\n",
        # It may have happened, too.
        "f,value,result,call,return,error\nwrite,1,,0,1,\nwrite,2,,2,3,timed out\nread,,2,4,5,\n",
        "f,value,result,call,return,type,error\nwrite,1,,0,1,ok,None\nwrite,2,,2,3,failed,timed out\nread,,2,4,5,ok,None\n",
        "f,value,result,call,return\nwrite,1,OK,0,1\nwrite,2,timeout,2,3\nread,,1,4,5\nread,,TimeoutError: 2 s,6,7\n",
        *(
            f"f,key,value,result,call,return\nget,cart,,{nothing},0,1\nput,cart,3,,2,3\nget,cart,,3,4,5\n"
            for nothing in ("None", "nil", "<nil>", "NULL", "NaN", "null", "undefined")
        ),
        "f,value,result,call,return\nwrite,1,,0,1\nwrite,2,,2,None\nread,,1,4,5\nread,,2,6,7\n",
    ],
)
def test_a_missing_response_or_a_missing_value_is_not_a_violation(tmp_path, text):
    code, result, _ = run_check(tmp_path, text)
    assert (code, result[:5]) == (0, "valid")


@pytest.mark.slow
def test_an_operation_certainly_did_not_happen_only_if_its_type_says_so(tmp_path):
    table = "f,value,result,call,return,type,error\nwrite,1,,0,1,{},{}\nread,,1,4,5,,\n"
    for kind, error, code in (
        ("fail", "", 1),
        (":fail", "", 1),
        ("failed", "", 1),
        ("fail", "refused", 1),
        ("failed", "timed out", 0),
        ("error", "", 0),
        ("timeout", "", 0),
        ("ok", "reset by peer", 0),
    ):
        assert run_check(tmp_path, table.format(kind, error))[0] == code, (kind, error)


@pytest.mark.slow
@pytest.mark.parametrize(("counts", "code"), [((1, 0), 0), ((0, 1), 1), ((0, 0), 3)])
def test_a_delete_may_return_a_count_but_not_a_status(tmp_path, counts, code):
    table = "f,key,value,result,call,return\nput,a,5,,0,1\ndelete,a,,{},2,3\ndelete,a,,{},4,5\nget,a,,,6,7\n"
    assert run_check(tmp_path, table.format(*counts))[0] == code


@pytest.mark.slow
def test_a_string_that_looks_like_an_error_is_a_value_if_a_client_wrote_it(tmp_path):
    table = "f,value,result,call,return\nwrite,{},,0,1\nwrite,2,,2,3\nread,,{},4,5\n"
    assert run_check(tmp_path, table.format("failed", "failed"))[0] == 1
    code, _, output = run_check(tmp_path, table.format("1", "failed"))
    assert (code, output) == (2, snapshot('rashomon: history.csv: result "failed" = unknown outcome'))
    door = [{"f": "cas", "value": ["ok", "failed"], "result": True, "call": 0, "return": 1}]
    door += [{"f": "read", "result": "failed", "call": 2, "return": 3}]
    assert check(door, initial="ok").verdict == "valid"
    assert check([*door, {"f": "write", "value": "ok", "call": 4, "return": 5}, {**door[1], "call": 6, "return": 7}],
                 initial="ok").verdict == "violation"  # fmt: skip
    assert check([door[1], {**door[1], "call": 6, "return": 7, "result": 1}], initial="failed").verdict == "violation"


@pytest.mark.parametrize(
    "result", [False, "ERR timeout", {"ok": False}, {"error": "no leader"}, {"status": "timed out"}]
)
def test_a_write_that_returned_an_error_may_not_have_happened(result):
    history = [
        {"f": "write", "value": 1, "call": 0, "return": 1, "result": {"ok": True, "error": None}},
        {"f": "write", "value": 2, "call": 2, "return": 3, "result": result},
        {"f": "read", "result": 1, "call": 4, "return": 5},
    ]
    assert check(history).verdict == "valid"
    assert check([*history[:1], {**history[1], "result": True}, history[2]]).verdict == "violation"
    once = [{**history[0], "result": True}, {**history[1], "result": False}]
    assert check(once, "write-once").verdict == "valid"
    assert check([{**once[0], "result": False}, once[1]], "write-once").verdict == "violation"


@pytest.mark.parametrize("model", ["auto", "lock"])
def test_a_write_under_a_lock_that_returned_false_was_rejected(model):
    history = [
        {"f": "acquire", "value": {"owner": "a", "lease_seconds": 2}, "result": True, "call": 0, "return": 1},
        {"f": "write", "value": "a", "result": False, "call": 4, "return": 5},
    ]
    statistics = check(history, model).statistics
    assert (statistics["writes_after_lease"], statistics["writes_rejected"]) == (1, 1)


@pytest.mark.slow
def test_a_written_word_that_also_means_null_is_rejected_if_it_matters(tmp_path):
    table = "f,value,result,call,return\nwrite,None,,0,1\nread,,{},2,3\n"
    code, _, output = run_check(tmp_path, table.format("None"))
    assert (
        code,
        snapshot("history.csv:2: 'None' could be a string or null: write null") in wording(output),
    ) == (3, True)
    assert run_check(tmp_path, table.format(""))[0] == 3
    assert run_check(tmp_path, table.format("7"))[0] == 1
    quoted = table.replace("None", '"""None"""')
    assert run_check(tmp_path, quoted.format('"""None"""'))[0] == 0
    assert run_check(tmp_path, quoted.format("None"))[0] == 1
    assert run_check(tmp_path, table.replace("None", "null").format("None"))[0] == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "notes"),
    [
        (STALE, ""),
        (STALE.replace("process,f", "client,op").replace("call,return", "start,end"),
         "client = process, op = f, start = call, end = return"),
        ("region," + STALE.replace("\nc", "\neu,c"), "ignored: region"),
        ("," + STALE.replace("\nc", "\n7,c"), "ignored: a column without a name"),
        (STALE.replace("call,return", "startTime,End (s)"), "startTime = call, End (s) = return"),
        (STALE.replace("result,call", "latency_ms,call").replace(",,1,4", ",1,,4"), "ignored: latency_ms"),
        (STALE.replace("\n", ",\n"), "ignored: a column without a name"),
        (STALE.replace("write,1,,0", "write,1,,0").replace("\nc2", ",\nc2"), ""),
        (STALE.replace("process", "Process").replace("write", "WRITE").replace("read", "Read"), ""),
        (f"# run of 2 March\n\n{STALE}", ""),
        (f"sep=;\n{STALE}".replace(",", ";"), ""),
        (STALE.replace(",", ", "), ""),
        (f"{STALE} , ,\n,,,,,\n{STALE}"[: -len(STALE)], ""),
        (STALE.replace(",", " | "), ""),
        ("| " + STALE.replace(",", " | ").replace("return\n", "return\n|---|---|---|\n").replace("\n", " |\n| ")[:-2],
         "ignored: a column without a name"),
        (STALE.replace(",", "\t").encode("utf-16"), ""),
        (STALE.replace("\n", "\r\n").encode("utf-8-sig"), ""),
        (STALE.removesuffix("\n"), ""),
    ],
)  # fmt: skip
def test_typical_user_tables(tmp_path, text, notes):
    code, result, output = run_check(tmp_path, text)
    assert (
        code,
        snapshot(
            "stale read: A read returned a value that had already been overwritten. c1's write of 1 was acknowledged at 1.000 s. c1's write of 2 was acknowledged at 3.000 s. c2 read 1 between 4.000 s and 5.000 s"
        )
        in wording(result),
    ) == (1, True), output
    assert output == (notes and f"rashomon: history.csv: {notes}")
    (tmp_path / "anything").write_bytes(text if isinstance(text, bytes) else text.encode())
    assert open_history(tmp_path / "anything").format == "csv"


def times(spell: Callable[[int], Any], table: str = STALE) -> str:
    """Return the table with other times."""
    lines = [line.split(",") for line in table.splitlines()]
    lines[1:] = [[*line[:-2], *(str(spell(int(time))) for time in line[-2:])] for line in lines[1:]]
    return "".join(";".join(line) + "\n" for line in lines)


NOON = datetime(2026, 3, 2, 12, tzinfo=timezone(timedelta(hours=2)))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("spell", "notes"),
    [
        (lambda time: 2597960053368000 + time * 10**9, "times are nanoseconds"),  # time.monotonic_ns()
        (lambda time: 1790000000123456789 + time * 10**9, "times are nanoseconds"),  # time.time_ns()
        (lambda time: (time - 4) * 10**9 + 4 * 10**9, "times are nanoseconds"),  # since the first one
        (lambda time: 1790000000123 + time * 1000, "times are milliseconds"),
        (lambda time: f"{1790000000.25 + time:.6f}", ""),
        (lambda time: (NOON + timedelta(seconds=time)).isoformat(), ""),
        (lambda time: (NOON + timedelta(seconds=time)).strftime("%Y-%m-%d %H:%M:%S,250"), ""),
        (lambda time: f"2026-03-02T10:00:0{time}.123456789Z", ""),
        (lambda time: f"{time},5" if time else "0,5", ""),
    ],
)
def test_times_are_recognized_and_count_from_the_first(tmp_path, spell, notes):
    code, result, output = run_check(tmp_path, times(spell))
    assert (code, output) == (1, notes and f"rashomon: history.csv: {notes}")
    assert "read 1 between 4.000 s and" in result or "read 1 between 4.500 s and" in result


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "message"),
    [
        (times(lambda time: f"01/02/2024 10:00:0{time}"), snapshot(":2: call '01/02/2024 10:00:00' is not a time: day and month may")),
        (times(lambda time: f"10:00:0{time}"), snapshot(":2: call '10:00:00' is not a time: it lacks its date")),
        (times(lambda time: "1.234" if time == 1 else time), snapshot(":2: the time 1.234 is ambiguous")),
        (times(lambda time: "1.234" if time == 1 else f"{time},5"), snapshot("is ambiguous: write all times without thousands separators")),
        (times(lambda time: "2026-03-02T10:00:00Z" if time > 3 else time), snapshot("the time 2026-03-02T10:00:00Z is a date with")),
        (times(lambda time: f"2026-03-02T10:00:0{time}{'' if time else 'Z'}"), snapshot("a date without a time zone, but the first")),
        (STALE.replace("4,5", '"4,0","5,0"'), snapshot(":4: call '4,0' is not a time: write numbers without thousands")),
        (STALE.replace("process", "txn"), snapshot(":1: the field 'txn' is not one of process, type, f, key, value, result,")),
        (STALE.replace("process,", "process,client,").replace("c1,", "c1,c1,"), snapshot("two columns are called process: process and")),
        ("," + STALE.replace("\nc", "\nx,c"), snapshot(":2: 'x' is in a column without a name")),
        (STALE.replace("c2,read", "c2,read,read"), snapshot(":4: the row has 7 cells, but the table has 6 columns")),
    ],
)  # fmt: skip
def test_ambiguous_input_is_rejected(tmp_path, text, message):
    code, _, output = run_check(tmp_path, text)
    assert (code, message in wording(output)) == (3, True), output


@pytest.mark.slow
def test_times_that_most_operations_share_prove_nothing(tmp_path):
    code, output, _ = run_check(tmp_path, times(lambda time: "1.76648E+12").replace("call;return", "call_ms;return_ms"))
    assert (
        code,
        snapshot("most operations begin and end at the same instant") in wording(output),
        snapshot("format these cells") in wording(output),
    ) == (2, True, True)


@pytest.mark.slow
@pytest.mark.parametrize("size", first_is_fast([1 << 16, 50]))
def test_lists_in_json(tmp_path, monkeypatch, size):
    monkeypatch.setattr("rashomon.checking.history.formats.jsonl._BLOCK_BYTES", size)
    items = [
        {"client": 0, "f": "write", "value": 1, "call_ms": 0, "return_ms": 1000},
        {"client": 1, "f": "write", "value": 2, "call_ms": 2000, "return_ms": 3000},
        {"client": 0, "f": "read", "result": 1, "call_ms": 4000, "return_ms": 5000},
    ]
    texts = [json.dumps(items, indent=indent) for indent in (None, 0, 2)]
    texts += ["\n".join(json.dumps(item, indent=2) for item in items), lines := "\n".join(map(json.dumps, items))]
    for text in texts:
        code, result, output = run_check(tmp_path, text, "history.json")
        assert (
            code,
            snapshot(
                "stale read: A read returned a value that had already been overwritten. p0's write of 1 was acknowledged at 1.000 s. p1's write of 2 was acknowledged at 3.000 s. p0 read 1 between 4.000 s and 5.000 s"
            )
            in wording(result),
        ) == (1, True), text
        assert output == snapshot("rashomon: history.json: client = process")
        cut = run_check(tmp_path, text[:-9], "history.json")
        assert (cut[0], "that line was ignored" in cut[2]) == (0, text != lines), text
    assert check(items).statistics["read_as"] == "client = process"
    broken = json.dumps(items, indent=0).replace('"f": "read"', '"f": read')
    assert snapshot("history.json:18: not JSON (Expecting value)") in wording(
        run_check(tmp_path, broken, "history.json")[2]
    )
    code, _, output = run_check(tmp_path, json.dumps({"meta": {}, "ops": items}, indent=1), "history.json")
    assert (code, snapshot("this object contains the list 'ops'") in wording(output)) == (3, True)


@pytest.mark.slow
def test_events_in_json_whose_value_is_the_result(tmp_path):
    history = [("write", 1, 1), ("cas", [1, 2], [1, 2]), ("read", None, 2), ("read", None, 1)]
    events = [
        {"process": 0, "type": kind, "f": f, "value": value, "index": 2 * number + (kind == "ok")}
        for number, (f, *values) in enumerate(history)
        for kind, value in zip(("invoke", "ok"), values, strict=True)
    ]
    for end, verdict in ((-6, "valid"), (-4, "valid"), (-2, "valid"), (None, "violation")):
        assert check(events[:end]).verdict == verdict
        for text in (json.dumps(events[:end]), "".join(f"{json.dumps(event)}\n" for event in events[:end])):
            (tmp_path / "history.json").write_text(text)
            assert check(tmp_path / "history.json").verdict == verdict
    events[1]["result"] = None
    with pytest.raises(BadInput, check=message_contains(snapshot("put the returned value in `result`"))):
        check(events)


def test_lists_of_pandas_and_of_datetimes():
    nan = float("nan")
    rows = [
        {"process": 0.0, "f": "write", "value": 1.0, "result": nan, "call": NOON, "return": nan},
        {"process": 1.0, "f": "read", "value": nan, "result": nan, "call": NOON, "return": NOON + timedelta(seconds=1)},
    ]
    assert verdict_of_checker(check(rows)) == "valid"
    assert check([{**rows[0], "return": NOON}, {**rows[1], "call": NOON + timedelta(seconds=1)}]).verdict == "violation"


@pytest.mark.slow
def test_a_last_row_without_a_line_break_proves_no_more_than_it_can(tmp_path):
    """Its last time may lack digits, its other values may not."""
    table = "f,value,result,call,return\nwrite,1,,0,1\nread,,1,30,40\nwrite,2,,2,{}"
    assert run_check(tmp_path, table.format("25"))[0] == 2
    assert run_check(tmp_path, table.format("25") + "\n")[0] == 1
    assert run_check(tmp_path, "f,value,call,return,result\nwrite,1,0,1,\nread,,2,3,12")[0] == 2


@pytest.mark.slow
def test_a_terminal_without_the_letters_of_a_value_gets_escapes(tmp_path):
    (tmp_path / "x.csv").write_text("f,value,result,call,return\nwrite,1,,0,1\nread,,é🎉,2,3\n")
    for options in ([], ["--explain"]):
        completed = CliRunner(charset="ascii").invoke(main, ["check", str(tmp_path / "x.csv"), *options])
        assert (completed.exit_code, r"\u00e9\ud83c\udf89" in completed.stdout) == (1, True)
    completed = CliRunner(charset="ascii").invoke(main, ["check", str(tmp_path / "x.csv"), "--json"])
    assert json.loads(completed.stdout_bytes)[0]["findings"][0]["operations"][0]["result"] == "é🎉"


@pytest.mark.slow
def test_strings_in_windows_encodings_stay_distinct(tmp_path):
    table = "f,value,result,call,return\nwrite,à,,0,1\nread,,{},2,3\n"
    for read, code in (("à", 0), ("é", 1)):
        assert run_check(tmp_path, table.format(read).encode("cp1252"))[0] == code


@pytest.mark.parametrize(
    ("magic", "message"),
    [
        (b"\x1f\x8b\x08", "unpack it"),
        (b"PK\x03\x04", snapshot("save the sheet as CSV")),
        (b"\xd0\xcf\x11\xe0", "as CSV"),
    ],
)
def test_a_binary_file_is_rejected_with_advice(tmp_path, magic, message):
    code, _, output = run_check(tmp_path, magic + b"\x00\xff", "history.csv")
    assert (code, message in wording(output)) == (3, True)


@pytest.mark.long
def test_user_defined_functions_keep_their_results(tmp_path):
    (tmp_path / "bank.py").write_text(
        "from rashomon import Model\n\n\nclass Bank(Model):\n    functions = {'put': 'the result says failed'}\n\n"
        "    def initial(self):\n        return 0\n\n    def step(self, state, operation):\n"
        "        return [0] if operation.result == 'failed' else 'it never works'\n"
    )
    table = tmp_path / "history.csv"
    for result, code in (("failed", 0), ("timeout", 1)):
        table.write_text(f"f,value,result,call,return\nput,1,{result},0,1\n")
        assert CliRunner().invoke(main, ["check", str(table), "--model", f"{tmp_path}/bank.py:Bank"]).exit_code == code


WORDS = {
    "process": ("process", "client", "Thread"),
    "f": ("f", "op", "Operation"),
    "key": ("key", "Key"),
    "value": ("value", "argument"),
    "result": ("result", "output"),
    "call": ("call", "start", "begin"),
    "return": ("return", "end", "finishTime"),
}


def spellings(rows: list[dict[str, Any]], rng: random.Random) -> tuple[str, bytes]:
    """Return the file name and the text of a history in a random spelling."""
    names = {field: rng.choice(names) for field, names in WORDS.items()}
    if rng.random() < 0.4:
        rows = [{names[field]: value for field, value in row.items()} for row in rows]
        lines = "".join(f"{json.dumps(row)}\n" for row in rows)
        return "x.json", rng.choice((lines, lines[:-1], json.dumps(rows), json.dumps(rows, indent=1))).encode()
    scale, unit = rng.choice(((1, ""), (1000, "_ms"), (10**9, "_ns"), (0, "")))
    nothing = rng.choice(("", "None", "NULL", "nan"))
    delimiter = rng.choice(",;\t")
    text = StringIO()
    table = csv.writer(text, delimiter=delimiter, lineterminator=rng.choice(("\n", "\r\n")))
    has_index = rng.random() < 0.3
    fields = rng.sample(sorted(WORDS), len(WORDS))
    table.writerow([*([""] * has_index), *(names[field] + unit * (field in ("call", "return")) for field in fields)])
    for number, row in enumerate(rows):
        cells = {field: nothing if value is None else value for field, value in row.items()}
        for name in ("call", "return"):
            if row[name] is not None:
                instant = (NOON + timedelta(seconds=row[name])).isoformat()
                cells[name] = row[name] * scale if scale else instant
        if rng.random() < 0.5:
            cells["f"] = cells["f"].upper()
        table.writerow([*([number] * has_index), *(cells[field] for field in fields)])
    title = rng.choice(("", "", "A title\n\n", "# a comment, with a comma\n"))
    return "x.csv", (title + text.getvalue()).encode(rng.choice(("utf-8", "utf-8-sig", "utf-16")))


def shape(record: PairedOperations) -> list[Any]:
    return [
        (
            operation.process,
            operation.f.lower(),
            operation.key,
            operation.value,
            operation.result,
            operation.type,
            operation.began,
            operation.ended,
            operation.call_ns - first,
        )
        for operation in record.operations
        if (first := record.operations[0].call_ns) is not None
    ]


@pytest.mark.long
def test_every_spelling_of_a_history_reads_the_same(tmp_path):
    seed = random.randrange(10**9)
    print(f"seed {seed}")
    rng = random.Random(seed)
    for _ in range(60):
        rows = []
        for number in range(rng.randrange(1, 9)):
            is_read = rng.random() < 0.5
            call = 3 * number + rng.randrange(2)
            rows.append({
                "process": f"p{number}", "f": "read" if is_read else "write", "key": rng.choice("ab"),
                "value": None if is_read else number, "result": rng.choice((None, number)) if is_read else None,
                "call": call, "return": rng.choice((None, call + rng.randrange(9), call + rng.randrange(9))),
            })  # fmt: skip
        (tmp_path / "clean.jsonl").write_text("".join(f"{json.dumps(row)}\n" for row in rows))
        clean = shape(open_history(tmp_path / "clean.jsonl").read())
        for _ in range(4):
            name, text = spellings(rows, rng)
            (tmp_path / name).write_bytes(text)
            assert shape(open_history(tmp_path / name).read()) == clean, text


@pytest.mark.slow
def test_a_table_is_converted_the_same_way_as_it_is_checked(tmp_path):
    table = (
        "f,value,result,call,return,error\nwrite,1,OK,0,1,\nwrite,2,timeout,2,3,\nread,,1,4,5,\nread,,,6,7,refused\n"
    )
    assert run_check(tmp_path, table)[0] == 0
    for format in ("jsonl", "edn", "csv", "jepsen-log"):
        write_history(open_history(tmp_path / "history.csv").events(), tmp_path / format, format)
        assert check(tmp_path / format).verdict == "valid", format


@pytest.mark.slow
def test_operation_maps_without_a_last_line_break_keep_their_times(tmp_path):
    events = [
        "invoke :f :write :value 1",
        "ok :f :write :value 1",
        "invoke :f :write :value 2",
        "ok :f :write :value 2",
    ]
    events += ["invoke :f :read :value nil", "ok :f :read :value 1"]
    text = "\n".join(f"{{:process 0 :type :{event} :time {time}000000000}}" for time, event in enumerate(events, 1))
    assert snapshot("read 1 between 5.000 s and 6.000 s") in wording(run_check(tmp_path, text, "history.edn")[1])
    reader = open_history(tmp_path / "history.edn")
    assert [[operation.call_ns for operation in reader.read(whole=whole).operations] for whole in (True, False)] == [
        [10**9, 3 * 10**9, 5 * 10**9]
    ] * 2

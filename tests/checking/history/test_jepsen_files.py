"""Tests files as Jepsen and Porcupine write them: logs of every version, values with keys, and ambiguous input."""

from __future__ import annotations

import json
import random
import re
from pathlib import Path

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon.checking.checkers.check import check
from rashomon.checking.history.formats import edn, events_of, open_history, write_history
from rashomon.checking.history.formats.python import record_from
from rashomon.checking.history.operations import HistoryOperation
from rashomon.cli.main import main
from rashomon.common.errors import BadInput
from tests.support.references import REFERENCES, random_history
from tests.support.snapshots import wording

HISTORY = "0 :invoke :write 1|0 :ok :write 1|:nemesis :info :start nil|1 :invoke :read nil|1 :ok :read 1"
"""Operations as Jepsen logs them, with a blank for a tab and `|` for a line break."""

LOGGERS = [
    "INFO  jepsen.util - ",  # until 2016
    " INFO  jepsen.util - ",
    "INFO [2017-03-30 11:02:13,577] jepsen worker 3 - jepsen.util ",  # the tutorial
    "2021-02-26 23:39:01,300{GMT}\tINFO\t[jepsen worker 1] jepsen.util: ",
    "INFO\t[jepsen worker 1] jepsen.util: ",  # the console
    "2022-07-28 07:53:01,300{GMT}\tINFO\t[jepsen worker 1] jepsen.util: [ 2327886777 ] ",  # with the time
    "2026-07-01 23:39:01,300{GMT}\tINFO\t[jepsen worker 1] jepsen.print: ",
    "",  # history.txt
]


def log(history: str, logger: str = "") -> str:
    return "".join(logger + line.replace(" ", "\t", 3) + "\n" for line in history.split("|"))


def maps(history: str) -> str:
    """Return the history as operation maps."""
    parts = (line.split(" ", 3) for line in history.split("|"))
    return "".join(f"{{:process {who}, :type {kind}, :f {f}, :value {value}}}\n" for who, kind, f, value in parts)


def events(history: str) -> list[dict[str, object]]:
    """Return the history as a program has it after reading the operation maps."""
    parts = (line.split(" ", 3) for line in history.split("|"))
    return [
        {"process": int(who), "type": kind[1:], "f": f[1:], "value": edn.loads(value)} for who, kind, f, value in parts
    ]


def operations(path: Path, format: str = "auto") -> list[tuple[object, ...]]:
    record = open_history(path, format).read()
    return [
        (operation.process, operation.f, operation.key, operation.value, operation.result, operation.type)
        for operation in record.operations
    ]


@pytest.mark.parametrize("name", ["jepsen.log", "history.edn", "history"])
@pytest.mark.parametrize("logger", LOGGERS)
def test_logs_of_every_generation_are_read(tmp_path: Path, logger: str, name: str) -> None:
    (tmp_path / name).write_text(log(HISTORY, logger))
    assert operations(tmp_path / name) == [(0, "write", "", 1, None, "ok"), (1, "read", "", None, 1, "ok")]


@pytest.mark.slow
def test_a_log_may_begin_with_thousands_of_messages(tmp_path: Path) -> None:
    setup = "2021-02-26 23:39:01,300{GMT}\tINFO\t[jepsen node n1] jepsen.os.debian: Installing #{curl}\n" * 1000
    messages = (
        setup + '2021-02-26 23:39:01,300{GMT}\tINFO\t[main] jepsen.core: Running test:\n {:name "x"\n  :nodes [1]}\n'
    )
    (tmp_path / "jepsen.log").write_text(messages + log(HISTORY, LOGGERS[3]))
    assert len(operations(tmp_path / "jepsen.log")) == 2


@pytest.mark.slow
@pytest.mark.parametrize("logger", LOGGERS)
def test_a_cas_that_fails_without_an_error_did_not_happen(tmp_path: Path, logger: str) -> None:
    """Only the logs of etcd from 2014 mean that it found another value."""
    history = (
        "0 :invoke :write 1|0 :ok :write 1|0 :invoke :cas [1 2]|0 :fail :cas [1 2]|0 :invoke :read nil|0 :ok :read 1"
    )
    (tmp_path / "history").write_text(log(history, logger))
    (tmp_path / "history.edn").write_text(maps(history))
    assert check(tmp_path / "history.edn").verdict == "valid"
    assert check(tmp_path / "history").verdict == ("violation" if "jepsen.util - " in logger else "valid")


def returned(history: str) -> str:
    """Add to each invocation that it returned at once: `write [1 2]`, or `read [1 nil] -> [1 2]`."""
    lines = []
    for number, text in enumerate(history.split("|")):
        called, _, result = text.partition(" -> ")
        f = called.partition(" ")[0]
        lines += [f"{number} :invoke :{called}", f"{number} :ok :{f} {result or called.partition(' ')[2]}"]
    return "|".join(lines)


KEYED = {
    "cas only": "cas [7 [nil 1]]|cas [7 [1 2]]|cas [8 [nil 4]]",
    "writes and cas": "write [7 3]|write [8 5]|cas [7 [3 4]]|cas [8 [5 6]]",
    "cas of three": 'write ["a" 3]|cas ["a" 3 4]|read ["a" nil] -> ["a" 4]',
    "cas of three, no read": 'write ["a" 3]|write ["b" 5]|cas ["a" 3 4]',
    "locks": "acquire [0 nil]|acquire [1 nil]|release [0 nil]",
    "queue": "enqueue [1 10]|enqueue [2 20]|dequeue [2 nil] -> [2 20]|dequeue [1 nil] -> [1 10]",
    "a key with a blank": 'write ["room 7" 1]|write ["room 8" 2]|read ["room 7" nil] -> ["room 7" 1]',
    "a set that is read late": "|".join(f"add [{n % 3} {n}]" for n in range(3000))
    + f"|read [0 nil] -> [0 #{{{' '.join(str(n) for n in range(0, 3000, 3))}}}]",
    "an element": "add [1 5]|contains [1 5] -> [1 true]|contains [2 5] -> [2 false]",
}


@pytest.mark.long
@pytest.mark.parametrize("shape", ["history.edn", "history.txt", "jepsen.log"])
@pytest.mark.parametrize("name", KEYED)
def test_values_with_keys_are_recognized(tmp_path: Path, name: str, shape: str) -> None:
    history = returned(KEYED[name])
    text = maps(history) if shape == "history.edn" else log(history, LOGGERS[3] if shape == "jepsen.log" else "")
    (tmp_path / shape).write_text(text)
    assert all(key for _, _, key, *_ in operations(tmp_path / shape))
    result = check(tmp_path / shape)
    assert result.verdict == "valid", result.findings
    assert operations(tmp_path / shape, "edn-keyed") == operations(tmp_path / shape)
    (tmp_path / "history.json").write_text(json.dumps(events(history)))
    assert operations(tmp_path / "history.json") == operations(tmp_path / shape)
    assert check(events(history)).verdict == "valid"


WITHOUT_KEYS = {
    "pairs that are read": "write [1 2]|write [1 3]|read nil -> [1 3]",
    "a cas of numbers": "cas [nil 1]|cas [1 2]",
    "a cas of pairs": "write [1 2]|cas [[1 2] [3 4]]",
    "a cas from null to a pair": "cas [nil [1 2]]|cas [[1 2] [1 3]]",
    "a late read": "|".join(f"add [{n % 3} {n}]" for n in range(3000))
    + f"|read nil -> [{' '.join(f'[{n % 3} {n}]' for n in range(3000))}]",
    "an element that is a pair": "add [1 2]|contains [1 2] -> true",
}


@pytest.mark.long
@pytest.mark.parametrize("shape", ["history.edn", "history.txt"])
@pytest.mark.parametrize("name", WITHOUT_KEYS)
def test_values_that_are_pairs_have_no_keys(tmp_path: Path, name: str, shape: str) -> None:
    history = returned(WITHOUT_KEYS[name])
    (tmp_path / shape).write_text(maps(history) if shape == "history.edn" else log(history))
    assert not any(key for _, _, key, *_ in operations(tmp_path / shape))
    assert check(tmp_path / shape).verdict == "valid"
    (tmp_path / "history.json").write_text(json.dumps(events(history)))
    assert operations(tmp_path / "history.json") == operations(tmp_path / shape)
    assert check(events(history)).verdict == "valid"


@pytest.mark.parametrize("shape", ["history.edn", "history.txt"])
@pytest.mark.parametrize(
    "history",
    [
        'acquire ["n1" 5]|acquire ["n2" 5]',  # two locks and one owner, or one lock and two owners
        "write [1 2]|write [3 4]|read [1 2]",  # reads that were called with their result, as Knossos completes them
        "write [[1 2] 3]|cas [[1 2] [3 4]]",  # a key that is a vector, or a cas from [1 2]
    ],
)
def test_pairs_that_may_or_may_not_be_keys_are_rejected_with_advice(tmp_path: Path, history: str, shape: str) -> None:
    (tmp_path / shape).write_text(maps(returned(history)) if shape == "history.edn" else log(returned(history)))
    with pytest.raises(BadInput, match=f"{shape}.*: every value is a pair.*--format edn-keyed.*--format edn"):
        check(tmp_path / shape)
    assert all(key for _, _, key, *_ in operations(tmp_path / shape, "edn-keyed"))
    assert not any(key for _, _, key, *_ in operations(tmp_path / shape, "edn"))


def test_an_operation_that_did_not_succeed_may_have_its_error_as_value(tmp_path: Path) -> None:
    history = "0 :invoke :read [7 nil]|0 :fail :read :timed-out|1 :invoke :write [7 1]|1 :info :write :timed-out"
    (tmp_path / "history.edn").write_text(maps(history))
    assert operations(tmp_path / "history.edn") == [(1, "write", "7", 1, None, "info")]


@pytest.mark.slow
def test_a_truncated_log_proves_nothing_by_its_last_line_in_any_format(tmp_path: Path) -> None:
    text = log("0 :invoke :write 12|0 :ok :write 12|1 :invoke :read nil|1 :ok :read 12")
    (tmp_path / "history.txt").write_text(text[:-2])
    for format in ("auto", "jepsen-log", "edn"):
        assert check(tmp_path / "history.txt", format=format).verdict == "unknown"


def test_a_time_of_minus_one_means_no_time(tmp_path: Path) -> None:
    """The library `jepsen.history` writes it."""
    times = [":time -1}", ":time -1}", ":time -1}", ":time -1}", ":time -1}"]
    lines = maps(HISTORY).splitlines()
    for given, seconds in ((times, [0, 3]), ([":time 5}", *times[1:3], ":time 9}", times[4]], [5e-9, 9e-9])):
        text = "\n".join(line[:-1] + ", " + time for line, time in zip(lines, given, strict=True))
        (tmp_path / "history.edn").write_text(f"{text}\n")
        found = open_history(tmp_path / "history.edn").read().operations
        assert [operation.call_ns for operation in found] == [round(1e9 * second) for second in seconds]


@pytest.mark.slow
def test_the_binary_file_of_jepsen_is_named(tmp_path: Path) -> None:
    (tmp_path / "test.jepsen").write_bytes(b"JEPSEN\x00\x00\x00\x01" + bytes(range(256)))
    completed = CliRunner().invoke(main, ["check", str(tmp_path / "test.jepsen")])
    assert completed.exit_code == 3
    assert snapshot("check the history.edn next to it") in wording(completed.stderr)


@pytest.mark.slow
@pytest.mark.parametrize(
    "history",
    [
        "txn [[:append 3 1] [:r 4 nil]]|txn [[:r 3 nil] [:r 4 nil]] -> [[:r 3 [1]] [:r 4 nil]]",
        "txn [[:write :x 1] [:read :y nil]]",
        "read [[:r 9 nil]]|txn [[:w 9 1] [:r 0 nil]]|write [[:w 9 2]]",
        "txn [1 [[:append 3 1]]]|txn [1 [[:r 3 nil]]] -> [1 [[:r 3 [1]]]]",
    ],
)
def test_transactions_are_not_taken_for_operations_of_another_model(tmp_path: Path, history: str) -> None:
    (tmp_path / "history.edn").write_text(maps(returned(history)))
    (tmp_path / "history.json").write_text(json.dumps(events(returned(history))))
    (tmp_path / "history.txt").write_text(log(returned(history)))
    for name in ("history.edn", "history.json", "history.txt"):
        assert check(tmp_path / name).statistics["strongest"] == ["strict-serializable"]


@pytest.mark.slow
def test_keys_of_every_kind_are_converted(tmp_path: Path) -> None:
    history = returned('write [7 1]|write ["7 a" 2]|write [[:a 1] 3]|read [[:a 1] nil] -> [[:a 1] 3]')
    (tmp_path / "in.edn").write_text(maps(history))
    for number, name in enumerate(("out.edn", "out.jsonl", "again.edn")):
        source = tmp_path / ("in.edn", "in.edn", "out.jsonl")[number]
        completed = CliRunner().invoke(
            main, ["convert", str(source), str(tmp_path / name), "--to", name.rpartition(".")[2]]
        )
        assert completed.exit_code == 0, completed.output
        assert operations(tmp_path / name) == operations(tmp_path / "in.edn")


def varied(value: object, chance: random.Random) -> object:
    """Return another value in place of this one, mostly a vector."""
    return chance.choice([value, [value, None], [value, 7], [[value]], str(value)])


@pytest.mark.long
@pytest.mark.parametrize("name", ["register", "kv", "set", "queue", "lock", "log", "counter"])
def test_keys_that_are_converted_to_operation_maps_are_read_and_separated_by_knossos(tmp_path: Path, name: str) -> None:
    """Knossos sees process, type, f and value. It treats rejected operations as failures, so the histories contain none."""
    for seed in range(25):
        chance = random.Random(f"{name} {seed}")
        history: list[HistoryOperation] = []
        keys = chance.choice([[""], ["k"], ["", "k", "1"], ["room 7", 'a "b", c', "k0.0"]])
        for number, key in enumerate(keys):
            for operation in random_history(chance, REFERENCES[name], 8, 0.2, spoiled=0.3):
                is_rejection = operation.result is False or (
                    operation.f in ("dequeue", "pop") and operation.result is None
                )
                if (operation.type == "ok" and is_rejection) or (
                    operation.result is not None and operation.result == operation.value
                ):
                    continue
                operation.key, operation.process = key, f"{number} {operation.process}"
                history.append(operation)
        if name in ("register", "queue"):
            names = {repr(value): varied(value, chance) for value in range(50)}
            names |= {"0": None} if name == "register" else {}
            for operation in history:
                operation.result = names.get(repr(operation.result), operation.result)
                is_cas = operation.f == "cas"
                operation.value = (
                    [names.get(repr(part), part) for part in operation.value]
                    if is_cas
                    else names.get(repr(operation.value), operation.value)
                )
        record = record_from(history)
        write_history(events_of(record), tmp_path / "out.edn", "edn")
        where = f"seed {seed}, {tmp_path}"
        expected = [
            (operation.process, operation.f, operation.key, operation.value, operation.result, operation.type)
            for operation in record.operations
        ]
        assert operations(tmp_path / "out.edn") == expected, where
        verdict = check(record, name, verdict_only=True, literal=True).verdict
        assert check(tmp_path / "out.edn", name, verdict_only=True, literal=True).verdict == verdict, where
        seen = re.sub(r", :(key|time|index|error|rashomon/\w+) .*", "}", (tmp_path / "out.edn").read_text())
        (tmp_path / "seen.edn").write_text(seen)
        named = "edn-keyed" if len({operation.key for operation in history}) > 1 else "edn"
        assert check(tmp_path / "seen.edn", name, format=named, literal=True).verdict == verdict, where
        try:
            recognized = check(tmp_path / "seen.edn", name, literal=True).verdict
        except BadInput as error:
            assert "--format edn" in str(error), where
        else:
            assert recognized == verdict, where


def go(client: int, op: object, value: str, call: int, returned: int, output: object) -> dict[str, object]:
    """Return one of Porcupine's operations as Go's `encoding/json` writes it."""
    given = {"Op": op, "Key": "x", "Value": value}
    return {"ClientId": client, "Input": given, "Call": call, "Output": output, "Return": returned, "Metadata": None}


PUT = go(0, "put", "1", 0, 10, {"Value": ""})


@pytest.mark.slow
@pytest.mark.parametrize("shape", ["lines", "list", "indented"])
@pytest.mark.parametrize(
    ("history", "verdict"),
    [
        ([PUT, go(1, "get", "", 20, 30, {"Value": "1"})], "valid"),
        ([PUT, go(1, "get", "", 20, 30, {"Value": ""})], "violation"),
        ([PUT, go(0, "delete", "", 11, 12, None), go(1, "get", "", 20, 30, {"Value": "1"})], "violation"),
        ([PUT, go(1, 0, "unused", 20, 30, {"Value": "1"})], "valid"),
        ([go(1, "get", "", 0, 3, {"Value": ""}), PUT], "valid"),  # a missing key holds the empty string
        ([PUT, go(0, 2, "2", 5, 30, None), go(0, 0, "", 40, 50, {"Value": "12"})], "valid"),  # all clients are 0
        ([PUT, go(1, "get", "", 20, 30, {"Value": "", "Err": "ErrNoKey"})], "violation"),
        ([PUT, go(1, "get", "", 20, 30, {"Value": "", "Err": "timeout"})], "unknown"),
        ([go(0, "Put", "1", 0, 2**63 - 1, {}), go(1, "Get", "", 20, 30, {"Value": ""})], "unknown"),
        ([go(0, 1, "1", 0, 9, {"Err": "timeout"}), go(1, 0, "", 20, 30, {"Value": "", "Err": "OK"})], "unknown"),
    ],
)
def test_operations_of_porcupine_as_json(tmp_path: Path, history: list[object], verdict: str, shape: str) -> None:
    indent = 2 if shape == "indented" else None
    text = (
        json.dumps(history)
        if shape == "list"
        else "\n".join(json.dumps(operation, indent=indent) for operation in history)
    )
    (tmp_path / "operations.json").write_text(f"{text}\n")
    result = check(tmp_path / "operations.json")
    assert (result.verdict, result.statistics["model"]) == (verdict, "kv")


def go_call(number: int, op: int, value: str = "") -> dict[str, object]:
    return {"ClientId": 0, "Kind": False, "Value": {"Op": op, "Key": "x", "Value": value}, "Id": number}


def go_return(number: int, value: str = "", **fields: str) -> dict[str, object]:
    return {"ClientId": 0, "Kind": True, "Value": {"Value": value, **fields}, "Id": number}


@pytest.mark.parametrize(
    ("events", "verdict"),
    [
        ([go_call(0, 1, "1"), go_return(0), go_call(1, 0), go_return(1, "1")], "valid"),
        ([go_call(0, 1, "1"), go_return(0), go_call(1, 0), go_return(1)], "violation"),
        ([go_call(0, 1, "1"), go_call(1, 0), go_return(0), go_return(1)], "valid"),  # all clients are 0
        ([go_call(0, 1, "1"), go_return(0, Err="timeout"), go_call(1, 0), go_return(1, "1")], "valid"),
    ],
)
def test_events_of_porcupine_as_json(tmp_path: Path, events: list[object], verdict: str) -> None:
    (tmp_path / "events.json").write_text(json.dumps(events, indent=2))
    assert check(tmp_path / "events.json").verdict == verdict


@pytest.mark.parametrize(
    ("event", "message"),
    [
        (go_return(1), "the Id 1 returns without a call"),
        (go_call(0, 0), "the Id 0 is called again"),
        ({**go_return(0), "Id": "0"}, "must be integers"),
    ],
)
def test_unpaired_porcupine_events_are_rejected(tmp_path: Path, event: object, message: str) -> None:
    (tmp_path / "events.json").write_text(f"{json.dumps(go_call(0, 0))}\n{json.dumps(event)}\n")
    with pytest.raises(BadInput, match=f"events.json:2: .*{message}"):
        check(tmp_path / "events.json")


@pytest.mark.parametrize(
    ("operation", "message"),
    [
        ({**PUT, "Input": {"Type": "txn", "Txn": {}}}, "the Input .* must have only the fields Op"),  # etcd's tests
        ({**PUT, "Input": {}}, "the Input {} must have only the fields Op"),
        (
            {**PUT, "Input": {"Op": "put", "Key": "x", "Value": "1", "Version": 0}},
            "must have only the fields .*: write a table",
        ),
        (go(0, "put", 1, 0, 10, None), "Key .a string. and Value .a string."),
        (go(0, "get", "", 0, 10, {}), "the Output {} must have only the fields Value"),
        (go(0, "get", "", 0, 10, {"Value": "1", "Exists": False}), "the Output .* must have only the fields Value"),
        ({**PUT, "Return": None}, "must be integers"),
        ({**PUT, "Call": 11}, "before its call"),
    ],
)
def test_unsupported_porcupine_operations_are_rejected(tmp_path: Path, operation: object, message: str) -> None:
    (tmp_path / "operations.json").write_text(f"{json.dumps(PUT)}\n{json.dumps(operation)}\n")
    with pytest.raises(BadInput, match=f"operations.json:2: .*{message}"):
        check(tmp_path / "operations.json")


@pytest.mark.parametrize(
    ("history", "message"),
    [
        ([go(0, 0, "a", 0, 1, {"Value": ""}), go(0, 1, "", 2, 3, {"Value": "a"})], "1: Op 0 means get"),
        ([go(0, 1, "", 2, 3, {"Value": "a"})], "1: Op 1 means put"),
        ([PUT, go(0, 2, "", 20, 30, None)], "2: Op 2 means append"),
    ],
)
def test_another_numbering_of_functions_is_rejected(tmp_path: Path, history: list[object], message: str) -> None:
    (tmp_path / "operations.json").write_text("".join(f"{json.dumps(operation)}\n" for operation in history))
    with pytest.raises(BadInput, match=message):
        check(tmp_path / "operations.json")

"""Tests that the fast path for EDN, Jepsen's log and CSV either agrees with the validating reader or falls back to it."""

from __future__ import annotations

import csv
import io
import json
import random
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import astuple

from rashomon.checking.history.events import BadHistory, Event
from rashomon.checking.history.formats import edn, open_history, reader
from rashomon.checking.history.formats.jepsen import is_transaction
from rashomon.checking.history.operations import HistoryOperation
from rashomon.common.errors import BadInput

FORMATS = ("edn", "edn-keyed", "jepsen-log", "csv")
ODD_VALUES = (None, 0, -1, 1.5, True, "x", "ok", "nemesis", "harness", [], [1, 2], [None, 2], 2**31 - 1, 10**31)


class Collector:
    def __init__(self) -> None:
        self.added: list[str] = []

    def clear(self) -> None:
        self.added.clear()

    def add(self, operation: HistoryOperation, number: int) -> None:
        if not is_transaction(operation.value):
            raise BadHistory("not a transaction")
        self.added.append(repr((astuple(operation), number)))


def random_events(rng: random.Random, has_keys: bool, are_transactions: bool) -> list[Event]:
    """Return Jepsen's events, of which some may be slightly out of order, odd or wrong."""
    oddity, jitter = rng.choice((0, 0.003, 0.03)), rng.choice((0, 0, 1, 3))
    step, has_times = rng.choice((1, 10**8, 10**9)), rng.random() < 0.8
    events: list[Event] = []
    pending: dict[int | str, Event] = {}
    for index in range(rng.randrange(1, 25)):
        process = rng.choice((0, 1, 2, 3, 4, "nemesis"))
        if process == "nemesis":
            event: Event = {"process": process, "type": "info", "f": "start", "value": None}
        elif process in pending:
            event = {**pending.pop(process), "type": rng.choice(("ok", "ok", "fail", "info"))}
            event["value"] = rng.randrange(3) if event["f"] == "read" else event["value"]
        else:
            calls = [("read", None), ("write", index), ("cas", [1, index])]
            f, value = ("txn", [["append", 1, index]]) if are_transactions else rng.choice(calls)
            event = {"process": process, "type": "invoke", "f": f, "value": value}
            pending[process] = dict(event)
        if has_keys:
            event["value"] = [7, event["value"]]
        if has_times:
            event["time"] = (index + rng.randint(0, jitter)) * step
        for name in (*event, "error", "key", "node", "replica", "final?", "rashomon/result"):
            if rng.random() < oddity:
                event[name] = rng.choice(ODD_VALUES)
            if rng.random() < oddity / 4:
                event.pop(name, None)
        events.append(event)
    return events


def random_file(rng: random.Random, format: str, are_transactions: bool) -> str:
    events = random_events(rng, format == "edn-keyed", are_transactions)
    if format == "jepsen-log":
        line = "INFO  jepsen.util - {}\t:{}\t:{}\t{}\n"
        return "".join(
            line.format(event.get("process"), event.get("type"), event.get("f"), edn.dumps(event.get("value")))
            for event in events
        ).replace("nemesis", ":nemesis")
    if format != "csv":
        return "".join(f"{edn.dumps(event)}\n" for event in events)
    text = io.StringIO()
    names = ("process", "type", "f", "key", "value", "error", "time")
    rows = [[json.dumps(event[name]).strip('"') if name in event else "" for name in names] for event in events]
    csv.writer(text).writerows([(*names[:-1], "time_ns"), *rows])
    return text.getvalue()


def read(path: Path, format: str, are_transactions: bool, whole: bool) -> str:
    """Return everything that the reader has found, or its error message."""
    collector = Collector()
    try:
        record = open_history(path, format).read(whole=whole, collector=collector if are_transactions else None)
    except BadInput as error:
        return str(error)
    operations = list(map(astuple, record.with_failed()))
    return repr((operations, replace(record, operations=[], failed=[]), list(record.lines), collector.added))


@pytest.mark.long
@pytest.mark.parametrize("are_transactions", [False, True], ids=["operations", "transactions"])
@pytest.mark.parametrize("format", FORMATS)
def test_both_readers_agree(
    format: str, are_transactions: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "history"
    for seed in range(200):
        rng = random.Random(seed)
        path.write_text(random_file(rng, format, are_transactions))
        whole = rng.random() < 0.8
        found = read(path, format, are_transactions, whole)
        with monkeypatch.context() as patch:
            patch.setattr(reader, "pair_ordinary_events", lambda *arguments: None)
            assert read(path, format, are_transactions, whole) == found, f"seed {seed}"


def test_swapped_times_and_keys_stay_on_the_fast_path(tmp_path: Path, monkeypatch: Any) -> None:
    path = tmp_path / "history.edn"
    path.write_text(
        "{:process 0, :type :invoke, :f :cas, :value [7 [1 2]], :time 20}\n"
        "{:process 1, :type :invoke, :f :read, :value [8 nil], :time 10}\n"
        "{:process :nemesis, :type :info, :f :start, :value nil, :time 25}\n"
        "{:process 1, :type :ok, :f :read, :value [8 3], :time 30}\n"
    )
    monkeypatch.delattr(reader, "pair_events")
    operations = open_history(path).read().operations
    assert [(operation.key, operation.call_ns, operation.result) for operation in operations] == [
        ("7", 20, None),
        ("8", 20, 3),
    ]

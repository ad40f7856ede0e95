"""Tests that the fast reader of `history.jsonl` either agrees with the validating reader or falls back to it."""

from __future__ import annotations

import os
import random
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import astuple

from rashomon.checking.history.formats import jsonl, open_history, reader
from rashomon.common.errors import BadInput

pytestmark = pytest.mark.long

LINES = (int(os.environ.get("RASHOMON_SOUNDNESS", 0)) and 100_000) or 5_000
ODD_VALUES = r"""
null 0 1 1.0 true false -0 -0.0 1e3 1E400 -1e400 0.1 1e-400 17 0.12345678901234567890123 01 [1,] 'x' NaN Infinity
18446744073709551615 18446744073709551616 9999999999999999999 -9223372036854775808 -9223372036854775809
"" "1" "x" "\ud800" "\ud83d\ude00" "\u0000" "é" "long-long-long-long-long-long-long-long-long-long-long-long"
[] {} [1] [true] [1,2] [2,1.0] {"a":1,"b":[2]} {"b":[2],"a":1} {"a":1,"a":2}
"""
VALUES = ODD_VALUES.split()
LONG = "[" * 60 + "]" * 60
NESTED = ("[" * 99 + "]" * 99, "[" * 101 + "]" * 101, f"[{LONG},{LONG}]")
PROCESSES = ("0", "1", "2", '"a"', '"b"', '"nemesis"', '"harness"', "true", "1.0", "null", "[]", '"\\u001b[1m"')


def random_lines(rng: random.Random, count: int, oddity: float) -> list[str]:
    """Return a history of `count` events. With the probability `oddity`, anything about an event is odd or wrong."""

    def odd(usual: str, *others: str) -> str:
        return rng.choice(others) if rng.random() < oddity else usual

    lines: list[str] = []
    open_values: dict[str, tuple[str, str]] = {}
    time, has_times = 0, rng.random() < 0.7
    for index in range(count):
        process = odd(str(rng.randrange(4)), *PROCESSES)
        time += rng.randrange(3) * rng.choice((1, 10**9, 10**18 if rng.random() < oddity else 1))
        fields = {"index": odd(str(index), str(index + 1), "true", f"{index}.0", "null"), "time": str(time)}
        fields["time"] = odd(fields["time"], "-1", "1.5", "true", "null", "0", str(10**31), str(1790000000000000000))
        if process in open_values:
            f, value = open_values.pop(process)
            fields["type"] = odd('"ok"', '"info"', '"fail"', '"invoke"', '"done"', "[]")
            fields |= {"f": f, "value": odd(value, *VALUES), "result": odd(str(rng.randrange(9)), *VALUES)}
        else:
            f, value = odd('"write"', '"read"', '"cas"', "7"), odd(str(rng.randrange(9)), *VALUES, *NESTED)
            open_values[process] = f, value
            fields |= {"type": odd('"invoke"', '"ok"'), "f": f, "value": value}
        fields["process"] = process
        if rng.random() < 0.5:
            fields |= {"key": odd('"x"', "7", "null", "[1]", '"y"'), "replica": odd('"n1"', '"n2"', "null", "5", "[]")}
        if not has_times:
            del fields["time"]
        for name in list(fields):
            if rng.random() < oddity / 10:
                del fields[name]
        pairs = [f'"{name}":{text}' for name, text in fields.items()]
        line = f"{{{odd(',', ', ', ' ,').join(pairs)}}}"
        lines.append(
            odd(
                f"{line}\n",
                f"{line}\r\n",
                f"{line} \n",
                f"\n{line}\n",
                f" {line}\n",
                f"{line[:9]}\r{line[9:]}\n",
                "5\n",
            )
        )
    return lines


def read(path: Path) -> str | list[Any]:
    """Return all fields of all operations, or the error message if the file is rejected. Fields are strings because 1
    == True.
    """
    try:
        record = open_history(path, "jsonl").read()
    except BadInput as error:
        return str(error)
    return [repr(astuple(operation)) for operation in (*record.operations, *record.failed)]


def test_both_readers_agree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    seed = random.randrange(10**9)
    print(f"seed {seed}")
    rng = random.Random(seed)
    path = tmp_path / "history"
    fast = {True: 0, False: 0}
    lines = 0
    while lines < LINES:
        history = random_lines(rng, rng.randrange(1, 40), rng.choice((0.0, 0.002, 0.01, 0.05)))
        lines += len(history)
        text = rng.choice(("", "", "", "\ufeff")) + "".join(history)
        data = text.encode(errors="surrogatepass")
        path.write_bytes(data[: rng.choice((len(data), len(data), -1, -2, rng.randrange(len(data))))])
        monkeypatch.setattr(jsonl, "_BLOCK_BYTES", rng.choice((1 << 20, 100, 7)))
        found = read(path)
        fast[jsonl.read_operations(path, lambda count: None) is not None] += 1
        with monkeypatch.context() as patch:
            patch.setattr(reader, "read_operations", lambda path, report, collector: None)
            assert read(path) == found, path.read_bytes().decode()
    assert min(fast.values()) > 0, fast
    print(fast)

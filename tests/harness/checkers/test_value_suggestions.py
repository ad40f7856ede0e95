"""A value that was never written may stand for a missing key. The history decides that, and not the value's spelling."""

from __future__ import annotations

from pathlib import Path

import pytest

from rashomon import check


@pytest.mark.parametrize("word", ["NOT_FOUND", "fehlt", "-1"])
@pytest.mark.parametrize(
    ("rows", "is_suggested"),
    [
        (["put,k,a,", "delete,k,,", "get,k,,{}"], True),
        (["get,k,,{}", "put,k,a,", "get,k,,a", "delete,k,,", "get,k,,{}"], True),
        (["put,k,a,", "get,k,,{}"], False),
        (["put,k,a,", "delete,k,,", "get,k,,{}", "put,k,b,", "get,k,,{}"], False),
        (["put,j,{},", "put,k,a,", "delete,k,,", "get,k,,{}"], False),
    ],
)
def test_null_is_suggested_if_it_explains_every_read(
    tmp_path: Path, rows: list[str], word: str, is_suggested: bool
) -> None:
    lines = [f"1,{row.format(word)},{2 * number},{2 * number + 1}\n" for number, row in enumerate(rows)]
    path = tmp_path / "history.csv"
    path.write_text("process,f,key,value,result,call,return\n" + "".join(lines))
    result = check(path)
    assert result.verdict == "violation"
    assert ("stands for a missing key" in result.statistics.get("warning", "")) is is_suggested

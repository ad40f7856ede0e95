"""Finding written values in the contents of files."""

from __future__ import annotations

import base64
import struct
import zlib
from collections.abc import Callable
from pathlib import Path

import pytest

from rashomon.harness.clusters.disks import survey
from rashomon.harness.clusters.disks.survey import Loss, ValueScan

VALUES = [str(1_000_001 + number) for number in range(20)]


@pytest.mark.parametrize(
    "encode",
    [
        lambda value: b"k7%d" % value,
        lambda value: base64.b64encode(b'{"v":%d}' % value),
        lambda value: (b"%d" % value).hex().encode(),
        lambda value: zlib.compress(b"%d" % value + b" " * 50),
        struct.Struct("<q").pack,
        struct.Struct(">i").pack,
    ],
)
def test_exactly_the_stored_values_are_found(encode: Callable[[int], bytes]) -> None:
    content = b"\n".join(encode(int(value)) for value in VALUES[:-1])
    scan = ValueScan(VALUES, [b"nothing", content])
    assert (scan.found, scan.is_complete) == ([set(), set(VALUES[:-1])], True)


def test_other_numbers_are_not_mistaken_for_values() -> None:
    offsets = b"".join(map(struct.Struct("<I").pack, range(999_900, 1_000_100)))
    scan = ValueScan(VALUES, [offsets, b"at 17.1000003, id 91000004000000012"])
    assert (scan.found, scan.is_complete) == ([set(), set()], False)


def test_only_the_end_of_a_large_file_is_searched(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(survey, "_MAX_FILE_BYTES", 20)
    (tmp_path / "journal").write_text("\n".join(VALUES))
    files = survey.FileSurvey({"journal": tmp_path / "journal"}, ["journal"])
    result = files.finish(VALUES, {}, Loss(0, {}), has_all_places=True)
    assert (result.files[0].held, result.is_complete) == (VALUES[-2:], False)


def test_a_file_with_an_old_timestamp_counts_only_if_it_has_values(tmp_path: Path) -> None:
    (tmp_path / "mapped").write_text("\n".join(VALUES))
    (tmp_path / "pid").write_text("17")
    files = survey.FileSurvey({path.name: path for path in tmp_path.iterdir()}, [], ["pid", "mapped"])
    result = files.finish(VALUES, {}, Loss(0, {}), has_all_places=True)
    assert [(file.name, file.held) for file in result.files] == [("mapped", VALUES)]


def test_a_value_is_not_found_inside_a_longer_value():
    scan = ValueScan(["4000039", "14000039"], [b'"14000039"', b"k214000039", b"k24000039"])
    assert scan.found == [{"14000039"}, {"14000039"}, {"4000039"}]

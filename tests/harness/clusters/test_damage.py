"""Flipping bits in a replica's files and truncating them."""

from __future__ import annotations

from pathlib import Path

import pytest

from rashomon.common.fault_catalog import make_fault
from rashomon.faults.cluster import ClusterError
from rashomon.faults.real_disks import DamagedFile, FileDamage
from rashomon.harness.clusters.disks.damage import damage_file
from rashomon.node.registry import UnknownName

PREALLOCATED = b"record" * 10 + bytes(5000)


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    (tmp_path / "n1/wal").mkdir(parents=True)
    (tmp_path / "n1/wal/0.log").write_bytes(PREALLOCATED)
    (tmp_path / "n1/wal/1.log").write_bytes(bytes(5000))
    return tmp_path / "n1"


@pytest.mark.parametrize(("bits", "flipped"), [(1, 1), (8, 8), (1000, 60)])
def test_bits_are_flipped_only_in_data(directory: Path, bits: int, flipped: int) -> None:
    (log := directory / "wal/0.log").chmod(0o400)
    damaged = damage_file(directory, FileDamage("*.log", "flip", bits, seed=bits))
    differences = [old ^ new for old, new in zip(PREALLOCATED, log.read_bytes(), strict=True)]
    assert damaged.flipped_offsets == [offset for offset, difference in enumerate(differences) if difference]
    assert sum(map(int.bit_count, differences[:60])) == len(damaged.flipped_offsets) == flipped
    assert log.stat().st_mode & 0o777 == 0o400


@pytest.mark.parametrize(("amount", "left"), [(7, 53), (10**9, 0)])
def test_a_truncation_counts_from_the_end_of_the_data(directory: Path, amount: int, left: int) -> None:
    assert damage_file(directory, FileDamage("*", "truncate", amount, 1)) == DamagedFile("wal/0.log", 5060, left, [])
    assert (directory / "wal/0.log").read_bytes() == PREALLOCATED[:left]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("pattern", "message"),
    [
        ("*.db", r"matches '\*.db': set `file` to a file such as wal/0.log"),
        ("1.log", "contain no data yet"),
        ("soft", "are never followed"),
        ("parent/outside", "are never followed"),
        ("hard", "has a hard link outside"),
        ("evidence", "no file in its directory matches"),
    ],
)
def test_a_pattern_without_a_usable_file_changes_nothing(directory: Path, pattern: str, message: str) -> None:
    (outside := directory.parent / "outside").write_text("precious")
    (directory / "soft").symlink_to(outside)
    (directory / "parent").symlink_to(directory.parent)
    (directory / "hard").hardlink_to(outside)
    (directory / "evidence").write_text("of the harness")
    with pytest.raises(ClusterError, match=message):
        damage_file(directory, FileDamage(pattern, "flip", 8, 1), spared=["evidence"])
    for seed in range(10):
        assert damage_file(directory, FileDamage("*", "flip", 1, seed), spared=["evidence"]).file == "wal/0.log"
    assert outside.read_text() == "precious"


@pytest.mark.parametrize("pattern", ["/data/log", "../n2/*", "data/../../x", "~/x", "", "."])
def test_a_pattern_that_points_outside_is_rejected(pattern: str) -> None:
    with pytest.raises(UnknownName, match="inside the replica's directory"):
        make_fault("corrupt", {"file": pattern})

"""Which commands of a start line a restart skips."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from rashomon.harness.clusters.start_lines.cleanups import ReplicaCopy, may_clean_up, script_with_removal
from rashomon.harness.clusters.start_lines.placeholders import empty_directories
from rashomon.harness.systems.start_lines.commands import commands_of

RECORDS = "several acknowledged writes"
CONTENT_BY_FILE = {"data/1/wal": RECORDS, "data/LOCK": "77", "data/tmp/part": RECORDS, "owner": "77", "out": RECORDS}


@pytest.fixture
def copy(tmp_path: Path) -> ReplicaCopy:
    for name, content in CONTENT_BY_FILE.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(content)

    def run(script: str) -> bool:
        subprocess.run(["sh", "-c", script], cwd=tmp_path, capture_output=True, check=False)
        return "./kv" not in script

    return ReplicaCopy(tmp_path, [Path("/data")], run)


@pytest.mark.parametrize(
    ("line", "skipped"),
    [
        ("rm -rf data ; ./kv", ["rm -rf data"]),
        ("rm -rf data/* && ./kv", ["rm -rf data/*"]),
        ("rm -rf data && mkdir data && echo hello && ./kv", ["rm -rf data", "mkdir data"]),
        ("D=1; cd data; rm $D/w*; echo new > 1/wal; ./kv", ["rm $D/w*", "echo new > 1/wal"]),
        ("find data -type f -delete; ./kv", ["find data -type f -delete"]),
        ("mv data old; ./kv", ["mv data old"]),
        (": > data/1/wal; ./kv", [": > data/1/wal"]),
        ("rm out; echo repaired > data/1/wal; ./kv", ["rm out"]),
        ("rm -f data/LOCK owner; rm -r data/tmp; ./kv", []),
        ("mv data/1/wal data/1/snapshot; ./kv", []),
        ("./kv --daemon; rm -rf data; wait", []),
    ],
)
def test_only_a_removal_of_data_and_its_replacement_are_skipped(
    copy: ReplicaCopy, line: str, skipped: list[str]
) -> None:
    assert [command.text.strip() for command in copy.find_cleanup(commands_of(line)).skipped] == skipped


def test_the_locks_of_a_skipped_command_are_still_removed(copy: ReplicaCopy) -> None:
    assert copy.find_cleanup(commands_of("rm -rf data; ./kv")).locks == {Path("/data/LOCK")}


def test_an_ordinary_line_needs_no_experiment() -> None:
    assert not may_clean_up(commands_of("export A=1; mkdir -p data && sleep 1; ./kv"))
    assert may_clean_up(commands_of("make clean && ./kv"))


@pytest.mark.parametrize(("removed", "is_erased"), [("data", True), ("data/LOCK", False)])
def test_a_start_script_that_erases_the_data_is_recognized(
    copy: ReplicaCopy, tmp_path: Path, removed: str, is_erased: bool
) -> None:
    (tmp_path / "start.sh").write_text(f"rm -rf {removed}\n")
    commands = commands_of("sh start.sh")
    assert script_with_removal(commands[0], tmp_path) == "start.sh"
    assert copy.is_erased_by_last(commands) == is_erased


def test_only_directories_with_placeholders_are_copied(tmp_path: Path) -> None:
    for name, content in {
        "a/b/.gitkeep": "",
        "c/code": "x",
        "c/d/.gitignore": "*",
        "e/old": "x",
        "run/f/g": "",
    }.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(content)
    found = empty_directories(tmp_path, hidden=[tmp_path / "e/old"], spared=tmp_path / "run/f")
    assert sorted(found) == [tmp_path / name for name in ("a", "c/d", "e")]

"""Which commands of a start line a restart skips."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path

import pytest

from rashomon.harness.clusters.private_views import empty_directories
from rashomon.harness.systems.start_lines.commands import LineCommand, commands_of
from rashomon.start_lines.cleanups import Experiments, ExperimentView, may_clean_up
from rashomon.start_lines.servers import ListeningProcess

RECORDS = "key=1,key=2,key=3"
CONTENT_BY_FILE = {
    "data/1/wal": RECORDS,
    "data/LOCK": "77",
    "data/tmp/part": RECORDS,
    "owner": "77",
    "out": RECORDS,
    "conf": "port=8001\n",
    "messages": "the server has started",
}


@pytest.fixture
def experiments(tmp_path: Path) -> Experiments:
    original = tmp_path / "original"
    for name, content in CONTENT_BY_FILE.items():
        (original / name).parent.mkdir(parents=True, exist_ok=True)
        (original / name).write_text(content)

    def new_view(has_data: bool) -> ExperimentView:
        changes = Path(tempfile.mkdtemp(dir=tmp_path))
        (changes / "data/1").mkdir(parents=True)
        if has_data:
            shutil.copytree(original, changes, dirs_exist_ok=True)

        def run(script: str, variables: Mapping[str, str]) -> bool:
            subprocess.run(["sh", "-c", script], cwd=changes, capture_output=True, check=False)
            return "./kv" not in script

        return ExperimentView(changes, run)

    return Experiments(original, [Path("/data")], new_view)


@pytest.mark.slow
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
        ("echo {} > data/1/wal; ./kv", ["echo {} > data/1/wal"]),
        ("(rm out; echo a new file > seed); ./kv", ["(rm out; echo a new file > seed)"]),
        ("echo port=8001 > conf; echo more >> out; ./kv", []),
        ("(cut -c-11 out > new; mv new out); ./kv", []),
        ("(cat data/1/wal >> out; echo header > data/1/wal); ./kv", []),
        ("rm -f data/LOCK owner; rm -r data/tmp; ./kv", []),
        ("mv data/1/wal data/1/snapshot; ./kv", []),
        ("./kv --daemon; rm -rf data; wait", []),
    ],
)
def test_only_a_removal_of_data_and_its_replacement_are_skipped(
    experiments: Experiments, line: str, skipped: list[str]
) -> None:
    assert [command.text.strip() for command in experiments.find_cleanup(commands_of(line)).skipped] == skipped


def test_the_locks_of_a_skipped_command_are_still_removed(experiments: Experiments) -> None:
    assert experiments.find_cleanup(commands_of("rm -rf data; ./kv")).locks == {Path("/data/LOCK")}


@pytest.mark.slow
def test_an_ordinary_line_needs_no_experiment() -> None:
    assert not may_clean_up(commands_of("export A=1; mkdir -p data && sleep 1; ./kv"))
    assert may_clean_up(commands_of("make clean && ./kv"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("launcher", "server", "erased"),
    [
        ("rm -r data", "true", Path("/data/1")),
        ("rm data/1/wal", "true", Path("/data/1/wal")),
        ("echo {} > data/1/wal", "true", Path("/data/1/wal")),
        ("rm data/LOCK messages out", "true", None),
        ("mv data/1/wal data/1/snapshot", "true", None),
        ("true", "rm -r data", None),
        ("true", ": > data/1/wal", None),
    ],
)
def test_a_launcher_is_blamed_only_for_data_that_its_server_keeps(
    experiments: Experiments, launcher: str, server: str, erased: Path | None
) -> None:
    process = ListeningProcess(["sh", "-c", server], ".", {}, outputs=[Path("/out")])
    assert experiments.erased_by_launcher([LineCommand(f"{launcher}; {server}", 0)], 0, process) == erased


def test_the_server_is_also_tried_in_the_directory_in_which_it_began(experiments: Experiments) -> None:
    server = "cd data && rm -r 1"
    process = ListeningProcess(["sh", "-c", server], "data", {"PWD": "."}, outputs=[])
    assert experiments.erased_by_launcher([LineCommand(f"true; {server}", 0)], 0, process) is None


@pytest.mark.parametrize(
    ("command", "arguments", "is_direct"),
    [
        ("A=1 exec ./kv --port $PORT 2>&1 | tee out", ["./kv", "--port", "1"], True),
        ("./kv.py 1 # first", ["/usr/bin/python3", "./kv.py", "1"], True),
        ("kv --port 1", ["kv *:1"], True),
        ("./start.sh 1", ["./kv", "1"], False),
        ("python3 start.py 1", ["python3", "kv.py", "1"], False),
        ("make -s serve", ["./kv", "1"], False),
    ],
)
def test_a_command_that_is_the_server_is_no_launcher(command: str, arguments: list[str], is_direct: bool) -> None:
    assert ListeningProcess(arguments, "/", {}, []).is_started_by(commands_of(command)[0]) == is_direct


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

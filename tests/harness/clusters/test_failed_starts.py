"""The logs of a failed start are kept for `rashomon logs`, and are eventually removed."""

from __future__ import annotations

import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters import failed_starts
from rashomon.harness.clusters.failed_starts import explain, forget, keep
from rashomon.harness.systems.death import first_error_of
from tests.support.snapshots import wording

ADVICE = "Please check all of the above before submitting a bug report\nat https://example.org\n"
MARIADB = f"""[Note] using error log: stderr
[Warning] could not raise the number of files: denied
ERROR: 1064  You have an error in your SQL syntax near 'CREAT'
[ERROR] Aborting
{9 * "advice"}
{ADVICE}"""


@pytest.fixture(autouse=True)
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    return tmp_path


@pytest.mark.parametrize(
    ("log", "line"),
    [
        (MARIADB, snapshot("ERROR: 1064  You have an error in your SQL syntax near 'CREAT'")),
        ('Traceback:\n  File\n    raise ValueError("no disk: 1")\nValueError: disk\n', "ValueError: disk"),
        (f"\x1b[31mport 80 is already in use\x1b[0m\n{ADVICE}", snapshot("port 80 is already in use")),
        ("Error:\n   cannot open x\n", snapshot("Error: cannot open x")),
        (f"hello\n{ADVICE}", ""),
        ("", ""),
    ],
)
def test_the_line_with_the_error_is_found_wherever_it_is(log: str, line: str) -> None:
    assert first_error_of(log) == line


def test_an_error_is_explained_by_the_log_of_the_replica_that_it_blames() -> None:
    def save(directory: Path) -> None:
        (directory / "n1.log").write_text("error: n2 is silent\n")
        (directory / "n2.log").write_text(MARIADB)
        (directory / "n3.log").write_text("")

    start = keep("store.yaml", save)
    assert start
    rest = "; `rashomon logs n2` shows the rest"
    crashed = ClusterError("n2 crashed", replica="n2")
    assert explain(start, crashed) == f"; the first error in the log of n2: {first_error_of(MARIADB)}{rest}"
    assert explain(start, ClusterError(f"n2 crashed: {MARIADB}", replica="n2")) == rest
    assert snapshot("in the log of n1: error: n2 is silent") in wording(
        explain(start, ClusterError("`assemble` did not succeed"))
    )


def test_the_middle_of_a_long_log_is_left_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(failed_starts, "MAX_LOG_BYTES", 100)
    start = keep(
        "store.yaml", lambda directory: (directory / "n1.log").write_text("".join(f"line {n}\n" for n in range(99)))
    )
    assert start
    log = (start.path / "n1.log").read_text()
    assert log.startswith("line 0\nline 1\n")
    assert snapshot("\nline 6\n... 686 bytes omitted ...\nline 93\n") in wording(log)
    assert log.endswith("line 98\n")


def test_logs_that_a_program_keeps_itself_are_kept_too(here: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(failed_starts, "_MAX_PROGRAM_LOG_BYTES", 20)
    (here / "n1").mkdir()
    for name, text in {
        "a.log": "no\ndisk at /x\n",
        "b.err": "a long line\na short one\n",
        "c.log": "\0",
        "d.db": "d",
    }.items():
        (here / "n1" / name).write_text(text)
    (here / "n1" / "link.log").symlink_to(here / "n1" / "d.db")
    failed_starts.append_files(here / "n1.log", here / "n1")
    assert (here / "n1.log").read_text() == snapshot("==> a.log <==\nno\ndisk at /x\n\n==> b.err <==\na short one\n\n")


def fail_elsewhere(directory: Path, times: int = 1) -> None:
    """Record failed starts for a directory from another process."""
    code = f"""
from pathlib import Path
from rashomon.harness.clusters.failed_starts import keep
for _ in range({times}):
    keep("store.yaml", lambda folder: (folder / "n1.log").write_text("oh"))
"""
    directory.mkdir(exist_ok=True)
    environment = {"TMPDIR": tempfile.gettempdir()}
    subprocess.run([sys.executable, "-c", code], cwd=directory, env=environment, check=True, timeout=60)


@pytest.mark.long
def test_a_start_that_succeeds_or_fails_replaces_what_another_command_left_in_its_directory(here: Path) -> None:
    fail_elsewhere(here)
    fail_elsewhere(here / "other")
    keep("second.yaml", lambda directory: (directory / "n1.log").write_text("oh"))
    assert [start.title for start in failed_starts.failed_starts()] == ["second.yaml", "store.yaml"]
    forget()  # another system of the same campaign has started
    assert len(failed_starts.failed_starts()) == 2
    assert [start.title for start in forget(own=True)] == ["second.yaml"]
    fail_elsewhere(here)
    forget()
    assert [start.folder for start in failed_starts.failed_starts()] == [str(here / "other")]


@pytest.mark.slow
def test_few_starts_are_kept_in_all(here: Path) -> None:
    fail_elsewhere(here, 12)
    assert len(failed_starts.failed_starts()) == 10

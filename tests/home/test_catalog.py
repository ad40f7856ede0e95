"""The catalog lists every directory that commands write, survives any content, and never depends on its cache."""

import json
import os
import shutil
import subprocess
import sys
import threading
from pathlib import Path

import pytest
from click.testing import CliRunner

from rashomon.cli.main import main
from rashomon.harness.campaign.expectation import Expectation
from rashomon.home import catalog
from rashomon.home.catalog import CACHE_FILE, Catalog
from rashomon.search.real.resume import save_state
from rashomon.search.real.state import RealFinding, Run, SearchState, Version
from tests.support.search_runs import choice_of, subject_of
from tests.support.stored_results import backdate


def entries(root):
    return Catalog(root).refresh(None).entries


@pytest.fixture
def reads(monkeypatch):
    """The paths of the directories that are read."""
    paths, read_entry = [], catalog.read_entry
    monkeypatch.setattr(
        catalog, "read_entry", lambda root, path, file: paths.append(path) or read_entry(root, path, file)
    )
    return paths


@pytest.mark.long
def test_an_exploration_and_a_selftest_are_listed_with_their_saved_runs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("tiny.yaml").write_text("{systems: raft, replicas: 3, duration_seconds: 1, faults: none}")
    for command in (
        "explore tiny.yaml --runs 1 --jobs 1",
        "selftest --system multi-paxos --bug replies-before-commit --runs 3 --jobs 1",
    ):
        CliRunner().invoke(main, command.split(), catch_exceptions=False)
    overview = Catalog(Path("results")).refresh(None)
    selftest, exploration = (entry for entry in overview.entries if entry.kind != "run")
    assert (exploration.status, exploration.headline, exploration.system) == (
        "valid",
        "Explored 1 run: no finding",
        "raft",
    )
    assert exploration.cases[0].valid_seeds == (1, 2)
    saved = [entry.path for entry in overview.entries if entry.kind == "run"]
    assert saved and overview.explorations_by_run == dict.fromkeys(saved, selftest)


@pytest.mark.slow
@pytest.mark.parametrize("expect", ["valid", "violation"])
def test_a_search_on_real_replicas(stored, expect):
    folder = f"elsewhere/nightly/{stored.run('lost write').name}"
    run = Run(subject=0, purpose="shape", case="db(a=1, b=2), set, kill", verdict="violation", reason="", folder=folder)
    best = Version(choice=choice_of())
    finding = RealFinding(subject=0, anomalies=["lost write"], sentence="x was lost", folder=folder, best=best)
    directory = stored.root / "nightly" / "20260101T000000-explore"
    directory.mkdir()
    save_state(
        directory,
        SearchState(fingerprint="", seed=1, runs=[run], findings=[finding], expectations=[Expectation(expect)]),
        [subject_of()],
    )
    saved, search = entries(stored.root)
    assert (search.status, search.system) == ("violation", "db(a=1, b=2)")
    assert search.headline == "Explored 1 run: found lost write"
    assert search.as_expected == saved.as_expected == (expect == "violation")


@pytest.mark.slow
@pytest.mark.parametrize("file", ["results.json", "explore.json", "explore-real.json", "selftest.json"])
@pytest.mark.parametrize("content", [b"", b'{"verdict": "val', b"[]", b"\xff\xfe", b"[" * 100_000], ids=range(5))
def test_a_damaged_file_gets_a_sentence(stored, file, content):
    stored.run()
    (stored.root / "theirs").mkdir()
    (stored.root / "theirs" / file).write_bytes(content)
    damaged, intact = entries(stored.root)
    assert (damaged.status, intact.status) == ("damaged", "valid")
    assert damaged.headline.startswith(f"{file} is damaged")


@pytest.mark.slow
def test_links_and_pipes_are_not_read(stored, tmp_path):
    (stored.run() / "run.yaml").symlink_to(tmp_path)
    os.mkfifo(stored.run() / "history.jsonl")
    (stored.root / "latest").symlink_to(stored.run())
    os.mkfifo(stored.root / CACHE_FILE)
    assert [entry.status for entry in entries(stored.root)] == ["valid", "damaged", "damaged"]


@pytest.mark.slow
def test_a_run_is_running_until_its_process_dies(stored):
    directory = stored.run()
    (directory / "results.json").rename(directory / "run.yaml")
    (directory / "history.jsonl").write_text('{"index": 0}\n{"index": 1}\n{"ind')
    backdate(directory)
    program = (
        "import sys, pathlib; from rashomon.common.files import locked\n"
        "with locked(pathlib.Path(sys.argv[1])): print(flush=True); input()"
    )
    results = Catalog(stored.root)
    with subprocess.Popen(
        [sys.executable, "-c", program, directory], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as run:
        run.stdout.readline()
        (entry,) = results.refresh(None).entries
        run.kill()
    assert entry.status == "running" and entry.headline.endswith("2 events so far")
    assert [entry.status for entry in results.refresh(None).entries] == ["incomplete"]


@pytest.mark.slow
def test_a_run_without_a_lock_is_running_while_its_files_change(tmp_path):
    (tmp_path / "run").mkdir()
    (tmp_path / "run" / "history.jsonl").touch()
    assert entries(tmp_path)[0].status == "running"
    backdate(tmp_path / "run")
    assert entries(tmp_path)[0].status == "incomplete"


@pytest.mark.slow
def test_only_changed_directories_are_read_again(stored, reads):
    _, truncated, deleted = stored.run(), stored.run(), stored.run()
    before = entries(stored.root)
    assert len(reads) == 3 and entries(stored.root) == before and len(reads) == 3
    (truncated / "results.json").write_text("{")
    shutil.rmtree(deleted)
    assert [entry.status for entry in entries(stored.root)] == ["damaged", "valid"]
    assert len(reads) == 4


@pytest.mark.slow
@pytest.mark.parametrize("content", ["", "{", "[]", '{"format": 1, "entries": [{"signature": 1}]}', None])
def test_a_damaged_or_unwritable_cache_changes_nothing(stored, content):
    stored.run("lost write")
    before, cache = entries(stored.root), stored.root / CACHE_FILE
    cache.unlink()
    cache.mkdir() if content is None else cache.write_text(content)
    assert entries(stored.root) == before


@pytest.mark.slow
def test_the_cache_of_copied_results_is_ignored(stored, tmp_path):
    stored.run("lost write")
    entries(stored.root)
    cache = json.loads((stored.root / CACHE_FILE).read_text())
    cache["entries"][0]["entry"]["status"] = "valid"
    (stored.root / CACHE_FILE).write_text(json.dumps(cache))
    assert entries(shutil.copytree(stored.root, tmp_path / "copy"))[0].status == "violation"


def test_a_slow_first_scan_shows_the_newest_runs_without_marks(stored, monkeypatch):
    oldest, newest = stored.run("lost write"), stored.run("lost write")
    waiting, proceed, read_entry = threading.Event(), threading.Event(), catalog.read_entry

    def read_slowly(root, path, file):
        if path.endswith(oldest.name):
            waiting.set()
            proceed.wait(60)
        return read_entry(root, path, file)

    monkeypatch.setattr(catalog, "read_entry", read_slowly)
    monkeypatch.setattr(catalog, "_PUBLISH_SECONDS", -1)
    results = Catalog(stored.root)
    results.refresh(0)
    assert waiting.wait(60)
    partial = results.refresh(0)
    proceed.set()
    assert ([entry.name for entry in partial.entries], partial.unread) == ([newest.name], 1)
    assert not partial.marks(partial.entries[0])
    assert results.refresh(None).is_complete

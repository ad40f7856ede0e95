"""The index page of a campaign reads only the runs that have changed, and never depends on its cache."""

import json
import shutil
from pathlib import Path

import pytest

from rashomon.common.files import locked, write_atomically
from rashomon.harness.report import index, write_index
from tests.support.stored_results import StoredResults, backdate

pytestmark = pytest.mark.slow

HELD = {"guarantee": "writes are kept", "faults": "crash", "outcome": "held", "detail": "2 kills"}


@pytest.fixture
def runs(tmp_path, monkeypatch) -> list[Path]:
    monkeypatch.setattr(index, "_MIN_CACHED_RUNS", 3)
    stored = StoredResults(tmp_path)
    return [stored.run(seed=seed, guarantees={"names": ["writes are kept"], "tests": [HELD]}) for seed in range(3)]


@pytest.fixture
def reads(monkeypatch) -> list[Path]:
    directories, read = [], index.read_listed_run
    monkeypatch.setattr(index, "read_listed_run", lambda directory: directories.append(directory) or read(directory))
    return directories


def page_of(runs: list[Path]) -> str:
    return write_index(runs[0].parent).read_text("utf-8")


def page_without_cache(runs: list[Path]) -> str:
    (runs[0].parent / index.CACHE_FILE).unlink()
    return page_of(runs)


def test_unchanged_runs_are_not_read_again(runs, reads):
    first = page_of(runs)
    assert ">passed<" in first
    assert page_of(runs) == first
    assert sorted(reads) == runs


def test_only_a_changed_run_is_read_again(runs, reads):
    page_of(runs)
    reads.clear()
    file = runs[0] / "results.json"
    write_atomically(file, json.dumps(json.loads(file.read_text()) | {"verdict": "violation", "as_expected": False}))
    backdate(runs[0])
    page = page_of(runs)
    assert reads == runs[:1]
    assert "1 of 3 cases is not as expected" in page
    assert page == page_without_cache(runs)


def test_a_deleted_run_leaves_the_page(runs):
    assert "seed 1" in page_of(runs)
    shutil.rmtree(runs[1])
    assert "seed 1" not in page_of(runs)


def test_a_later_report_gets_a_link(runs):
    assert "report.html" not in page_of(runs)
    (runs[0] / "report.html").touch()
    assert f"{runs[0].name}/report.html" in page_of(runs)


def test_a_cached_run_is_in_progress_only_while_it_is_locked(runs):
    page_of(runs)
    with locked(runs[0]):
        assert "In progress" in page_of(runs)
    assert "In progress" not in page_of(runs)


@pytest.mark.parametrize("content", ["", "[]", '{"format": 1, "entries": [{"signature": 1}]}'])
def test_a_damaged_cache_changes_nothing(runs, content):
    page = page_of(runs)
    (runs[0].parent / index.CACHE_FILE).write_text(content)
    assert page_of(runs) == page


def test_damaged_guarantees_in_the_cache_are_read_from_the_run(runs):
    page = page_of(runs)
    file = runs[0].parent / index.CACHE_FILE
    cache = json.loads(file.read_text())
    for cached in cache["entries"]:
        cached["entry"]["packed_guarantees"] = ""
    file.write_text(json.dumps(cache))
    assert page_of(runs) == page

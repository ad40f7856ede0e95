"""The helpers in `tests/support/snapshots.py`: they are strict in a normal run, and an update rewrites the passages."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import ROOT
from tests.support.snapshots import matches, message_contains, wording

OUTDATED = """
import pytest
from inline_snapshot import snapshot
from tests.support.snapshots import message_matches, wording

MESSAGE = "/tmp/run-17: this directory has no history (see run.yaml): record one first"

@pytest.mark.parametrize("passage", [snapshot("this folder has no history"), snapshot("record one first")])
def test_passage(passage):
    assert passage in wording(MESSAGE)

def test_several_lines():
    assert snapshot("n2 took over\\n  the old read returned 1\\n  the write") in wording(
        "at 2 s, n2 took over\\n  the stale read returned 1\\n  the write was lost"
    )

def test_error():
    with pytest.raises(ValueError, check=message_matches(snapshot("no history .look at run.yaml."))):
        raise ValueError(MESSAGE)
"""


def test_a_passage_that_is_absent_is_not_found() -> None:
    message = wording("n2 took over without the write")
    assert ("took over" in message, "took off" in message) == (True, False)
    assert (message.startswith("n2 took"), message.startswith("took over")) == (True, False)
    assert (message.endswith("the write"), message.endswith("took over")) == (True, False)
    assert ("n2 took over" in wording(["n2 took over"]), "took over" in wording(["n2 took over"])) == (True, False)
    assert (matches(r"n\d took", message), matches(r"^took", message)) == (True, False)
    assert not message_contains("took off")(ValueError(message))


@pytest.mark.long
def test_an_update_rewrites_only_the_outdated_passages(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PYTEST_XDIST_WORKER", raising=False)  # inline-snapshot updates nothing in a worker
    file = tmp_path / "test_outdated.py"
    file.write_text(OUTDATED)
    command = [sys.executable, "-m", "pytest", "-o", f"pythonpath='{ROOT}'", "-p", "no:cacheprovider"]

    def run(flag: str) -> int:
        return subprocess.run([*command, f"--inline-snapshot={flag}"], cwd=tmp_path, capture_output=True).returncode

    assert run("disable") == pytest.ExitCode.TESTS_FAILED
    run("fix")
    assert run("disable") == pytest.ExitCode.OK
    updated = file.read_text().replace("'", '"')
    assert 'snapshot("this directory has no history")' in updated
    assert 'snapshot("record one first")' in updated
    assert "n2 took over\n  the stale read returned 1\n  the write" in updated

"""Whether this machine can watch the files of a cluster with strace."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.harness.clusters.used_files import why_no_tracing
from tests.support.snapshots import wording


@pytest.fixture
def no_strace(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setenv("PATH", str(tmp_path))
    why_no_tracing.cache_clear()
    yield
    why_no_tracing.cache_clear()


def test_strace_is_missing_or_forbidden(tmp_path: Path, no_strace: None) -> None:
    assert snapshot("strace is not installed") in wording(str(why_no_tracing()))
    (tmp_path / "strace").write_text("#!/bin/sh\necho 'PTRACE_TRACEME: Operation not permitted' >&2; exit 1")
    (tmp_path / "strace").chmod(0o755)
    why_no_tracing.cache_clear()
    assert snapshot("(PTRACE_TRACEME: Operation not permitted): it needs") in wording(str(why_no_tracing()))


def test_strace_must_show_working_directories(tmp_path: Path, no_strace: None) -> None:
    (tmp_path / "strace").write_text("#!/bin/sh\necho 'strace -- version 5.10'")
    (tmp_path / "strace").chmod(0o755)
    assert why_no_tracing() == snapshot(
        "strace 5.10 is too old to show working directories: install version 5.15 or later"
    )

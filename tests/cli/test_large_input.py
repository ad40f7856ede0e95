"""Commands neither collect endless input or output in memory, nor lose their results on a full disk."""

from __future__ import annotations

import errno
import os
import select
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon.cli.main import main
from rashomon.common.errors import BadInput
from rashomon.common.files import atomic_file
from rashomon.common.yaml_document import read_document
from tests.support.snapshots import message_matches, wording

pytestmark = pytest.mark.slow

AVAILABILITY = ["availability", "--jobs", "1", "--system", "primary-backup", "--failures", "10"]


@pytest.fixture(autouse=True)
def own_temporary_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Every command first cleans up after killed runs, and must not see the runs of other tests."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setenv("TMPDIR", str(tmp_path))


def test_a_huge_yaml_file_is_rejected_by_its_size(tmp_path: Path) -> None:
    file = tmp_path / "campaign.yaml"
    file.touch()
    os.truncate(file, 2**30)
    with pytest.raises(BadInput, check=message_matches(snapshot(r"campaign\.yaml: is larger than 16 MB"))):
        read_document(file)


@pytest.mark.long
def test_a_dry_run_prints_each_run_as_it_is_planned(tmp_path: Path) -> None:
    program = "from rashomon.cli.main import main; main()"
    command = [sys.executable, "-c", program, "explore", "etcd", "--dry-run", "--runs", "100000000"]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        try:
            assert select.select([process.stdout], [], [], 60)[0]
            assert "---\n" in process.stdout
        finally:
            process.kill()


def test_a_failed_write_names_its_file(tmp_path: Path) -> None:
    with pytest.raises(OSError, match=r"picture\.svg"), atomic_file(tmp_path / "picture.svg"):
        raise OSError(errno.ENOSPC, "No space left on device")


def test_availability_does_not_start_on_a_full_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    full = shutil.disk_usage(tmp_path)._replace(free=0)
    monkeypatch.setattr(shutil, "disk_usage", lambda path: full)
    ran = CliRunner().invoke(main, [*AVAILABILITY, "--picture", str(tmp_path / "nines.svg")])
    assert (ran.exit_code, ran.stdout) == (4, "")
    assert snapshot("nines.svg (the disk is full): free some space") in wording(ran.stderr)


@pytest.mark.long
def test_availability_keeps_its_result_if_the_disk_fills_up(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(path: Path, text: str) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr("rashomon.cli.availability.write_atomically", fail)
    ran = CliRunner().invoke(main, [*AVAILABILITY, "--json", "--picture", str(tmp_path / "nines.svg")])
    assert ran.exit_code == 4
    assert '"protocols"' in ran.stdout
    assert snapshot("nines.svg (No space left on device): free some space") in wording(ran.stderr)

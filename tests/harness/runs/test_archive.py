"""A run directory arrives whole on another machine, and an archive cannot write anywhere else."""

from __future__ import annotations

import io
import json
import shlex
import tarfile

import pytest

from rashomon.common.errors import RunFailed
from rashomon.harness.runs.archive import pack_run, unpack_run


def test_a_run_keeps_its_files_and_names_its_new_directory(tmp_path):
    source, target = tmp_path / "source", tmp_path / 'my "results"'
    target.mkdir()
    (source / "data").mkdir(mode=0o700, parents=True)
    (source / "data/log").write_text(str(source))
    (source / "data/snapshot").hardlink_to(source / "data/log")
    (source / "results.json").write_text(json.dumps([f"rashomon replay {source}", f"kept in {source}/data"]))
    unpack_run(pack_run(source, target), target)
    command, note = json.loads((target / "results.json").read_text())
    assert shlex.split(command) == ["rashomon", "replay", str(target)]
    assert note == f"kept in {target}/data"
    assert (target / "data/log").read_text() == (target / "data/snapshot").read_text() == str(source)
    assert (target / "data").stat().st_mode & 0o777 == 0o700


@pytest.mark.parametrize(
    ("name", "kind"),
    [("../file", tarfile.REGTYPE), ("{}/file", tarfile.REGTYPE), ("link", tarfile.SYMTYPE), ("link", tarfile.LNKTYPE)],
)
def test_links_and_paths_outside_the_directory_are_rejected(tmp_path, name, kind):
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w:gz") as archive:
        member = tarfile.TarInfo(name.format(tmp_path))
        member.type, member.linkname = kind, str(tmp_path)
        archive.addfile(member)
    (tmp_path / "run").mkdir()
    with pytest.raises(RunFailed, match="cannot unpack"):
        unpack_run(content.getvalue(), tmp_path / "run")
    assert list(tmp_path.rglob("*")) == [tmp_path / "run"]

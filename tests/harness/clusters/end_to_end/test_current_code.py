"""A run in containers tests the code that is on disk: that of Rashomon's replicas, and a user's protocol class."""

from __future__ import annotations

import shutil
import sys

import pytest

import rashomon
from rashomon.harness.clusters.detached import commands as detached
from rashomon.harness.clusters.hosts.docker import compose
from tests.support import ROOT

pytestmark = [pytest.mark.long, pytest.mark.docker]

PROJECT = "rashomon-test"
PROTOCOL = """
from rashomon import Outcome
from rashomon.node.protocols.raft import Raft

class Edited(Raft):
    def on_request(self, request):
        from . import settings

        if settings.FORGETS and request.operation["f"] == "read":
            self.io.reply(request, Outcome.ok(None))
        else:
            super().on_request(request)
"""
FORGETFUL_READS = """
_on_request = Raft.on_request
Raft.on_request = lambda self, request: (
    self.io.reply(request, Outcome.ok(None)) if request.operation["f"] == "read" else _on_request(self, request)
)
"""


def verdict_of(system, directory):
    campaign = {"systems": system, "cluster": "docker", "replicas": 3, "duration_seconds": 2, "faults": "none"}
    (result,) = rashomon.run(campaign, results=directory / "results").runs
    return result.verdict


@pytest.fixture
def running():
    compose.up(PROJECT, ["toxiproxy", "n1", "n2", "n3"], {})
    yield
    compose.down(PROJECT)


@pytest.fixture
def edit_raft(tmp_path, monkeypatch):
    """Return a function that makes the cluster use an edited copy of the sources."""

    def edit():
        clone = tmp_path / "clone"
        sources = ("rashomon/node", "rashomon/faults", "rashomon/harness/clusters/networks")
        for name in (*sources, "scripts", "wheelhouse", "docs/tutorial/store"):
            if (ROOT / name).exists():
                shutil.copytree(ROOT / name, clone / name)
        for name in ("rashomon/__init__.py", "Dockerfile", ".dockerignore", ".env", compose.FILE):
            if (ROOT / name).exists():
                shutil.copy(ROOT / name, clone / name)
        with (clone / "rashomon/node/protocols/raft.py").open("a") as file:
            file.write(FORGETFUL_READS)
        monkeypatch.setattr(compose, "compose_file", lambda services=(): clone / compose.FILE)

    return edit


def test_running_containers_get_each_edit_of_a_users_class_but_refuse_other_sources(
    running, edit_raft, tmp_path, monkeypatch
):
    package = tmp_path / "edited_protocol"
    package.mkdir()
    (package / "__init__.py").touch()
    (package / "raft.py").write_text(PROTOCOL)
    monkeypatch.syspath_prepend(tmp_path)
    for forgets, verdict in ((False, "valid"), (True, "violation")):
        (package / "settings.py").write_text(f"FORGETS = {forgets}\n")
        assert verdict_of("edited_protocol.raft:Edited", tmp_path) == verdict
    for module in ("edited_protocol", "edited_protocol.raft"):
        del sys.modules[module]
    monkeypatch.chdir(ROOT)
    assert "n1" in detached.read_logs("n1")["n1"]

    edit_raft()
    with pytest.raises(rashomon.RunFailed, match=r"another version of .*raft\.py.*docker compose up -d --build"):
        verdict_of("raft", tmp_path)


def test_an_edit_of_a_builtin_protocol_rebuilds_the_image(edit_raft, tmp_path, monkeypatch):
    edit_raft()
    try:
        assert verdict_of("raft", tmp_path) == "violation"
    finally:
        monkeypatch.undo()
        assert verdict_of("raft", tmp_path) == "valid"

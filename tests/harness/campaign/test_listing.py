"""The campaigns that `rashomon run DIRECTORY` runs."""

from __future__ import annotations

from pathlib import Path

import pytest

from rashomon.common.errors import BadInput
from rashomon.harness.campaign.listing import campaign_files

CAMPAIGN = b"systems: raft\n"


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write("a.yaml", CAMPAIGN)


def write(name, content):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_bytes(content)


def listed(directory="."):
    return {str(file) for file in campaign_files([Path(directory)], Path("results"))}


@pytest.mark.parametrize("name", ["power/a.yaml", "2027/02/a.yml", "B.YAML", "ba.yaml.txt", "b", "power/run.yaml"])
def test_a_campaign_is_listed_whatever_its_name_and_depth(name):
    write(name, CAMPAIGN)
    assert listed() == {"a.yaml", name}


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("._a.yaml", b"\0\5\x16\7\xff"),
        (".old/a.yaml", CAMPAIGN),
        ("a.yaml~", CAMPAIGN),
        ("#a.yaml#", CAMPAIGN),
        ("a.yaml.orig", CAMPAIGN),
        ("README.md", b"# Findings\n\n`a.yaml`: a lost write\n"),
        ("picture.png", b"\x89PNG"),
        ("store/store.yaml", b"run: exec true\n"),
        ("store/compose.yaml", b"services: {}\n"),
        ("results/store/1-explore/finding-1.yaml", CAMPAIGN),
    ],
)
def test_other_files_are_left_out(name, content):
    write(name, content)
    assert listed() == {"a.yaml"}


def test_a_search_has_its_findings_without_the_copies_in_its_runs():
    search = "results/store/1-explore"
    for name in ("finding-1.yaml", "runs/1/system/finding-1.yaml", "runs/1/run.yaml", "runs/1/history.jsonl"):
        write(f"{search}/{name}", CAMPAIGN)
    assert listed(search) == {f"{search}/finding-1.yaml"}


def test_links_are_followed_once():
    write(".shared/b.yaml", CAMPAIGN)
    Path("shared").symlink_to(".shared")
    Path("shared/up").symlink_to("..")
    Path(".#a.yaml").symlink_to("user@host.123")
    assert listed() == {"a.yaml", "shared/b.yaml"}


@pytest.mark.parametrize("damage", [lambda file: file.write_text("systems: ["), lambda file: file.symlink_to("gone")])
def test_a_damaged_finding_in_a_subdirectory_is_rejected(damage):
    Path("power").mkdir()
    damage(Path("power/b.yaml"))
    with pytest.raises(BadInput, match=r"power/b\.yaml"):
        listed()

"""A saved finding tests the checkout that contains its file."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import SEARCH_STATE, campaign_entries, load_campaign, system_names
from rashomon.harness.campaign.moved_findings import SavedFinding
from tests.support.external_systems import HTTP

SAVED = "../../../store.yaml"
WORKTREE = ".worktrees/change"


@pytest.fixture(autouse=True)
def repository(tmp_path, monkeypatch):
    """A checkout with a worktree inside, and a second service. Each has a description."""
    monkeypatch.chdir(tmp_path)
    Path(".git").mkdir()
    for directory in (".", WORKTREE, "services/cart"):
        write(f"{directory}/store.yaml", f"run: exec true\n{HTTP}")
    write(f"{WORKTREE}/.git", "gitdir: ../../.git/worktrees/change\n")


def write(name, text):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)
    return Path(name)


def finding(directory, systems=SAVED):
    return write(f"{directory}/a.yaml", yaml.safe_dump({"systems": systems, "recurrence": {"shown": 1, "runs": 1}}))


def description_in(directory):
    return str(Path(directory, "store.yaml").resolve())


@pytest.mark.parametrize(
    ("directory", "systems", "tested"),
    [
        ("findings", SAVED, "."),
        ("findings/2027/02", SAVED, "."),
        (f"{WORKTREE}/findings", SAVED, WORKTREE),
        (f"{WORKTREE}/findings", [{SAVED: {}}], WORKTREE),
        (WORKTREE, "../../store.yaml", WORKTREE),
        ("services/cart/findings", SAVED, "services/cart"),
        ("services/cart", "../../store.yaml", "."),
    ],
)
def test_a_finding_names_the_description_of_its_own_place(directory, systems, tested):
    assert system_names(finding(directory, systems)) == [description_in(tested)]


def test_runs_and_searches_load_the_description_of_the_worktree():
    file = finding(f"{WORKTREE}/findings")
    (case,) = load_campaign(file)
    (entry,) = campaign_entries(file)
    assert case.system.name == entry["systems"] == description_in(WORKTREE)


def test_an_absolute_path_leads_to_the_own_checkout():
    assert system_names(finding(f"{WORKTREE}/findings", description_in("."))) == [description_in(WORKTREE)]


def test_a_program_is_that_of_the_worktree():
    write("node.py", "")
    own = str(write(f"{WORKTREE}/node.py", "").resolve())
    saved = {"maelstrom": {"bin": "python3", "args": ["../../../node.py", "-v"]}}
    located = SavedFinding(finding(f"{WORKTREE}/findings"), is_in_search=False).in_own_checkout(saved)
    assert located == {"maelstrom": {"bin": "python3", "args": [own, "-v"]}}


def test_a_description_that_only_the_outer_checkout_has_is_rejected():
    Path(WORKTREE, "store.yaml").unlink()
    with pytest.raises(BadInput, match="only in the outer checkout"):
        load_campaign(finding(f"{WORKTREE}/findings"))


def test_a_finding_in_its_search_keeps_its_path():
    search = "services/cart/results/store/1-explore"
    write(f"{search}/{SEARCH_STATE}", "{}")
    assert system_names(finding(search, f"../../{SAVED}")) == [description_in(".")]


def test_a_campaign_that_a_user_has_written_keeps_its_path():
    assert system_names(write("services/cart/tests/a.yaml", f"systems: {SAVED}")) == [description_in(".")]

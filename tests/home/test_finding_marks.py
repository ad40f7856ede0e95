"""Findings are marked as new, known or no longer seen, and a campaign is green if its latest runs are as expected."""

import pytest

from rashomon.harness.report import write_index
from rashomon.home.catalog import Catalog
from tests.support.stored_results import backdate


def overview(stored):
    return Catalog(stored.root).refresh(None)


def marks(stored):
    """The marks of each entry, oldest first."""
    current = overview(stored)
    return [
        [f"{mark.state} {mark.finding.anomaly}" for mark in current.marks(entry)] for entry in current.entries[::-1]
    ]


@pytest.mark.slow
def test_a_finding_is_new_then_known_then_gone_and_can_return(stored):
    stored.run("lost write")
    stored.run("lost write", "stale read")
    stored.run()
    stored.run()
    stored.run("stale read")
    assert marks(stored) == [
        ["new lost write"],
        ["known lost write", "new stale read"],
        ["gone lost write", "gone stale read"],
        [],
        ["known stale read"],
    ]
    current = overview(stored)
    assert current.marks(current.entries[0])[0].is_back
    assert {finding.anomaly: finding.state for finding in current.findings} == {
        "lost write": "gone",
        "stale read": "known",
    }


@pytest.mark.slow
@pytest.mark.parametrize(
    "later",
    [
        {"verdict": "unknown"},
        {"verdict": "unknown", "error": "n1 did not start"},
        {"interrupted": True},
        {"seed": 2},
        {"cluster": "local"},
        {"system": "zab"},
        {"campaign": "other"},
        {"verdict": "violation"},
        {"case": "raft, register, kill, seed 1 shrunk"},
    ],
    ids=str,
)
def test_a_run_that_proves_nothing_does_not_clear_a_finding(stored, later):
    stored.run("lost write")
    stored.run(**later)
    assert marks(stored) == [["new lost write"], []]


@pytest.mark.slow
def test_every_seed_that_showed_a_finding_has_to_be_valid(stored):
    stored.run("lost write", seed=1)
    stored.run("lost write", seed=2)
    stored.run(seed=2)
    stored.run(seed=1)
    assert marks(stored) == [["new lost write"], ["known lost write"], [], ["gone lost write"]]


@pytest.mark.slow
def test_shrinking_neither_makes_a_finding_known_nor_keeps_it_open(stored):
    stored.run("lost write")
    stored.run("lost write", case="raft, register, kill, seed 1 shrunk")
    assert [finding.state for finding in overview(stored).findings] == ["new"]
    stored.run()
    assert marks(stored)[-1] == ["gone lost write"]
    assert overview(stored).campaigns["nightly"].color == "valid"


def test_a_finding_of_an_exploration_is_cleared_only_by_the_same_randomized_run(stored):
    stored.exploration(1, 7, saved=stored.run("lost write", seed=7, replicas=2))
    stored.run(seed=7)
    assert overview(stored).campaigns["nightly"].color == "violation"
    stored.exploration(1, 6)
    stored.exploration(1, 7)
    assert marks(stored) == [["new lost write"], ["new lost write"], [], [], ["gone lost write"]]
    assert overview(stored).campaigns["nightly"].color == "valid"


def colors(stored):
    """The color of the campaign's live page and of its index.html."""
    page = write_index(stored.root / "nightly").read_text()
    return {overview(stored).campaigns["nightly"].color, page.partition('<header class="top ')[2].partition('"')[0]}


@pytest.mark.slow
def test_a_campaign_is_green_when_the_latest_run_of_every_case_is_as_expected(stored):
    stored.run("lost write", seed=1)
    stored.run(seed=2)
    assert colors(stored) == {"violation"}
    stored.run(seed=1, cluster="local")
    assert colors(stored) == {"violation"}
    stored.run(seed=1)
    stored.run("lost write", system="quorum", expect="violation")
    assert colors(stored) == {"valid"}
    stored.run(seed=2, verdict="unknown", error="n1 did not start")
    assert colors(stored) == {"violation"}
    assert "</span> failed</span>" in (stored.root / "nightly/index.html").read_text()


@pytest.mark.slow
def test_seeds_that_until_violation_passed_over_do_not_count(stored):
    def attempt(*anomalies, seed):
        directory = stored.run(*anomalies, seed=seed, expect="violation")
        (directory / "run.yaml").write_text("until_violation: true")
        backdate(directory)

    attempt(seed=1)
    attempt(seed=2)
    assert colors(stored) == {"violation"}
    attempt("lost write", seed=3)
    assert colors(stored) == {"valid"}

"""A simulated exploration tries the seeds that failed before, and then resumes with new seeds."""

from __future__ import annotations

import json
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest
from click.testing import CliRunner

from rashomon.cli import explore_simulated as command
from rashomon.cli.main import main
from rashomon.home.catalog import read_exploration
from rashomon.home.entry import ResultEntry
from rashomon.home.overview import FindingTracker
from rashomon.search.saved_searches import read_searches
from rashomon.simulation.explore.exploration import Exploration
from rashomon.simulation.explore.resume import MAX_REGRESSION_SEEDS
from rashomon.simulation.generate.run import GENERATOR_VERSION
from tests.support import fake_runs

PROTOCOL = "from rashomon.node.protocols.raft import Raft\n\nclass Ours(Raft):\n    pass\n"


@pytest.fixture
def explore(tmp_path, monkeypatch):
    """Return a function that explores a project in which the given seeds fail, and returns the seeds run and the output."""
    (tmp_path / "first").mkdir()
    monkeypatch.chdir(tmp_path / "first")
    Path("ours.yaml").write_text("systems: resumed_protocol:Ours\nfaults: kill\n")
    Path("resumed_protocol.py").write_text(PROTOCOL)
    monkeypatch.setattr(command, "save_run", lambda *arguments: None)

    def invoke(*arguments, failing=()):
        seeds = []

        def run(case, seed):
            seeds.append(seed)
            return fake_runs.stale_from_12_on(case, 13 if seed in failing else 0)

        def create(*arguments, executor, **options):
            return Exploration(*arguments, **options, run_function=run, executor=pool)

        monkeypatch.setattr(command, "Exploration", create)
        with ThreadPoolExecutor(1) as pool:
            result = CliRunner().invoke(main, ["explore", "ours.yaml", "--jobs", "1", "--json", *arguments])
        sys.modules.pop("resumed_protocol", None)
        (case,) = json.loads(result.stdout)["cases"]
        assert result.exit_code == (case["verdict"] == "violation")
        return seeds[: case["runs"]], result.stderr

    return invoke


@pytest.mark.slow
def test_failed_seeds_come_first_and_survive_a_fix(explore):
    explore = partial(explore, "--runs", "4")
    assert explore(failing=[6])[0] == [1, 2, 3, 4]
    assert explore(failing=[6])[0] == [5, 6]
    seeds, output = explore(failing=[6])
    assert seeds == [6] and "6 still failing" in output
    Path("resumed_protocol.py").write_text(PROTOCOL + "    # fixed\n")
    seeds, output = explore()
    assert seeds == [6, 1, 2, 3, 4]
    assert "cannot resume, because resumed_protocol.py has changed" in output and "6 now passing" in output
    assert explore()[0] == [6, 5, 7, 8, 9]


def test_a_seed_option_runs_exactly_these_seeds_and_records_only_failures(explore):
    explore("--runs", "2")
    assert explore("--runs", "3", "--seed", "50", failing=[51])[0] == [50, 51]
    assert explore("--runs", "2", "--seed", "1")[0] == [1, 2]
    assert explore("--runs", "2")[0] == [51, 3, 4]


@pytest.mark.slow
def test_a_fresh_checkout_with_other_line_endings_resumes(explore, tmp_path, monkeypatch):
    explore("--runs", "2")
    monkeypatch.chdir((tmp_path / "first").rename(tmp_path / "second"))
    for path in (Path("ours.yaml"), Path("resumed_protocol.py")):
        path.write_bytes(path.read_bytes().replace(b"\n", b"\r\n"))
    seeds, output = explore("--runs", "2")
    assert seeds == [3, 4] and "resuming at seed 3" in output


@pytest.mark.slow
@pytest.mark.parametrize(("text", "reason"), [("{", "the file is damaged"), ('{"format": 9}', "another version")])
def test_an_unreadable_exploration_is_reported_and_kept(explore, text, reason):
    explore("--runs", "1")
    (saved,) = Path().glob("results/*/*/explore.json")
    saved.write_text(text)
    seeds, output = explore("--runs", "1")
    assert seeds == [1] and f"cannot resume from {saved}: {reason}" in output
    assert saved.read_text() == text


@pytest.mark.slow
def test_the_findings_of_earlier_versions_are_tried_up_to_a_limit(explore):
    explore("--runs", "1")
    (saved,) = Path().glob("results/*/*/explore.json")
    case = {
        "case": json.loads(saved.read_text())["cases"][0]["case"],
        "findings": [{"seed": n} for n in range(100, 200)],
    }
    saved.write_text(json.dumps({"format": 1, "cases": [case]}))
    assert explore("--runs", "1")[0] == [*range(100, 100 + MAX_REGRESSION_SEEDS), 1]


@pytest.mark.slow
def test_a_seed_of_an_earlier_generator_is_not_called_a_test_of_the_fix(explore):
    explore("--runs", "1", failing=[1])
    (saved,) = Path().glob("results/*/*/explore.json")
    assert "rashomon replay" not in explore("--runs", "1")[1]
    content = json.loads(saved.read_text())
    del content["cases"][0]["generator"]
    saved.write_text(json.dumps(content))
    for _ in range(2):
        output = explore("--runs", "1")[1]
        assert "generated other runs from the seeds that failed (1)" in output
        assert "1 not retested" in output and "now passing" not in output
    explore("--runs", "1", failing=[1])
    assert "1 now passing" in explore("--runs", "1")[1]


@pytest.mark.slow
@pytest.mark.parametrize(("generator", "state"), [(GENERATOR_VERSION, "gone"), (1, "new")])
def test_only_a_seed_of_the_same_generator_clears_a_finding_on_the_home_page(explore, generator, state):
    explore("--runs", "1", failing=[1])
    (saved,) = Path().glob("results/*/*/explore.json")
    (case,) = json.loads(saved.read_text())["cases"]
    saved.write_text(json.dumps({"format": 1, "cases": [{**case, "generator": generator, "digests": None}]}))
    explore("--runs", "1")
    (later,) = set(Path().glob("results/*/*/explore.json")) - {saved}
    run = ResultEntry("run", 0, "violation", "", case=case["case"], cluster="simulated", seed="1", anomalies=("stale",))
    tracker = FindingTracker([run, read_exploration(later, "later")], {"run": read_exploration(saved, "first")})
    assert [finding.state for finding in tracker.findings] == [state]


def test_saved_searches_are_read_with_the_newest_first(tmp_path):
    names = [
        "20260101T100001-explore",
        "20260101T100000-explore-10",
        "20260101T100000-explore-2",
        "20260101T100000-explore",
    ]
    for name in names:
        (tmp_path / name).mkdir()
        (tmp_path / name / "state.json").write_text("1")
    searches, _ = read_searches(tmp_path, "state.json", int)
    assert [directory.name for directory, _ in searches] == names

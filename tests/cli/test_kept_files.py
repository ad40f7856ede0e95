"""Tests that commands keep the user's files, and say what is wrong with a damaged run instead of making it worse."""

from __future__ import annotations

import json
import shutil
from datetime import UTC, datetime
from pathlib import Path

import pytest
from click.testing import CliRunner

from rashomon.cli.explore_simulated import load_simulated_cases
from rashomon.cli.main import main
from rashomon.common.errors import RunFailed
from rashomon.common.files import locked
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.campaign.locate import BUILTIN_CAMPAIGNS, find_campaign
from rashomon.harness.runs.campaign import result_of
from rashomon.search.budget import ExplorationBudget
from rashomon.simulation.explore import summary
from rashomon.simulation.explore.exploration import Exploration
from rashomon.simulation.explore.resume import find_starts

TABLE = "f,call,return,value,result\nwrite,0,1,12,\nread,2,3,,12\n"


def rashomon(*arguments):
    return CliRunner().invoke(main, list(map(str, arguments)))


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("out", ["history.csv", "notes.txt", "link", "dangling", "."])
def test_convert_replaces_no_file(out):
    Path("history.csv").write_text(TABLE)
    Path("notes.txt").write_text("mine")
    Path("link").symlink_to("history.csv")
    Path("dangling").symlink_to("missing")
    converted = rashomon("convert", "history.csv", out, "--to", "edn")
    assert converted.exit_code == 3 and "exists already" in converted.stderr
    assert (Path("link").read_text(), Path("notes.txt").read_text()) == (TABLE, "mine")
    assert Path("dangling").is_symlink()


def test_convert_fills_an_empty_file():
    Path("history.csv").write_text(TABLE)
    Path("made-by-mktemp").touch()
    assert rashomon("convert", "history.csv", "made-by-mktemp", "--to", "edn").exit_code == 0
    assert rashomon("check", "made-by-mktemp").exit_code == 0


def test_convert_rejects_a_table_that_is_cut_within_its_last_value():
    Path("history.csv").write_text(TABLE[:-2])
    assert rashomon("check", "history.csv").exit_code == 2
    converted = rashomon("convert", "history.csv", "out.edn", "--to", "edn")
    assert converted.exit_code == 3 and "may be truncated" in converted.stderr
    assert list(Path().iterdir()) == [Path("history.csv")]


@pytest.mark.slow
def test_a_report_replaces_only_an_earlier_report():
    Path("history.csv").write_text(TABLE)
    page = "<!doctype html><title>My site</title>"
    Path("index.html").write_text(page)
    assert rashomon("check", "history.csv", "--html", "index.html").exit_code == 3
    assert Path("index.html").read_text() == page
    assert [rashomon("check", "history.csv", "--html", "out.html").exit_code for _ in range(2)] == [0, 0]


def test_a_chart_replaces_no_other_picture():
    Path("logo.svg").write_text("<svg/>")
    estimated = rashomon("availability", "--mttf", "30d", "--mttr", "1h", "--picture", "logo.svg")
    assert estimated.exit_code == 3 and "is not such a chart" in estimated.stderr
    assert Path("logo.svg").read_text() == "<svg/>"


@pytest.fixture(scope="module")
def original_run(tmp_path_factory):
    results = tmp_path_factory.mktemp("results")
    ran = rashomon("run", "lost-write", "--only", "primary-backup", "--cluster", "simulated", "--results", results)
    assert ran.exit_code == 0
    return results / "latest"


@pytest.fixture
def run(original_run):
    return Path(shutil.copytree(original_run, "run"))


def cut(path, share):
    lines = path.read_text().splitlines(keepends=True)
    path.write_text("".join(lines[: int(share * len(lines))]))


@pytest.mark.long
@pytest.mark.parametrize("name", ["results.json", "history.jsonl"])
@pytest.mark.parametrize("share", [0, 0.2, None])
def test_the_report_of_a_run_outlives_damage_to_its_sources(run, name, share):
    reports = {file: (run / file).read_bytes() for file in ("report.html", "junit.xml")}
    if share is None:
        (run / name).unlink()
    else:
        cut(run / name, share)
    reported = rashomon("report", run)
    assert reported.exit_code == 3 and name in reported.stderr
    assert reports == {file: (run / file).read_bytes() for file in reports}


@pytest.mark.slow
@pytest.mark.parametrize("results", ['{"format": 2}', '{"format": 1, "verdict": "valid", "checks": []}'])
def test_the_report_of_a_run_outlives_results_without_most_keys(run, results):
    page = (run / "report.html").read_bytes()
    (run / "results.json").write_text(results)
    reported = rashomon("report", run)
    assert reported.exit_code == 3 and "results.json lacks the key" in reported.stderr
    assert (run / "report.html").read_bytes() == page


@pytest.mark.long
def test_the_report_of_a_killed_run_can_be_written_again(run):
    for name in ("report.html", "results.json"):
        (run / name).unlink()
    assert [rashomon("report", run).exit_code for _ in range(2)] == [0, 0]


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("--model", "register")])
@pytest.mark.parametrize("share", [0, 0.2])
def test_a_history_that_has_lost_operations_is_rejected(run, options, share):
    cut(run / "history.jsonl", share)
    checked = rashomon("check", run, *options)
    assert checked.exit_code == 3 and "of the 3 operations that the run recorded" in checked.stderr


@pytest.mark.slow
def test_a_run_that_could_not_save_its_results_has_the_counts_of_its_history(run):
    (run / "results.json").unlink()
    result = result_of(load_campaign(find_campaign(Path("lost-write")))[0], RunFailed("the disk is full"), run)
    assert (result.verdict, result.operations.ok, result.faults.verified) == ("unknown", 3, 1)


@pytest.mark.parametrize("content", [b"\x7fELF\xff\0", b"#!/bin/sh\nexec etcd\n", b"name: n1\n", None])
def test_only_a_campaign_hides_a_builtin_name(content):
    for path in map(Path, ("etcd", "quickstart")):
        if content is None:
            path.mkdir()
        else:
            path.write_bytes(content)
    assert find_campaign(Path("quickstart")) == BUILTIN_CAMPAIGNS / "quickstart.yaml"
    (argument,) = [param for param in main.get_command(None, "explore").params if param.name == "campaign"]
    assert argument.type.convert("etcd", argument, None).name == "etcd.yaml"


def test_a_campaign_file_may_have_a_builtin_name():
    Path("quickstart").write_text("systems: raft\n")
    assert find_campaign(Path("quickstart")) == Path("quickstart")


@pytest.mark.slow
@pytest.mark.parametrize(("limit", "first_free"), [({"runs": 30}, 31), ({"minutes": 1.0}, 10_000_001)])
def test_a_running_exploration_reserves_its_seeds(limit, first_free):
    Path("raft.yaml").write_text("{systems: raft, workloads: register}")
    cases, results = load_simulated_cases(Path("raft.yaml")), Path("results")
    budget = ExplorationBudget(**{"runs": None, "minutes": None, **limit})
    first = Exploration(cases, budget, jobs=1, starts=find_starts(cases, results)[0])
    saved = summary.write(results / "raft" / "1-explore", summary.as_json(first, "raft", datetime.now(UTC)))
    with locked(saved.parent):
        assert find_starts(cases, results)[0][0].first_seed == first_free
    assert find_starts(cases, results)[0][0].first_seed == json.loads(saved.read_text())["cases"][0]["next_seed"] == 1

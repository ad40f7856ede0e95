"""A search on real replicas resumes in another checkout, and tries earlier findings first. No replicas are started."""

from __future__ import annotations

import hashlib
import json
import shutil
from dataclasses import asdict, replace
from pathlib import Path
from xml.etree import ElementTree

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon.cli import explore_real
from rashomon.cli.main import main
from rashomon.common.files import locked
from rashomon.search.real import runner
from rashomon.search.real.candidates import smaller_versions
from rashomon.search.real.resume import fit_choice
from rashomon.search.real.state import Version
from rashomon.search.saved_searches import digest_file, digest_settings
from tests.search.test_real_search import (  # noqa: F401
    LOST,
    VALID,
    can_lose_power,
    describe,
    random_choices,
    search_of,
)
from tests.support.search_runs import no_required_kinds, subjects_of  # noqa: F401

pytestmark = pytest.mark.usefixtures("no_required_kinds")

CAMPAIGN = "systems: mine.yaml\nworkloads: register\nfaults: {%s}\n"


@pytest.fixture
def explore(tmp_path, monkeypatch):
    """Return a function that searches with the given outcome for every run, and returns the trials, JSON and output."""
    (tmp_path / "first").mkdir()
    monkeypatch.chdir(tmp_path / "first")
    describe(Path())
    Path("plan.yaml").write_text(CAMPAIGN % "kill: {power: false}")
    monkeypatch.setattr(explore_real, "check_new_clients", lambda *arguments: (0, {}))
    monkeypatch.setattr(runner, "can_be_measured", lambda plan: False)
    monkeypatch.setattr(runner, "observe_files", lambda *arguments: None)

    def invoke(outcome, *arguments):
        trials = []
        monkeypatch.setattr(
            runner.SearchRunner, "_execute", lambda self, trial, is_alone: trials.append(trial) or outcome
        )
        result = CliRunner().invoke(main, ["explore", "plan.yaml", "--runs", "1", "--json", *arguments])
        return trials, json.loads(result.stdout), result.stderr

    return invoke


def edit_state(edit):
    (path,) = Path().glob("results/plan/*/explore-real.json")
    state = json.loads(path.read_text())
    edit(state)
    path.write_text(json.dumps(state))


@pytest.mark.long
def test_a_finding_is_tried_first_in_a_fresh_checkout_and_after_a_fix(explore, tmp_path, monkeypatch):
    (failed,), document, _ = explore(LOST)
    assert (document["exit_code"], document["verdict"]) == (1, "violation")
    assert "Finding 1: Lost write" in Path(document["summary"]).read_text("utf-8")
    monkeypatch.chdir((tmp_path / "first").rename(tmp_path / "second"))
    for path in map(Path, ("mine.yaml", "client.py", "serve.sh", "plan.yaml")):
        path.write_bytes(path.read_bytes().replace(b"\n", b"\r\n"))
    moved = failed.choice
    trials, document, output = explore(LOST, "--runs", "7")
    purposes = [trial.purpose for trial in trials if trial.purpose != "values"]
    assert purposes == snapshot(["regression", "repetition", "shape", "isolation", "shape", "repetition", "repetition"])
    assert trials[0].choice == moved
    assert document["format"] == 1
    assert document["findings"][0]["best"]["entry"]["systems"] == str(Path("mine.yaml").resolve())
    assert "resuming after 1 run" in output
    assert [finding["sightings"][0]["were_all_down"] for finding in document["findings"]] == [False, True]
    assert document["sightings"][0]["choice"] == json.loads(json.dumps(asdict(moved)))

    Path("serve.sh").write_text("sleep 600")
    trials, document, output = explore(VALID, "--runs", "14")
    assert [trial.purpose for trial in trials if trial.purpose != "values"] == [*["recheck"] * 12, *["shape"] * 2]
    assert replace(trials[0].choice, seed=moved.seed) == moved
    assert "serve.sh has changed" in output and output.count("no longer counts") == 2
    assert (document["exit_code"], document["findings"]) == (0, [])
    trials, document, output = explore(VALID, "--runs", "4")
    assert [trial.purpose for trial in trials if trial.purpose != "values"] == [*["regression"] * 2, *["shape"] * 2]
    assert "resuming after 14 runs" in output and "Seeds that failed before: 2 valid" in output
    assert (document["exit_code"], document["findings"]) == (0, [])
    assert [trial.purpose for trial in explore(VALID, "--seed", "1")[0]] == ["shape"]


@pytest.mark.long
def test_a_finding_counts_until_enough_repeats_with_effective_faults_are_valid(explore):
    explore(LOST)
    Path("serve.sh").write_text("sleep 600")
    trials, document, output = explore(replace(VALID, faults_took_effect=False), "--runs", "13")
    assert [trial.purpose for trial in trials if trial.purpose != "values"] == [*["recheck"] * 12, "shape"]
    assert document["exit_code"] == 1
    _, document, output = explore(VALID, "--runs", "2")
    assert document["exit_code"] == 1
    assert snapshot(
        "Earlier finding 1 (lost write) still counts: it was absent from 2 conclusive repeats, and needs 4 more. In 12 repeats, a fault did not take effect."
    ) in " ".join(output.split())
    (case,) = ElementTree.parse("results/plan/junit.xml").iterfind(".//testcase[failure][last()]")
    assert "Earlier finding 1" in case.get("name")
    assert "run again: rashomon explore plan.yaml" in case.find("failure").text
    Path("serve.sh").write_text("sleep 6000")  # otherwise a system that changes every day would never pass
    assert explore(VALID, "--runs", "3")[1]["exit_code"] == 1
    _, document, output = explore(VALID)
    assert document["exit_code"] == 0
    assert "no longer counts: it was absent from 6 conclusive repeats" in " ".join(output.split())
    assert "fixed" not in output


@pytest.mark.long
def test_a_fix_is_confirmed_before_the_remaining_findings_are_repeated(explore):
    explore(LOST)
    explore(LOST, "--runs", "7")
    Path("serve.sh").write_text("sleep 600")
    _, document, output = explore(LOST, "--runs", "1")
    assert len(document["findings"]) == 1
    assert snapshot("Earlier finding 2 (lost write) still counts") in output
    trials, _, output = explore(VALID, "--runs", "6")
    assert [trial.purpose for trial in trials if trial.purpose != "values"] == ["recheck"] * 6
    assert "Earlier finding 2 (lost write) no longer counts" in output


@pytest.mark.long
def test_a_new_seed_dismisses_the_earlier_findings_for_good(explore):
    explore(LOST)
    Path("serve.sh").write_text("sleep 600")
    _, document, output = explore(replace(VALID, faults_took_effect=False))
    assert document["exit_code"] == 1 and "--seed N" in " ".join(output.split())
    assert explore(VALID, "--seed", "1")[1]["exit_code"] == 0
    assert explore(VALID)[1]["exit_code"] == 0
    Path("serve.sh").write_text("sleep 6000")
    assert explore(VALID)[1]["exit_code"] == 0


@pytest.mark.long
def test_the_end_of_the_budget_repeats_the_findings_even_in_the_first_pass(explore):
    Path("plan.yaml").write_text("systems: mine.yaml\nworkloads: register\n")
    stale = replace(LOST, anomalies=["stale read"])
    trials, document, _ = explore(stale, "--runs", "10")
    assert [trial.purpose for trial in trials if trial.purpose != "values"][-2:] == ["repetition"] * 2
    assert document["findings"][0]["best"]["tried"] == 4


@pytest.mark.long
def test_a_search_of_some_cases_does_not_clear_the_findings_of_the_others(explore):
    Path("plan.yaml").write_text("systems: mine.yaml\nworkloads: register\nfaults: [partition, pause]\n")
    explore(LOST)
    Path("serve.sh").write_text("sleep 600")
    assert explore(VALID, "--only", "pause")[1]["exit_code"] == 0
    _, document, output = explore(VALID)
    assert document["exit_code"] == 1 and "still counts" in output


@pytest.mark.long
def test_a_finding_that_survives_a_change_is_a_finding_of_the_new_search(explore):
    explore(LOST)
    Path("serve.sh").write_text("sleep 600")
    trials, document, output = explore(LOST, "--runs", "2")
    assert [trial.purpose for trial in trials if trial.purpose != "values"] == ["recheck", "shape"]
    assert "Earlier finding 1 (lost write) occurred again, and is now finding 1." in output
    assert document["exit_code"] == 1


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "files", "changed", "is_noticed"),
    [
        ("main.py", ["main.py"], "main.py", True),
        ("store", ["store/log.py", "store/main.py"], "store/log.py", True),
        ("store", ["store/log.py", "store/main.py"], "store/tool.sh", False),
        ("store", ["store/log.py", "store/main.py", "store/tool.sh"], "store/tool.sh", True),
        ("elsewhere.py", ["main.py"], "main.py", False),
    ],
)
def test_a_search_with_guessed_programs_keeps_its_findings(explore, name, files, changed, is_noticed):
    Path("store").mkdir()
    for path in ("main.py", "store/log.py", "store/main.py", "store/tool.sh"):
        Path(path).write_text(path)
    explore(LOST)
    digest = digest_settings([digest_file(Path(file)) for file in files])
    edit_state(lambda state: (state.pop("loaded_files"), state.update(programs={name: digest})))
    Path(changed).write_text("second")
    _, document, output = explore(VALID)
    assert (f"{name} has changed" if is_noticed else "resuming after 1 run") in " ".join(output.split())
    assert len(document["earlier_findings" if is_noticed else "findings"]) == 1


def test_a_fault_that_the_campaign_no_longer_allows_is_not_repeated(explore):
    explore(LOST)
    Path("plan.yaml").write_text(CAMPAIGN % "pause: {}")
    trials, _, output = explore(VALID)
    assert [trial.purpose for trial in trials] == ["shape"]
    assert "the campaign has changed" in output and "1 earlier finding is not tried again" in output


@pytest.mark.long
def test_a_search_with_the_old_fingerprint_resumes(explore):
    explore(VALID)
    (subject,) = subjects_of(Path("plan.yaml"))
    cases, script = json.dumps([[subject.entry, [subject.cases[0].case]]]), Path("serve.sh").stat()
    text = f"{cases}{Path('mine.yaml').read_text()}{Path('client.py').read_text()}{script.st_size} {script.st_mtime_ns}"
    edit_state(
        lambda state: (
            state.pop("digests"),
            state.update(format=1, fingerprint=hashlib.sha256(text.encode()).hexdigest()),
        )
    )
    assert "resuming after 1 run" in explore(VALID)[2]
    Path("serve.sh").touch()
    assert "resuming after 2 runs" in explore(VALID)[2]


@pytest.mark.long
@pytest.mark.parametrize("script", ["sleep 60", "sleep 600"], ids=["same system", "changed system"])
def test_a_search_that_is_in_use_is_left_alone_and_keeps_its_finding(explore, script):
    directory = Path(explore(LOST)[1]["directory"])
    before = (directory / "explore-real.json").read_bytes()
    Path("serve.sh").write_text(script)
    with locked(directory):
        trials, document, _ = explore(VALID)
    assert (trials, document["exit_code"]) == ([], 2) and "another exploration is using" in document["error"]
    assert (directory / "explore-real.json").read_bytes() == before
    assert explore(VALID)[1]["exit_code"] == 1


@pytest.mark.long
@pytest.mark.parametrize("change", [{"runs": None}, {"format": 99}])
def test_an_unreadable_search_fails_each_night_until_it_is_deleted(explore, change):
    directory = explore(LOST)[1]["directory"]
    edit_state(lambda state: state.update(change))
    for _ in range(2):
        trials, document, _ = explore(VALID)
        assert (trials, document["exit_code"]) == ([], 2) and directory in document["error"]
    shutil.rmtree(directory)
    assert explore(VALID)[1]["exit_code"] == 0


@pytest.mark.long
def test_a_search_with_a_foreign_run_hands_its_findings_on(explore):
    explore(LOST)
    edit_state(lambda state: state["runs"][0].update(subject=7))
    trials, document, _ = explore(VALID)
    assert (trials[0].purpose, document["exit_code"]) == ("recheck", 1)


@pytest.mark.long
@pytest.mark.parametrize(
    "change",
    [
        {"system": "foreign:Class"},
        {"system_options": {"size": "foreign"}},
        {"workload": "foreign:Class"},
        {"faults": [{"mix": [{"foreign:Class": {}}]}]},
        {"faults": [{"kill": None}, {}]},
        {"faults": [{"kill": {}}], "faults_name": "foreign:Class"},
        {"checks": {"checkers": ["foreign:Class"]}, "replicas": {"n1": "foreign"}},
        {"load": None},
    ],
)
def test_a_state_from_someone_else_runs_only_the_own_campaign(explore, change):
    Path("foreign.py").write_text("open('imported', 'w').close()")
    explore(LOST)
    edit_state(lambda state: state["findings"][0]["best"]["choice"].update(change))
    trials, document, _ = explore(VALID)
    assert document["exit_code"] == (1 if trials else 2) and not Path("imported").exists()
    assert all(
        (trial.choice.system, trial.choice.system_options, trial.choice.replicas) == ("mine", {}, 3) for trial in trials
    )


@pytest.mark.long
@pytest.mark.parametrize(
    "campaign",
    [
        {},
        {
            "faults": {"all": [{"mix": ["pause", "kill"]}, {"partition": {"block": "refuse"}}]},
            "workloads": [{"register": {"read": 2}}, "register"],
            "clients": {"concurrency": 7, "timeout_seconds": 2},
            "duration_seconds": 12,
            "explore": {"options": {"size": [3, 4]}},
            "require": {"failover_seconds": 3},
        },
    ],
)
def test_rebuilding_does_not_change_the_runs_of_a_search(tmp_path, campaign):
    search = search_of(describe(tmp_path), **campaign)
    for choice in random_choices(search.plans[0], 12):
        for version in (choice, *(smaller for _, smaller in smaller_versions(choice))):
            saved = Version.model_validate_json(Version(choice=version).model_dump_json()).choice
            rebuilt = fit_choice(saved, search.plans[0].subject)
            assert search.subjects[0].why_impossible(saved) or search.subjects[0].case(rebuilt) == search.subjects[
                0
            ].case(saved)


@pytest.mark.long
@pytest.mark.parametrize(
    "keys",
    [
        "client: client.py:Client\nleader_role: leader\npromote: up\n",
        "sql: {url: 'postgresql://app@localhost/shop'}\n",
    ],
    ids=["promotions", "mild latency"],
)
def test_every_planned_run_can_be_resumed(tmp_path, keys):
    pytest.importorskip("psycopg")
    description = describe(tmp_path)
    description.write_text(f"run: exec sh $HERE/serve.sh\n{keys}")
    search = search_of(description)
    trials = search.patterns.first_pass()
    assert {"promote", "disk-slow"} & {fault for trial in trials for fault, _ in trial.choice.named_faults}
    assert [trial.words for trial in trials if fit_choice(trial.choice, search.subjects[0]) is None] == []


@pytest.mark.long
def test_a_finding_keeps_its_cause_if_only_the_search_was_cached(explore):
    explore(LOST)
    edit_state(lambda state: state["findings"][0].update(headline="lost write: n2 took over without it"))
    assert "seen before: finding 1, lost write: n2 took over without it" in " ".join(explore(VALID)[2].split())

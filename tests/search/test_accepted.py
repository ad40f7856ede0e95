"""How a search treats `accept`: in its table, its last lines, its JUnit file, and after the key has changed."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree

import pytest
import yaml

from rashomon.checking.checkers.diagnosis import AcceptedDamage, Behavior
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.run_result import RunGuarantees, RunResult
from rashomon.search.real import subject
from rashomon.search.real.accepted_repeats import repeats_of_accepted
from rashomon.search.real.allowances import needed_allowances
from rashomon.search.real.findings import sighting_in
from rashomon.search.real.resume import new_state
from rashomon.search.real.search import Search
from rashomon.search.real.state import Learned, RealFinding, Version
from rashomon.search.real.subject import make_subjects
from rashomon.search.real.trials import Trial
from tests.search.test_real_resume import explore  # noqa: F401
from tests.search.test_real_search import VALID, can_lose_power  # noqa: F401
from tests.support.search_runs import (
    POWER_LOSS,
    STORE,
    choice_of,
    damage,
    no_required_kinds,  # noqa: F401
    subjects_of,
    violation,
)

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("no_required_kinds")]

LOSS = Behavior(kind="lost_before", name="takeover", seconds=1.04)
FINDING = violation(damage("lost write", "crash", behaviors=[LOSS]))
WRITES = AcceptedDamage(
    entry="{lost_before: takeover, within_seconds: 1.5}",
    reason="Known.",
    guarantee="writes are kept",
    faults=["crash"],
    behavior=LOSS,
    count=41,
)
ACCEPTED = replace(VALID, guarantees=RunGuarantees(names=["writes are kept"], accepted=[WRITES]))


def accept(seconds, file="mine.yaml"):
    text = Path(file).read_text().partition("\naccept:")[0]
    Path(file).write_text(f"{text}\naccept: [{{lost_before: takeover, within_seconds: {seconds}, reason: Known.}}]\n")
    subject._load.cache_clear()  # a real invocation is a new process


def junit_cases():
    """Return the text of each test case's failure, or None, by its name."""
    cases = ElementTree.parse("results/plan/junit.xml").iter("testcase")
    return {case.get("name"): case.findtext("failure") for case in cases}


@pytest.mark.long
@pytest.mark.parametrize("file", ["mine.yaml", "plan.yaml"])
def test_the_printed_entry_turns_the_next_invocation_green(explore, file):  # noqa: F811
    _, document, output = explore(FINDING)
    assert document["exit_code"] == 1
    assert "accept: [{lost_before: takeover, within_seconds: 1.5, reason: known bug}]" in output
    assert "Exit code 1, because mine has a finding" in output and "  new: finding 1, lost write" in output
    assert "run again: rashomon run" in junit_cases()["explore: mine: Finding 1: lost write"]
    assert "seen before: finding 1" in explore(FINDING)[2]

    accept(1.5, file)
    trials, document, output = explore(ACCEPTED, "--runs", "2")
    assert document["exit_code"] == 0
    assert {trial.purpose for trial in trials} <= {"shape", "values"}
    assert "Exit code 0, because mine has no finding." in output
    assert "  accepted: 82 writes, the oldest 1.04 s before a takeover. Reason: Known." in output
    cells = {cell["faults"]: cell for cell in document["consistency"][0]["rows"][0]["cells"]}
    assert cells["crash"]["evidence"][0]["text"] == "accepted: 82 writes"
    assert "82 writes, the oldest 1.04 s" in (Path(document["directory"]) / "report.html").read_text()
    assert junit_cases() == {"explore: mine": None, f"explore: mine: Accepted: {WRITES.entry}": None}


@pytest.mark.long
def test_an_entry_that_is_too_narrow_leaves_the_finding(explore):  # noqa: F811
    explore(FINDING)
    accept(1)
    _, document, output = explore(VALID)
    assert document["exit_code"] == 1
    assert "not shown to be fixed yet: earlier finding 1" in output
    assert "never matched: {lost_before: takeover, within_seconds: 1.0}" in output


@pytest.mark.long
def test_an_accepted_run_counts_once_its_entry_is_narrowed(explore):  # noqa: F811
    accept(1.5)
    assert explore(ACCEPTED)[1]["exit_code"] == 0
    accept(1)
    trials, document, _ = explore(VALID)
    assert ([trial.purpose for trial in trials], document["exit_code"]) == (["recheck"], 1)
    _, document, output = explore(VALID, "--runs", "5")
    assert document["exit_code"] == 0
    assert "no longer seen: earlier finding 1, lost write" in output


def test_a_reduction_does_not_end_in_another_kind_of_loss():
    choice = choice_of(POWER_LOSS)
    first = damage("lost write", "power loss", behaviors=[replace(LOSS, name="power loss")])
    finding = RealFinding(
        subject=0, anomalies=["lost write"], sentence="", folder="", best=Version(choice=choice), sightings=[first]
    )
    assert sighting_in(finding, Trial("reduction", 0, choice), violation(first))
    assert sighting_in(finding, Trial("reduction", 0, choice), FINDING) is None


def search_with(**entry):
    subjects = make_subjects([{"name": "store", "systems": str(STORE), "accept": [{**entry, "reason": "Known."}]}])
    state = new_state(subjects, 1)
    state.learned[0] = Learned(has_leader=True)
    return Search(subjects, state)


@pytest.mark.long
def test_an_entry_for_takeovers_adds_a_late_one_to_the_opening():
    def has_late_takeover(search):
        return any("long after" in trial.words for trial in search.patterns.openings())

    assert has_late_takeover(search_with(lost_before="takeover", within_seconds=1))
    assert not has_late_takeover(search_with(stale_seconds=1))


@pytest.mark.long
@pytest.mark.parametrize("file", [{"file": "pid"}, {}], ids=["entry with a file", "entry without"])
def test_an_accepted_failed_start_is_avoided_once_it_has_occurred_even_next_to_other_clusters(file):
    search = search_with(failed_start="lock file is empty", **file)
    trial = Trial("shape", 0, choice_of(POWER_LOSS), "all lose power")
    case = search.case_of(trial)
    assert case.synced_files == ([] if file else None)
    behavior = Behavior(kind="failed_start", name="lock file is empty", parts=["pid"])
    accepted = [replace(WRITES, guarantee="replicas recover", faults=["power loss"], behavior=behavior)]
    allowances = needed_allowances(case, RunResult(Path(), accepted=accepted))
    guarantees = RunGuarantees(accepted=accepted)
    outcome = replace(VALID, verdict="unknown", set_aside="accepted", guarantees=guarantees, allowances=allowances)
    search.record(trial, search.confirmations.discount(trial, outcome))
    (again,) = (trial for trial in search.patterns.openings() if trial.words == "all lose power")
    assert search.case_of(again).synced_files == ["pid"]


BEHIND = violation(damage("replica behind", "crash"))


def paste_printed_entry(output, file):
    """Add the printed entry to a file, and return the outcome of a run in which it has matched."""
    (line,) = re.findall(r"accept: \[\{finding: .*", output)
    Path(file).write_text(f"{Path(file).read_text()}\n{line}\n")
    subject._load.cache_clear()
    entry = f"{{finding: {yaml.safe_load(line)['accept'][0]['finding']}}}"
    behavior = Behavior(kind="finding", name="replica behind", parts=[entry])
    matched = replace(WRITES, entry=entry, guarantee="replicas recover", behavior=behavior, count=1)
    return replace(VALID, guarantees=RunGuarantees(accepted=[matched]))


@pytest.mark.long
def test_a_finding_with_a_narrower_entry_does_not_offer_its_file(explore):  # noqa: F811
    assert "{finding:" not in explore(FINDING)[2]


@pytest.mark.long
@pytest.mark.parametrize("file", ["mine.yaml", "plan.yaml"])
def test_a_finding_that_is_accepted_by_its_file_is_repeated_once_in_each_invocation(explore, file):  # noqa: F811
    (failed,), _, output = explore(BEHIND)
    accepted = paste_printed_entry(output, file)
    for outcome in (accepted, accepted, VALID):
        trials, document, output = explore(outcome, "--runs", "3")
        assert document["exit_code"] == 0
        assert [trial.purpose for trial in trials if trial.purpose != "values"] == ["regression", "shape", "shape"]
        assert trials[0].choice == failed.choice
        assert ("no longer seen: {finding: " in output) == (outcome is VALID)
    assert "accepted: 6 findings, replica behind. Reason: Known." in output


@pytest.mark.long
def test_the_pattern_of_an_accepted_finding_gets_no_run_besides_the_repeat(explore):  # noqa: F811
    Path("plan.yaml").write_text("systems: mine.yaml\nworkloads: register\n")
    (failed,), _, output = explore(BEHIND)
    accepted = paste_printed_entry(output, "mine.yaml")
    file = Path(yaml.safe_load(accepted.guarantees.accepted[0].entry)["finding"])
    reduced = {failed.words: failed.choice.faults[:1]}
    file.write_text(yaml.safe_dump({**yaml.safe_load(file.read_text()), "faults": reduced}))
    (repeat, *others), _, output = explore(accepted, "--runs", "3")
    assert repeat.choice.faults_name == failed.words
    assert others and failed.pattern_key not in [item.pattern_key for trial in others for item in (trial, *trial.later)]
    assert "Seeds that failed before: 1 with accepted findings." in output


@pytest.mark.long
def test_a_repeat_without_a_verdict_does_not_say_that_the_finding_is_gone(explore):  # noqa: F811
    paste_printed_entry(explore(BEHIND)[2], "mine.yaml")
    assert "no longer seen" not in explore(replace(VALID, verdict="unknown"))[2]


@pytest.mark.long
def test_a_finding_counts_again_once_its_file_names_another_bug(explore):  # noqa: F811
    accepted = paste_printed_entry(explore(BEHIND)[2], "mine.yaml")
    assert explore(accepted)[1]["exit_code"] == 0
    file = Path(yaml.safe_load(accepted.guarantees.accepted[0].entry)["finding"])
    file.write_text(file.read_text().replace("replica behind", "no progress"))
    subject._load.cache_clear()
    _, document, output = explore(VALID)
    assert document["exit_code"] == 1
    assert "not shown to be fixed yet: earlier finding 1, replica behind" in output


@pytest.mark.long
def test_the_repeat_of_an_accepted_finding_is_not_limited_by_the_share_for_repeats(explore):  # noqa: F811
    paste_printed_entry(explore(BEHIND)[2], "mine.yaml")
    subjects = subjects_of(Path("plan.yaml"))
    search = Search(subjects, new_state(subjects, 1), list(repeats_of_accepted(subjects, Path("plan.yaml"))))
    assert search.next_trial(seconds_for_repeats=0).purpose == "regression"


@pytest.mark.long
def test_another_finding_in_the_repeat_is_new_and_its_file_needs_no_other(explore):  # noqa: F811
    accepted = paste_printed_entry(explore(BEHIND)[2], "plan.yaml")
    _, document, output = explore(violation(damage("no progress", "crash")))
    assert document["exit_code"] == 1 and "new: finding 1, no progress" in output
    Path(yaml.safe_load(accepted.guarantees.accepted[0].entry)["finding"]).unlink()
    (case,) = load_campaign(Path(document["directory"]) / "finding-1.yaml")
    assert [symptom.anomaly for entry in case.accept for symptom in entry.symptoms] == ["replica behind"]


def test_other_entries_of_a_campaign_keep_their_form_so_that_its_saved_search_resumes(tmp_path):
    entries = [{"stale_seconds": 1, "reason": "Known."}]
    (tmp_path / "plan.yaml").write_text(yaml.safe_dump({"systems": str(STORE), "accept": entries}))
    assert repr(subjects_of(tmp_path / "plan.yaml")[0].entry["accept"]) == "[{'reason': 'Known.', 'stale_seconds': 1}]"

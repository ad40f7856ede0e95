"""The first line of a consistency report claims only what the runs have shown."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from rashomon.checking.checkers.diagnosis import AcceptedDamage, Behavior
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.history.counts import FAULTS, Counts
from rashomon.harness.campaign.checks import check_options, make_checkers, run_checkers
from rashomon.harness.diagnosis.acceptance.run import RunAcceptance
from rashomon.harness.diagnosis.checked_models import decided_model
from rashomon.harness.diagnosis.consistency import TableBuilder, tables_of_runs
from rashomon.harness.outcome import ExecutedRun
from rashomon.harness.report.page import report_page
from rashomon.harness.report.run_directory import read_run_directory
from rashomon.harness.run_result import Damage, RunGuarantees, RunResult
from tests.support.consistency_tables import table_of, tally_of
from tests.support.staged_runs import READS, RECOVERY, WRITES, with_data

RUN = RunGuarantees(
    names=[WRITES],
    model="linearizable",
    operations=1000,
    operations_during_faults=300,
    met={"crash": Counts(by_name={FAULTS: 2})},
)
VALID = ("valid", RUN)
STALE_READS = AcceptedDamage(
    entry="a", reason="", guarantee=READS, faults=[], behavior=Behavior(kind="stale"), count=23
)
LOSS = Damage(guarantee=WRITES, anomaly="lost write", faults=["network"], model="linearizable")
STALE_READ = Damage(guarantee=READS, anomaly="stale read", model="linearizable")
STALL = Damage(guarantee=RECOVERY, anomaly="no progress", faults=["crash"])


def violation(*damage):
    return "violation", RunGuarantees(damage=list(damage))


ANSWERS = {
    "Linearizable in all 3 runs: 3,000 operations, 900 of them during 6 faults.": [VALID] * 3,
    "Linearizable in 1 run: 1,000 operations, none of them during a fault.": [("valid", replace(RUN, met={}))],
    "Linearizable in 2 runs and serializable in 1 run: 3,000 operations, 900 of them during 6 faults.": [
        ("valid", replace(RUN, model="serializable")),
        *[VALID] * 2,
    ],
    "Linearizable in 1 run and no violation in 1 run: 1,000 operations, 300 of them during 2 faults.": [
        VALID,
        ("valid", None),
    ],
    "No violation in 1 run.": [("valid", RunGuarantees(names=[WRITES]))],
    "Linearizable in 1 run, apart from accepted findings (23 reads): 1,000 operations, 300 of them during 2 faults.": [
        ("valid", replace(RUN, accepted=[STALE_READS]))
    ],
    "Unknown in 2 runs and linearizable in 1 run: 1,000 operations, 300 of them during 2 faults.": [
        VALID,
        ("unknown", RUN),
        ("failed", None),
    ],
    "Not linearizable: a write was lost during a partition.": [
        VALID,
        violation(STALE_READ, replace(LOSS, met=Counts(fault_names=["partition"]))),
    ],
    "Not linearizable: a write was lost during a network fault or after a disk fault.": [
        violation(replace(LOSS, faults=["network", "disk"]))
    ],
    "Not linearizable: stale read without any fault. Unknown in 1 of 2 runs.": [
        violation(STALE_READ),
        ("unknown", RUN),
    ],
    "Not linearizable: stale read without any fault; also no progress after a crash.": [violation(STALL, STALE_READ)],
    "Violation: no progress after a crash.": [VALID, violation(STALL)],
    "Violation: no progress after a fault.": [violation(replace(STALL, faults=["other"]))],
    "Violation: data was missing during a network fault.": [violation(replace(LOSS, model="", is_confirmed=False))],
    "A violation was found.": [VALID, ("violation", None)],
}


@pytest.mark.parametrize("answer", ANSWERS)
def test_the_answer_for_the_runs_of_a_campaign(answer):
    (table,) = tables_of_runs(("store", status, run, "") for status, run in ANSWERS[answer])
    assert table.answer == answer


def test_a_search_names_the_runs_that_it_has_set_aside_and_the_faults_that_it_could_not_test():
    builder, tally = TableBuilder("store"), tally_of("valid")
    builder.add_run(*VALID, "")
    tally.reason_by_untested_kind = {"crash": "It is sealed."}
    assert builder.build(tally).answer.startswith("Unknown: the search could not test crash. It is sealed.")
    tally.reason_by_untested_kind = {}
    tally.add(ExecutedRun("run", "unknown", "", set_aside="faults"))
    assert builder.build(tally).answer.startswith("Linearizable in 1 run and unknown in 1 run: 1,000 operations")


@pytest.mark.parametrize(
    ("checker", "verdict", "statistics", "model"),
    [
        ("isolation", "valid", {"demanded": "strict-serializable"}, "strict serializable"),
        ("isolation", "valid", {"demanded": "snapshot-isolation"}, "consistent with snapshot isolation"),
        ("isolation", "valid", {"demanded": "read-committed", "parts": [{"required": "serializable"}]}, "serializable"),
        (
            "isolation",
            "valid",
            {"demanded": "serializable", "parts": [{"required": "serializable"}, {"required": "read-committed"}]},
            "isolated at the required levels",
        ),
        ("consistency", "valid", {"models": {"linearizable": "violation", "causal": "valid"}}, "causally consistent"),
        ("consistency", "violation", {"models": {"linearizable": "violation", "causal": "valid"}}, "linearizable"),
        ("staleness", "violation", {}, ""),
        ("liveness", "valid", {}, ""),
    ],
)
def test_the_model_that_a_check_has_decided(checker, verdict, statistics, model):
    assert decided_model(CheckResult(checker, verdict, "", statistics=statistics)) == model


def crashed(checker, final_value):
    run = with_data(checker)
    run.inject("kill")
    run.read("a", 1)
    run.heal()
    run.finish({"a": final_value})
    return run


@pytest.mark.parametrize(
    ("checker", "model"),
    [
        ("linearizable", "Linearizable"),
        ("sequential", "Sequentially consistent"),
        ("causal", "Causally consistent"),
        ("staleness", "Eventually consistent"),
        ("liveness", "No violation"),
    ],
)
def test_a_run_names_the_model_that_it_has_checked(checker, model):
    answer = table_of(crashed(checker, 1).guarantees()).answer
    assert answer == f"{model} in 1 run: 6 operations, 1 of them during 1 fault."


@pytest.mark.slow
def test_a_lost_write_contradicts_linearizability():
    answer = table_of(crashed("linearizable", None).guarantees()).answer
    assert answer == "Not linearizable: a write was lost after a crash."


@pytest.mark.parametrize(("value", "opening"), [(1, "apart from the accepted findings, all "), (2, "all ")])
def test_the_sentence_of_a_checker_mentions_accepted_findings(value, opening):
    run = with_data(accept=[{"stale_seconds": 5, "reason": "The copies lag."}])
    run.send("write", "a", 2)
    run.read("a", value, "n2")
    run.finish({"a": 2})
    acceptance = RunAcceptance(run.spec, run.events, list)
    first, *others = run_checkers(make_checkers(run.spec), run.events, check_options(run.spec), acceptance)
    assert first.verdict == "valid" and first.sentence.startswith(opening)
    assert not [check for check in others if "accepted" in check.sentence]


@pytest.mark.parametrize(
    ("verdict", "damage", "html"),
    [
        ("valid", [], "<h1>Linearizable in 1 run: "),
        ("violation", [LOSS], 'violation">Not linearizable: a write was lost'),
    ],
)
def test_the_page_of_a_run_opens_with_the_answer(tmp_path, verdict, damage, html):
    result = RunResult(tmp_path, verdict=verdict, guarantees=replace(RUN, damage=damage))
    (tmp_path / "results.json").write_text(json.dumps(result.as_json()))
    (tmp_path / "history.jsonl").touch()
    page, _ = report_page(read_run_directory(tmp_path))
    assert html in page.partition("</header>")[0]

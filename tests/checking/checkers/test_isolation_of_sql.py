"""The `isolation` checker on the run of an SQL cluster, whose levels and standbys are checked on their own."""

from __future__ import annotations

import json

import pytest
from click.testing import CliRunner

from rashomon import check
from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.isolation.of_runs import Isolation
from rashomon.cli.check import check_command
from rashomon.common.errors import BadInput
from tests.support.sql_histories import APPEND, LEVELS, READ, checked, lost_update, one_by_one, with_standby_anomaly


def anomalies(findings):
    return [finding.anomaly for finding in findings]


@pytest.mark.slow
def test_an_anomaly_is_a_finding_only_at_a_level_that_forbids_it():
    weak = checked(lost_update("x@rc"))
    assert weak.verdict == "valid" and "lost update" in anomalies(weak.allowed)
    strong = checked(lost_update("x@rr"))
    assert strong.verdict == "violation" and anomalies(strong.findings) == ["lost update"]
    assert strong.findings[0].sentence.endswith("The level was repeatable read.")


@pytest.mark.slow
def test_the_level_of_a_campaign_replaces_the_promises():
    assert checked(lost_update("x@rc"), level="snapshot-isolation").verdict == "violation"


@pytest.mark.slow
def test_reads_on_a_standby_are_checked_at_the_level_at_which_they_ran():
    result = checked(with_standby_anomaly("n2"), standbys="read")
    assert result.verdict == "valid" and "write skew" in anomalies(result.allowed)
    on_primary, with_standbys = result.statistics["parts"]
    assert (on_primary["broken"], on_primary["required"]) == ([], "serializable")
    assert with_standbys["has_standby_reads"] and with_standbys["required"] == "snapshot-isolation"


@pytest.mark.slow
def test_the_same_reads_on_the_primary_are_a_violation():
    assert checked(with_standby_anomaly("n1"), standbys="read").verdict == "violation"
    assert checked(with_standby_anomaly("n2"), standbys="none").verdict == "violation"


@pytest.mark.slow
def test_a_worse_anomaly_hides_neither_a_lost_update_nor_a_stale_read():
    history = one_by_one(
        ("n1", [[APPEND, "x@rr", 1], [APPEND, "y@rr", 1]]),
        ("n2", [[READ, "x@rr", None], [APPEND, "x@rr", 2], [READ, "y@rr", None], [READ, "y@rr", [1]]]),
        ("n1", [[READ, "x@rr", [1, 2]]]),
    )
    result = checked(history, levels={"repeatable read": "read-committed"})
    assert result.verdict == "valid"
    assert {"read changed", "lost update", "stale read"} <= set(anomalies(result.allowed))
    assert all(history[shown["index"]]["type"] == "invoke" for found in result.allowed for shown in found.operations)


def test_a_serial_history_has_no_anomaly():
    history = one_by_one(("n1", [[APPEND, "x@rr", 1]]), ("n2", [[READ, "x@rr", [1]], [APPEND, "x@rr", 2]]))
    result = checked(history)
    assert (result.verdict, result.allowed) == ("valid", [])


@pytest.mark.slow
@pytest.mark.parametrize("standbys", ["read", "unread"])
@pytest.mark.parametrize(("role", "holds"), [("primary", False), ("standby", True), (None, True)])
def test_a_stale_read_counts_for_the_role_that_its_server_has_reported(role, holds, standbys):
    history = one_by_one(
        ("n1", [[APPEND, "x@s", 1]]),
        ("n2", [[APPEND, "x@s", 2]]),
        ("n1", [[READ, "x@s", [1]]]),
        ("n2", [[READ, "x@s", [1, 2]]]),
    )
    history[5] |= {"server_role": role} if role else {}
    on_primary = checked(history, standbys).statistics["parts"][0]
    assert (on_primary["broken"] == []) == holds
    assert [summary["anomaly"] for summary in on_primary["anomalies"]] == ([] if holds else ["stale read"])


@pytest.mark.slow
def test_a_standby_stays_one_between_its_own_commits():
    history = with_standby_anomaly("n1")
    history[4]["server_role"] = "standby"
    assert checked(history, standbys="read").verdict == "valid"


def store_run(directory, history, standbys="none"):
    sql = {"default": "serializable", "levels": LEVELS, "standbys": standbys}
    run = {"workload": {"name": "list-append"}, "checks": {"options": {"isolation": {"sql": sql}}}}
    (directory / "run.yaml").write_text(json.dumps(run))
    lines = [json.dumps({"index": index, **event}) + "\n" for index, event in enumerate(history)]
    (directory / "history.jsonl").write_text("".join(lines))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("history", "standbys", "model", "verdict"),
    [
        (lost_update("x@rc"), "none", "auto", "valid"),
        (lost_update("x@rr"), "none", "auto", "violation"),
        (lost_update("x@rr"), "none", "isolation", "violation"),
        (lost_update("x@rr"), "none", "read-committed", "valid"),
        (lost_update("x@rc"), "none", "snapshot-isolation", "violation"),
        (with_standby_anomaly("n2"), "unread", "serializable", "valid"),
        (with_standby_anomaly("n2"), "read", "serializable", "violation"),
    ],
)
def test_a_later_check_separates_the_levels_as_the_run_did(tmp_path, history, standbys, model, verdict):
    store_run(tmp_path, history, standbys)
    assert check(tmp_path, model).verdict == verdict


def test_the_command_prints_the_levels_that_each_part_violates(tmp_path):
    store_run(tmp_path, with_standby_anomaly("n2"), "read")
    output = CliRunner().invoke(check_command, [str(tmp_path), "--model", "isolation"]).output
    assert (
        "not satisfied at serializable: none\nnot satisfied at serializable with reads on standbys: serializable"
        in output
    )


def test_edited_options_of_a_stored_run_are_rejected(tmp_path):
    store_run(tmp_path, lost_update("x@rc"), "some")
    with pytest.raises(BadInput, match=r"run\.yaml: the options of `isolation` are invalid"):
        check(tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("history", "sentence"),
    [
        (
            one_by_one(("n1", [[APPEND, "x", 1]]), ("n1", [[READ, "x", [1]]])),
            "all 2 transactions satisfy read-committed; ",
        ),
        (lost_update("x"), "all 3 transactions satisfy read-committed, but not parallel-snapshot-isolation; "),
    ],
    ids=["serial", "lost update"],
)
def test_a_run_names_no_level_that_held_apart_from_the_required_one(history, sentence):
    result = Isolation().check(history, CheckOptions())
    assert result.sentence.startswith(sentence) and "strongest" not in result.statistics

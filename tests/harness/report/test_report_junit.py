"""JUnit files and the index of a campaign."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest
from inline_snapshot import snapshot

from rashomon.harness.report import write_index, write_report
from rashomon.harness.report.junit import case_of_run, update_junit_file
from rashomon.harness.report.run_directory import read_results
from tests.support.sample_run import KINDS, NASTY, SampleRun
from tests.support.snapshots import wording


def write_results(directory: Path, **results: Any) -> Path:
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "results.json").write_text(json.dumps({"case": directory.name, "expect": "valid", **results}), "utf-8")
    return directory


def write_junit(campaign: Path, runs: list[Path] | None = None) -> Path:
    return update_junit_file(campaign, [case_of_run(read_results(run, [])) for run in runs or campaign.iterdir()])


def case_of(path: Path) -> ElementTree.Element:
    case = ElementTree.parse(path).getroot().find("testsuite/testcase")
    assert case is not None
    return case


@pytest.mark.long
def test_a_run_as_expected_passes(tmp_path: Path) -> None:
    SampleRun().write(tmp_path)
    write_report(tmp_path)
    case = case_of(tmp_path / "junit.xml")
    assert case.find("failure") is None and case.find("error") is None
    assert case.get("classname") == "sample" and case.get("name") == snapshot("multi-paxos register everything seed 1")
    properties = {entry.get("name"): entry.get("value") for entry in case.iter("property")}
    assert properties["seed"] == "1" and properties["verdict"] == "valid"
    assert properties["system"] == "multi-paxos(snapshot_every=500)"


@pytest.mark.long
def test_a_violation_fails_with_the_sentences_of_its_findings(tmp_path: Path) -> None:
    KINDS["violation"](tmp_path)
    write_report(tmp_path)
    failure = case_of(tmp_path / "junit.xml").find("failure")
    assert failure is not None and failure.get("type") == "violation"
    assert snapshot("was acknowledged") in wording(failure.text or "")
    assert "rashomon replay results/sample/" in (failure.text or "")


@pytest.mark.slow
def test_page_and_junit_file_say_how_many_operations_are_lost(tmp_path: Path) -> None:
    lost_summary = "at least 7 acknowledged writes are gone"
    directory = write_results(tmp_path / "a", verdict="violation", as_expected=False, gone=lost_summary)
    assert lost_summary.capitalize() in write_report(directory).read_text("utf-8")
    assert lost_summary in (case_of(directory / "junit.xml").findtext("failure") or "")


def test_a_violation_that_was_expected_passes_and_its_absence_fails(tmp_path: Path) -> None:
    found = write_results(tmp_path / "a", verdict="violation", expect="violation", as_expected=True)
    missed = write_results(tmp_path / "b", verdict="valid", expect="violation", as_expected=False)
    cases = list(ElementTree.parse(write_junit(tmp_path, [found, missed])).getroot().iter("testcase"))
    assert cases[0].find("failure") is None and cases[0].find("system-out") is not None
    assert cases[1].find("failure") is not None


def test_a_pass_on_one_kind_of_cluster_does_not_replace_a_failure_on_another(tmp_path: Path) -> None:
    for cluster, verdict in (("docker", "violation"), ("simulated", "valid")):
        run = write_results(
            tmp_path / cluster, case="a", cluster=cluster, verdict=verdict, as_expected=verdict == "valid"
        )
        path = write_junit(tmp_path, [run])
    cases = ElementTree.parse(path).getroot().iter("testcase")
    assert sorted(case.find("failure") is None for case in cases) == [False, True]


@pytest.mark.slow
def test_commands_share_the_file_of_a_campaign(tmp_path: Path) -> None:
    """Three runs with different cases write at the same time. Then one of the cases is written again."""
    directories = [write_results(tmp_path / name, verdict="valid", as_expected=True) for name in ("a", "b", "c")]
    with ThreadPoolExecutor(3) as threads:
        list(threads.map(lambda directory: write_junit(tmp_path, [directory]), directories))
    write_junit(tmp_path, [write_results(tmp_path / "a-2", case="a", verdict="violation", as_expected=False)])
    suite = ElementTree.parse(tmp_path / "junit.xml").getroot().find("testsuite")
    assert suite is not None
    assert (suite.get("tests"), suite.get("failures")) == ("3", "1")
    assert {case.get("name") for case in suite.iter("testcase")} == {"a", "b", "c"}


@pytest.mark.slow
def test_an_undecided_result_is_an_error_with_the_reason(tmp_path: Path) -> None:
    write_results(tmp_path / "unknown", verdict="unknown", as_expected=False, reason="no fault took effect")
    KINDS["failed"](tmp_path / "failed")
    KINDS["empty"](tmp_path / "empty")
    suite = ElementTree.parse(write_junit(tmp_path)).getroot().find("testsuite")
    assert suite is not None
    assert (suite.get("tests"), suite.get("errors"), suite.get("failures")) == ("3", "3", "0")
    messages = [problem.get("message") or "" for problem in suite.iter("error")]
    assert snapshot("no fault took effect") in wording("\n".join(messages))
    assert snapshot("port 21001 is taken") in wording("\n".join(problem.text or "" for problem in suite.iter("error")))


def test_any_character_makes_valid_xml(tmp_path: Path) -> None:
    everything = "".join(map(chr, range(0x300))).replace("\n", "") + "\ufffe\uffff\ud800\U0001f600" + NASTY
    write_results(
        tmp_path / "run", case=everything, verdict="violation", reason=everything, as_expected=False, started="\x01"
    )
    failure = case_of(write_junit(tmp_path)).find("failure")
    assert failure is not None and "\U0001f600" in (failure.get("message") or "")


@pytest.mark.long
def test_an_index_lists_every_run_newest_first_and_links_its_report(tmp_path: Path) -> None:
    campaign = tmp_path / "quick <start>"
    write_report(write_results(campaign / "20260101T100000-first #1", verdict="valid", as_expected=True))
    write_report(KINDS["violation"](campaign / "20260101T100500-second"))
    write_results(campaign / "20260101T101000-third", verdict="unknown", as_expected=False, error=NASTY)
    (campaign / "latest").symlink_to("20260101T100500-second")
    (campaign / "notes").mkdir()
    html = write_index(campaign).read_text("utf-8")
    assert snapshot("The latest run of 2 of 3 cases is not as expected.") in wording(html)
    assert html.index("third") < html.index("had already been overwritten") < html.index("first #1")
    assert 'href="20260101T100000-first%20%231/report.html"' in html
    assert "(no report)" in html
    assert "<img" not in html and "quick &lt;start&gt;" in html


def test_an_index_of_nothing_says_so(tmp_path: Path) -> None:
    assert snapshot("This campaign has no runs yet.") in wording(write_index(tmp_path).read_text("utf-8"))

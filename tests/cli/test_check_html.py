"""`rashomon check --html`: the report of any history, and the places that the report must not be written to."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest
from click.testing import CliRunner

from rashomon.checking.checkers.check import check
from rashomon.checking.history.formats import open_history
from rashomon.cli.check import check_command
from rashomon.cli.checked_history import checked_file
from rashomon.cli.run import run_command
from rashomon.common.errors import BadInput
from rashomon.harness.report.page import report_page
from tests.harness.report.test_report import Page

STALE = "process,f,value,result,call,return,replica\n0,write,1,,0,1,a\n0,write,2,,2,3,a\n1,read,,1,4,5,b\n"
JEPSEN = """\
{:process 0, :type :invoke, :f :write, :value 1}
{:process 0, :type :ok, :f :write, :value 1}
{:process :nemesis, :type :info, :f :start, :value "cut off n1"}
{:process 1, :type :invoke, :f :read, :value nil}
{:process 1, :type :ok, :f :read, :value "</script><img src=x>"}
"""
PORCUPINE = """\
{:process 0, :type :invoke, :f :put, :key "x", :value "a"}
{:process 0, :type :ok, :f :put, :key "x", :value "a"}
{:process 1, :type :invoke, :f :get, :key "x", :value nil}
{:process 1, :type :ok, :f :get, :key "x", :value "a"}
"""
WRITE_SKEW = "client,transaction\nann,r x null; r y null; w x 1\nbob,r x null; r y null; w y 1\n"


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def run_check(*arguments):
    return CliRunner().invoke(check_command, arguments, catch_exceptions=False)


def report_of(text, *options):
    Path("history").write_text(text)
    result = run_check("history", "--html", "out.html", *options)
    assert result.stdout == run_check("history", *options).stdout and "report: out.html" in result.stderr
    page = Page(Path("out.html").read_text("utf-8"))
    assert ("header", {"class": f"top {('valid', 'violation', 'unknown')[result.exit_code]}"}) in page.elements
    return page


def sections(page):
    return [attributes["id"] for tag, attributes in page.elements if tag == "section"]


@pytest.mark.slow
def test_a_table_gets_the_proof_and_no_sections_of_a_run():
    page = report_of(STALE, "--model", "register")
    assert sections(page) == ["findings", "overview", "time", "checkers"]
    assert "served by b" in page.text and "Each lane is the replica" in page.text and "expected" not in page.text
    assert "rashomon check history --model register" in page.text
    assert page.data["findings"][0]["rows"] == [0, 1, 2]


@pytest.mark.slow
def test_the_command_on_the_page_repeats_an_option_for_each_value():
    history = (
        "process,f,value,result,call,return\n0,read,,GONE,0,1\n0,read,,ABSENT,2,3\n0,write,1,,4,5\n0,read,,1,6,7\n"
    )
    page = report_of(history, "--means", "GONE=null", "--means", "ABSENT=null")
    assert "rashomon check history --means GONE=null --means ABSENT=null" in page.text


@pytest.mark.slow
def test_a_jepsen_history_without_times_shows_lines_and_its_text_stays_text():
    page = report_of(JEPSEN)
    assert "line 4 - 5" in page.text and ".000 s" not in page.text and "Throughput" not in page.text
    assert "Each lane is a client" in page.text and "nemesis: start cut off n1" in page.text
    assert "</script><img src=x>" in page.text and "img" not in dict(page.elements)


@pytest.mark.slow
def test_a_valid_history_has_a_timeline_and_no_proof():
    page = report_of(PORCUPINE)
    assert "findings" not in sections(page) and len(page.data["operations"]["call"]) == 2


@pytest.mark.slow
def test_an_allowed_anomaly_is_not_shown_as_a_violation():
    assert sections(report_of(WRITE_SKEW))[0] == "allowed"
    page = report_of(WRITE_SKEW, "--model", "serializable")
    assert "must precede T2" in page.text and page.data["findings"][0]["rows"] == [0, 1]


@pytest.mark.slow
def test_verdicts_without_findings_have_the_right_headline():
    assert "A violation was found" in report_of(STALE, "--verdict-only").text
    assert "No verdict" in report_of("f,value,call,return\nwrite,1,0,\n").text


@pytest.mark.slow
def test_a_truncated_last_line_does_not_prevent_the_report():
    page = report_of(JEPSEN + "{:process 1, :type :inv")
    assert "omit a part of the history" in page.text and len(page.data["operations"]["call"]) == 2


def test_a_pipe_is_read_once_for_the_check_and_the_report():
    read_end, write_end = os.pipe()
    with os.fdopen(read_end), os.fdopen(write_end, "w") as pipe:
        pipe.write(STALE)
        pipe.close()
        assert run_check(f"/dev/fd/{read_end}", "--html", "out.html").exit_code == 1
    assert len(Page(Path("out.html").read_text("utf-8")).data["operations"]["call"]) == 3


@pytest.mark.long
def test_the_report_of_a_run_keeps_its_sections_and_leaves_the_run_unchanged():
    options = ["lost-write", "--only", "primary-backup", "--cluster", "simulated"]
    assert CliRunner().invoke(run_command, options, catch_exceptions=False).exit_code == 0
    stored = Path("results/latest/results.json").read_bytes()
    assert run_check("results/latest", "--consistency", "sequential", "--html", "out.html").exit_code == 0
    page = Page(Path("out.html").read_text("utf-8"))
    assert "faults" in sections(page) and "findings" not in sections(page)
    assert "the run's own verdict, which was violation" in page.text
    assert Path("results/latest/results.json").read_bytes() == stored


def test_a_long_history_is_shown_around_its_first_finding():
    rows = [{"f": "write", "value": number, "call": 2 * number, "return": 2 * number + 1} for number in range(300)]
    rows[150] = {"f": "read", "result": 148, "call": 300, "return": 301}
    Path("history.json").write_text(json.dumps([{"process": 0, **row} for row in rows]))
    reader = open_history(Path("history.json"))
    run = checked_file(reader, "history.json", [check(reader)], "", max_operations=20)
    page = Page(report_page(run, max_operations=20)[0])
    assert len(run.events) == 42 and page.data["end"] == 599 * 10**6
    assert "of the 300 operations, around the first finding" in page.text
    assert len(page.data["findings"][0]["rows"]) == 3


def test_the_time_limit_shortens_the_timeline_but_keeps_the_proof(monkeypatch):
    monkeypatch.setattr("rashomon.cli.checked_history._MIN_EVENTS", 0)
    Path("history.csv").write_text("process,f,value,result,call,return\n0,write,1,,0,1\n0,read,,2,2,3\n")
    reader = open_history(Path("history.csv"))
    page = Page(report_page(checked_file(reader, "history.csv", [check(reader)], "", seconds=-1))[0])
    assert "omit the end of the history" in page.text and "never written" in page.text


@pytest.mark.parametrize(
    ("out", "message"),
    [
        ("history.html", "this is the history itself"),
        ("link.html", "this is the history itself"),
        ("other.csv", "this file exists and is not a report of Rashomon"),
        (".", "this is a directory"),
        ("missing/out.html", "there is no directory missing"),
        ("-", "name a file for the report"),
        ("pipe", "this is not a regular file"),
        ("x" * 300, "can't be written"),
    ],
    ids=lambda text: text[:20],
)
def test_a_bad_place_for_the_report_is_rejected_before_the_history_is_read(out, message):
    for name in ("history.html", "other.csv"):
        Path(name).write_text("not a history")
    Path("link.html").symlink_to("history.html")
    os.mkfifo("pipe")
    with pytest.raises(BadInput, match=message):
        run_check("history.html", "--html", out)
    assert Path("history.html").read_text() == Path("other.csv").read_text() == "not a history"

"""The page and the Markdown summary of a search."""

import html
import json
import re
import shutil
from dataclasses import replace

import pytest
import yaml
from markdown_it import MarkdownIt

from rashomon.checking.history.counts import FAULTS, Counts
from rashomon.checking.history.faults import RecordedInjection
from rashomon.cli.output.analysis_files import write_analysis
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.report.job_summary import JobSummary
from rashomon.harness.run_result import RunResult
from rashomon.home.app import make_home_app
from rashomon.search.analysis import page as page_module
from rashomon.search.analysis.availability import ServiceGap
from rashomon.search.analysis.findings import _describe_faults, stack_trace
from rashomon.search.analysis.issue_text import issue_text
from rashomon.search.analysis.page import analysis_page
from rashomon.search.analysis.secrets import Secrets
from rashomon.search.analysis.sentences import opening_paragraphs
from rashomon.search.analysis.stored_setup import StoredSetup, read_setup, shown_yaml
from rashomon.search.real.state import SuspectedPoints
from tests.support.search_runs import (  # noqa: F401
    capable_machine,
    damage,
    no_required_kinds,
)
from tests.support.staged_search import MARKUP, SECRETS, StagedSearch, summary_of

pytestmark = pytest.mark.slow


@pytest.fixture
def staged(tmp_path):
    return StagedSearch(tmp_path)


def text_of(page):
    return " ".join(html.unescape(re.sub(r"<style>.*?</style>|<[^>]*>", "", page, flags=re.DOTALL)).split())


@pytest.mark.long
def test_the_page_names_the_product_its_findings_and_its_set_up(staged):
    staged.add_stale_read()
    staged.add_crash()
    text = text_of(analysis_page(staged.analyze()))
    assert "Rashomon tested store in 2 runs" in text and "Version: Store 1.2.3 build 7." in text
    assert text.index("Finding 2, under crashes. n1 crashed. The last error in its log was ValueError") < text.index(
        "Finding 1, under"
    )
    assert 'File "store.py", line 9, in load' in text
    assert "--admin-password ***" in text and "PUT /{key}" in text
    assert "fsync never" in text and "Ann" not in text
    assert "port 8001 masterauth ***" in text and "Not shown (its variables may be secret): .env." in text
    assert not [secret for secret in SECRETS if secret in text]


@pytest.mark.long
def test_a_finding_is_shown_from_the_run_that_has_its_cause(staged):
    staged.add_stale_read()
    staged.search.state.findings[0].best.tried = 1
    explained = staged.add_stale_read(cause="n2 answered from its own copy")
    analysis = staged.analyze()
    (finding,) = analysis.findings
    assert finding.headline.endswith(": n2 answered from its own copy")
    assert f'href="../{explained.name}/report.html#proof-0"' in analysis_page(analysis)


def markdown_of(staged):
    return issue_text(staged.analyze(), JobSummary("title"), {0: "rashomon run finding-1.yaml"}).as_markdown("done")


def edit_description(project, old, new):
    path = project / "store.yaml"
    path.write_text(path.read_text().replace(old, new))


@pytest.mark.long
def test_both_files_show_every_key_of_the_stored_description(staged, tmp_path):
    staged.add_stale_read()
    (_, block), *_ = re.findall(r"(?s)\*\*Set-up:\*\*.*?(```+)\w*\n(.*?)\n\1", markdown_of(staged))
    shown, stored = yaml.safe_load(block), yaml.safe_load((tmp_path / "store.yaml").read_text())
    assert list(shown) == list(stored) and shown["http"]["operations"] == stored["http"]["operations"]
    assert shown["options"] == {"fast": False, "passphrase": "***"}
    assert f'<pre tabindex="0">{block}</pre>' in html.unescape(analysis_page(staged.analyze()))


@pytest.mark.long
def test_the_start_lines_put_a_server_into_the_background(staged):
    staged.add_stale_read()
    assert "--tuning tuning.conf --admin-password *** &\n" in markdown_of(staged)


@pytest.mark.long
def test_a_finding_keeps_the_version_and_the_description_of_its_run(staged, tmp_path):
    staged.add_stale_read()
    edit_description(tmp_path, "Store 1.2.3", "Store 1.3.0")
    staged.add_valid_run()
    ticket = markdown_of(staged).partition("### Finding 1")[2]
    assert "Store 1.2.3 build 7" in ticket and "echo Store 1.2.3" in ticket and "1.3.0" not in ticket
    before, _, after = text_of(analysis_page(staged.analyze())).partition("The description at that time")
    assert "Version: Store 1.3.0" in before and after.index("echo Store 1.2.3") < after.index("echo Store 1.3.0")


@pytest.mark.long
@pytest.mark.parametrize(("uncounted_runs", "subject"), [(0, "It"), (1, "In 1 of these runs, it")])
def test_only_faults_with_a_counted_effect_were_injected(staged, uncounted_runs, subject):
    """The cells of these runs have a result under crashes."""
    shutil.rmtree(staged.add_valid_run())
    (run,) = staged.search.state.runs
    run.guarantees = replace(run.guarantees, operations=9, met={"network": Counts(by_name={FAULTS: 1})})
    for _ in range(uncounted_runs):
        staged.add_valid_run()
    assert str(opening_paragraphs(staged.analyze())[0]).endswith(f" {subject} injected network faults (1).")


@pytest.mark.long
def test_the_damage_of_a_loss_is_the_count_of_its_run(staged):
    path = staged.add_stale_read() / "results.json"
    path.write_text(json.dumps({**json.loads(path.read_text()), "gone": "at least 6 acknowledged appends were lost"}))
    staged.search.state.findings[0].sightings[:] = [damage("lost write", "crash")]
    assert staged.analyze().findings[0].damage == "In one run, at least 6 acknowledged appends were lost."


@pytest.mark.long
def test_a_finding_is_labelled_with_the_anomaly_of_its_proof(staged):
    staged.add_stale_read()
    staged.search.state.findings[0].anomalies.insert(0, "resurrected key")
    assert "(also seen, but not in this proof: resurrected key)" in text_of(analysis_page(staged.analyze()))


@pytest.mark.long
def test_a_run_without_a_stored_version_gets_none(staged):
    path = staged.add_stale_read() / "results.json"
    path.write_text(json.dumps({**json.loads(path.read_text()), "versions": {}}))
    assert "version not stored" in markdown_of(staged)


@pytest.mark.parametrize(("name", "number"), [("redis", "7.0.15"), ("pgpool", "")])
def test_the_title_has_no_version_of_another_program(name, number):
    assert StoredSetup(product="Redis server v=7.0.15").number_of(name) == number


def test_the_answers_of_an_sql_server_name_the_product(tmp_path):
    result = RunResult(tmp_path, versions={"python": "3.11", "server": "PostgreSQL 18.6", "extensions": "citus 14.0"})
    assert (
        read_setup(result, "", Secrets()).version
        == "the server reports PostgreSQL 18.6; it has the extensions citus 14.0"
    )


def test_a_method_of_authentication_is_not_hidden():
    text = "start: [initdb --auth trust -D a, initdb --auth=trust -D b, initdb -A trust]"
    assert shown_yaml(text, Secrets()) == text


@pytest.mark.long
def test_the_campaign_on_the_page_runs_next_to_the_description(staged, tmp_path):
    staged.add_crash()
    (finding,) = staged.analyze().findings
    assert yaml.safe_load(finding.campaign)["systems"] == "store.yaml"
    (tmp_path / "finding-1.yaml").write_text(finding.campaign)
    assert load_campaign(tmp_path / "finding-1.yaml")


@pytest.mark.long
@pytest.mark.parametrize("harm", [shutil.rmtree, lambda run: (run / "results.json").write_text("{")])
def test_a_finding_outlives_its_run(staged, harm):
    harm(staged.add_crash())
    text = text_of(analysis_page(staged.analyze()))
    assert "n1 crashed: exit code 1" in text and "The files of the run were not available" in text
    assert not [secret for secret in SECRETS if secret in text]


@pytest.mark.long
def test_a_search_without_runs_claims_nothing(staged):
    assert "The verdict is unknown" in text_of(analysis_page(staged.analyze()))


@pytest.mark.long
@pytest.mark.usefixtures("no_required_kinds")
def test_two_settings_are_compared(tmp_path):
    staged = StagedSearch(tmp_path, {"fast": True}, {"fast": False})
    staged.add_stale_read(subject=0)
    staged.add_valid_run(subject=1)
    analysis = staged.analyze()
    assert str(opening_paragraphs(analysis)[-1]) == "The results differ in whether reads are current under crashes."
    page = analysis_page(analysis)
    assert re.findall(r'<p class="answer (\w+)">', page) == ["violation", "valid"]
    assert re.findall(r'<td data-name="crash" data-state="(\w+)">', page) == ["violated", "held"]
    assert all(system.availability.kinds == ["crash"] for system in analysis.systems)


@pytest.mark.long
def test_proofs_are_left_out_of_a_page_that_is_too_large(staged, monkeypatch):
    staged.add_stale_read()
    analysis = staged.analyze()
    monkeypatch.setattr(page_module, "MAX_BYTES", len(analysis_page(analysis)))
    assert "left out to keep this file small" in analysis_page(analysis)


@pytest.mark.long
def test_the_markdown_has_what_an_issue_needs(staged):
    staged.add_crash()
    summary = JobSummary("title", notes=[" ".join(SECRETS)])
    markdown = issue_text(staged.analyze(), summary, {0: "rashomon run finding-1.yaml"}).as_markdown("done")
    assert re.findall(r"\*\*([\w-]+):\*\*", markdown) == [
        "Version",
        "Set-up",
        "Configuration",
        "Configuration",
        "Steps",
        "Expected",
        "Observed",
        "Recurrence",
    ]
    assert "Limit of the method: The replicas of each run shared one machine" in markdown
    assert "&#" not in markdown and not [secret for secret in SECRETS if secret in markdown]
    rendered = MarkdownIt("commonmark").render(markdown)
    assert "<img" not in rendered and MARKUP in html.unescape(rendered)


@pytest.mark.long
def test_a_page_that_cannot_be_written_costs_only_a_warning(staged, monkeypatch, capsys):
    (staged.directory / "report.html").write_text("outdated")
    monkeypatch.setattr(page_module, "analysis_page", lambda analysis: 1 / 0)
    written = write_analysis(
        staged.search, summary_of(staged.search), staged.directory, staged.directory, JobSummary("title")
    )
    assert written.page is None and written.markdown.title == "title"
    assert "cannot write" in capsys.readouterr().err and not (staged.directory / "report.html").exists()


@pytest.mark.long
def test_serve_shows_the_stored_page_while_it_is_current(staged):
    def served():
        with make_home_app(staged.results, None).test_client().get(f"/store/{staged.directory.name}/") as response:
            return text_of(response.text)

    staged.add_crash()
    write_analysis(staged.search, summary_of(staged.search), staged.directory, staged.directory, JobSummary("title"))
    assert "Store 1.2.3" in served() and "do not send it" not in served()
    staged.add_stale_read()
    assert "Finding 2" in served() and "do not send it" in served()


def test_a_trace_that_follows_its_error_begins_with_the_outer_exception():
    trace = "RuntimeException: cannot run\n\tat A.run(A.java:1)\nCaused by: EOFException\n\tat B.read(B.java:2)"
    assert stack_trace(f"INFO starting\n{trace}", "Caused by: EOFException") == trace


@pytest.mark.parametrize("following", ["\nlistening on port 1", "", "\n\tat A.run(A.java:1)", "\nExiting with code 1"])
def test_the_output_after_an_error_is_shown_with_it(following):
    log = f"ImportError: no metrics{following}"
    assert stack_trace(log, "ImportError: no metrics") == log


@pytest.mark.long
@pytest.mark.usefixtures("no_required_kinds")
def test_the_page_opens_with_the_answer(staged):
    staged.add_valid_run()
    assert re.search(
        r'id="summary"[^>]*>\s*<p class="answer valid">No violation in 1 run', analysis_page(staged.analyze())
    )


@pytest.mark.long
def test_a_fault_is_in_doubt_until_a_run_without_it_has_lacked_the_finding(staged):
    staged.add_stale_read()
    (finding,) = staged.analyze().findings
    assert finding.summary.recurrence.endswith("whether it also occurs without a fault.")
    finding.summary.saved.reduction.rejected.append("without kill")
    assert "needs a fault" not in staged.analyze().findings[0].summary.recurrence


@pytest.mark.long
def test_the_recurrence_names_the_run_with_a_timer(staged):
    staged.add_crash()
    (finding,) = staged.analyze().findings
    assert "timer" not in finding.summary.recurrence
    finding.summary.saved.points = SuspectedPoints(suspects=[])
    finding.summary.saved.reduction.stage = "isolation"
    assert "but not when replicas were killed on a timer" in staged.analyze().findings[0].summary.recurrence


@pytest.mark.long
def test_the_steps_name_requests_and_explain_skipped_numbers(staged):
    staged.add_crash()
    assert staged.analyze().findings[0].steps[0].endswith("` requests.")
    kills = [RecordedInjection(number, "kill", number, targets=["n1"]) for number in (1, 3, 4)]
    assert ["skipped numbers" in step for step in _describe_faults(kills, 9)] == [False, True, False]


def test_the_median_wait_is_one_that_occurred():
    assert page_module._median_wait([ServiceGap(0.03, False, ""), ServiceGap(8.0, True, "")]) == 0.03


def test_the_steps_of_a_run_without_faults_mention_no_first_fault():
    assert list(_describe_faults([], 9)) == ["No fault is needed: none was injected before the end of the proof."]

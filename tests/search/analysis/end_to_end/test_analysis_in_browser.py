"""The analysis of a search in a real browser, after it was moved away from the results."""

import shutil

import pytest

from rashomon.cli.output.analysis_files import write_analysis
from rashomon.harness.report.job_summary import JobSummary
from tests.support.browser import BROWSERS, Browser, find_browser
from tests.support.search_runs import capable_machine  # noqa: F401
from tests.support.staged_search import MARKUP, SECRETS, StagedSearch, summary_of

EXECUTABLE = find_browser()

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(EXECUTABLE is None, reason=f"needs Chromium: none of {', '.join(BROWSERS)} is installed"),
]


def test_the_moved_file_loads_nothing_shows_markup_as_text_and_has_no_secret(tmp_path):
    (project := tmp_path / "project").mkdir()
    staged = StagedSearch(project)
    staged.add_stale_read()
    staged.add_crash()
    page, *_ = write_analysis(staged.search, summary_of(staged.search), staged.directory, project, JobSummary("title"))
    links_to_runs = "document.querySelectorAll('a[href^=\"..\"]').length"
    with Browser(EXECUTABLE, tmp_path / "browser") as browser:
        browser.open(page)
        assert browser.evaluate(links_to_runs)

        moved = page.rename(tmp_path / "sent.html")
        shutil.rmtree(project)
        browser.open(moved)
        assert (browser.requests, browser.complaints) == ([moved.as_uri()], [])
        assert not browser.evaluate(links_to_runs)
        assert browser.evaluate("[document.title, document.images.length, document.scripts.length]") == [
            "store 1.2.3 – Rashomon",
            0,
            1,
        ]
        for selector in ("#finding-1 .operations", "#finding-2 pre"):  # a key, and a log
            assert MARKUP in browser.evaluate(f"document.querySelector('{selector}').textContent")
        content = browser.evaluate("document.documentElement.textContent") + moved.read_text()
        assert not [secret for secret in SECRETS if secret in content]

        browser.resize(400, 800)
        browser.evaluate("document.querySelectorAll('details').forEach((details) => { details.open = true; })")
        assert browser.evaluate("document.documentElement.scrollWidth <= innerWidth")

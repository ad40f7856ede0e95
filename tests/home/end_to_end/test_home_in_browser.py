"""The home page in a real browser: filters, comparison, live updates, and the isolation of somebody else's pages."""

import json
import shutil
import threading
from pathlib import Path

import pytest

from rashomon.cli.campaign import run_campaign
from rashomon.common.files import locked
from rashomon.harness.campaign.load import Overrides, load_campaign
from rashomon.harness.campaign.locate import find_campaign
from rashomon.home.app import make_home_app
from rashomon.node.server import Server, listen
from tests.support.browser import BROWSERS, Browser, find_browser
from tests.support.growing_run import GrowingRun
from tests.support.stored_results import StoredResults

EXECUTABLE = find_browser()
SEEDS = "[...document.querySelectorAll('td.seed')].map((cell) => cell.textContent).join()"

pytestmark = [
    pytest.mark.long,
    pytest.mark.one_setup,
    pytest.mark.skipif(EXECUTABLE is None, reason=f"needs Chromium: none of {', '.join(BROWSERS)} is installed"),
]


@pytest.fixture(scope="module")
def browser(tmp_path_factory):
    with Browser(EXECUTABLE, tmp_path_factory.mktemp("browser")) as browser:
        yield browser


@pytest.fixture
def stored(tmp_path):
    return StoredResults(tmp_path / "results")


@pytest.fixture
def home(stored, browser):
    """The URL of the home page."""
    listener = listen("127.0.0.1", 0)
    server = Server(make_home_app(stored.root, None), listener, 4, "home")
    yield f"http://127.0.0.1:{listener.getsockname()[1]}/"
    browser.open("about:blank")
    server.close()


def click(browser, selector):
    browser.wait_for(f"document.querySelector({json.dumps(selector)}) !== null")
    browser.evaluate(f"document.querySelector({json.dumps(selector)}).click()")


def test_search_and_filters_are_kept_in_the_url(browser, stored, home):
    stored.run(seed=1)
    stored.run("lost write", seed=2)
    stored.run("lost write", seed=3, system="zab")
    browser.open(home)
    assert browser.evaluate(SEEDS) == "3,2,1"
    for key in "/raft":
        browser.press(key)
    browser.wait_for(f"{SEEDS} === '2,1'")
    browser.evaluate(
        "((list) => { list.value = 'violation'; list.dispatchEvent(new Event('input', {bubbles: true})); })"
        "(document.getElementById('filter-verdict'))"
    )
    browser.wait_for(f"{SEEDS} === '2'")
    assert browser.complaints == []
    assert browser.evaluate("location.href") == f"{home}?q=raft&verdict=violation"
    browser.open(f"{home}?q=raft&verdict=violation")
    assert browser.evaluate(SEEDS) == "2"
    browser.resize(400, 800)
    assert browser.evaluate("document.documentElement.scrollWidth") <= 400
    browser.resize(1300, 1000)


def test_a_run_appears_and_ends_without_a_reload(browser, stored, home, tmp_path):
    browser.open(home)
    assert "No runs yet" in browser.evaluate("window.isSamePage = true, document.body.innerText")
    stored.run(seed=1)
    staged = StoredResults(tmp_path / "staged").run("lost write", seed=2, system="zab")
    with locked(staged):
        staged.rename(stored.root / "nightly" / staged.name)
        browser.wait_for(f"document.querySelector('.badge.running') !== null && {SEEDS} === '2,1'")
        browser.evaluate("document.querySelector('[name=pick]').focus()")
    browser.wait_for("document.querySelector('.entry .finding-mark.new') !== null")
    assert browser.evaluate("document.querySelector('.badge.running')") is None
    assert browser.evaluate("document.activeElement.value").endswith("raft-seed-1")
    assert browser.evaluate("window.isSamePage") and browser.complaints == []


def test_the_page_of_an_active_run_draws_its_plots_and_refreshes(browser, stored, home):
    run = GrowingRun(stored.root / "nightly" / "run")
    run.work(3)
    has_ink = "(canvas) => canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height).data.some(Boolean)"
    with locked(run.directory):
        browser.open(f"{home}nightly/run/")
        assert browser.evaluate(f"[...document.querySelectorAll('canvas')].filter({has_ink}).length") == 5
        run.kill("inject")
        browser.wait_for("document.body?.innerText.includes('kill #1')")
    assert browser.complaints == []


def test_two_runs_are_compared_and_reports_link_back(browser, stored, home, tmp_path):
    run_campaign(
        load_campaign(find_campaign(Path("lost-write")), Overrides(cluster="simulated")), stored.root, threading.Event()
    )
    browser.open(home)
    click(browser, "[name=pick]:not(:checked)")
    click(browser, "[name=pick]:not(:checked)")
    browser.wait_for("document.getElementById('compare') !== null")
    browser.press("c")
    text = browser.wait_for(
        "location.pathname === '/-/compare' && document.readyState === 'complete' && document.body.innerText"
    )
    assert "A write was lost" in text and "multi-paxos" in text
    click(browser, "a[href$='report.html']")
    browser.wait_for("document.documentElement.dataset.ready")  # the script of a report runs in the sandbox
    assert browser.evaluate("origin") == "null"
    click(browser, "#way-back a[href='/lost-write/']")
    browser.wait_for("document.querySelector('header.valid') !== null && origin !== 'null'")
    assert browser.complaints == []

    # From disk, a report links to its campaign, unless it was copied alone.
    report = min(stored.root.glob("lost-write/*/report.html"))
    browser.open(report)
    assert browser.evaluate("document.querySelector('#way-back:not([hidden]) a').href") == (
        (stored.root / "lost-write" / "index.html").as_uri()
    )
    browser.open(shutil.copyfile(report, tmp_path / "report.html"))
    assert browser.evaluate("document.getElementById('way-back').offsetHeight") == 0


def test_the_scripts_of_somebody_else_do_not_run(browser, stored, home):
    run = stored.run()
    (run / "theirs.js").write_text("document.documentElement.dataset.ran = 'yes'")
    script = f"<script>{(run / 'theirs.js').read_text()}</script>"
    (run / "page.html").write_text(f'{script}<script src="theirs.js"></script>')
    (run / "picture.svg").write_text(f'<svg xmlns="http://www.w3.org/2000/svg">{script}</svg>')
    for name in ("page.html", "picture.svg"):
        browser.open(f"{home}nightly/{run.name}/{name}")
        assert browser.evaluate("[origin, document.documentElement.dataset.ran ?? 'no']") == ["null", "no"]

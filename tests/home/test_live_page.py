"""The page of a run or a search in progress."""

import json
import re

import pytest

from rashomon.checking.history.events import SavedHistory
from rashomon.common.files import locked
from rashomon.home import live
from rashomon.home.app import make_home_app
from rashomon.home.live import LiveRun
from rashomon.search.real.resume import STATE
from rashomon.search.real.state import SearchState
from tests.support.growing_run import GrowingRun


@pytest.fixture
def run(tmp_path):
    growing = GrowingRun(tmp_path / "nightly" / "run")
    with locked(growing.directory):
        yield growing


@pytest.fixture
def client(tmp_path):
    return make_home_app(tmp_path, None).test_client()


def present(page):
    """Return the text of the section about the current state."""
    return " ".join(re.sub(r"<[^>]*>", " ", page.partition('id="now">')[2].partition("</section>")[0]).split())


@pytest.mark.slow
def test_the_page_follows_faults_roles_rates_and_latencies(run, client):
    assert "when the clients have started" in client.get("/nightly/run/").text
    run.work(6)
    now = present(client.get("/nightly/run/").text)
    assert "Successes 10.0/s" in now and "Median latency 2 ms" in now
    assert now.endswith("n1 leader n2 follower Active faults none")

    run.kill("inject", "<b>n1</b>")
    run.work(6, rate=4, latency_ms=30, leader="n2", down="n1")
    page = client.get("/nightly/run/").text
    assert "Successes 4.0/s" in present(page) and "Median latency 30 ms" in present(page)
    assert present(page).endswith("n1 down n2 leader Active faults kill #1: &lt;b&gt;n1&lt;/b&gt;")
    assert "<b>n1" not in page

    run.kill("heal")
    assert present(client.get("/nightly/run/").text).endswith("Active faults none")


@pytest.mark.slow
def test_a_fault_from_before_the_window_is_still_active(run):
    run.kill("inject")
    run.work(100, rate=1)
    view = LiveRun(run.directory).view()
    assert [fault.title for fault in view.faults] == ["kill #1"]
    assert len(view.plots["operations"]["call"]) == 60 and view.plots["from"] == 40_000_000


@pytest.mark.slow
def test_a_refresh_reads_no_more_of_a_long_run_than_of_a_short_run(run, monkeypatch):
    monkeypatch.setattr(live, "_MAX_EVENTS", 100)
    monkeypatch.setattr("rashomon.checking.history.events._MAX_KEPT", 0)
    parsed = []
    monkeypatch.setattr("msgspec.json.decode", lambda line: parsed.append(line) or json.loads(line))
    run.work(1)
    followed = LiveRun(run.directory)

    def lines_of_refresh(seconds_before):
        run.work(seconds_before)
        followed.view()
        run.work(2)
        parsed.clear()
        assert followed.view().figures["Median latency"] == "2 ms"
        return len(parsed)

    short, long = lines_of_refresh(10), lines_of_refresh(100)
    assert 100 < long <= short + 10  # a binary search takes a few more steps
    assert len(SavedHistory(run.directory / "history.jsonl")) > 5 * long


@pytest.mark.slow
@pytest.mark.parametrize("line", ['{"time": 7000000000, "ty', "not JSON\n", '{"time": "late"}\n', "[]\n"])
def test_a_partial_or_damaged_line_does_not_fail_the_page(run, client, line):
    run.work(2)
    with (run.directory / "history.jsonl").open("a") as history:
        history.write(line)
    assert client.get("/nightly/run/").status_code == 200


def test_an_active_search_shows_its_current_run(run, client, tmp_path):
    search = tmp_path / "nightly" / "explore"
    search.mkdir()
    (search / STATE).write_text(SearchState(seed=1, fingerprint="").model_dump_json())
    run.work(6)
    with locked(search):
        page = client.get("/nightly/explore/").text
    assert "<h1>exploration</h1>" in page and 'href="/nightly/run/"' in page and "n1 leader" in present(page)
    assert not present(client.get("/nightly/explore/").text)

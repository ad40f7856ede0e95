"""The pages of `rashomon serve`, as the server sends them."""

import html
import os
import re
import socket
from datetime import datetime, time, timedelta

import pytest
from click.testing import CliRunner

from rashomon.cli.main import main
from rashomon.harness.report import write_index
from rashomon.home import server
from rashomon.home.app import make_home_app
from rashomon.home.times import LocalClock

MARKUP = '<img src=x onerror="alert(1)">'


def get(root, url):
    with make_home_app(root, None).test_client().get(url) as response:
        response.get_data()
        return response


def seeds(root, url):
    return [int(seed) for seed in re.findall(r'class="seed number">(\d+)<', get(root, url).text)]


@pytest.fixture
def mixed(stored):
    stored.run(seed=1)
    stored.run("lost write", seed=2)
    stored.run("stale read", seed=12, system="quorum", campaign="demo", expect="violation")
    stored.run(seed=4, verdict="unknown", error="n2 did not start")
    stored.run(seed=5, verdict="unknown", reason="too few operations")
    return stored.root


@pytest.mark.slow
@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("/", [5, 4, 12, 2, 1]),
        ("/?verdict=violation", [12, 2]),
        ("/?verdict=unexpected", [5, 4, 2]),
        ("/?verdict=failed", [4]),
        ("/?verdict=unknown", [5]),
        ("/?finding=new&system=raft", [2]),
        ("/?campaign=demo", [12]),
        ("/?q=seed+1", [1]),
        ('/?q=RAFT+"lost+write"', [2]),
        ("/?q=did+not+start", [4]),
        ("/?q=(*", []),
        ("/?kind=exploration", []),
        ("/nightly/?kind=latest&verdict=unexpected", [5, 4, 2]),
        ("/?view=campaigns", [5, 4, 2, 1, 12]),
        ("/?view=x&page=x&when=x&pick=x", [5, 4, 12, 2, 1]),
        ("/demo/", [12]),
        ("/demo/index.html", [12]),
    ],
)
def test_filters(mixed, url, expected):
    assert seeds(mixed, url) == expected


@pytest.mark.slow
def test_pages_of_a_long_list(stored):
    for seed in range(51):
        stored.run(seed=seed)
    assert seeds(stored.root, "/") == list(range(50, 0, -1))
    assert seeds(stored.root, "/?page=2") == seeds(stored.root, "/?page=99") == [0]


def test_last_night_is_in_local_time():
    noon = datetime(2026, 3, 10, 12)
    clock = LocalClock(noon.timestamp())
    hours = [hour for hour in range(-24, 1) if clock.is_in("night", (noon + timedelta(hours=hour)).timestamp())]
    assert hours == list(range(-18, -4))
    assert clock.short(datetime.combine(noon - timedelta(days=1), time(23, 10)).timestamp()) == "yesterday 23:10"


@pytest.mark.slow
def test_stored_text_stays_text_on_every_page(stored):
    texts = dict.fromkeys(("case", "headline", "cluster", "nemesis", "mismatch"), MARKUP + "\ud800")
    runs = [stored.run(MARKUP, campaign=MARKUP, **texts) for _ in range(2)]
    undecodable = os.fsencode(stored.root) + b"/\xff"
    os.makedirs(undecodable + b"/run")  # noqa: PTH103
    os.link(runs[0] / "results.json", undecodable + b"/run/results.json")
    picks = "&".join(f"pick={MARKUP}/{run.name}" for run in runs)
    lists = ("/", "/?view=findings", "/?view=campaigns", f"/?q={MARKUP}&{picks}", f"/{MARKUP}/", "/?files")
    for url in (*lists, f"/{MARKUP}/{runs[1].name}/", f"/-/compare?{picks}"):
        response = get(stored.root, url)
        assert response.status_code == 200, url
        assert "<img" not in response.text and MARKUP in html.unescape(response.text), url


@pytest.mark.slow
def test_stored_pages_are_sandboxed_and_a_foreign_report_is_replaced(stored):
    run = stored.run("lost write")
    for name in ("report.html", "other.html", "picture.svg", "index.html"):
        (run / name).write_text("<body><script>theirs()</script></body></html>")
        response = get(stored.root, f"/nightly/{run.name}/{name}")
        policy = response.headers["Content-Security-Policy"]
        assert policy.startswith("sandbox allow-scripts; default-src 'none'; script-src 'sha256-")
        assert ("theirs()" in response.text) == (name != "report.html")


@pytest.mark.slow
def test_a_served_report_links_back_and_marks_its_findings(stored):
    stored.run("lost write")
    (stored.root / "latest").symlink_to(stored.run("lost write"))
    links = get(stored.root, "/latest/").text.partition('<nav id="way-back"')[2].partition("</nav>")[0]
    assert 'href="/"' in links and 'href="/nightly/"' in links
    assert "known</span> <b>lost write</b>, first seen" in links


@pytest.mark.slow
def test_an_exploration_has_a_page_that_links_to_its_runs(stored):
    run = stored.run("lost write", seed=7)
    page = get(stored.root, f"/nightly/{stored.exploration(1, 7, run).name}/").text
    assert "Explored 7 runs: found lost write" in page and f'href="/nightly/{run.name}/"' in page


@pytest.mark.slow
@pytest.mark.parametrize("query", ["", "pick=nightly&pick=demo", "pick=../a&pick=../b"])
def test_only_two_listed_runs_can_be_compared(mixed, query):
    response = get(mixed, f"/-/compare?{query}")
    assert response.status_code == 400 and "Select exactly two finished runs" in response.text


def test_a_campaign_or_a_run_can_be_served_alone(stored):
    run = stored.run("lost write", seed=3)
    assert seeds(run.parent, "/") == [3]
    assert "raft, register, kill, seed 3" in get(run, "/").text


def test_serve_before_the_first_run_explains_how_to_start(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    pages = []
    monkeypatch.setattr(server, "serve_app", lambda app, *_: pages.append(app.test_client().get("/").text))
    assert CliRunner().invoke(main, ["serve"]).exit_code == 0
    assert "<h1>Rashomon results" in pages[0]
    assert "rashomon run lost-write" in get(tmp_path / "results", "/").text
    assert not (tmp_path / "results").exists()


def test_a_taken_port_gets_one_sentence(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        result = CliRunner().invoke(main, ["serve", str(tmp_path), "--port", str(taken.getsockname()[1])])
    assert result.exit_code == 4
    assert "is already in use" in result.output and len(result.output.splitlines()) == 1


@pytest.mark.slow
def test_the_report_of_a_run_that_could_not_be_executed_says_failed(stored):
    run = stored.run(verdict="unknown", error="n2 did not start")
    assert 'class="badge failed large"' in get(stored.root, f"/nightly/{run.name}/").text


def guarantees(outcome="held", anomaly=None):
    name = "writes are kept"
    damage = [{"guarantee": name, "anomaly": anomaly, "faults": ["crash"]}] if anomaly else []
    return {"names": [name], "tests": [{"guarantee": name, "faults": "network", "outcome": outcome}], "damage": damage}


@pytest.mark.slow
def test_the_cells_of_a_campaigns_consistency_report_link_to_the_latest_runs(stored):
    stored.run(seed=1, guarantees=guarantees("unknown", "replaced by the next run"))
    held = stored.run(seed=1, guarantees=guarantees())
    lost = stored.run("lost write", seed=2, guarantees=guarantees("unknown", MARKUP))
    for directory in (held, lost):
        (directory / "report.html").touch()
    for page in (get(stored.root, "/nightly/").text, write_index(held.parent).read_text("utf-8")):
        cells = re.findall(r'data-state="(\w+)"><span><a href="[^"]*?([^/"]+)/[^/"]*">([^<]*)</a>', page)
        assert [(state, run, html.unescape(text)) for state, run, text in cells] == [
            ("held", held.name, "passed"),
            ("violated", lost.name, MARKUP),
        ]

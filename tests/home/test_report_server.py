"""The results server serves the reports and does not expose other files."""

from __future__ import annotations

from pathlib import Path

import pytest

from rashomon.home.server import make_app


@pytest.mark.slow
def test_reports_listings_and_files(tmp_path: Path) -> None:
    run = tmp_path / "quickstart" / "one"
    run.mkdir(parents=True)
    (run / "report.html").write_text("<p>the report</p>")
    (run / "history.jsonl").write_text("{}\n")
    client = make_app(tmp_path).test_client()
    assert "quickstart/" in client.get("/").text
    with client.get("/quickstart/one/") as page:
        assert "the report" in page.text
    assert client.get("/quickstart/one").status_code == 308
    with client.get("/quickstart/one/history.jsonl") as file:
        assert file.data == b"{}\n"
    assert client.get("/quickstart/two/").status_code == 404


@pytest.mark.slow
def test_names_are_escaped_and_nothing_outside_is_shown(tmp_path: Path) -> None:
    inside = tmp_path / "results"
    (inside / "<b>bold").mkdir(parents=True)
    (tmp_path / "secret.txt").write_text("secret")
    client = make_app(inside).test_client()
    page = client.get("/").text
    assert "<b>bold" not in page
    assert "&lt;b&gt;bold" in page
    for way in ("/../secret.txt", "/%2e%2e/secret.txt", "/..%2fsecret.txt"):
        assert client.get(way).status_code == 404


@pytest.mark.slow
def test_a_web_page_can_not_read_reports(tmp_path: Path) -> None:
    """Its name may lead to this machine: the browser then takes this server for that of the page."""
    client = make_app(tmp_path).test_client()
    assert client.get("/", headers={"Host": "attacker.example:8000"}).status_code == 403
    assert client.get("/", headers={"Origin": "http://attacker.example"}).status_code == 403
    assert client.get("/", headers={"Host": "127.0.0.1:8000"}).status_code == 200


def test_an_empty_directory_says_how_to_fill_it(tmp_path: Path) -> None:
    assert "rashomon run" in make_app(tmp_path).test_client().get("/").text

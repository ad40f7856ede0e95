"""`next` follows the pages of a list."""

from __future__ import annotations

import time
from urllib.parse import parse_qsl, urlsplit

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.operation_errors import OperationError
from rashomon.common.errors import BadInput
from rashomon.harness.systems.executables import http_pages
from tests.support.http_service import call, described, service, session_of

ROWS = [{"id": number, "text": text} for number, text in enumerate("abcddef")]


def http_of(query, next_page):
    return f'operations: {{list: {{request: "GET /notes{query}", result: rows.*.text, next: {next_page}}}}}'


def listed(directory, handle, query, next_page, timeout=30.0):
    def with_query(request):
        handle(request, dict(parse_qsl(urlsplit(request.path).query)))

    with service(with_query) as server:
        system = described(directory, http_of(query, next_page), server.server_port)
        with session_of(system, timeout) as session:
            return call(session, "list")


def by_offset(request, query):
    assert query["size"] == "2"
    end = int(query.get("from", "+0")) + 2
    more = end < len(ROWS)
    url = f"https://public.example/notes?size=2&from={end}" if more else None
    body = {"rows": ROWS[end - 2 : end], "url": url, "near": url and f"?size=2&from={end}", "after": more and f"+{end}"}
    links = (
        'Link: </notes?a=1,2>; rel="first"',
        *([f'Link: <{url}>; rel="last next"', f"X-Next: {end}"] if more else []),
    )
    request.respond(200, body, *links)


@pytest.mark.slow
@pytest.mark.parametrize(
    "next_page",
    [
        "{link: url}",
        "{link: near}",
        "{header: Link}",
        "{cursor: after, parameter: from}",
        "{header: X-Next, parameter: from}",
    ],
)
def test_links_and_cursors_are_followed(tmp_path, next_page):
    assert listed(tmp_path, by_offset, "?size=2", next_page) == {"ok": list("abcddef")}


@pytest.mark.slow
@pytest.mark.parametrize(("first", "end"), [(0, "empty"), (1, "missing"), (1, "repeated")])
def test_page_numbers_count_from_that_of_the_request(tmp_path, first, end):
    def handle(request, query):
        number = int(query["p[n]"]) - first
        start = 2 * (min(number, 3) if end == "repeated" else number)
        rows = ROWS[start : start + 2]
        request.respond(404 if end == "missing" and not rows else 200, {"rows": rows})

    assert listed(tmp_path, handle, f"?p[n]={first}&x", '{page: "p[n]"}') == {"ok": list("abcddef")}


@pytest.mark.slow
@pytest.mark.parametrize(("has_ids", "values"), [(True, "abc"), (False, "abbc")])
def test_a_record_with_an_id_on_two_pages_is_no_duplicate(tmp_path, has_ids, values):
    def handle(request, query):
        rows = ROWS[int(query["page"]) : 3][:2] if query["page"] != "2" else []
        request.respond(200, {"rows": rows if has_ids else [{"text": row["text"]} for row in rows]})

    assert listed(tmp_path, handle, "?page=0", "{page: page}") == {"ok": list(values)}


def test_an_error_on_a_later_page_is_not_the_end(tmp_path):
    def handle(request, query):
        request.respond(200 if query["page"] == "1" else 503, {"rows": ROWS})

    assert "status 503" in listed(tmp_path, handle, "?page=1", "{page: page}")["info"]


def endless(request, query):
    request.respond(200, {"rows": [{"text": query["page"]}], "url": "/notes?page=2"})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("next_page", "message"),
    [
        ("{link: url}", snapshot("the pages never end: page 2 leads to /notes?page=2; check `next`")),
        ("{page: page}", snapshot("the pages never end: page 5 leads to /notes?page=6; check `next`")),
    ],
)
def test_pages_that_never_end(tmp_path, monkeypatch, next_page, message):
    monkeypatch.setattr(http_pages, "MAX_PAGES", 5)
    error = OperationError.parse(listed(tmp_path, endless, "?page=1", next_page)["info"])
    assert (error.message, error.is_mistake) == (message, True)


@pytest.mark.long
def test_too_many_pages_for_the_timeout_are_not_blamed_on_the_service(tmp_path):
    def handle(request, query):
        time.sleep(0.01)
        endless(request, query)

    error = OperationError.parse(listed(tmp_path, handle, "?page=1", "{page: page}", 1.0)["info"])
    assert error.is_mistake and "raise `clients.timeout_seconds`" in error.message


@pytest.mark.slow
@pytest.mark.parametrize(
    ("next_page", "sentence"),
    [
        ("{page: page}", snapshot("add the number of the first page to `request`, as in `?page=1`")),
        (
            "{cursor: a}",
            snapshot("write `next` as {link: PATH}, {header: Link}, {cursor: PATH, parameter: NAME} or {page: NAME}"),
        ),
        (
            "a",
            snapshot("write `next` as {link: PATH}, {header: Link}, {cursor: PATH, parameter: NAME} or {page: NAME}"),
        ),
    ],
)
def test_an_incomplete_next_is_rejected(tmp_path, next_page, sentence):
    with pytest.raises(BadInput) as error:
        described(tmp_path, http_of("", next_page))
    assert str(error.value).partition(": ")[2] == sentence

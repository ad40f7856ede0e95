"""Translating recorded requests, redacting their secrets, and comparing their responses."""

from __future__ import annotations

import base64
import json
import random
import uuid
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest

from rashomon.flows.har.divergence import asks_for_login, difference
from rashomon.flows.har.exchanges import LiteralRequest, LiteralResponse
from rashomon.flows.har.secrets import learn_response_secrets
from rashomon.flows.har.translation import Translator
from rashomon.harness.systems.hashed_secrets import redact_json
from rashomon.secrets import redact
from tests.support.har_entries import entry, recording_of, reply

OLD, NEW, OTHER_OLD, OTHER_NEW = (str(uuid.uuid5(uuid.NAMESPACE_OID, name)) for name in "abcd")
MOVED = 317130005
LOGIN = {"user": "ann", "password": "open sesame"}


def translate_last(directory: Path, entries: list[dict[str, Any]], *responses: LiteralResponse) -> LiteralRequest:
    """Learn the live responses to the first entries, and translate the last entry."""
    recording = recording_of(directory, *entries)
    translator = Translator(recording)
    for recorded, live in zip(recording.requests, responses, strict=False):
        translator.learn(recorded, live)
    request = translator.translate(recording.requests[-1])
    assert translator.translate(recording.requests[-1]) == request
    return request


def random_token(kind: str, generator: random.Random) -> str:
    data = generator.randbytes(32)
    safe = base64.urlsafe_b64encode(data).decode().rstrip("=")
    return {
        "base64": base64.b64encode(data).decode(),
        "slash": "/" + base64.b64encode(data).decode()[1:],
        "jwt": f"eyJhbGciOiJIUzI1NiJ9.eyJ{safe[:20]}.{safe}",
        "uuid": str(uuid.UUID(bytes=data[:16])),
        "nanoid": safe[:21],
        "short": safe[:8],
        "slug": f"my-post-{data.hex()[:6]}",
    }[kind]


CARRIERS = {
    "json": lambda token: reply(json.dumps({"a": [{"b": token}]}).replace("/", "\\/")),
    "truncated": lambda token: reply(f'{{"b": "{token}", "c": ['),
    "input": lambda token: reply(f'<input value="{token.replace("+", "&#43;")}" name="b">'),
    "script": lambda token: reply("<script>start({b: '" + token.replace("+", "\\u002B") + "'})</script>"),
    "link": lambda token: reply(f'<a href="/things/{quote(token, "")}/edit">'),
    "location": lambda token: reply(status=302, location=f"/things?b={quote(token, '')}"),
    "header": lambda token: reply(x_thing=token),
}


@pytest.mark.slow
@pytest.mark.parametrize("carrier", CARRIERS)
@pytest.mark.parametrize("kind", ["base64", "slash", "jwt", "uuid", "nanoid", "short", "slug"])
def test_a_token_is_replaced_in_each_spelling(tmp_path: Path, kind: str, carrier: str) -> None:
    def use(token: str) -> dict[str, Any]:
        url = f"/things/{quote(token, '=')}?t={quote(token, '')}"
        return entry(f"POST {url}", {"t": token, "text": f"see {token}"}, x_t=token, referer=f"http://localhost{url}")

    for seed in range(10):
        generator = random.Random(seed)
        old, new = (random_token(kind, generator) for _ in range(2))
        request = translate_last(
            tmp_path, [entry("GET /", None, CARRIERS[carrier](old)), use(old)], CARRIERS[carrier](new)
        )
        assert request == recording_of(tmp_path, use(new)).requests[0].request, seed


def test_an_upload_stays_intact(tmp_path: Path) -> None:
    def form(token: str) -> str:
        head = "--B\r\nContent-Disposition: form-data; name="
        return f'{head}"t"\r\n\r\n{token}\r\n{head}"f"; filename="f"\r\n\r\n\udcff\0 {OLD}\r\n--B--\r\n'

    entries = [
        entry("GET /", None, reply([OLD])),
        entry("POST /", form(OLD), content_type="multipart/form-data; boundary=B"),
    ]
    assert translate_last(tmp_path, entries, reply([NEW])).body == form(NEW).encode(errors="surrogateescape")


def test_reordered_lists_are_matched_by_content(tmp_path: Path) -> None:
    listed = reply([{"id": OLD, "name": "a"}, {"id": OTHER_OLD, "name": "b"}])
    live = reply([{"id": OTHER_NEW, "name": "b"}, {"id": NEW, "name": "a"}])
    request = translate_last(tmp_path, [entry("GET /a", None, listed), entry("POST /a", f"tag-{OLD}=on")], live)
    assert request.body.decode() == f"tag-{NEW}=on"


@pytest.mark.parametrize(
    "created",
    [
        lambda number: reply({"id": number, "quantity": 7}),
        lambda number: reply({"data": {"createOrder": {"id": str(number)}}}),
        lambda number: reply(status=302, location=f"/orders/{number}/"),
        lambda number: reply(f'<a href="/products/7">7</a><form action="/orders/{number}/pay">'),
        lambda number: reply(f'<input type="hidden" name="order_id" value="{number}">'),
    ],
)
def test_a_numeric_id_is_replaced_only_for_its_entity(tmp_path: Path, created: Any) -> None:
    body = {"orderIds": [7], "quantity": 7, "product": {"id": 7}, "order": {"id": "7"}}
    entries = [entry("POST /orders", None, created(7)), entry("POST /orders/7/products/7?page=7", body)]
    request = translate_last(tmp_path, entries, created(MOVED))
    assert request.path == f"/orders/{MOVED}/products/7?page=7"
    assert json.loads(request.body) == body | {"orderIds": [MOVED], "order": {"id": str(MOVED)}}


def test_ordinary_values_are_not_replaced(tmp_path: Path) -> None:
    body = {"id": 1, "quantity": 2, "status": "pending", "day": "2025-03-01", "email": "ann1990@example.com"}
    live = reply({"id": 2, "quantity": 3, "status": "shipped", "day": "2025-04-01", "email": "bob1991@example.com"})
    assert (
        json.loads(translate_last(tmp_path, [entry("GET /a", None, reply(body)), entry("PUT /a", body)], live).body)
        == body
    )


def test_versions_are_replaced_for_their_object(tmp_path: Path) -> None:
    entries = [
        entry("GET /notes/1", None, reply({"version": 3, "updated_at": "2025-03-01 10:00"}, etag='W/"a"')),
        entry("GET /notes/2", None, reply({"version": 3})),
        entry("PUT /notes/1", {"version": 3, "size": 3, "updated_at": "2025-03-01 10:00"}, if_match='"a"'),
    ]
    live = reply({"version": 2, "updated_at": "2026-01-01 09:00"}, etag='W/"b"')
    request = translate_last(tmp_path, entries, live, reply({"version": 3}))
    assert json.loads(request.body) == {"version": 2, "size": 3, "updated_at": "2026-01-01 09:00"}
    assert request.headers["if-match"] == '"b"'


def test_recorded_cookies_are_translated_by_value(tmp_path: Path) -> None:
    entries = [
        entry("GET /", None, reply(set_cookie=f"sid={OLD}; Expires=Sat, 01 Mar 2025 11:00:00 GMT")),
        entry("GET /", None, reply(set_cookie=f"sid={OTHER_OLD}")),
        entry("POST /buy", cookie=f"theme=dark; sid={OLD}"),
    ]
    request = translate_last(tmp_path, entries, reply(set_cookie=f"sid={NEW}"), reply(set_cookie=f"sid={OTHER_NEW}"))
    assert request.headers["cookie"] == f"theme=dark; sid={NEW}"


def test_the_user_after_a_logout_does_not_inherit_the_session(tmp_path: Path) -> None:
    entries = [
        entry("POST /login", LOGIN, reply(set_cookie=f"sid={OLD}")),
        entry("GET /logout", cookie=f"sid={OLD}"),
        entry("GET /login", cookie=f"sid={OLD}"),
    ]
    assert "cookie" not in translate_last(tmp_path, entries, reply(set_cookie=f"sid={NEW}")).headers


def test_a_sanitized_recording_gets_cookies_and_their_csrf_header(tmp_path: Path) -> None:
    responses = [reply(set_cookie=cookie) for cookie in ("a=1", f"XSRF-TOKEN={NEW}%3D", "a=1; Max-Age=0")]
    request = translate_last(tmp_path, [*[entry("GET /")] * 3, entry("POST /buy", x_xsrf_token=OLD)], *responses)
    assert (request.headers["cookie"], request.headers["x-xsrf-token"]) == (f"XSRF-TOKEN={NEW}%3D", f"{NEW}=")


@pytest.mark.slow
def test_a_sanitized_recording_gets_its_authorization(tmp_path: Path) -> None:
    entries = [entry("POST /login", LOGIN), entry("POST /invitations"), entry("POST /buy")]
    responses = [reply({"refresh_token": OLD, "user": {"token": NEW}}), reply({"token": OTHER_NEW})]
    assert translate_last(tmp_path, entries, *responses).headers["authorization"] == f"Bearer {NEW}"
    challenge = reply(status=401, www_authenticate="Token")
    assert translate_last(tmp_path, entries, *responses, challenge).headers["authorization"] == f"Token {NEW}"
    assert (
        translate_last(tmp_path, entries, reply({"jwt": NEW, "token_type": "JWT"})).headers["authorization"]
        == f"JWT {NEW}"
    )


def test_tokens_are_found_by_name_without_recorded_bodies(tmp_path: Path) -> None:
    bearer = {"authorization": f"Bearer {OTHER_OLD}"}
    entries = [
        entry("POST /login", LOGIN),
        entry("POST /orders", **bearer),
        entry(f"GET /orders/{OLD}", **bearer),
        entry(f"POST /orders/{OLD}", "_csrf=old-1234", **bearer),
    ]
    page = reply("<input name=_csrf value=new-5678>")
    request = translate_last(tmp_path, entries, reply({"token": OTHER_NEW}), reply({"id": NEW}), page)
    assert (request.path, request.body) == (f"/orders/{NEW}", b"_csrf=new-5678")
    assert request.headers["authorization"] == f"Bearer {OTHER_NEW}"


def test_a_session_id_is_recognized_inside_a_signed_cookie(tmp_path: Path) -> None:
    recording = recording_of(tmp_path, entry("GET /"))
    translator = Translator(recording)
    translator.learn(recording.requests[0], reply(set_cookie=f"sid=s%3A{NEW}.signature"))
    assert [translator.is_session_value(text) for text in (NEW, OLD, "signature")] == [True, False, False]
    assert redact.redact(NEW) == "***"


@pytest.mark.slow
@pytest.mark.parametrize(
    "recorded",
    [
        entry("POST /a", f"user%5Bpassword%5D={OLD}"),
        entry("POST /a", {"user": {"newPassword": OLD}}),
        entry("POST /a", {"query": f'mutation {{ login(password: "{OLD}") }}'}),
        entry(
            "POST /a",
            f'--B\r\nContent-Disposition: form-data; name="pwd"\r\n\r\n{OLD}\r\n--B--',
            content_type="multipart/form-data; boundary=B",
        ),
        entry(f"GET /a?api_key={OLD}"),
        entry("GET /a", authorization="Basic " + base64.b64encode(f"ann:{OLD}".encode()).decode()),
        entry("GET /a", x_api_key=OLD),
        entry("GET /a", cookie=f"a={OLD}"),
        entry("GET /a", None, reply(f'<meta name="csrf-token" content="{OLD}">')),
        entry("GET /a", None, reply({"link": f"http://localhost/password/reset/{OLD}"})),
    ],
)
def test_secrets_are_redacted(tmp_path: Path, recorded: dict[str, Any]) -> None:
    Translator(recording_of(tmp_path, recorded))
    assert redact.redact(OLD) == "***"


def test_ids_and_words_are_not_redacted() -> None:
    body = {
        "id": OLD,
        "author_id": OLD,
        "token_type": "bearer",
        "key": "PROJ-12",
        "code": "SAVE2025",
        "sort_key": "created",
    }
    learn_response_secrets(reply(body | {"token": NEW}, set_cookie="theme=default", location=f"/orders/{OLD}"))
    assert redact.redact(f"{body} default {NEW}") == f"{body} default ***"


@pytest.mark.parametrize(
    ("recorded", "status", "cause"),
    [
        (entry("POST /orders"), 404, "another application"),
        (entry("POST /orders/7"), 404, "began with other data"),
        (entry("POST /orders"), 401, "logged in before"),
        (entry("POST /orders"), 429, "limits the rate"),
        (entry("POST /orders"), None, "crashed"),
        (entry("POST /files", content_length="900"), 400, "uploaded file"),
        (entry(f"POST /orders/{OLD}"), 404, "no response bodies"),
        (entry("POST /verify", {"token": OLD}, reply("ok")), 400, "no earlier response contained the token in `token`"),
    ],
)
def test_likely_causes(tmp_path: Path, recorded: dict[str, Any], status: int | None, cause: str) -> None:
    recording = recording_of(tmp_path, recorded)
    assert cause in Translator(recording).likely_cause(recording.requests[0], reply(status=status))


def redirect(location: str) -> LiteralResponse:
    return reply(status=302, location=location)


@pytest.mark.parametrize(
    ("expected", "live", "phrase"),
    [
        (redirect("/orders/7?token=abc"), reply(status=404), "got 404 instead of 302 to /orders/{id}"),
        (redirect("/payment"), redirect("/preview"), "got 302 to /preview instead of 302 to /payment"),
        (redirect("/a"), redirect("/a?error"), "got 302 to /a?error instead of 302 to /a"),
        (redirect(f"http://a:1/b/7/{OLD}/xK3pq#c"), redirect(f"/b/{MOVED}/{NEW}/hwnre"), ""),
        (reply(status=304), reply("a"), ""),
        (reply(status=None), redirect("/"), ""),
        (reply(status=None), reply(status=500), "got 500 instead of a success"),
        (reply(), reply(status=None), "got no response instead of 200"),
        (reply({"data": {}}), reply({"errors": [{}]}), "got 200 with an unexpected list of `errors`"),
    ],
)
def test_status_and_location_are_compared(expected: LiteralResponse, live: LiteralResponse, phrase: str) -> None:
    assert difference(expected, live, is_strict=False) == phrase


@pytest.mark.parametrize(
    ("expected", "live", "is_refused"),
    [
        ({"ok": True}, {"ok": False}, True),
        (None, {"status": "failed"}, True),
        ({"error": None}, {"error": "sold out"}, True),
        ({"id": 1}, {"message": "sold out"}, True),
        ("<p>Thank you</p>", "<p>That seat is already taken</p>", True),
        ({"id": 1}, "<p>Log in</p>", True),
        ("<p>Saved</p>", '<ul class="errorlist"><li>Taken</li></ul>', True),
        ('<p class="error"></p>', '<p class="error">Taken</p>', True),
        ("<p>1</p>", '<p>2</p><a class="btn-danger">Delete</a><p class="error" hidden>No</p>', False),
        ({"id": 1, "lines": [1], OLD: 1, "paid": None}, {"id": 2, "lines": [], NEW: 1, "paid": "now"}, False),
        ('{"id": 1, "li', {"id": 1, "lines": []}, False),
    ],
)
def test_a_strict_comparison_finds_hidden_refusals(expected: Any, live: Any, is_refused: bool) -> None:
    assert difference(reply(expected), reply(live), is_strict=False) == ""
    assert bool(difference(reply(expected), reply(live), is_strict=True)) == is_refused


def test_the_first_replay_supplies_the_ids_of_a_recording_without_bodies(tmp_path: Path) -> None:
    recording = recording_of(tmp_path, entry("POST /carts"), entry("POST /carts/2/checkout"))
    create, check_out = recording.requests
    translator = Translator(recording)
    translator.learn_ids(create, reply({"id": 2}), reply({"id": MOVED}))
    assert translator.translate(check_out).path == f"/carts/{MOVED}/checkout"


def test_a_recorded_refusal_needs_no_body() -> None:
    assert difference(reply(None, 409), reply({"error": "sold out"}, 409), is_strict=True) == ""


def test_requests_for_a_login_are_recognized() -> None:
    graphql = reply({"errors": [{"extensions": {"code": "UNAUTHENTICATED"}}]})
    assert all(
        map(asks_for_login, [reply(status=419), redirect("/login/?next=/"), reply("Invalid CSRF token", 400), graphql])
    )
    assert not any(
        map(asks_for_login, [redirect("/orders"), reply('<input name="csrf"> invalid', 422), reply(status=None)])
    )


def test_typed_secrets_and_those_of_dropped_requests_are_redacted(tmp_path: Path) -> None:
    recording_of(tmp_path, entry("POST /unlock", "pin=481516"), entry("POST /logout", {"token": OLD}))
    assert redact.redact(f"481516 {OLD} \\x{OLD.encode().hex()}") == "*** *** \\x***"
    assert redact_json({"password": "ann"})["password"].startswith("***")

"""Reading HAR files: their dialects, the choice of requests, routes and users."""

from __future__ import annotations

import base64
from pathlib import Path
from typing import Any

import pytest

from rashomon.common.errors import BadInput
from rashomon.flows.har import reader
from rashomon.flows.har.reader import MAX_FILE_BYTES, read_recording
from rashomon.harness.systems.by_name import make_system
from rashomon.secrets.redact import redact
from tests.support.har_entries import entry, recording_of, reply, write_har

UUID = "39ef0c1a-7b52-4d0e-9a31-5c8f2e6b7d14"
FORM = "application/x-www-form-urlencoded"


def users_of(directory: Path, *entries: dict[str, Any]) -> str:
    return "".join(recorded.user.removeprefix("user") for recorded in recording_of(directory, *entries).requests)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_files_are_merged_by_time(tmp_path: Path, encoding: str) -> None:
    ann = write_har(tmp_path / "ann.har", entry("POST /orders/1"), encoding=encoding)
    earlier = entry("POST http://127.0.0.1:9000/orders/2") | {"startedDateTime": "2025-03-01T11:00:00.1234567+02:00"}
    recording = read_recording([ann, write_har(tmp_path / "bob.har", earlier)], 8000)
    assert [(recorded.request.path, recorded.name, recorded.user) for recorded in recording.requests] == [
        ("/orders/2", "POST /orders/{id}", "user1"),
        ("/orders/1", "POST /orders/{id} #2", "user2"),
    ]


def test_a_short_password_is_hidden_as_a_whole_word(tmp_path: Path) -> None:
    recording_of(tmp_path, entry("POST /login", {"user": "ann", "password": "pin42"}))
    assert redact("ann sent pin42 to spin42") == "ann sent *** to spin42"


def test_a_file_is_read_again_only_after_a_change(tmp_path: Path) -> None:
    path = write_har(tmp_path / "a.har", entry("GET /"))
    assert read_recording([path], 80) is read_recording([path], 80)
    assert len(read_recording([write_har(path, entry("GET /"), entry("GET /"))], 80).requests) == 2


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (None, "cannot read"),
        (b"", "is not a HAR file"),
        (b'{"item": []}', "is not a HAR file"),
        pytest.param(b"[" * 100_000, "is not a HAR file", id="deep"),
        (b"PK\x03\x04", "unpack it"),
        (b'{"log": {"entries": [{"requ', "is truncated"),
        (b'{"log": {"entries": []}}', "has no HTTP requests"),
        (b'{"log": {"entries": [{"request": 1}]}}', "entry 1 is not valid"),
    ],
)
def test_a_bad_file_is_rejected(tmp_path: Path, content: bytes | None, message: str) -> None:
    if content is not None:
        (tmp_path / "a.har").write_bytes(content)
    with pytest.raises(BadInput, match=rf"a\.har: .*{message}"):
        read_recording([tmp_path / "a.har"], 80)


def test_the_size_is_limited(tmp_path: Path) -> None:
    with (tmp_path / "a.har").open("wb") as file:
        file.truncate(MAX_FILE_BYTES + 1)
    with pytest.raises(BadInput, match="500 MB"):
        read_recording([tmp_path / "a.har"], 80)


def test_only_requests_to_the_application_are_kept(tmp_path: Path) -> None:
    recording = recording_of(
        tmp_path,
        *[entry("GET http://localhost:8000/front-end")] * 5,
        *[entry("POST https://stats.example/collect?key=1")] * 2,
        entry("GET data:image/png;base64,AAAA"),
        entry("GET /app.js?v=1"),
        entry("GET /avatar", None, reply(content_type="image/png")),
        entry("GET /events", accept="text/event-stream"),
        entry("GET ws://localhost:8080/live"),
        entry("OPTIONS /orders"),
        entry("PUT /files/a.png"),
        entry("GET http://127.0.0.1:8080/orders"),
        entry("POST /users/sign_out", "_method=delete"),
    )
    assert [recorded.name for recorded in recording.requests] == ["PUT /files/a.png", "GET /orders"]
    assert recording.left_out == {
        "requests to other hosts": ["POST stats.example/collect", "POST stats.example/collect #2"],
        "WebSockets": ["GET /live"],
        "logouts": ["POST /users/sign_out?_method=delete"],
    }


def test_a_public_application_is_recognized_by_its_pages(tmp_path: Path) -> None:
    page = entry("GET https://www.shop.example/", None, reply("<p>", content_type="text/html"))
    recording = recording_of(
        tmp_path, page, entry("POST https://api.shop.example/buy"), *[entry("POST https://stats.example/")] * 3
    )
    assert [recorded.name for recorded in recording.requests] == ["POST /buy"]


def test_headers_are_normalized(tmp_path: Path) -> None:
    write = entry(
        "PUT /a", None, reply(status=-1, set_cookie="a=1\nb=2"), if_match='"3"', accept_encoding="br", cookie="c=1"
    )
    write["request"]["headers"] += [{"name": ":path", "value": "/a"}, {"name": "cookie", "value": "d=2"}]
    first, second = recording_of(tmp_path, write, entry("GET /ä", if_none_match='"3"', connection="close")).requests
    assert first.request.headers == {"host": "localhost:8080", "if-match": '"3"', "cookie": "c=1; d=2"}
    assert first.response == (None, (("set-cookie", "a=1"), ("set-cookie", "b=2")), None)
    assert second.request == ("GET", "/%C3%A4", {"host": "localhost:8080"}, b"")


@pytest.mark.parametrize(
    ("posted", "length", "body", "is_incomplete"),
    [
        (
            {"mimeType": FORM, "params": [{"name": "a", "value": "x%40y"}, {"name": "b", "value": "5% +"}]},
            0,
            b"a=x%40y&b=5%25+%2B",
            False,
        ),
        ({"text": base64.b64encode(b"\xff\0").decode(), "encoding": "base64"}, 2, b"\xff\0", False),
        ({"text": "\xff\0"}, 2, b"\xff\0", False),
        ({"text": "\udcff\0"}, 2, b"\xff\0", False),
        ({"text": "ä"}, 2, "ä".encode(), False),
        ({"text": "", "_file": "a" * 40 + ".dat"}, 8, b"attached", False),
        ({"text": "", "_file": "private.txt"}, 8, b"", True),
        (
            {
                "mimeType": "multipart/form-data; boundary=B",
                "params": [{"name": "f", "fileName": "a", "contentType": "a/b"}],
            },
            0,
            b'--B\r\nContent-Disposition: form-data; name="f"; filename="a"\r\nContent-Type: a/b\r\n\r\n\r\n--B--\r\n',
            True,
        ),
    ],
)
def test_request_bodies(tmp_path: Path, posted: dict[str, Any], length: int, body: bytes, is_incomplete: bool) -> None:
    for name in ("a" * 40 + ".dat", "private.txt"):
        (tmp_path / name).write_text("attached")
    upload = entry("POST /a", content_length=str(length))
    upload["request"]["postData"] = posted
    (recorded,) = recording_of(tmp_path, upload).requests
    assert (recorded.request.body, recorded.has_incomplete_body) == (body, is_incomplete)


@pytest.mark.parametrize(
    ("path", "body", "route", "is_login"),
    [
        (f"/api/v1/checks/{UUID}/pause?page=2", None, "/api/v1/checks/{id}/pause", False),
        ("/catalogue/red-shoes_12/addToShoppingCart", None, "/catalogue/red-shoes_{id}/addToShoppingCart", False),
        ("/index.php?controller=cart&id=3", "action=save", "/index.php?action=save&controller=cart", False),
        ("/graphql", {"query": "mutation { addItem(id: 3) { id } }"}, "/graphql addItem", False),
        ("/graphql", {"operationName": "SignIn"}, "/graphql SignIn", True),
        ("/rpc", [{"jsonrpc": "2.0", "method": "cart.add\x1b"}], "/rpc cart.add%1B", False),
        ("/open/sesame;jsessionid=1", "password=sesame", "/open/{id}", False),
        ("/auth/register", "password=sesame", "/auth/register", False),
        ("/sessions", "password=sesame", "/sessions", True),
        ("/auth/refresh", None, "/auth/refresh", True),
        ("/feeds/1/refresh", None, "/feeds/{id}/refresh", False),
        ("/blog/outline", None, "/blog/outline", False),
    ],
)
def test_routes(tmp_path: Path, path: str, body: Any, route: str, is_login: bool) -> None:
    (recorded,) = recording_of(tmp_path, entry(f"POST {path}", body)).requests
    assert (recorded.route, recorded.is_login) == (f"POST {route}", is_login)


def test_interleaved_browsers_are_told_apart_by_cookies(tmp_path: Path) -> None:
    entries = [
        entry("GET /login", None, reply(set_cookie="sid=a1\nlang=en")),
        entry("GET /login", None, reply(set_cookie="sid=b1\nlang=en")),
        entry("POST /login", "user=ann&password=x", reply(set_cookie="sid=a2"), cookie="lang=en; sid=a1"),
        entry("POST /buy", cookie="lang=en; sid=b1"),
        entry("POST /buy", cookie="lang=en; sid=a2"),
        entry("POST /logout", cookie="sid=a2"),
        entry("POST /login", "user=eve&password=x", cookie="sid=a2"),
    ]
    assert users_of(tmp_path, *entries) == "121213"


def test_clients_are_told_apart_by_authorization(tmp_path: Path) -> None:
    entries = [
        entry("POST /users", {"email": "ann@a", "password": "x"}),
        entry("POST /users", {"email": "bob@a", "password": "x"}),
        entry("POST /login", {"email": "ann@a", "password": "x"}, reply({"token": "token-a1", "refresh": "again-a1"})),
        entry("POST /login", {"email": "bob@a", "password": "x"}, reply({"token": "token-b1"})),
        entry("POST /auth/refresh", {"refresh": "again-a1"}, reply({"token": "token-a2"})),
        entry("POST /buy", authorization="Bearer token-b1"),
        entry("POST /buy", authorization="Basic ZXZlOng="),
        entry("POST /buy", authorization="Bearer token-a2"),
    ]
    assert users_of(tmp_path, *entries) == "12121231"


def test_a_sanitized_file_changes_its_user_at_a_logout_or_another_accounts_login(tmp_path: Path) -> None:
    ann, bob = (
        entry("POST /login", {"user": name, "password": "x"}, reply({"token": f"{name}-123"}))
        for name in ("ann", "bob")
    )
    buy = entry("POST /buy")
    assert users_of(tmp_path, entry("GET /"), ann, buy, bob, buy, entry("GET /logout"), buy) == "111223"


def test_signing_out_a_tool_is_no_logout(tmp_path: Path) -> None:
    lines = ["POST /tools/7/sign-out", "POST /tools/7/sign-in", "POST /users/7/sign-out"]
    recording = recording_of(tmp_path, *map(entry, lines))
    assert [recorded.is_login for recorded in recording.requests] == [False, False]
    assert recording.left_out == {"logouts": ["POST /users/{id}/sign-out"]}


def test_one_of_several_files_may_be_empty(tmp_path: Path) -> None:
    files = [write_har(tmp_path / "ann.har"), write_har(tmp_path / "bob.har", entry("POST /orders"))]
    assert len(read_recording(files, 8000).requests) == 1


@pytest.mark.parametrize(
    ("marked", "seconds", "body", "replayed"),
    [(1, "00.004", "n=1", 1), (2, "00.004", "n=1", 2), (1, "00.004", "n=2", 2), (1, "00.300", "n=1", 2)],
    ids=["passed on", "one of two passed on", "another body", "a later click"],
)
def test_a_request_through_a_service_worker_is_replayed_once(
    tmp_path: Path, marked: int, seconds: str, body: str, replayed: int
) -> None:
    of_page = entry("POST /loans", "n=1") | {"time": 25.5}
    of_page["response"]["_fetchedViaServiceWorker"] = True
    of_worker = entry("POST /loans", body, cookie="a=1") | {"startedDateTime": f"2025-03-01T10:00:{seconds}Z"}
    requests = recording_of(tmp_path, *[of_page] * marked, of_worker).requests
    assert len(requests) == replayed
    assert "cookie" in requests[-1].request.headers


def test_a_malformed_entry_matters_only_if_it_is_for_the_application(tmp_path: Path) -> None:
    malformed = entry("POST https://stats.example/collect")
    malformed["request"]["postData"] = {"params": [{"name": "screen", "value": {"width": 800}}]}
    recording = recording_of(tmp_path, entry("POST /loans"), malformed)
    assert recording.left_out == {"requests to other hosts": ["POST stats.example/collect"]}
    malformed["request"]["url"] = "http://localhost:8080/collect"
    with pytest.raises(BadInput, match="entry 2 is not valid HAR"):
        recording_of(tmp_path, entry("POST /loans"), malformed)


@pytest.mark.parametrize(
    "form", [entry("GET /loans/4", "book=7"), entry("POST /loans", None, reply(status=303), content_type=FORM)]
)
def test_a_form_that_lost_its_method_or_body_at_a_redirect_is_rejected(tmp_path: Path, form: dict[str, Any]) -> None:
    with pytest.raises(BadInput, match=r"redirected form is incomplete at \w+ /loans.*up --record"):
        recording_of(tmp_path, form)


def test_empty_forms_and_reads_with_a_body_are_accepted(tmp_path: Path) -> None:
    entries = [
        entry("POST /renew", None, reply(status=303), content_type=FORM, content_length="0"),
        entry("POST /loans", "book=7", reply(status=303)),
        entry("GET /loans/4", "book=7"),
        entry("GET /search", "q=a", content_length="3"),
        entry("GET /search", {"q": "a"}),
    ]
    assert len(recording_of(tmp_path, *entries).requests) == len(entries)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("published", "origins", "paths"),
    [
        (5001, "[]", ["/loans"]),
        (80, "[]", ["/fines"]),
        (5001, "127.0.0.1:5000", ["/log", "/log"]),
        (5001, "['http://localhost:5001/', localhost]", ["/loans", "/fines"]),
    ],
)
def test_the_description_or_the_published_port_selects_the_origins(
    tmp_path: Path, published: int, origins: str, paths: list[str]
) -> None:
    targets = [":5000/log", ":5000/log", ":5001/loans", "/fines"]
    write_har(tmp_path / "a.har", *(entry(f"POST http://localhost{target}") for target in targets))
    (tmp_path / "compose.yml").write_text(f"services: {{api: {{image: library, ports: ['{published}:5000']}}}}")
    (tmp_path / "app.yaml").write_text(
        f"compose: compose.yml\nreplicas: [api]\nhttp:\n port: 5000\n recording:\n  files: a.har\n  origins: {origins}"
    )
    recording = reader.recording_of(make_system(str(tmp_path / "app.yaml")))
    assert [recorded.request.path for recorded in recording.requests] == paths


@pytest.mark.parametrize("origin", ["localhost:81", "localhost:port", "[", ""])
def test_an_origin_without_requests_is_rejected(tmp_path: Path, origin: str) -> None:
    with pytest.raises(BadInput, match="choose from localhost:8080"):
        read_recording([write_har(tmp_path / "a.har", entry("POST /loans"))], 80, [origin])

"""Logins, cookies, forms and saved values of `http` descriptions."""

from __future__ import annotations

import json
from contextlib import ExitStack
from urllib.parse import parse_qs

import pytest
from inline_snapshot import snapshot

from rashomon.common.errors import BadInput
from rashomon.harness.systems.executables import http_requests
from rashomon.harness.systems.external_client import OperationFormat
from rashomon.harness.systems.hashed_secrets import redact_json
from rashomon.harness.systems.http.description import HttpRequest
from rashomon.harness.systems.http.steps import SavedValues
from rashomon.secrets import redact
from tests.support.http_service import call, described, exchange, service, session_of

PASSWORD = "open sesame&more"
TOKENS = """
headers: {Authorization: "Bearer {token}"}
login:
  - {request: POST /login, form: {user: admin, password: $ADMIN_PASSWORD}, save: {token: access_token}}
  - {as: alice, request: POST /login, form: {user: alice, password: $ADMIN_PASSWORD}, save: {token: access_token}}
operations:
  create: {request: POST /notes, body: {text: "{value}", $set: "$HOME {key} {unique} {other} {token}"}}
flows:
  unused:
    setup: [{request: POST /notes, save: {other: id, key: id}}]
    actions: {change: {request: "PUT /notes/{other}"}}
    observe: {note: {request: "GET /notes/{key}"}}
"""
COOKIES = """
login:
  - {request: GET /login, save: {csrf: {regex: 'name="csrf" value="(.*?)"'}}}
  - {request: POST /login, form: {user: admin, password: $ADMIN_PASSWORD, csrf: "{csrf}"}, save: {sid: {cookie: sid}}}
operations:
  create: {request: POST /notes, form: {text: "a {value}", tag: [1, b]}, results: {302: null}}
"""


@pytest.fixture(autouse=True)
def _fresh_process(monkeypatch):
    monkeypatch.setenv("ADMIN_PASSWORD", PASSWORD)
    monkeypatch.setattr(http_requests, "_shared_logins", {})
    redact.reread_environment()
    yield
    redact.reread_environment()


class Application:
    """Accepts the token of a login as a bearer token or as a cookie."""

    def __init__(self):
        self.user_by_token, self.logins, self.refusal = {}, 0, (401, {})

    def __call__(self, request):
        form = parse_qs(request.body)
        if (request.command, request.path) == ("GET", "/login"):
            page = b'<input name="csrf" value="one&#43;two">'
            request.respond(200, page, "Content-Type: text/html", "Set-Cookie: first=yes; Secure; Domain=shop.example")
        elif request.path == "/login" and form["password"] == [PASSWORD]:
            self.logins += 1
            self.user_by_token[token := f"token-number-{self.logins}"] = form["user"][0]
            cookies = (
                f"Set-Cookie: sid={token}; HttpOnly",
                "Set-Cookie: first=no; Expires=Thu, 01 Jan 1970 00:00:01 GMT",
            )
            request.respond(200, {"access_token": token, "refresh_token": "never saved"}, *cookies)
        elif request.path == "/login":
            request.respond(403, request.body.encode())
        elif token := next((token for token in self.user_by_token if token in str(request.headers)), None):
            body = {"id": 7, "user": self.user_by_token[token], "seen": token}
            request.respond(200, body, "Location: /notes/7")
        else:
            request.respond(*self.refusal)


@pytest.fixture
def connect(tmp_path):
    """Returns a function that opens a new session of the client, with the same `application`."""
    application = Application()
    with service(application) as server, ExitStack() as sessions:

        def connect(http, **keys):
            system = described(tmp_path, http, server.server_port, **keys)
            connect.http = system.description.http
            return sessions.enter_context(session_of(system))

        connect.application, connect.requests = application, server.requests
        connect.paths = lambda: [path for _, path, *_ in server.requests]
        yield connect


@pytest.mark.slow
def test_clients_share_a_login_and_repeat_it_after_a_401(connect):
    first, second = connect(TOKENS), connect(TOKENS)
    assert call(first, "create", "a") == call(second, "create", "b") == {"ok": None}
    connect.application.user_by_token.clear()
    assert call(first, "create", "c") == call(second, "create", "d") == {"ok": None}
    assert connect.paths() == ["/login", "/notes", "/notes", "/notes", "/login", "/notes", "/notes", "/notes"]
    assert all("Authorization" not in headers for _, path, _, headers in connect.requests if path == "/login")
    assert json.loads(connect.requests[1][2]) == {"text": "a", "$set": "$HOME {key} {unique} {other} token-number-1"}
    assert redact.redact("token-number-1 and token-number-2") == "*** and ***"


@pytest.mark.slow
def test_a_value_that_nothing_has_saved_yet_is_explained(connect):
    session = connect(
        'operations: {create: {request: POST /notes, body: ["{value}", "{clock}"], save: {clock: clock}}}'
    )
    assert "has not saved {clock}: save a first value in `login`" in str(call(session, "create", "a"))
    assert not connect.requests


def test_a_401_after_a_fresh_login_is_not_repeated(connect):
    session = connect(TOKENS.replace("{token}", "none", 1))
    connect.application.user_by_token = type("Forgetful", (dict,), {"__setitem__": lambda *_: None})()
    assert call(session, "create", "a") == snapshot({"info": "RuntimeError: status 401 for POST /notes: {}"})
    assert connect.paths() == ["/login", "/notes"]


@pytest.mark.slow
def test_a_form_login_with_a_csrf_token_and_cookies(connect):
    assert call(connect(COOKIES), "create", "x&y") == {"ok": None}
    _, (_, _, login, login_headers), (_, _, note, headers) = connect.requests
    assert (parse_qs(login)["csrf"], login_headers["Cookie"]) == (["one+two"], "first=yes")
    assert (note, headers["Cookie"]) == ("text=a+x%26y&tag=1&tag=b", "sid=token-number-1")
    assert headers["Content-Type"] == "application/x-www-form-urlencoded"


@pytest.mark.slow
@pytest.mark.parametrize("refusal", [(302, b"", "Location: /login?next=/notes"), (403, b""), (422, b"")])
def test_a_lost_session_is_no_acknowledgment_and_is_replaced(connect, refusal):
    session = connect(COOKIES)
    call(session, "create", "a")
    connect.application.user_by_token, connect.application.refusal = {}, refusal
    assert f"status {refusal[0]}" in call(session, "create", "b")["info"]
    assert call(connect(COOKIES), "create", "c") == {"ok": None}
    assert connect.paths().count("/notes") == 3


@pytest.mark.slow
def test_operations_without_a_login_send_no_cookies(connect):
    session = connect("operations: {look: {request: GET /login}}")
    assert call(session, "look") == call(session, "look") == {"ok": None}
    assert "Cookie" not in connect.requests[1][3]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "error"),
    [
        (
            "$ADMIN_PASSWORD",
            "x$ADMIN_PASSWORD",
            snapshot("NotDone: status 403 for POST /login: the login failed: user=admin&password=***"),
        ),
        (
            "token: access_token",
            "token: data.token",
            snapshot(
                "NotDone: the login failed at POST /login: cannot save `token`: the response (200) has no path `data.token`; its keys are access_token, refresh_token"
            ),
        ),
    ],
)
def test_a_failed_login_sends_nothing_and_reveals_no_secret(connect, old, new, error):
    assert call(connect(TOKENS.replace(old, new)), "create", "a") == {"fail": error}
    assert connect.paths() == ["/login"]


@pytest.mark.slow
def test_steps_share_values_but_not_credentials(connect):
    sessions = [connect(TOKENS, options={"unique": "from-option"}) for _ in range(2)]
    saved = SavedValues(connect.http, {"unique": "u1", "name": "a/b"})

    def send(**keys):
        step = HttpRequest.model_validate({"request": "GET /notes", **keys})
        sessions.reverse()
        operation = saved.operation(step)
        return saved.record(step, OperationFormat("", "").outcome(operation, exchange(sessions[0], operation)))

    first = send(save={"note": "id", "place": {"header": "Location", "regex": r"\d+"}})
    assert first.body == {"id": 7, "user": "admin", "seen": redact_json("token-number-1")}
    assert first.body["seen"].startswith("***")
    assert (saved.values["note"], saved.values["place"]) == (7, "7")
    body = ["{note}", "{unique}-{note} {text}"]
    assert send(request="PUT /{note}/{name}", body=body, **{"as": "alice"}).body["user"] == "alice"
    assert connect.requests[-1][1:3] == ("/7/a%2Fb", '[7, "from-option-7 {text}"]')
    assert send(**{"as": "bob"}).status == 401
    login = {"request": "POST /login", "form": {"user": "bob", "password": PASSWORD}, "save": {"token": "access_token"}}
    assert [token[:3] for token in send(**login, **{"as": "bob"}).body.values()] == ["***", "***"]
    assert [send(**{"as": user}).body["user"] for user in ("bob", "", "alice")] == ["bob", "admin", "alice"]
    missing = send(save={"total": "sum"})
    assert (missing.status, missing.error) == (
        200,
        snapshot("cannot save `total`: the response (200) has no path `sum`; its keys are id, user, seen"),
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "sentence"),
    [
        (
            "Bearer {token}",
            "Bearer {jwt}",
            snapshot(
                "{jwt} is not an option, and nothing saves it: add a `save` to `login`, or move the header to an operation"
            ),
        ),
        (
            "POST /notes",
            '"POST /{note}"',
            snapshot(
                "unknown placeholder {note}: use one of {key}, {value}, {old}, {new}, {request_id}, {token}, {unique}, {mode}, or `save` it in an earlier request"
            ),
        ),
        (
            "user: admin",
            'user: "{token}"',
            snapshot(
                "unknown placeholder {token}: use one of {request_id}, {unique}, {mode}, or `save` it in an earlier request"
            ),
        ),
        ("user: admin", "user: {name}", snapshot('{name} is a mapping in YAML: write "{name}" in quotes')),
        (
            "form: {user: admin,",
            'body: {user: "user-{uniqe}",',
            snapshot(
                "unknown placeholder {uniqe}: use one of {request_id}, {unique}, {mode}, or `save` it in an earlier request"
            ),
        ),
        (
            "token: access_token}",
            "token: a, mode: b}",
            snapshot("'mode' is an option: save the value under another name"),
        ),
        (
            "token: access_token",
            "token: {regex: (}",
            snapshot("`regex` is not a valid regular expression: missing ), unterminated subpattern at position 0"),
        ),
        (
            "token: access_token",
            "token: {header: a, cookie: b}",
            snapshot("write a path in the JSON response, or one of `header`, `cookie` and `regex`"),
        ),
        ("token: access_token", "token: {heder: a}", snapshot("unknown key 'heder': did you mean 'header'?")),
        ("POST /notes,", "POST /notes, as: bob,", snapshot("`login` has no step with `as: bob`: add one")),
        (
            "POST /notes,",
            "POST /notes, form: {},",
            snapshot("a request has either `body` (JSON) or `form`: remove one"),
        ),
    ],
)
def test_a_wrong_request_is_rejected(tmp_path, old, new, sentence):
    with pytest.raises(BadInput) as error:
        described(tmp_path, TOKENS.replace(old, new, 1), options={"mode": 1})
    assert str(error.value).partition(": ")[2] == sentence


@pytest.mark.parametrize(
    ("field", "variable", "problem"),
    [("user", "WHO", None), ("user", "UNSET", "is not set"), ("password", "WHO", None)],
)
def test_only_the_variables_of_credentials_are_redacted(tmp_path, monkeypatch, field, variable, problem):
    monkeypatch.setenv("WHO", "administrator")
    http = f"login: [{{request: POST /, body: {{{field}: ${variable}}}}}]\noperations: {{a: {{request: GET /}}}}"
    found = described(tmp_path, http).client_interface.problem_of_environment
    assert found is None if problem is None else problem in found
    assert redact.redact("administrator") == ("***" if field == "password" else "administrator")


READ_BACK = """
operations:
  create: {request: POST /notes, body: "{value}", save: {%s: id}}
  read_back: {request: "GET /notes/%s", result: user}
"""


@pytest.mark.slow
def test_read_back_uses_the_id_in_its_value_and_not_the_latest(connect):
    session = connect(READ_BACK % ("note", "{note}"))
    connect.application.user_by_token = {"Host": "anyone"}  # every request has this header
    assert call(session, "create", "a") == {"ok": {"note": 7}}
    assert call(session, "read_back", {"note": 5}) == {"ok": "anyone"}
    assert connect.paths() == ["/notes", "/notes/5"]


@pytest.mark.slow
@pytest.mark.parametrize("names", [("note", "latest"), ("token", "{token}")])
def test_read_back_needs_an_id_that_may_be_stored(tmp_path, names):
    with pytest.raises(BadInput, match="must use an ID that 'create' saves"):
        described(tmp_path, READ_BACK % names)

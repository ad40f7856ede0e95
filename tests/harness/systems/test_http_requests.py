"""The requests of a flow reach a real server as the description states them."""

from __future__ import annotations

import email
import json
import socket
import ssl
import time
from contextlib import ExitStack, closing, suppress
from types import SimpleNamespace
from urllib.parse import parse_qsl

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.flow_trials import PlannedRequest
from rashomon.common.errors import BadInput
from rashomon.flows.steps import StepFailed, StepSender, WrittenSteps
from rashomon.harness.runs.directories import referenced_files
from rashomon.harness.systems.executables import http_connection, http_operations, http_requests, templates
from rashomon.harness.systems.executables.clients import Session
from rashomon.harness.systems.external_client import OperationFormat
from rashomon.harness.systems.http.steps import redact_url
from tests.support.http_service import call, described, exchange, self_signed, service, session_of

ACT = PlannedRequest("act", "n1")
LOGIN = "login: [{request: POST /session}]"
BINARY = bytes(range(256)) + b"\r\n--{id}$HOME\r\n"


def created(request):
    request.respond(201, {"id": 7}, "Location: https://shop.example/a%20b/7/?v=1")


def flow(action, common="", save="id: id, url: {header: Location}", observer="GET /show"):
    return f"""{common}
flows:
  flow:
    setup: [{{request: POST /new, body: {{query: new}}, save: {{{save}}}}}]
    actions: {{act: {{{action}}}}}
    observe: {{show: {{request: "{observer}"}}}}"""


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Starts a server. Returns a function that sets up a trial, and the requests that the server has received."""
    monkeypatch.setattr(http_requests, "_shared_logins", {})
    (tmp_path / "cat.png").write_bytes(BINARY)
    with ExitStack() as stack:

        def start(http, handle=created, tls=None):
            server = stack.enter_context(service(handle, tls))
            system = described(tmp_path, http, server.server_port)
            session = stack.enter_context(session_of(system))
            client = SimpleNamespace(
                send=lambda _, step, __: OperationFormat("", "").outcome(step, exchange(session, step))
            )
            cluster = SimpleNamespace(connect=lambda _: client, system=system)
            sender = StepSender(cluster, system.http, "n1", 30, time.monotonic_ns)

            def new_trial():
                steps = WrittenSteps(sender, system.http.flows["flow"])
                steps.set_up()
                return steps

            return new_trial, server.requests

        yield start


@pytest.fixture
def send(start):
    def send(keys, common="", line="POST /act"):
        new_trial, requests = start(flow(f'request: "{line}", {keys}', common))
        response = new_trial().act(ACT)
        _, path, body, headers = requests[-1]
        assert response.request == f"POST {path}"
        return SimpleNamespace(path=path, body=body.encode("utf-8", "surrogateescape"), headers=headers)

    return send


@pytest.mark.slow
def test_values_are_not_retyped(send):
    words = ["19:30", "01234", "NO", "0x1F", "+4930", "2026-01-02", "2026-01-02T03:04:05.000Z", "2026-13-01", ".inf"]
    typed = ", ".join(words)
    sent = send(f"form: {{on: [{typed}, 1.10, yes]}}, headers: {{X-Version: 1.10}}")
    assert parse_qsl(sent.body.decode()) == [("on", word) for word in [*words, "1.10", "yes"]]
    assert sent.headers["X-Version"] == "1.10"
    sent = send(f"body: {{<<: {{1: [{typed}]}}, b: [-1, 0.5, true, no, null, '2', !!int 0x10]}}")
    assert json.loads(sent.body) == {"1": words, "b": [-1, 0.5, True, False, None, "2", 16]}


@pytest.mark.slow
def test_names_have_placeholders_but_no_variables(send):
    assert parse_qsl(send('form: {"ctl$row[{id}]": $$HOME $5 $$}').body.decode()) == [("ctl$row[7]", "$HOME $5 $$")]
    assert json.loads(send('body: {"{id}": {"$a{id}": "{id}"}}').body) == {"7": {"$a7": 7}}


@pytest.mark.slow
def test_the_type_follows_the_body(send):
    assert "Content-Type" not in send("").headers
    assert send("body: {}").headers["Content-Type"] == "application/json"
    assert send('body: "<a>é{id}</a>", headers: {content-type: text/xml}').body.decode() == "<a>é7</a>"
    sent = send("body_file: $HERE/cat.png")
    assert (sent.body, sent.headers["Content-Type"]) == (BINARY, "image/png")


def test_a_header_overrides_a_common_one_in_any_case(send):
    assert send("headers: {x-role: staff}", "headers: {X-Role: guest}").headers.get_all("X-Role") == ["staff"]


def parts_of(sent):
    message = email.message_from_bytes(f"Content-Type: {sent.headers['Content-Type']}\r\n\r\n".encode() + sent.body)
    assert not message.defects
    return [
        (
            part.get_param("name", header="Content-Disposition"),
            part.get_filename(),
            part["Content-Type"],
            part.get_payload(decode=True),
        )
        for part in message.get_payload()
    ]


def test_multipart_forms(send, tmp_path):
    sent = send("""form: {a: "é{id}"}, files: {f: [cat.png, {content: "{id},$x", filename: '"{id}.csv'}]}""")
    assert parts_of(sent) == [
        ("a", None, None, "é7".encode()),
        ("f", "cat.png", "image/png", BINARY),
        ("f", "%227.csv", "text/csv", b"7,$x"),
    ]
    assert referenced_files(next(tmp_path.glob("*.yaml"))) == [tmp_path / "cat.png"]
    header = "headers: {content-type: multipart/form-data; boundary=copied}"
    assert (
        parts_of(send(f"form: {{a: 1}}, {header}"))
        == parts_of(send("form: {a: 1}", header))
        == [("a", None, None, b"1")]
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        ("files: {a: dog.png}", "yaml:8: there is no file 'dog.png'"),
        ("files: {a: {pth: a}}", "did you mean 'path'"),
        ("files: {a: {filename: a}}", "either `path` or `content`"),
        ("files: {a: b}, body: 1", "move the fields of `body`"),
        ("files: {a: b}, headers: {Content-Type: image/png}", "use `body_file`"),
        ("body_file: a, form: {}", "is the whole body"),
        ("body: {}, headers: {Content-Type: multipart/form-data}", "as `form`"),
        ('form: {"a[{row}]": 1}', "unknown placeholder {row}"),
    ],
)
def test_a_wrong_request_is_rejected(tmp_path, keys, problem):
    with pytest.raises(BadInput) as error:
        described(tmp_path, flow(f"request: POST /a, {keys}"))
    assert problem in str(error.value)


@pytest.mark.slow
def test_a_path_can_begin_with_a_saved_url(send):
    assert send("", line="POST {url}").path == "/a%20b/7/?v=1"
    assert send("", line="POST /{url}/pay?n={id}").path == "/a%20b/7/pay?v=1&n=7"
    assert send("", line="POST /go?to={url}").path.startswith("/go?to=https%3A%2F%2F")


@pytest.mark.parametrize(
    "expected",
    [
        'mutation M7($id: ID!) { a7: book(a: $id, b: 7, c: "(7", d: {e: 7}) {id} }',
        "# a comment\n{ book {id} shelf{ ... on Row{id} } }",
        "/graphql?query={book(id:7){id}}",
        '{"query": "mutation($f: Upload) { up(f: $f, n: \\"7\\") {id} }", "variables": {"a": 7}}',
        "7 and 7",
        "query about 7",
    ],
)
def test_the_syntax_of_graphql_is_not_filled_in(expected):
    assert templates.fill_text(expected.replace("7", "{id}"), {"id": 7}) == expected


def test_secrets_in_a_url_are_redacted():
    url = "https://a:b@shop/x;jsessionid=1?code=2&page=3&next=%2F%3Fapi_key%3D4#access_token=5"
    assert redact_url(url) == "https://***@shop/x;jsessionid=***?code=***&page=3&next=***#access_token=***"


@pytest.mark.long
@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_https_with_a_self_signed_certificate(start, tmp_path, version):
    def handle(request):
        if request.path == "/show":
            request.respond(301, b"", "Location: https://shop.example/show/")
        else:
            created(request)

    names = set()
    context = self_signed(tmp_path)
    context.minimum_version = version
    context.sni_callback = lambda _, name, __: names.add(name)
    new_trial, _ = start(flow("request: POST /act", "tls: true\nheaders: {Host: shop.example}"), handle, context)
    assert new_trial().observe()["show"].body == {"id": 7}
    assert names == {"shop.example"}


@pytest.mark.long
@pytest.mark.parametrize(
    ("address", "headers", "is_trusted", "is_sent"),
    [
        ("test", {}, False, False),
        ("other", {}, True, False),
        ("test", {}, True, True),
        ("[::1]", {"Host": "test"}, True, True),
    ],
)
def test_a_running_server_gets_no_request_without_a_trusted_certificate(
    tmp_path, monkeypatch, address, headers, is_trusted, is_sent
):
    monkeypatch.setattr(http_connection, "_tls_context", http_connection._tls_context.__wrapped__)
    monkeypatch.setattr(
        socket, "getaddrinfo", lambda host, *rest, lookup=socket.getaddrinfo: lookup("127.0.0.1", *rest)
    )
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / ("cert.pem" if is_trusted else "missing.pem")))
    http = f"tls: true\nheaders: {headers}\noperations: {{look: {{request: GET /}}}}"
    with service(created, self_signed(tmp_path)) as server:
        system = described(tmp_path, http, server.server_port, run="", addresses=[f"{address}:443"])
        with closing(Session(http_operations.HttpOperations, json.loads(system.client_command[-1]))) as session:
            connected = session.handle({"connect": ["n1", 30]})
            if json.loads(connected) == {"ok": None}:
                call(session, "look")
    assert (bool(server.requests), "SSL_CERT_FILE" in connected) == (is_sent, not is_sent)


@pytest.mark.long
def test_https_is_suggested_and_has_the_same_deadline(tmp_path, monkeypatch):
    def endless(request):
        request.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
        request.close_connection = True
        with suppress(OSError):
            for _ in range(3000):
                request.wfile.write(b" ")
                time.sleep(0.01)

    monkeypatch.setattr(http_operations, "_responsive_hosts", set())
    http = "operations: {look: {request: GET /}}"
    with service(endless, self_signed(tmp_path)) as server:
        with session_of(described(tmp_path, http, server.server_port)) as session:
            assert "add `tls: true`" in exchange(session, {"role": None})["info"]
        with session_of(described(tmp_path, f"tls: true\n{http}", server.server_port), 2) as session:
            assert "timed out" in call(session, "look")["info"]


def test_failures_of_the_setup_and_the_login_name_their_cause(start):
    def failure(common, respond, save=""):
        new_trial, _ = start(flow("request: POST /act", common, save), respond)
        with pytest.raises(StepFailed) as error:
            new_trial()
        return str(error.value)

    def to_https(request):
        request.respond(301, b"", f"Location: https://shop.example{request.path}?token=1")

    def graphql(request):
        request.respond(200, {"data": {"new": None}, "errors": [{"message": "not allowed"}]})

    assert failure("", to_https) == snapshot(
        "step 1 of `setup` (POST /new) failed: status 301 to https://shop.example/new?token=***; if the application requires HTTPS, add `X-Forwarded-Proto: https` to `http.headers`, or set `tls: true` and its HTTPS port"
    )
    assert failure(LOGIN, to_https) == snapshot(
        "step 1 of `setup` (POST /new) failed: status 301 for POST /session: the login failed: it redirects to https://shop.example/session; if the application requires HTTPS, add `X-Forwarded-Proto: https` to `http.headers`, or set `tls: true` and its HTTPS port"
    )
    assert failure("", graphql) == snapshot(
        "step 1 of `setup` (POST /new) failed: GraphQL reported an error: not allowed"
    )
    assert failure("login: [{request: POST /g, body: {query: 'mutation($a: ID) { b(a: $a) }'}}]", graphql) == snapshot(
        "step 1 of `setup` (POST /new) failed: status 200 for POST /g: the login failed: GraphQL reported an error: not allowed"
    )
    assert failure(LOGIN, lambda request: request.respond(302, b"", "Location: /sign_in"), "id: id") == snapshot(
        "step 1 of `setup` (POST /new) failed: status 302 to /sign_in; the user is not logged in, even after a new login: check `login` and its credentials"
    )


class ExpiringSessions:
    def __init__(self, lifetime, refusal):
        self.lifetime = lifetime
        self.refusal = refusal
        self.left = 0
        self.executed = []

    def __call__(self, request):
        if request.path == "/session":
            self.left = self.lifetime
        elif self.left:
            self.left -= 1
            self.executed.append(request.path)
        else:
            return request.respond(*self.refusal)
        return request.respond(302, b"", "Location: /login") if request.path == "/leave" else created(request)


@pytest.mark.slow
@pytest.mark.parametrize("lifetime", [3, 4, 5])
@pytest.mark.parametrize(
    "refusal",
    [(302, b"", "Location: /login"), (200, {"errors": [{"message": "no", "extensions": {"code": "UNAUTHENTICATED"}}]})],
)
def test_a_session_can_expire_at_any_step(start, lifetime, refusal):
    application = ExpiringSessions(lifetime, refusal)
    new_trial, _ = start(flow("request: POST /act", LOGIN, "", "POST /show"), application)
    for _ in range(5):
        steps = new_trial()
        assert (steps.act(ACT).status, steps.observe()["show"].status) == (201, 201)
    assert application.executed == ["/new", "/act", "/show"] * 5


@pytest.mark.slow
def test_an_action_that_always_leads_to_the_login_is_sent_once(start):
    application = ExpiringSessions(100, ())
    new_trial, _ = start(flow("request: POST /leave", LOGIN), application)
    assert [new_trial().act(ACT).location for _ in range(2)] == ["/login"] * 2
    assert application.executed.count("/leave") == 2


def test_an_observer_runs_once_for_each_distinct_value(start):
    responses = iter([(409, {"id": 1}), (200, {}), (201, {"id": 2}), (200, {"id": 2}), (201, {"id": 3})])

    def handle(request):
        request.respond(*(next(responses) if request.path == "/act" else (200, request.path)))

    new_trial, _ = start(flow("request: POST /act, save: {order: id}", "", "", "GET /{order}"), handle)
    steps = new_trial()
    assert steps.observe()["show"].responses == []
    for expected in ([], [], ["/2"], ["/2"], ["/2", "/3"]):
        steps.act(ACT)
        assert [seen.body for seen in steps.observe()["show"].responses] == expected

"""`init --examples` adapts its requests to the store, sends no others, and finds the leader."""

from __future__ import annotations

import base64
import json
import threading
import time
from contextlib import ExitStack, chdir
from functools import partial

import pytest
import yaml
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon.cli.main import main
from rashomon.harness.systems.by_name import make_system
from rashomon.init.trials.credentials import Credentials
from tests.support.http_service import call, service, session_of

pytestmark = pytest.mark.slow

READ = "curl localhost/kv/a"
PLAIN = f"curl -XPUT localhost/kv/a -d '{{\"value\": 1}}'\n{READ}\n"


@pytest.fixture
def learn(tmp_path):
    """Learn a store on which `quirk(replica, request, fields, values)` may respond first. Returns the description."""

    def learn(examples, quirk):
        values = {}
        lock = threading.Lock()

        def handle(replica, request):
            fields = json.loads(request.body or "{}")
            with lock:
                if response := quirk(replica, request, fields, values):
                    request.respond(*response)
                elif request.command == "PUT":
                    values[request.path] = fields["value"]
                    request.respond(200, {"ok": True})
                else:
                    request.respond(*((200, {"value": values[request.path]}) if request.path in values else (404,)))

        (tmp_path / "README.md").write_text(examples)
        servers = [stack.enter_context(service(partial(handle, replica))) for replica in ("n1", "n2", "n3")]
        addresses = ",".join(f"127.0.0.1:{server.server_port}" for server in servers)
        with chdir(tmp_path):
            arguments = ["init", "--name", "store", "--addresses", addresses, "--examples", "README.md"]
            done = CliRunner().invoke(main, arguments, input="y\n")
        assert "rashomon explore" in done.output, done.output
        learn.output = done.output
        learn.written = [path for server in servers for method, path, *_ in server.requests if method == "PUT"]
        return yaml.safe_load((tmp_path / "store.yaml").read_text())

    with ExitStack() as stack:
        yield learn


@pytest.mark.long
def test_only_the_likeliest_write_is_sent_before_the_election(learn):
    refusals = [(503, b"no leader")] * 12

    def quirk(replica, request, fields, values):
        return refusals.pop() if refusals and request.command == "PUT" else None

    learn(f"{PLAIN}curl -XPUT localhost/cluster/node4 -d '{{\"weight\": 2}}'\ncurl localhost/cluster/node4", quirk)
    assert not refusals and not any("cluster" in path for path in learn.written)
    assert "Sent PUT /kv/{key} (" in learn.output


@pytest.mark.long
@pytest.mark.parametrize(("client", "placeholder"), [("c1", "{request_id}"), (7, "{request_number}")])
def test_each_write_gets_a_new_identity(learn, client, placeholder):
    def quirk(replica, request, fields, values):
        if fields:
            if (type(fields.get("who")), type(fields.get("nth"))) != (type(client), int):
                return 400, b""
            if values.get(fields["who"], 0) >= fields["nth"]:
                return 200, {"ok": True}
            values[fields["who"]] = fields["nth"]
        return None

    body = json.dumps({"who": client, "nth": 1, "value": 5})
    write = learn(f"curl -XPUT localhost/kv/a -d '{body}'\n{READ}", quirk)["http"]["operations"]["write"]
    assert write["body"] == {"who": placeholder, "nth": 1, "value": "{value}"}


@pytest.mark.long
def test_a_time_to_live_is_extended_and_a_quorum_stays(learn):
    def quirk(replica, request, fields, values):
        if fields:
            values["expiry", request.path] = time.monotonic() + fields["p"]
        return (404,) if values.get(("expiry", request.path), 0) < time.monotonic() else None

    description = learn(f'curl -XPUT localhost/kv/a -d \'{{"value": 5, "p": 30, "q": 2}}\'\n{READ}', quirk)
    assert description["http"]["operations"]["write"]["body"] == {"value": "{value}", "p": 100_000_000, "q": 2}


@pytest.mark.long
@pytest.mark.parametrize(
    ("key", "accepts", "style"), [("a", str.isalnum, "alphanumeric"), ("7", str.isdecimal, "numbers")]
)
def test_keys_are_spelled_like_that_of_the_example(learn, key, accepts, style):
    def quirk(replica, request, fields, values):
        return None if accepts(request.path.removeprefix("/kv/")) else (400, b"invalid key")

    assert learn(PLAIN.replace("/a", f"/{key}"), quirk)["http"]["keys"] == style


@pytest.mark.long
def test_a_store_that_takes_base64_in_posts(learn):
    def quirk(replica, request, fields, values):
        key = base64.b64decode(fields.get("key", ""), validate=True)
        if request.path == "/v3/put":
            values[key] = base64.b64decode(fields["value"], validate=True)
            return 200, {}
        return 200, {"kvs": [{"value": base64.b64encode(values[key]).decode()}]} if key in values else {}

    examples = """
        curl localhost/v3/put -d '{"key": "Zm9v", "value": "YmFy"}'
        curl localhost/v3/range -d '{"key": "Zm9v"}'
    """
    http = learn(examples, quirk)["http"]
    assert (http["keys"], http["values"], http["operations"]["read"]["result_base64"]) == ("base64", "base64", True)


@pytest.mark.long
@pytest.mark.parametrize(
    ("option", "variable"),
    [("-H 'Authorization: Bearer made-up-77'", "API_TOKEN"), ("--url-query pin=$MY_SECRET", "MY_SECRET")],
)
def test_a_credential_stays_in_a_variable(learn, tmp_path, monkeypatch, option, variable):
    def quirk(replica, request, fields, values):
        return None if "made-up-77" in f"{request.path} {request.headers}" else (401,)

    learn("MY_SECRET=made-up-77\n" + PLAIN.replace("curl", f"curl {option}"), quirk)
    assert "made-up-77" not in (tmp_path / "store.yaml").read_text() + learn.output
    assert f"set the environment variable {variable}" in learn.output
    assert f"export {variable}=" in learn.output
    monkeypatch.setenv(variable, "made-up-77")
    with session_of(make_system(str(tmp_path / "store.yaml"))) as session:
        assert [call(session, "write", 5), call(session, "read")] == [{"ok": None}, {"ok": 5}]


@pytest.mark.long
@pytest.mark.parametrize(
    ("more", "refused", "expected"),
    [
        ("curl localhost/status", ["PUT"], snapshot(("red", {"request": "GET /status", "result": "hat"}))),
        (
            "",
            ["PUT"],
            snapshot(
                (True, {"request": "PUT /kv/{key}", "body": {"value": "{value}"}, "acknowledged": [{"status": 200}]})
            ),
        ),
        ("", ["PUT", "GET"], snapshot((True, {"request": "GET /kv/{key}", "acknowledged": [{"status": 404}]}))),
    ],
    ids=["a field", "refused writes", "refused reads"],
)
def test_the_leader_is_the_replica_that_takes_writes(learn, more, refused, expected):
    def quirk(replica, request, fields, values):
        if request.path == "/status":
            return 200, {
                "seed": replica == "n1",
                "votes": 3 if replica == "n2" else 0,
                "hat": "red" if replica == "n2" else "no",
            }
        return (421, b"ask n2") if replica != "n2" and request.command in refused else None

    description = learn(PLAIN + more, quirk)
    assert (description["leader_role"], description["http"]["operations"]["role"]) == expected


def test_a_token_of_the_start_lines_keeps_its_variable():
    credentials = Credentials()
    credentials.add("API_TOKEN", "made-up-77", "the token")
    credentials.add("DB_PASSWORD", "pin42", "the password")
    credentials.share_variables({"RASHOMON_PASSWORD": "made-up-77"})
    assert [credential.variable for credential in credentials.known] == ["RASHOMON_PASSWORD", "DB_PASSWORD"]
